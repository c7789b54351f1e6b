"""What an orderly end leaves in the bucket, and what a recovery makes of it."""

from random import Random

import pytest

from tests.lab.sim import streams
from tests.lab.sim.director import Director
from tests.lab.sim.node import Node
from zkboot.loop import shutdown
from zkboot.model import ClusterIdentity, GenerationOrigin, GenerationState
from zkboot.policy import data_loss, lost_periods, orderly_end
from zkboot.policy.cluster_view import ClusterView


def shut_down(directed: Director, *nodes: Node) -> None:
    directed.sim.fleet.orderly = directed.sim.shut_down
    directed.terminate(*nodes)
    directed.run(10)


def wait_for_halt(directed: Director) -> Node:
    directed.sim.fleet.frozen = False
    directed.wait(lambda: directed.sim.living() and all("halted" in node.said for node in directed.sim.living()), "the halt")
    return directed.sim.living()[0]


def has_shutdown_report(directed: Director, node: Node) -> bool:
    report = directed.report(node)
    return report is not None and report.is_shutdown_report


def list_tails(directed: Director) -> list[str]:
    return [key for key in directed.sim.backups.objects.list("").objects if key.endswith(".rest")]


def test_a_member_without_a_vote_uploads_its_log_and_promises_nothing(directed: Director) -> None:
    nodes = directed.grow(4)
    spare = next(node for node in nodes if (process := node.process()) and not process.is_voter())
    shut_down(directed, spare)
    assert list_tails(directed) and not has_shutdown_report(directed, spare)


@pytest.mark.parametrize("gone_back", [2, 3])
def test_disks_that_lack_a_streamed_transaction_prove_nothing(directed: Director, gone_back: int) -> None:
    """If two of three disks have gone back, they may have acknowledged more than the third has."""
    sim, nodes = directed.sim, directed.grow(3)
    sim.require_lossless()
    streams.schedule_shipping(sim, Random(1))
    directed.back_up()
    earlier = list(nodes[0].files.log or ())
    directed.wait(lambda: max(sim.backups.stream.arrived, default=0) > earlier[-1].zxid, "the stream has a later transaction")
    for node in nodes:
        sim.ensemble.end(node.address, silent=False)
    for node in nodes[:gone_back]:
        node.files.log = list(earlier)
    sim.ledger.excused |= sim.ledger.acknowledged.keys()
    shut_down(directed, *nodes)
    assert all(has_shutdown_report(directed, node) for node in nodes)
    assert "forbids a recovery that may lose writes" in wait_for_halt(directed).said


@pytest.mark.parametrize("has_initialize", [True, False])
def test_a_creation_is_repeated_only_if_the_seed_reports_that_its_server_never_ran(
    directed: Director, has_initialize: bool
) -> None:
    directed.sim.require_lossless()
    seed = directed.creating("before start").node
    seed.files.marked = has_initialize
    shut_down(directed, seed)
    if has_initialize:
        directed.sim.fleet.frozen = False
        directed.wait(lambda: directed.record().created == (2,), "the second generation is created")
        assert not lost_periods.list_data_losses(directed.record())
    else:
        wait_for_halt(directed)


def test_a_tail_loses_against_a_later_epoch_that_has_discarded_its_end(directed: Director) -> None:
    (node,) = directed.grow(1)
    observation = shutdown.observe_for_shutdown(node.world, node.settings, node.world.disk.inspect())
    data = observation.disk.data
    assert data is not None
    tail_end = data.zxid + 5
    for epoch, is_used in ((data.current_epoch, True), (data.current_epoch + 1, False)):
        disk = observation.disk._replace(data=data._replace(current_epoch=epoch))
        ends = data_loss.known_log_ends_after(ClusterView(observation._replace(disk=disk)), data.zxid, [tail_end])
        assert [zxid for _, zxid in ends] == [tail_end] * is_used


def test_a_log_is_uploaded_only_as_far_as_it_belongs_in_the_stream(directed: Director) -> None:
    (node,) = directed.grow(1)
    disk, record = node.world.disk.inspect(), directed.record()
    assert disk.data is not None
    end = disk.data.zxid
    seed_disk = disk._replace(identity=ClusterIdentity(record.cluster_id, 2))
    unstarted = record._replace(
        generation=2, state=GenerationState.RESEEDING, started=False, origin=GenerationOrigin(0.0, end - 1, False, 1)
    )
    cases = [
        (disk, record, end),
        (disk, unstarted, end),
        (seed_disk, unstarted, end - 1),
        (seed_disk, unstarted._replace(state=GenerationState.RESTORING, source="backups/c/1"), None),
        (seed_disk, unstarted._replace(origin=GenerationOrigin(0.0, end - 1, False, 0)), None),
        (seed_disk, record, None),
        (disk, record._replace(generation=2, created=(1, 2)), None),
        (disk, record._replace(cluster_id="another"), None),
    ]
    tails = [orderly_end.plan_log_tail(own_disk, stored) for own_disk, stored, _ in cases]
    assert [tail and tail.last_zxid for tail in tails] == [expected for *_, expected in cases]
