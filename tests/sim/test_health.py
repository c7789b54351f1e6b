"""Servers that are half dead: which one is restarted or replaced, and which one is left alone."""

import pytest

from tests.lab.sim.director import Director
from tests.lab.sim.node import Node, NodeLink
from tests.sim.shared import leader_last, server
from zkboot import model, policy
from zkboot.errors import AccessDenied
from zkboot.loop import pause
from zkboot.loop.cycle import plan_cycle, run_cycle
from zkboot.policy.cluster_view import ClusterView
from zkboot.policy.server_health import find_quorum_critical_zone, stuck_timeout_seconds


@pytest.fixture
def nodes(directed: Director) -> list[Node]:
    """Two followers and the leader."""
    sim = directed.sim
    sim.settings = sim.settings._replace(ensemble=sim.settings.ensemble._replace(replace_after=60.0))
    return leader_last(directed.grow(3), directed)


@pytest.mark.parametrize("gray", ["stuck", "unflushed", "deaf"])
@pytest.mark.parametrize("sick", [[2], [0], [0, 1]], ids=["the leader", "a follower", "two followers"])
def test_only_the_half_dead_are_restarted(directed: Director, nodes: list[Node], gray: str, sick: list[int]) -> None:
    servers = list(map(server, nodes))
    for number in sick:
        servers[number].gray = gray
    directed.assert_recovers()
    assert [number for number, one in enumerate(servers) if not one.alive] == sick
    assert [number for number, node in enumerate(nodes) if node.files.notes["impaired"]] == sick


def test_members_that_all_have_a_symptom_restart_one_after_the_other(nodes: list[Node]) -> None:
    assert len({stuck_timeout_seconds(ClusterView(observation(node))) for node in nodes}) == 3


def test_a_leader_that_misses_all_answers_takes_no_vote(nodes: list[Node]) -> None:
    for node in nodes[:2]:
        node.machine.lifecycle = "Terminating:Wait"
    seen = observation(nodes[2])
    assert isinstance(seen.quorum, model.Quorum)
    assert policy.plan_cycle(seen._replace(quorum=seen.quorum._replace(serving=frozenset({seen.quorum.leader})))).change is None


def observation(node: Node) -> model.Observation:
    seen = plan_cycle(node.world, node.settings).observation
    assert seen is not None
    return seen


@pytest.mark.parametrize("wrong", [0, 2], ids=["a follower", "the leader"])
def test_only_a_leader_is_restarted_for_its_tree_and_no_data_is_given_up(
    directed: Director, nodes: list[Node], wrong: int
) -> None:
    servers = list(map(server, nodes))
    servers[wrong].gray = "differs"
    directed.run(100)
    assert [one.alive for one in servers] == [True, True, wrong != 2] and not any(node.files.archives for node in nodes)
    assert wrong == 2 or ("docs/diverged-data.md#find-the-wrong-member" in nodes[0].said and nodes[0].files.notes["impaired"])


@pytest.mark.parametrize(("gray", "said"), [("overloaded", "it is overloaded"), ("stuck", "paused until")])
def test_what_restarts_nothing(directed: Director, nodes: list[Node], gray: str, said: str) -> None:
    if gray == "stuck":
        pause.begin_pause(nodes[0].world, "c", 3600)
    servers = list(map(server, nodes))
    for one in servers:
        one.gray = gray
    directed.run(100)
    assert all(one.alive for one in servers) and said in nodes[2].said and "not serving" not in nodes[2].said
    assert nodes[2].last is not None and nodes[2].last.warns == ("WARNING" in nodes[2].said)
    assert not nodes[0].files.notes["impaired"]


@pytest.mark.parametrize("torn", [True, False], ids=["its log is torn", "only its memory has the data"])
def test_the_only_voter_is_restarted_if_its_disk_can_be_mended(directed: Director, torn: bool) -> None:
    (node,) = directed.grow(1)
    stuck = server(node)
    stuck.gray, node.files.damaged, node.files.torn = "stuck", True, torn
    directed.run(100)
    assert (not stuck.alive and directed.serves(node)) if torn else stuck.alive
    if not torn:
        assert node.said.startswith("halted: ") and "`zkboot restore --replace-live`" in node.said and "lose" in node.said


def test_a_stuck_leader_whose_disk_cannot_be_read_is_not_taken_for_the_only_voter(directed: Director, nodes: list[Node]) -> None:
    stuck = server(nodes[2])
    stuck.gray, nodes[2].files.mounted = "stuck", False
    directed.run(100)
    assert not stuck.alive and directed.serves(*nodes[:2])


def test_a_member_does_not_leave_the_ensemble_to_a_stuck_one(directed: Director, nodes: list[Node]) -> None:
    pause.begin_pause(nodes[0].world, "c", 3600)
    server(nodes[0]).gray, nodes[1].machine.lifecycle = "stuck", "Terminating:Wait"
    directed.run(30)
    assert "stays until" in nodes[1].said and "0 more may fail" in nodes[2].said and nodes[2].files.notes["mute"] == 1


@pytest.mark.parametrize("size", [3, 5])
def test_a_minority_may_fail_again_after_hosts_that_ec2_cannot_terminate_are_replaced(directed: Director, size: int) -> None:
    sim, nodes = directed.sim, leader_last(directed.grow(size), directed)
    for node in nodes[: size // 2]:
        sim.power_off(node)
        node.machine.lifecycle = "Terminating:Wait"
    sim.fleet.frozen = False
    directed.wait(lambda: sum(m.lifecycle == "InService" for m in sim.fleet.in_group()) == size, "their replacements")
    directed.run(20)
    for node in nodes[-(size // 2) :]:
        sim.power_off(node)
    directed.run(20)
    assert sim.leader() is not None
    for node in nodes:
        sim.boot(node)
    directed.assert_recovers()
    assert directed.record().generation == 1


@pytest.mark.parametrize("fault", ["stuck", "off"])
def test_the_leader_watches_an_observer_that_does_not_serve(directed: Director, nodes: list[Node], fault: str) -> None:
    leader, spare = nodes[2], directed.launch_another(4)
    directed.wait(lambda: "serves as observer" in spare.said, "a spare")
    pause.begin_pause(leader.world, "c", 3600)
    if fault == "off":
        directed.sim.power_off(spare)
    else:
        server(spare).gray = fault
    seen = run_cycle(leader.world, leader.settings).observation
    assert seen is not None and isinstance(seen.quorum, model.Quorum) and seen.quorum.serving == {1, 2, 3}
    assert not leader.files.notes["mute"]
    assert not leader.files.notes["healthy"], "only a full turn gives the observer its DNS record back"


def test_a_server_that_is_stuck_after_each_start_is_restarted_less_and_less(directed: Director, nodes: list[Node]) -> None:
    servers = set()
    for _ in range(200):
        if found := nodes[0].process():
            found.gray = "deaf"
            servers.add(found)
        directed.run(0.25)
    assert 2 <= len(servers) <= 4


def read_only(d: Director, node: Node) -> None:
    node.files.read_only = True
    d.sim.ensemble.end(node.address, silent=False)


@pytest.mark.parametrize("torn", [False, True])
def test_one_member_with_a_read_only_disk_is_replaced_and_no_second_one(
    directed: Director, nodes: list[Node], torn: bool
) -> None:
    nodes[0].files.damaged = nodes[0].files.torn = torn
    read_only(directed, nodes[0])
    directed.assert_recovers()
    read_only(directed, nodes[1])
    directed.run(100)
    assert nodes[0].gone and nodes[1].machine.lifecycle == "InService"


@pytest.mark.parametrize("guard", ["off", "pause", "refresh", "another is down", "no right"])
def test_what_keeps_a_member_from_its_replacement(
    directed: Director, nodes: list[Node], guard: str, monkeypatch: pytest.MonkeyPatch
) -> None:
    def deny(self: NodeLink) -> None:
        raise AccessDenied("AccessDenied")

    sim = directed.sim
    read_only(directed, nodes[0])
    directed.run(30)
    if guard == "off":
        sim.settings = sim.settings._replace(ensemble=sim.settings.ensemble._replace(replace_after=0.0))
    elif guard == "pause":
        pause.begin_pause(nodes[0].world, "c", 3600)
    elif guard == "refresh":
        nodes[1].machine.lifecycle = "Terminating:Wait"
    elif guard == "another is down":
        sim.power_off(nodes[1])
    else:
        monkeypatch.setattr(NodeLink, "set_instance_unhealthy", deny)
    directed.run(60)
    assert nodes[0].machine.lifecycle == "InService"
    assert sum("set-instance-health" in line for line in sim.story) == (guard == "no right")


def test_the_successor_of_one_of_two_that_hang_names_it_and_the_page(directed: Director, nodes: list[Node]) -> None:
    directed.sim.power_off(nodes[1])
    directed.terminate(nodes[0])
    new = directed.launch_another(3)
    directed.wait(lambda: "docs/troubleshooting.md#no-quorum" in new.said, "the page", 120)
    assert f"no report comes from {nodes[1].id};" in new.said
    directed.sim.boot(nodes[1])
    directed.assert_recovers()


def test_a_server_is_not_restarted_while_it_loads(directed: Director, nodes: list[Node], monkeypatch: pytest.MonkeyPatch) -> None:
    sim, process, until = directed.sim, NodeLink.inspect_process, directed.sim.now + 100
    monkeypatch.setattr(NodeLink, "inspect_process", lambda self: process(self)._replace(io_bytes=int(min(sim.now, until) * 5e6)))
    sim.ensemble.end(nodes[0].address, silent=False)
    sim.ensemble.start(nodes[0].id, nodes[0].address, nodes[0].files)
    loading = server(nodes[0])
    loading.ready = float("inf")
    directed.wait(lambda: not loading.alive, "its restart", 150)
    assert sim.now > until


@pytest.mark.parametrize("has_quorum", [True, False], ids=["a quorum serves", "a voter is lost"])
def test_a_server_that_reads_its_damaged_disk_again_and_again_is_soon_stopped(
    directed: Director, nodes: list[Node], monkeypatch: pytest.MonkeyPatch, has_quorum: bool
) -> None:
    sim, process, began = directed.sim, NodeLink.inspect_process, directed.sim.now
    start_limit = sim.settings.timing.start_limit
    monkeypatch.setattr(NodeLink, "inspect_process", lambda self: process(self)._replace(io_bytes=int(sim.now * 5e6)))
    sim.ensemble.end(nodes[0].address, silent=False)
    sim.ensemble.start(nodes[0].id, nodes[0].address, nodes[0].files)
    reading = server(nodes[0])
    reading.ready, nodes[0].files.damaged = float("inf"), True
    if not has_quorum:
        directed.terminate(nodes[1])
    directed.wait(lambda: not reading.alive, "its stop", 8 * start_limit)
    assert sim.now - began > 3 * start_limit, "it could also have been receiving a large tree"
    directed.assert_recovers()


@pytest.mark.parametrize("answers", [True, False], ids=["late", "never"])
def test_a_server_is_restarted_only_if_it_does_not_even_answer_late(
    directed: Director, nodes: list[Node], monkeypatch: pytest.MonkeyPatch, answers: bool
) -> None:
    process, slow = NodeLink.inspect_process, server(nodes[0])

    def late(self: NodeLink, wait_longer: bool = False) -> model.ServerProcess:
        in_time = self.node.process() is not slow or (wait_longer and answers)
        return process(self) if in_time else process(self)._replace(mode=model.Mode.NONE, unresponsive=True)

    monkeypatch.setattr(NodeLink, "inspect_process", late)
    directed.run(3 * directed.sim.settings.timing.start_limit)
    assert slow.alive == answers


def test_a_full_heap_is_named_after_the_next_start_too(
    directed: Director, nodes: list[Node], monkeypatch: pytest.MonkeyPatch
) -> None:
    process = NodeLink.inspect_process
    monkeypatch.setattr(NodeLink, "inspect_process", lambda self: process(self)._replace(out_of_memory=not self.node.process()))
    directed.sim.ensemble.end(nodes[0].address, silent=False)
    directed.assert_recovers()
    assert ["out of memory" in node.said for node in nodes] == [True, False, False]


@pytest.mark.parametrize(("zones", "subnets", "crowded"), [("abc", 3, ""), ("aba", 3, "a"), ("aba", 2, "")])
def test_a_majority_in_one_zone(nodes: list[Node], zones: str, subnets: int, crowded: str) -> None:
    seen = plan_cycle(nodes[0].world, nodes[0].settings).observation
    assert seen is not None
    assert isinstance(seen.record, model.ClusterRecord) and isinstance(seen.group, model.Group)
    record = seen.record._replace(members={i: claim._replace(zone=zones[i - 1]) for i, claim in seen.record.members.items()})
    assert (
        find_quorum_critical_zone(ClusterView(seen._replace(record=record, group=seen.group._replace(zone_count=subnets))))
        == crowded
    )


@pytest.mark.parametrize("name", ["", "zk.orders.internal"])
def test_a_member_that_has_left_stays_while_dns_may_name_it(directed: Director, name: str) -> None:
    sim = directed.sim
    sim.settings = sim.settings._replace(dns=sim.settings.dns._replace(name=name))
    directed.grow(5)
    sim.scale(3)
    directed.assert_recovers()
    assert len(sim.living()) == 3
    assert any("until DNS no longer names it" in line for line in sim.story) == bool(name)
