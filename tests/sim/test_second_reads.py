"""Directed schedules in which a fact changes, or becomes unknown, between a node's first look and its step."""

import pytest

from tests.lab.sim.director import Director
from zkboot.errors import UnknownFact
from zkboot.model import Unknown
from zkboot.record import store as records


def change_record(directed: Director, **fields: object) -> None:
    record, etag = records.read_record(directed.sim.bucket, "c")
    records.replace_record(directed.sim.bucket, "c", record._replace(**fields), etag)


def test_a_seed_that_was_replaced_does_not_build_its_disk(directed: Director) -> None:
    named = directed.creating("after claim")
    change_record(directed, seed="i-other")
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
    assert [directed.report(node).is_shutdown_report for node in (cloned, other)] == [False, True]


def test_a_record_is_not_missing_if_the_second_look_fails(directed: Director, monkeypatch: pytest.MonkeyPatch) -> None:
    def fail(*_: object) -> bool:
        raise UnknownFact("SlowDown")

    monkeypatch.setattr(records, "record_exists", fail)
    node = directed.launch_another(1)
    directed.wait(lambda: node.last, "its first cycle")
    assert isinstance(node.last.observation.record, Unknown)
