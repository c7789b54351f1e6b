"""What an action or an operator's command checks right before its step. The cluster may have changed since it was observed."""

from collections.abc import Callable
from typing import Any

import pytest

from tests.lab.sim.director import Director
from tests.lab.sim.node import Node
from zkboot.actions import local_server, membership_changes, rolling_restart
from zkboot.actions.context import ActionContext
from zkboot.errors import StaleState, UnknownFact
from zkboot.loop.cycle import log_nothing, plan_cycle
from zkboot.loop.fact_gathering import observe_cluster
from zkboot.loop.node_state import NodeState
from zkboot.model import GenerationState, Intent, Reconfiguration, RollingRestart
from zkboot.operator import client_certificates, forced_recovery, member_stop
from zkboot.operator.member_wakeup import build_action_context
from zkboot.operator.preconditions import CommandRefused
from zkboot.operator.rolling_restart import begin_rolling_restart
from zkboot.policy.cluster_view import ClusterView
from zkboot.record import store as records


@pytest.fixture
def node(directed: Director) -> Node:
    return directed.grow(1)[0]


def observe(node: Node) -> ActionContext:
    return build_action_context(node.world, node.settings, observe_cluster(node.world, node.settings, NodeState(node.world)))


def change_record(directed: Director, **fields: Any) -> None:
    etag = records.read_record_etag(directed.sim.bucket, "c") or ""
    records.replace_record(directed.sim.bucket, "c", directed.record()._replace(**fields), etag)


@pytest.mark.parametrize("action", [local_server.stop_server_and_quarantine_data, local_server.start_server_with_own_data])
def test_the_data_stays_untouched_if_a_reseed_has_begun_meanwhile(
    directed: Director, node: Node, action: Callable[[ActionContext], object]
) -> None:
    node.world.server.stop()
    context = observe(node)
    change_record(directed, intent=Intent("reseed", "i-other", "", 0.0))
    with pytest.raises(StaleState):
        action(context)
    assert node.process() is None and not node.files.archives


def test_a_joiner_does_not_enter_the_configuration_if_the_generation_has_changed(directed: Director, node: Node) -> None:
    joiner = directed.launch_another(2)
    directed.reach(joiner, "after start")
    context = observe(joiner)
    assert node.files.committed is not None
    change = Reconfiguration((context.view.make_voter_entry(2, joiner.address),), (), node.files.committed.version)
    change_record(directed, generation=2)
    with pytest.raises(StaleState, match="record has just changed"):
        membership_changes.request_reconfiguration(context._replace(decision=context.decision._replace(change=change)))
    assert len(node.files.committed.servers) == 1


def test_an_emptied_voter_does_not_join_a_leader_that_has_lost_its_quorum(directed: Director) -> None:
    emptied, other, _ = sorted(directed.grow(3), key=directed.leads)
    emptied.world.server.stop()
    emptied.wipe()
    context = observe(emptied)
    directed.sim.part(other)
    with pytest.raises(UnknownFact):
        membership_changes.confirm_quorum_and_rejoin(context)
    assert emptied.process() is None


def test_no_restart_or_reload_seems_to_revoke_access_with_unusable_secrets(
    directed: Director, node: Node, monkeypatch: pytest.MonkeyPatch
) -> None:
    def fail() -> None:
        raise UnknownFact("the users cannot be read")

    monkeypatch.setattr(node.world.tls, "check_secrets", fail)
    with pytest.raises(UnknownFact, match="the users"):
        client_certificates.trigger_certificate_reload(node.world, node.settings)
    with pytest.raises(StaleState, match="the users"):
        begin_rolling_restart(node.world, node.settings, print)
    assert not directed.record().restart.waiting
    change_record(directed, restart=RollingRestart((node.id,)))
    with pytest.raises(StaleState, match="the users"):
        rolling_restart.stop_for_rolling_restart(observe(node))
    assert directed.serves(node) and directed.record().restart.waiting


def test_no_restart_begins_without_the_confirmation(directed: Director, node: Node) -> None:
    def decline(effect: str) -> None:
        raise CommandRefused("no")

    with pytest.raises(CommandRefused):
        begin_rolling_restart(node.world, node.settings, decline)
    assert not directed.record().restart.waiting


def test_a_command_does_not_carry_out_the_intent_that_has_replaced_its_own(directed: Director, node: Node) -> None:
    intended = directed.record()._replace(intent=Intent("reseed", node.id, "", 0.0))
    change_record(directed, intent=Intent("create", "i-other", "", 0.0))
    with pytest.raises(CommandRefused, match="replaced by another"):
        member_stop.find_members_not_yet_stopped(plan_cycle(node.world, node.settings), intended)
    with pytest.raises(CommandRefused, match="replaced by another"):
        forced_recovery.record_self_as_seed(node.world, node.settings, intended)
    assert directed.record().generation == 1


def test_a_restore_that_another_seed_has_begun_is_not_begun_again(directed: Director) -> None:
    seed, node = directed.grow(2)
    change_record(directed, state=GenerationState.RESTORING, seed=seed.id, source="a backup")
    with pytest.raises(CommandRefused, match="already restoring"):
        forced_recovery.start_new_generation(node.world, node.settings, log_nothing, "restore", True, "a backup")
    assert directed.record().intent is None


def test_no_member_stops_for_a_command_on_an_observer(directed: Director, node: Node, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(ClusterView, "observer_group_instances", {node.id})
    observed = observe_cluster(node.world, node.settings, NodeState(node.world))
    with pytest.raises(CommandRefused, match="is an observer"):
        forced_recovery.write_intent(node.world, node.settings, observed, "create", True, "")
    assert directed.record().intent is None


def test_a_seed_stops_a_server_that_somebody_has_started_before_it_builds_its_disk(directed: Director) -> None:
    seed, *others = directed.grow(3)
    directed.sim.fleet.frozen = False
    directed.terminate(*others)
    named = directed.reach(seed, "after reseed", 90)
    directed.sim.ensemble.start(seed.id, seed.address, seed.files)
    assert seed.process() is not None
    directed.release(named)
    directed.reach(seed, "before build")
    assert seed.process() is None


def test_a_member_that_was_no_seed_marks_no_commit_point_when_it_starts(directed: Director) -> None:
    joiner = min(directed.grow(2), key=lambda member: member.world.disk.inspect().seeded)
    joiner.world.server.stop()
    local_server.start_server_with_own_data(observe(joiner))
    assert joiner.process() is not None and not joiner.world.disk.inspect().fenced
