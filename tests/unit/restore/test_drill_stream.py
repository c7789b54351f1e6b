"""What a drill makes of a stream that cannot be restored to its end. A stand-in replaces the scratch server."""

from contextlib import nullcontext
from pathlib import Path
from tempfile import mkdtemp
from types import SimpleNamespace
from unittest.mock import Mock

import pytest

from tests.lab.servers import IDENTITY
from tests.lab.stream import BACKUPS_PREFIX, STREAMS_PREFIX, MemoryBucket, back_up_data_dir, make_repository
from tests.lab.zk_data import write_snapshot
from tests.unit import jute
from zkboot.backup.store import ReadOnlyStore
from zkboot.errors import EXIT_FAILED, ZkbootError
from zkboot.restore import drill, stream_continuity
from zkboot.restore.scratch_server import InsufficientResources
from zkboot.settings.keys import Aws, Backup, Node, Settings
from zkboot.stream import segments
from zkboot.zookeeper.file_formats.tree_summary import TreeSummary
from zkboot.zxids import make_zxid

E1, E2 = make_zxid(1, 0), make_zxid(2, 0)
# Each segment has two transactions. These are the zxid before it, and its first zxid.
SEGMENTS = {"first": (E1 + 1, E1 + 2), "middle": (E1 + 3, E1 + 4), "election": (E1 + 5, E2 + 1), "last": (E2 + 2, E2 + 3)}


class DrilledBucket(MemoryBucket):
    def __init__(self, root: Path) -> None:
        super().__init__()
        self.settings = Settings("test", Aws("b"), Node(state_dir=str(root)), backup=Backup(prefix=BACKUPS_PREFIX, bucket="b"))
        self.repository = make_repository(self)
        write_snapshot(root / "version-2", E1)
        jute.write_log(root / "version-2", E1 + 1, jute.create("/a", b"one"))
        self.manifest = back_up_data_dir(self, root)
        self.keys = {name: self.put_segment(name, server_id=1) for name in SEGMENTS}

    def put_segment(self, name: str, server_id: int) -> str:
        after, first = SEGMENTS[name]
        key = segments.build_segment_key(STREAMS_PREFIX, IDENTITY, after, first + 1, server_id)
        self.put(key, segments.encode_segment(jute.pack_log_entries(first, [jute.set_data("/a", b"two")] * 2)))
        return key

    def damage(self, name: str) -> None:
        self.objects[self.keys[name]] = self.objects[self.keys[name]][:-9]

    def drill(self) -> str:
        lines: list[str] = []
        drill.run_drill(self.repository, self.settings, self.manifest, "i-1", lines.append)
        return "\n".join(lines)


@pytest.fixture
def bucket(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> DrilledBucket:
    tree = TreeSummary(4, None)
    result = drill.DrillResult(tree, tree, drill.DrillTimings(1, 1), [], None)
    monkeypatch.setattr(
        drill, "provision_scratch_server", lambda *_: nullcontext(SimpleNamespace(data_dir=mkdtemp(dir=tmp_path)))
    )
    monkeypatch.setattr(drill, "_start_server_and_check_tree", lambda *_: result)
    return DrilledBucket(tmp_path)


@pytest.mark.parametrize("name", SEGMENTS)
def test_a_damaged_segment_fails_each_drill_and_makes_a_backup_due(bucket: DrilledBucket, name: str) -> None:
    bucket.damage(name)
    for _ in range(2):
        with pytest.raises(ZkbootError, match=f"is good, but the stream after it is not: .* after {SEGMENTS[name][0]:#x}"):
            bucket.drill()
        assert stream_continuity.has_gap_after(bucket.repository, bucket.manifest, 0)
    (entry,) = bucket.repository.list_backups().entries
    assert entry.is_restorable and drill.read_last_failure(bucket.settings, entry.drill_passed_at or 0)


@pytest.mark.parametrize("name", SEGMENTS)
def test_a_damaged_segment_with_an_intact_copy_is_only_a_warning(bucket: DrilledBucket, name: str) -> None:
    bucket.damage(name)
    bucket.put_segment(name, server_id=2)
    output = bucket.drill()
    assert f"{bucket.keys[name]} is damaged" in output and "from 8 transactions" in output
    assert not stream_continuity.has_gap_after(bucket.repository, bucket.manifest, 0)


def test_a_missing_segment_fails_the_drill_once_no_member_can_be_uploading_it(bucket: DrilledBucket) -> None:
    bucket.delete(bucket.keys["middle"])
    assert "from 2 transactions" in bucket.drill()
    bucket.written[bucket.keys["last"]] -= 120
    with pytest.raises(ZkbootError, match="the stream after it is not"):
        bucket.drill()


def test_damage_fails_the_drill_also_without_room_for_a_server(bucket: DrilledBucket, monkeypatch: pytest.MonkeyPatch) -> None:
    bucket.damage("middle")
    monkeypatch.setattr(drill, "provision_scratch_server", Mock(side_effect=InsufficientResources("no drill here")))
    with pytest.raises(ZkbootError, match="cannot be restored") as raised:
        bucket.drill()
    assert raised.value.exit_code == EXIT_FAILED


def test_damage_fails_the_drill_also_where_nothing_may_be_written(bucket: DrilledBucket) -> None:
    bucket.damage("middle")
    bucket.repository = make_repository(ReadOnlyStore(bucket))
    with pytest.raises(ZkbootError, match="the stream after it is not"):
        bucket.drill()
