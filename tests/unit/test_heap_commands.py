"""`zkboot heap` takes only sizes with which a server can run, and `zkboot delete` only znodes that the operator means."""

from contextlib import nullcontext
from pathlib import Path
from types import SimpleNamespace

import pytest

from tests.lab.laptop import run_zkboot_cli
from zkboot.cli import heap_commands
from zkboot.errors import UsageError
from zkboot.restore import znode_deletion
from zkboot.restore.subtree_restore import LiveEnsemble
from zkboot.settings.keys import Aws, Node, Settings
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
        znode_deletion.parse_deletable_path(path)


def test_a_znode_that_was_created_again_during_the_question_is_not_deleted(monkeypatch: pytest.MonkeyPatch) -> None:
    czxids = iter([1, 2])
    monkeypatch.setattr(heap_commands, "build_world", lambda settings: None)
    monkeypatch.setattr(LiveEnsemble, "from_settings", lambda *_: SimpleNamespace(open_session=nullcontext))
    monkeypatch.setattr(znode_deletion, "read_subtree", lambda _, path: znode_deletion.Subtree(path, next(czxids), 1))
    assert "has created /a again" in run_zkboot_cli("delete", "/a", *ON_A_NODE, cluster="").err
