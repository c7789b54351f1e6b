"""A restore writes a first cluster record only if the cluster has no data here, and its id is beyond doubt."""

import pytest

from tests.lab.sim.director import Director
from tests.lab.sim.node import Node
from zkboot.loop import pause
from zkboot.operator.preconditions import CommandRefused
from zkboot.record import store as records
from zkboot.restore import first_record


@pytest.fixture
def node(directed: Director) -> Node:
    """The only member of a cluster that has a backup. Its server is stopped."""
    (member,) = directed.grow(1)
    directed.back_up()
    member.world.server.stop()
    return member


def assert_refused(node: Node, reason: str) -> None:
    node.sim.bucket.delete(records.record_key("c"))
    source = node.settings.backup.prefix + node.sim.backups.made[0].about.name
    with pytest.raises(CommandRefused, match=reason):
        first_record.create_record_for_restore(node.world, node.settings, source)
    assert not records.record_exists(node.sim.bucket, "c")


def test_a_backup_does_not_replace_the_data_on_the_disk(node: Node) -> None:
    assert_refused(node, "disk is not empty")


def test_no_restore_begins_during_a_pause(node: Node) -> None:
    node.wipe()
    pause.begin_pause(node.world, "c", 3600)
    assert_refused(node, "zkboot resume")


def test_a_restore_does_not_choose_between_two_cluster_ids(node: Node) -> None:
    node.wipe()
    node.sim.bucket.forget_secret(node.settings.aws.witness)
    node.sim.bucket.create_secret(node.settings.aws.witness, "other")
    assert_refused(node, "two clusters have existed here")
