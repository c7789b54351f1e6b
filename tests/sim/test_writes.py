"""What a node writes into the record and its report, from the facts of a healthy member with one of them changed."""

from typing import Any

import pytest

from tests.lab.sim.director import Director
from tests.lab.sim.node import Node
from zkboot.actions import state_writes
from zkboot.actions.context import ActionContext
from zkboot.errors import StaleState
from zkboot.loop import cycle
from zkboot.model import DiskState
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
