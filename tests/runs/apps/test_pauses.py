"""What many clients of each library notice when a host dies silently. With `-s` it prints the figures of the manual.

DNS does not change meanwhile. In place of the load balancer, one name leads to a random member at each attempt: a Network Load
Balancer does that until its health check fails, and passes a host's silence on. HAProxy would hide that silence.
"""

import os
import random
import re
import socket
import statistics
import threading
import time
from collections import defaultdict
from collections.abc import Iterator, Mapping
from contextlib import ExitStack, contextmanager, suppress
from functools import partial
from itertools import pairwise, product
from pathlib import Path
from typing import Any, NamedTuple
from unittest.mock import patch

import pytest
from kazoo.exceptions import KazooException
from kazoo.handlers.threading import KazooTimeoutError

from tests.lab import ensemble
from tests.lab.errors import NotPossibleHere
from tests.lab.group import Group
from tests.lab.machines import Machine
from tests.lab.network import Namespaces
from tests.lab.region import Region
from tests.lab.settings import NO_STREAM
from tests.tools.apps import libraries
from tests.tools.apps.faults import calm, three
from tests.tools.apps.libraries import BRISK, Java
from tests.tools.apps.program import Failed, Place, Program, built
from zkboot.policy.names import name_of
from zkboot.zookeeper.fourletter import send_word

NAMES, BALANCER = "numbered names", "load balancer"
NAME = "zk.orders.internal"
WITH_LINES = (libraries.Java, libraries.Curator, libraries.KazooWriter)
DEFAULTS = (libraries.JavaDefaults, libraries.CuratorDefaults, libraries.KazooDefaults, libraries.GoDefaults, libraries.C)
Kind = tuple[type[Program], str]  # a library, and its way to the members
COPIES: Mapping[Kind, int] = {
    **{(library, NAMES): 9 for library in WITH_LINES},
    **{(library, BALANCER): 6 for library in WITH_LINES},
    **{(library, NAMES): 3 for library in (libraries.Go, libraries.ShortC, *DEFAULTS)},
}
DEATHS = ("follower", "leader", "leader", "leader", "leader")  # a member that has just come back has no clients


class Write(NamedTuple):
    at: float
    session: int


class Sample(NamedTuple):
    """One client at one death."""

    of_dead_host: bool
    pause: float
    lost: bool


Clients = Mapping[Kind, list[list[Write]]]


def in_one_process(program: Java, clients: list[list[Write]], stack: ExitStack) -> None:
    process = program.crowd(len(clients))

    def listen() -> None:
        with suppress(ValueError):  # it was stopped
            for number, session in map(str.split, process.stdout or ()):
                clients[int(number)].append(Write(time.monotonic(), int(session)))

    stack.callback(program.stop)
    threading.Thread(target=listen, daemon=True).start()


def on_its_own(program: Program, writes: list[Write], stack: ExitStack) -> None:
    over = threading.Event()

    def work() -> None:
        while not over.wait(BRISK):
            with suppress(Failed, KazooException, KazooTimeoutError):
                program.work()
                writes.append(Write(time.monotonic(), int(program.session)))

    program.start()
    stack.callback(program.stop)
    stack.callback(over.set)
    threading.Thread(target=work, daemon=True).start()


@contextmanager
def writing(zk: Group, folder: Path) -> Iterator[Clients]:
    addresses, usual, draw = [machine.address for machine in zk.living], socket.getaddrinfo, random.Random(1).choice
    numbered = {name_of(NAME, number): address for number, address in enumerate(addresses, 1)}
    ways = {NAMES: [*numbered], BALANCER: [NAME] * 3}
    (folder / "hosts").write_text("".join(f"{address} {name}\n{address} {NAME}\n" for name, address in numbered.items()))

    def resolve(host: Any, *more: Any, **options: Any) -> Any:
        return usual(draw(addresses) if host == NAME else numbered.get(host, host), *more, **options)

    clients: Clients = {key: [[] for _ in range(copies)] for key, copies in COPIES.items()}
    with ExitStack() as stack, patch.object(socket, "getaddrinfo", resolve):
        for (library, way), copies in clients.items():
            connect = ",".join(f"{name}:{ensemble.CLIENT_PORT}" for name in ways[way])
            place = Place(connect, folder / "hosts", folder / way, lambda: ensemble.client(addresses[0]), set)
            if issubclass(library, Java):
                in_one_process(library(place), copies, stack)
            else:
                for number, writes in enumerate(copies):
                    on_its_own(library(place._replace(folder=place.folder / str(number))), writes, stack)
        yield clients


def have_written(clients: list[list[Write]], since: float) -> bool:
    """It takes two writes, because the first one may have been on its way."""
    return all(len(writes) > 1 and writes[-2].at > since for writes in clients)


def die(zk: Group, machine: Machine, clients: Clients) -> dict[Kind, list[Sample]]:
    everyone = [writes for copies in clients.values() for writes in copies]

    def all_write() -> None:
        since = time.monotonic()
        for (library, way), copies in clients.items():
            zk.wait_until(partial(have_written, copies, since), f"{library.title} writes, by the {way}")

    all_write()
    (connections,) = send_word(b"cons", [(machine.address, ensemble.CLIENT_PORT)], 30.0).values()
    its_own = {int(session, 16) for session in re.findall(r"sid=(\w+)", connections or "")}
    first = {id(writes): len(writes) - 1 for writes in everyone}
    machine.power_cut()
    all_write()

    def sample(writes: list[Write]) -> Sample:
        seen = writes[first[id(writes)] :]
        pause = max(after.at - before.at for before, after in pairwise(seen)) - BRISK
        return Sample(seen[0].session % 2**64 in its_own, pause, seen[0].session != seen[-1].session)

    return {key: list(map(sample, copies)) for key, copies in clients.items()}


def cell(samples: list[Sample]) -> str:
    pauses = [sample.pause for sample in samples]
    return f"{statistics.median(pauses):.1f} ({max(pauses):.1f}), n={len(pauses)}" if pauses else ""


def table(found: Mapping[Kind, Mapping[str, list[Sample]]]) -> Iterator[str]:
    yield "\nSeconds of pause: median (longest)"
    yield "| client | by | the leader dies: its clients | others | a follower dies: its clients | others | sessions lost |"
    for (library, way), by_role in found.items():
        columns = product(("leader", "follower"), (True, False))
        cells = [cell([one for one in by_role.get(role, ()) if one.of_dead_host == own]) for role, own in columns]
        lost = [one.lost for some in by_role.values() for one in some]
        yield f"| {library.title} | {way} | {' | '.join(cells)} | {sum(lost)} of {len(lost)} |"


@pytest.mark.long
@pytest.mark.timeout(1800)
def test_with_the_manuals_lines_no_session_is_lost_when_a_host_dies(tmp_path: Path) -> None:
    found: dict[Kind, dict[str, list[Sample]]] = defaultdict(lambda: defaultdict(list))
    with ExitStack() as stack:
        try:
            for source in {library.source for library, _ in COPIES} - {""}:
                built(source)
            region = stack.enter_context(Region(Namespaces()))
        except NotPossibleHere as error:
            pytest.skip(f"SKIPPED, NOT PROVED: {error}")
        zk = three(region, {"zookeeper": {"max_client_cnxns": 0, "extra": {"4lw.commands.whitelist": "cons"}}} | NO_STREAM)
        clients = stack.enter_context(writing(zk, tmp_path))
        stack.callback(lambda: print(*table(found), sep="\n", flush=True))
        for role in DEATHS:
            calm(zk)
            machine = zk.leader() if role == "leader" else zk.followers()[0]
            samples = die(zk, machine, clients)
            least = min(one.pause for some in samples.values() for one in some)
            print(
                f"the {role}'s host died: the shortest pause was {least:.1f} s, at a load of {os.getloadavg()[0]:.0f}", flush=True
            )
            for key, some in samples.items():
                found[key][role] += some
            machine.power_on()
            zk.wait_serving(3)
    for (library, way), by_role in found.items():
        assert library in DEFAULTS or not any(one.lost for some in by_role.values() for one in some), (library.title, way)
