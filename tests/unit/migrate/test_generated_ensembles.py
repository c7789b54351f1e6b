"""An operator obeys `zkboot adopt --check` on generated ensembles with wrong lines. No advised stop may end a service."""

import random
from contextlib import suppress

import pytest

from tests.lab.ensemble_shapes import DYNAMIC_LINES, PORT_LINE, Shape, derive_addresses
from tests.lab.obedient_operator import CannotGoOn, ObedientOperator, replace_in_file
from tests.unit.migrate.paper_ensemble import Line, PaperEnsemble, PaperServer
from zkboot.zookeeper.config import zoo_cfg

RETIRED_ID = 9


def damage(rng: random.Random, lines: dict[int, Line], holder: PaperServer) -> dict[int, Line]:
    """Return the lines with one mistake that a tool or a person makes."""
    one, other = rng.sample([number for number in lines if number != holder.id], 2)
    line = lines[one]
    changes: list[dict[int, Line]] = [
        {RETIRED_ID: line._replace(host="10.0.9.4", is_voter=True)},
        {RETIRED_ID: line._replace(host="10.0.9.4", is_voter=rng.random() < 0.5)},
        {holder.id: lines[holder.id]._replace(host="0.0.0.0")},
        {one: line._replace(host=rng.choice(["0.0.0.0", "10.0.8.4"]))},
        {one: line._replace(host=lines[other].host), other: lines[other]._replace(host=line.host)},
        {one: line._replace(is_voter=not line.is_voter)},
        {one: line._replace(ports="2889:3889")},
        {one: line._replace(client=rng.choice(["", "2182", "127.0.0.1:2181", f"{holder.address}:2181"]))},
    ]
    if len(lines) > 3 and rng.random() < 0.1:
        return {number: kept for number, kept in lines.items() if number != one}
    return lines | rng.choice(changes)


def generate(ensemble: PaperEnsemble, seed: int) -> dict[PaperServer, dict[int, Line]]:
    """Start an ensemble that has a quorum. Return the lines that each server's file had before any mistake."""
    rng = ensemble.random = random.Random(seed)
    voter_count = rng.choice([3, 3, 3, 4, 5])
    ids = tuple(range(1, voter_count + rng.choice([1, 1, 2])))
    client = rng.choice(["", "", "2181"])
    is_dynamic = rng.random() < 0.3
    properties = ("" if client else PORT_LINE) + (DYNAMIC_LINES if is_dynamic else "") + rng.choice(["", "", "forceSync=no\n"])
    servers = ensemble.start(Shape(ids=ids, properties=properties, dynamic_file="var/lib/zookeeper/members" * is_dynamic))
    kind, has_wildcard = rng.choice([("address", False), ("address", True), ("public", True)])
    shared = {s.id: Line(str(derive_addresses(s.address, 0)[kind]), "2888:3888", s.id <= voter_count, client) for s in servers}
    right = {s: shared | {s.id: shared[s.id]._replace(host="0.0.0.0")} if has_wildcard else shared for s in servers}
    while True:
        retired = {RETIRED_ID: Line("10.0.9.4", "2888:3888", rng.random() < 0.7, client)}
        stale = rng.sample(servers, rng.choice([0, 0, 1, 2, len(servers)]))
        for server in servers:
            lines = right[server] | (retired if server in stale else {})
            server.write_lines(damage(rng, lines, server) if rng.random() < 0.15 else lines)
        ensemble.start_all(rng.choice(servers[:voter_count]))
        if rng.random() < 0.15:
            rng.choice(servers).stop()
        if ensemble.members:
            break
    rng.choice(servers).is_port_closed = rng.random() < 0.05
    has_early_reconfig = not is_dynamic and rng.random() < 0.15
    for server in servers:
        if rng.random() < 0.5:  # the file has changed since the server's start
            server.write_lines(damage(rng, right[server], server) if rng.random() < 0.15 else right[server])
        if has_early_reconfig:
            replace_in_file(server.file, r"\Z", DYNAMIC_LINES)
            if server is not ensemble.leader:
                server.properties = server.read_properties()
    return right


def obey(ensemble: PaperEnsemble) -> None:
    """Do all that the checks say. Then stop each server that is ready, as for its adoption."""
    running = [server for server in ensemble.servers if server.is_running]
    with suppress(CannotGoOn):
        ObedientOperator(ensemble.random.sample(running, len(running)), lambda: None).prepare()
    for server in running:
        if server.is_ready():
            server.restart()


@pytest.mark.parametrize("seeds", [range(10), pytest.param(range(10, 50), marks=pytest.mark.long)], ids=str)
def test_no_advised_stop_ends_the_quorum_or_a_service(
    ensemble: PaperEnsemble, monkeypatch: pytest.MonkeyPatch, seeds: range
) -> None:
    monkeypatch.setattr(zoo_cfg, "render_zoo_cfg", lambda *_: "")  # it is slow, and only the limits depend on it
    for seed in seeds:
        try:
            right = generate(ensemble, seed)
            obey(ensemble)
            if "Correct each file that is wrong" in "".join(ensemble.outputs):
                for server, lines in right.items():
                    server.write_lines(lines)
                obey(ensemble)
        except AssertionError as failure:
            failure.add_note(f"seed {seed}; the last check said:\n{ensemble.outputs[-1]}")
            raise
    assert ensemble.restart_count > len(seeds), "a check that advises nothing would be safe too"
