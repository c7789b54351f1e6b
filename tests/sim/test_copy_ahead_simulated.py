"""A majority is lost, and the copy has more than the first bucket, or may have."""

import re
from collections.abc import Callable

import pytest

from tests.lab.sim.backups import NodeBackups
from tests.lab.sim.director import Director
from zkboot.errors import UnknownFact
from zkboot.model import BackupSummary


def copy_with_more(seconds: float) -> Callable[[NodeBackups, str, int], BackupSummary | None]:
    """A copy with one more transaction, whose stream has gone on for so much longer than that of the first bucket."""

    def copy_ahead(backups: NodeBackups, cluster_id: str, zxid: int) -> BackupSummary | None:
        first = backups.find_newest_restorable(cluster_id)
        assert first is not None and first.age is not None
        return first._replace(zxid=zxid + 1, age=first.age - seconds)

    return copy_ahead


def unreadable_copy(backups: NodeBackups, cluster_id: str, zxid: int) -> BackupSummary | None:
    raise UnknownFact("timeout")


def lose_members(directed: Director, lost: int) -> None:
    members = directed.grow(3)
    directed.back_up()
    directed.terminate(*members[:lost])
    directed.sim.fleet.frozen = False


@pytest.mark.parametrize("require_lossless", [False, True])
@pytest.mark.parametrize("lost", [2, 3])
def test_a_cluster_halts_if_the_stream_to_the_copy_has_gone_on(
    directed: Director, monkeypatch: pytest.MonkeyPatch, lost: int, require_lossless: bool
) -> None:
    directed.sim.require_lossless(require_lossless)
    monkeypatch.setattr(NodeBackups, "find_newer_in_copy_bucket", copy_with_more(27), raising=False)
    monkeypatch.setattr(NodeBackups, "suggest_copy_bucket_restore", lambda *_: "the copy has the newest data")
    lose_members(directed, lost)
    living = directed.sim.living
    first_choice = re.compile("must choose: (stop the applications [^;]* and then )?the copy has")
    directed.wait(lambda: len(living()) == 3 and all(first_choice.search(node.said) for node in living()), "all halt")
    assert directed.record().generation == 1


@pytest.mark.parametrize(
    ("copy", "note"),
    [(copy_with_more(3), "the copy has the writes of at most 4 s more"), (unreadable_copy, "whether the copy has")],
)
def test_a_copy_that_is_unreadable_or_a_moment_ahead_stops_nothing(
    directed: Director, monkeypatch: pytest.MonkeyPatch, copy: object, note: str
) -> None:
    monkeypatch.setattr(NodeBackups, "find_newer_in_copy_bucket", copy, raising=False)
    lose_members(directed, 3)
    directed.assert_recovers()
    assert directed.record().generation == 2 and any(note in line for line in directed.sim.story)
