"""Directed schedules in which a fact changes, or becomes unknown, between a node's first look and its step."""

import pytest

from tests.lab.sim.director import Director
from zkboot.errors import UnknownFact
from zkboot.loop import shutdown
from zkboot.loop.cycle import plan_cycle, run_cycle
from zkboot.loop.report_reading import read_reports_until_stable
from zkboot.model import Unknown
from zkboot.record import store as records


def test_a_seed_that_was_replaced_does_not_build_its_disk(directed: Director) -> None:
    named = directed.creating("after claim")
    etag = records.read_record_etag(directed.sim.bucket, "c") or ""
    records.replace_record(directed.sim.bucket, "c", directed.record()._replace(seed="i-other"), etag)
    builds = directed.hold(named.node, "before build")
    directed.release(named)
    directed.run(2)
    assert not builds.there


def test_a_member_with_another_servers_volume_writes_no_shutdown_report(directed: Director) -> None:
    cloned, other, _ = directed.grow(3)
    stopped = directed.hold(cloned, "after stop")
    directed.sim.fleet.orderly = directed.sim.shut_down
    directed.terminate(cloned, other)
    directed.wait(lambda: stopped.there, "its server has stopped")
    cloned.files.generation = other.files.generation
    directed.release(stopped)
    directed.run(10)
    reports = records.read_reports(directed.sim.bucket, "c")
    assert [reports[node.id].is_shutdown_report for node in (cloned, other)] == [False, True]


def test_a_record_is_not_missing_if_the_second_look_fails(directed: Director, monkeypatch: pytest.MonkeyPatch) -> None:
    def fail(*_: object) -> bool:
        raise UnknownFact("SlowDown")

    monkeypatch.setattr(records, "record_exists", fail)
    node = directed.launch_another(1)
    directed.wait(lambda: node.last, "its first cycle")
    assert node.last and node.last.observation and isinstance(node.last.observation.record, Unknown)


def test_a_record_that_was_created_since_the_first_look_is_read(directed: Director, monkeypatch: pytest.MonkeyPatch) -> None:
    (node,) = directed.grow(1)
    answers, stored = iter([None]), records.read_record_with_date(directed.sim.bucket, "c")
    monkeypatch.setattr(records, "read_record_with_date", lambda *_: next(answers, stored))
    seen = plan_cycle(node.world, node.settings).observation
    assert seen and stored and seen.record == stored[0]


def test_a_report_that_appears_while_the_others_are_read_counts(directed: Director, monkeypatch: pytest.MonkeyPatch) -> None:
    node, *_ = directed.grow(3)
    answers, listing = iter([dict[str, object]()]), records.list_reports(directed.sim.bucket, "c")
    monkeypatch.setattr(records, "list_reports", lambda *_: next(answers, listing))
    assert len(read_reports_until_stable(node.world, node.settings, node.world.metadata.get_instance_identity())) == 3


def test_a_cycle_leaves_an_action_undone_that_its_caller_has_not_allowed(directed: Director) -> None:
    (node,) = directed.grow(1)
    node.world.server.stop()
    for _ in range(3):
        run_cycle(node.world, node.settings, allowed_actions=())
    assert node.process() is None


@pytest.mark.parametrize("desired", [0, 1])
def test_only_the_end_of_the_whole_group_is_published(directed: Director, monkeypatch: pytest.MonkeyPatch, desired: int) -> None:
    (node,) = directed.grow(1)
    published: list[object] = []
    monkeypatch.setattr(node.world.backups, "publish_shutdown_report", published.append)
    directed.sim.fleet.desired, node.machine.lifecycle = desired, "Terminating:Proceed"
    shutdown.shut_down_node(node.world, node.settings)
    assert bool(published) == (desired == 0)
