"""An operator obeys `zkboot adopt --check` for each common shape of an ensemble. The files are real, and the servers are not."""

import re
from pathlib import Path

import pytest

from tests.lab.ensemble_shapes import DYNAMIC_LINES, PORT_LINE, SHAPES, Shape, derive_addresses
from tests.lab.obedient_operator import STACK_STEP, ObedientOperator, list_steps, replace_in_file
from tests.unit.migrate.paper_ensemble import ADDRESSES, STACK, Line, PaperEnsemble, PaperServer
from zkboot.migrate import former_server


@pytest.mark.parametrize("name", [name for name, shape in SHAPES.items() if not shape.refusal])
def test_no_line_can_spread_before_it_is_right(ensemble: PaperEnsemble, name: str) -> None:
    servers = ensemble.start(SHAPES[name])
    was_dynamic = bool(SHAPES[name].dynamic_file)

    def require_no_spreading() -> None:
        if not was_dynamic and any(server.read_properties().get("reconfigEnabled") == "true" for server in servers):
            assert not [address for address in ensemble.list_wrong_addresses() if address != "127.0.1.1"]

    ObedientOperator(servers, require_no_spreading).prepare()
    assert not ensemble.list_wrong_addresses()
    assert all(server.properties["reconfigEnabled"] == "true" and "skipACL" not in server.properties for server in servers)
    servers[0].set(STACK)
    assert "\nReady." in servers[0].check()


@pytest.mark.parametrize("name", [name for name, shape in SHAPES.items() if shape.refusal])
def test_the_first_check_refuses_with_the_cause_and_no_other_step(ensemble: PaperEnsemble, name: str) -> None:
    for server in ensemble.start(SHAPES[name]):
        (line,) = server.check().splitlines()
        assert SHAPES[name].refusal in line and "`zkboot import`" in line


def test_a_line_that_has_spread_forbids_each_stop_first(ensemble: PaperEnsemble) -> None:
    shape = SHAPES["0.0.0.0 has spread"]
    first, _, _ = ensemble.start(shape._replace(properties=f"{shape.properties}forceSync=no\n"))
    assert list_steps(first.check())[0].startswith("STOP NO SERVER YET")


def test_the_leader_corrects_its_own_line_last(ensemble: PaperEnsemble) -> None:
    first, leader, _ = ensemble.start(SHAPES["own line 0.0.0.0"])
    assert "own line" in list_steps(first.check())[0] and "on the machine of server 1, 3" in list_steps(leader.check())[0]


def advises_a_stop(server: PaperServer) -> bool:
    return bool(re.search(r"restart (this|the) server", server.check())) or server.is_ready()


@pytest.mark.parametrize(
    "name", ["administrator's guide", "own line 0.0.0.0", "exhibitor with ids from addresses", "kubernetes operator"]
)
def test_no_restart_is_advised_while_a_server_is_down(ensemble: PaperEnsemble, name: str) -> None:
    first, _, last = ensemble.start(SHAPES[name])
    last.stop()
    assert f"server {last.id} at {last.address} port 2181: stop no other server" in first.check() and not advises_a_stop(first)


@pytest.mark.parametrize(("ids", "has_spare"), [((1, 2, 3), False), ((1, 2, 3, 4), False), ((1, 2, 3, 4, 5), True)])
def test_a_prepared_server_is_ready_only_if_a_vote_is_left(
    ensemble: PaperEnsemble, ids: tuple[int, ...], has_spare: bool
) -> None:
    *others, last = ensemble.start(Shape(ids=ids, properties=PORT_LINE + DYNAMIC_LINES))
    last.stop()
    assert {advises_a_stop(server) for server in others} == {has_spare}


def test_a_server_that_runs_without_serving_holds_back_each_restart(ensemble: PaperEnsemble) -> None:
    first, _, last = ensemble.start(Shape(properties=f"{PORT_LINE}forceSync=no\n"))
    assert advises_a_stop(first)
    ensemble.members.remove(last)
    assert f"no client is served by server {last.id}" in first.check() and not advises_a_stop(first)


def test_a_server_whose_figures_come_late_is_checked_all_the_same(ensemble: PaperEnsemble) -> None:
    first, *_ = servers = ensemble.start(Shape())
    for server in servers:
        server.late_words = (b"mntr",)
    assert "server 1, 2, 3 could not run beside one that zkboot has started" in first.check()


def test_a_loopback_address_in_the_file_itself_is_not_blamed_on_a_host_name(ensemble: PaperEnsemble) -> None:
    first, *_ = ensemble.start(Shape())
    replace_in_file(first.file, re.escape(first.address), "127.0.0.1")
    assert "own line has the address 127.0.0.1" in (output := first.check()) and "/etc/hosts" not in output


def test_a_limit_that_only_a_running_server_tells_is_carried_over(ensemble: PaperEnsemble) -> None:
    first, *_ = servers = ensemble.start(Shape(properties=f"{PORT_LINE}4lw.commands.whitelist=*\n"))
    for server in servers:
        server.live_conf = "maxClientCnxns=200\n"
    assert "max_client_cnxns = 200" in first.check()


def test_a_server_behind_a_closed_port_is_not_called_down(ensemble: PaperEnsemble) -> None:
    first, *others = ensemble.start(Shape())
    for server in others:
        server.is_port_closed = True
    step, _ = list_steps(first.check())
    assert "gets no answer from server 2" in step and "security groups" in step and "no client is served" not in step


def test_the_line_of_a_retired_observer_is_removed(ensemble: PaperEnsemble) -> None:
    *servers, observer = ensemble.start(Shape(ids=(1, 2, 3, 4), last_line="{address}:2888:3888:observer"))
    observer.stop()
    ObedientOperator(servers, lambda: None).prepare()
    assert all(sorted(server.lines) == [1, 2, 3] for server in servers)


@pytest.mark.parametrize("name", ["administrator's guide", "own line 0.0.0.0"])
@pytest.mark.parametrize(("stale_ids", "restartable_ids"), [([2], [2]), ([1], [1]), ([1, 2], []), ([1, 2, 3], [])])
def test_only_a_server_that_alone_counts_a_retired_voter_may_restart(
    ensemble: PaperEnsemble, name: str, stale_ids: list[int], restartable_ids: list[int]
) -> None:
    servers = ensemble.start(SHAPES[name]._replace(properties=f"{PORT_LINE}forceSync=no\n"))
    for server in (server for server in servers if server.id in stale_ids):
        server.lines[4] = Line.parse("10.0.9.4:2888:3888")
    assert [server.id for server in servers if advises_a_stop(server)] == restartable_ids
    assert "server.4=10.0.9.4:2888:3888:participant" in servers[2].check()


@pytest.mark.parametrize(
    ("line", "shown"),
    [
        ("10.0.1.4:2888:3888;10.0.3.4:2181", "10.0.1.4:2888:3888:participant;10.0.3.4:2181"),
        ("10.0.1.4:2888:3888;localhost:2181", "10.0.1.4:2888:3888:participant;127.0.0.1:2181"),
        ("10.0.1.4:2888:3888;2182", "10.0.1.4:2888:3888:participant;2182"),
        ("10.0.1.4:2888:3888", "10.0.1.4:2888:3888:participant;no client port"),
        ("10.0.1.4:2888:3888;2181;2281", "10.0.1.4:2888:3888:participant;2181;2281"),
        ("10.0.1.4:2888:3889;2181", "10.0.1.4:2888:3889:participant;2181"),
        ("10.0.1.4:2888:3888:observer;2181", "10.0.1.4:2888:3888:observer;2181"),
        ("10.0.2.4:2888:3888;2181", "10.0.2.4:2888:3888:participant;2181"),
    ],
)
def test_each_part_of_a_line_is_compared_before_it_can_spread(ensemble: PaperEnsemble, line: str, shown: str) -> None:
    first, _, last = ensemble.start(Shape("{address}:2888:3888;2181", properties=""))
    last.lines[1] = Line.parse(line)
    assert f"server 3 runs with server.1={shown} and without server.1=" in first.check() and not advises_a_stop(first)


def test_no_restart_sends_a_server_to_an_address_that_has_only_the_client_port(ensemble: PaperEnsemble) -> None:
    first, leader, _ = ensemble.start(Shape())
    replace_in_file(first.file, re.escape(leader.address), str(derive_addresses(leader.address, 0)["public"]))
    assert not advises_a_stop(first)


def test_the_spellings_of_an_adopted_server_are_no_difference(ensemble: PaperEnsemble) -> None:
    first, _, last = ensemble.start(Shape("{name}:2888:3888", properties=PORT_LINE + DYNAMIC_LINES))
    last.lines = {n: Line.parse(f"{address}:2888:3888;{address}:2181") for n, address in enumerate(ADDRESSES[:3], 1)}
    assert first.is_ready()


def test_a_member_that_only_one_file_has_does_not_spread(ensemble: PaperEnsemble) -> None:
    first, _, last = ensemble.start(Shape())
    replace_in_file(last.file, r"\Z", "server.4=10.0.4.4:2888:3888\n")
    last.start()
    output = first.check()
    assert "server 3 runs with server.4=10.0.4.4" in output and "reconfigEnabled" not in output


def test_a_value_that_zookeeper_would_damage_is_moved_before_reconfig(ensemble: PaperEnsemble) -> None:
    first, _, _ = ensemble.start(Shape(properties="clientPort=2181\nsecurity.auth_to_local=RULE:[1:$1](a\\\\.b)\n"))
    move, reconfig, _ = list_steps(first.check())
    assert "backslashes in security.auth_to_local" in move and "reconfigEnabled=true" in reconfig


def test_an_old_version_is_named_before_any_restart(ensemble: PaperEnsemble) -> None:
    first, _, last = ensemble.start(Shape())
    last.version = "3.4.14"
    step, stack = list_steps(first.check())
    assert "upgrade the ensemble to 3.8" in step and STACK_STEP in stack


def test_a_folder_that_zkboot_cannot_use_is_blamed_on_the_servers_file(ensemble: PaperEnsemble) -> None:
    first, _, _ = ensemble.start(Shape(properties="clientPort=2181\ndataLogDir=/data/log\t# 로그\n"))
    output = first.check()
    assert f"{first.file}: node.data_log_dir: " in output and "--set" not in output


@pytest.fixture
def ready(ensemble: PaperEnsemble) -> PaperServer:
    first, *_ = servers = ensemble.start(Shape())
    ObedientOperator(servers, lambda: None).prepare()
    first.set(STACK)
    return first


def test_the_command_after_ready_has_what_the_check_had(ready: PaperServer) -> None:
    command = f"sudo zkboot adopt --through {ADDRESSES[1]} --config {ready.root}/zkboot.toml --set aws.group=zk\n"
    assert ready.check("--set", "aws.group=zk").endswith(command)
    assert 'run_dir = "/run/zk"\n\nNot ready' in ready.check("--set", "node.run_dir=/run/zk"), "the cycles have no --set"
    assert "is no other voter that serves" in ready.check("--through", ready.address), "it is stopped for the adoption"


def test_a_failed_adoption_says_first_how_the_old_server_starts(ready: PaperServer, monkeypatch: pytest.MonkeyPatch) -> None:
    arguments = ("--through", ADDRESSES[1], "--confirm", "typo")
    assert "old server" not in ready.adopt(*arguments), "the old server still runs"
    ready.is_running = False
    monkeypatch.setattr(former_server, "_run_systemctl", lambda *words: "disabled" if "kafka-zookeeper" in words else "")
    Path(f"{ready.file}.before-zkboot").touch()
    way_back = f"(`sudo cp {ready.file}.before-zkboot {ready.file}`), then start the old server"
    assert way_back in ready.adopt(*arguments).partition("you typed")[0]
    assert "`sudo systemctl enable --now kafka-zookeeper`" in ready.adopt(*arguments, "--set", "zookeeper.tick_time=wrong")
