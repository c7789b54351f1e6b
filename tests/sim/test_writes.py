"""What a node writes into the record and its report, from the facts of a healthy member with one of them changed."""

from typing import Any

import pytest

from tests.lab.sim.director import Director
from tests.lab.sim.node import Node
from zkboot.actions import membership_changes, promises, seeding, state_writes, terminated_instances
from zkboot.actions.context import ActionContext
from zkboot.errors import Halted, StaleState
from zkboot.loop import cycle
from zkboot.model import DiskState, GenerationOrigin, GenerationState, Intent, ReportedState
from zkboot.policy.cluster_view import ClusterView
from zkboot.record import store as records


def context_of(node: Node, directed: Director, **disk: Any) -> ActionContext:
    seen, decision, *_ = cycle.plan_cycle(node.world, node.settings)
    assert seen is not None
    seen = seen._replace(disk=seen.disk._replace(**disk), reports=records.read_reports(directed.sim.bucket, "c"))
    etag = records.read_record_etag(directed.sim.bucket, "c") or ""
    return ActionContext(node.world, node.settings, seen, ClusterView(seen), etag, decision, print, lambda: None)


def test_a_damaged_disk_is_never_reported_as_data(directed: Director) -> None:
    node = directed.grow(3)[0]
    before = directed.report(node)
    context = context_of(node, directed, state=DiskState.DAMAGED, identity=None)
    state_writes.report_membership_if_changed(context.world, context.settings, context.observation, context.view)
    assert directed.report(node) == before


def test_a_record_that_was_deleted_meanwhile_is_not_amended(directed: Director) -> None:
    context = context_of(directed.grow(3)[0], directed)
    directed.sim.bucket.delete(records.record_key("c"))
    with pytest.raises(StaleState, match="has disappeared"):
        state_writes.update_record_with_retry(context, lambda record: record, "claim")


def test_the_claim_of_a_terminated_voter_stays_and_that_of_a_removed_one_goes(
    directed: Director, monkeypatch: pytest.MonkeyPatch
) -> None:
    """Only its claim tells that a voter is terminated, if the quorum is lost before it is removed."""
    node, voter, _ = directed.grow(3)
    context = context_of(node, directed)
    members = context.record.members
    record = context.record._replace(members={**members, 9: members[1]._replace(instance_id="i-removed")})
    monkeypatch.setattr(ClusterView, "instance_is_terminated", lambda view, instance_id: instance_id in (voter.id, "i-removed"))
    assert state_writes.add_own_claim(context, record).members.keys() == members.keys()


def with_facts(context: ActionContext, **facts: Any) -> ActionContext:
    seen = context.observation._replace(**facts)
    return context._replace(observation=seen, view=ClusterView(seen))


def test_a_decision_about_an_outdated_record_is_not_written(directed: Director) -> None:
    context = context_of(directed.grow(1)[0], directed)
    records.replace_record(directed.sim.bucket, "c", context.record._replace(zk_epoch=9), context.record_etag)
    with pytest.raises(StaleState):
        state_writes.replace_observed_record(context, context.record, "reseed")
    with pytest.raises(StaleState):
        state_writes.update_record_with_retry(context, lambda record: record, "claim")


def test_a_promise_is_not_replaced_by_a_report_of_data_and_ends_only_with_new_writes(directed: Director) -> None:
    (node,) = directed.grow(1)
    directed.sim.bucket.delete(records.report_key("c", node.id))
    context = context_of(node, directed, promised=True)
    state_writes.report_membership_if_changed(context.world, context.settings, context.observation, context.view)
    assert directed.report(node) is None
    joining = state_writes.write_own_report_as_step(context, ReportedState.JOINING)
    state_writes.claim_server_id(context)
    assert directed.record().revision > context.record.revision
    state_writes.report_joining(context_of(node, directed, promised=True))
    assert records.list_report_etags(directed.sim.bucket, "c")[node.id] != joining.etag, (
        "S3 must refuse a shutdown report that arrives late"
    )


def test_the_id_of_a_server_without_a_claim_is_not_given_out(directed: Director) -> None:
    context = context_of(directed.grow(1)[0], directed)
    assert list(state_writes.add_own_claim(context, context.record._replace(members={})).members) == [2]


def test_a_joiner_keeps_data_that_only_looked_damaged_while_its_server_ran(directed: Director) -> None:
    node = directed.grow(3)[0]
    membership_changes.join_ensemble(context_of(node, directed, state=DiskState.DAMAGED))
    assert not node.files.archives


def test_the_server_on_which_a_reseed_was_typed_stops_last(directed: Director) -> None:
    node = directed.grow(3)[0]
    context = context_of(node, directed)
    promises.stop_server_for_intent(
        with_facts(context, record=context.record._replace(intent=Intent("reseed", node.id, "", 0.0)))
    )
    assert node.process() is not None


def test_an_operator_is_not_told_of_an_empty_disk_that_has_synced_since(directed: Director) -> None:
    context = context_of(directed.grow(1)[0], directed, state=DiskState.EMPTY, data=None)
    record = context.record._replace(intent=Intent("reseed", "i-other", "", 0.0))
    with pytest.raises(StaleState, match="no longer empty"):
        promises.stop_server_for_intent(with_facts(context, record=record))


def test_a_seed_halts_if_another_has_just_written_its_cluster_id(directed: Director, monkeypatch: pytest.MonkeyPatch) -> None:
    context = context_of(directed.grow(1)[0], directed)
    answers = iter([None])
    monkeypatch.setattr(context.world.store, "get_secret", lambda name: next(answers, context.record.cluster_id))
    with pytest.raises(Halted):
        seeding.ensure_cluster_id_and_password(context.world, context.settings, context.record._replace(cluster_id="second"))


def test_a_seed_with_less_data_than_was_proved_is_not_lossless(directed: Director) -> None:
    (node,) = directed.grow(1)
    context = context_of(node, directed)
    context.world.server.stop()
    record = context.record._replace(origin=GenerationOrigin(0.0, node.files.zxid + 1, whole=True), zk_epoch=9)
    origin = seeding.expire_sessions_unless_lossless(context, record)
    assert origin and not origin.whole


@pytest.mark.parametrize("doubt", ["", "a generation begins", "the report is new", "EC2 omits this node", "EC2 knows it by id"])
def test_a_report_is_deleted_only_without_a_doubt(directed: Director, monkeypatch: pytest.MonkeyPatch, doubt: str) -> None:
    (node,) = directed.grow(1)
    context = context_of(node, directed)
    records.write_report(directed.sim.bucket, "c", context.view.reports[node.id]._replace(instance_id="i-gone", etag=""))
    group = context.view.group
    assert group is not None
    described = group._replace(
        lists_me=doubt != "EC2 omits this node",
        instances={"i-gone": group.instances[node.id]} if doubt == "EC2 knows it by id" else {},
    )
    monkeypatch.setattr(context.world.group, "describe_group", lambda _: described)
    monkeypatch.setattr(terminated_instances, "report_is_obsolete", lambda *_: True)
    if doubt != "the report is new":
        context = with_facts(context, group=group._replace(date=group.date + 86_400))
    if doubt == "a generation begins":
        context = with_facts(context, record=context.record._replace(state=GenerationState.RESEEDING))
    terminated_instances.delete_old_reports(context.world, context.settings, context.view)
    assert ("i-gone" in records.list_reports(directed.sim.bucket, "c")) == bool(doubt)


def test_each_report_lets_an_observer_of_0_22_0_join(directed: Director) -> None:
    """During an upgrade or a rollback, such an observer waits until each member's stored report has the field."""
    reports = [directed.report(node) for node in directed.grow(3)]
    assert [report and report.observers for report in reports] == [True] * 3
