"""`zkboot heap` takes only sizes with which a server can run, and `zkboot delete` only znodes that the operator means."""

from contextlib import nullcontext
from pathlib import Path
from types import SimpleNamespace
from unittest.mock import MagicMock

import pytest

from tests.lab.laptop import run_zkboot_cli
from zkboot.cli import heap_commands
from zkboot.errors import UnknownFact, UsageError
from zkboot.settings.keys import Aws, Node, Settings
from zkboot.stream import search
from zkboot.subtree import deletion, reversal
from zkboot.subtree.live_ensemble import LiveEnsemble
from zkboot.zookeeper.process import raised_heap

MEMORY = 8 << 30
ON_A_NODE = ("--set", "cluster=orders", "--set", "aws.bucket=bucket", "--confirm", "orders")


@pytest.fixture
def settings(tmp_path: Path) -> Settings:
    return Settings("orders", Aws("bucket"), node=Node(state_dir=str(tmp_path)))


@pytest.mark.parametrize("size", ["6m", "4095m", "7g"])
def test_a_size_out_of_range_changes_nothing(settings: Settings, size: str) -> None:
    raised_heap.store_heap(settings, MEMORY, "6g")
    with pytest.raises(UsageError, match=r"from 4096m.* to 6912m"):
        raised_heap.store_heap(settings, MEMORY, size)
    assert raised_heap.read_effective_heap(settings, MEMORY) == "6g"


@pytest.mark.parametrize("stored", ["", "\0\0", "1g"])
def test_a_damaged_or_outgrown_file_leaves_the_configured_heap(settings: Settings, tmp_path: Path, stored: str) -> None:
    (tmp_path / "heap").write_text(stored)
    assert raised_heap.read_effective_heap(settings, MEMORY) == "4096m"


@pytest.mark.parametrize("path", ["/", "/zkboot", "/zookeeper/", "/zookeeper/quota"])
def test_the_znodes_of_the_ensemble_are_not_deleted(path: str) -> None:
    with pytest.raises(UsageError, match="the ensemble needs"):
        deletion.parse_deletable_path(path)


def test_a_znode_that_was_created_again_during_the_question_is_not_deleted(monkeypatch: pytest.MonkeyPatch) -> None:
    czxids = iter([1, 2])
    monkeypatch.setattr(heap_commands, "build_world", lambda settings: None)
    monkeypatch.setattr(LiveEnsemble, "from_settings", lambda *_: SimpleNamespace(open_session=nullcontext))
    monkeypatch.setattr(heap_commands, "_read_losses", lambda *_: ("", []))
    monkeypatch.setattr(deletion, "read_subtree", lambda _, path: deletion.DeletionTarget(path, next(czxids), 1))
    assert "has created /a again" in run_zkboot_cli("delete", "/a", *ON_A_NODE, cluster="").err


def make_chain(age_seconds: float, is_forked: bool = False) -> SimpleNamespace:
    return SimpleNamespace(age_seconds=age_seconds, stream=SimpleNamespace(metadata=SimpleNamespace(is_forked_now=is_forked)))


@pytest.mark.parametrize(
    ("found", "problem"),
    [
        (make_chain(60), ""),
        (make_chain(60, is_forked=True), "gone back to older data"),
        (make_chain(7200), "only the state of 2 h ago"),
        (search.NoBackupBeforeRestorePoint("there is no backup"), "cannot be undone, unless you first run `zkboot backup`"),
        (UnknownFact("S3 does not answer"), "it is unknown whether"),
    ],
)
def test_a_bucket_that_cannot_undo_a_deletion_is_named(found: object, problem: str, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(search, "find_restore_chain", MagicMock(side_effect=[found]))
    said = reversal.find_bucket_problem(MagicMock(), MagicMock())
    assert problem in said and bool(said) == bool(problem)


@pytest.mark.parametrize(("znode_count", "fits"), [(50_000, True), (1_000_000, False)])
def test_an_undo_that_the_memory_limit_would_end_is_named(znode_count: int, fits: bool) -> None:
    survey = deletion.Survey(1000, 0, 100_000)
    assert (not reversal.find_memory_problem(deletion.DeletionTarget("/a", 1, znode_count), survey, 256 << 20)) == fits
