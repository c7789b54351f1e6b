"""`restore --path` counts as far as a number may have been given out, and no further."""

from pathlib import Path

import pytest

from tests.lab.servers import IDENTITY
from tests.lab.stream import BACKUPS_PREFIX, STREAMS_PREFIX, MemoryBucket, back_up_data_dir, make_repository
from tests.lab.zk_data import write_snapshot
from tests.unit import jute
from tests.unit.jute import Transaction
from zkboot.backup.manifest import MANIFEST_SUFFIX, serialize_manifest
from zkboot.backup.repository import IMPORT_MODE
from zkboot.history import past_znodes
from zkboot.model import ClusterIdentity
from zkboot.stream import search, segments
from zkboot.stream.lineage_markers import LineageMarker, build_marker_key
from zkboot.stream.point_in_time import RestorePoint
from zkboot.subtree import counters
from zkboot.zookeeper.data.session_reset import EPOCHS_PER_GENERATION
from zkboot.zxids import make_zxid

RESTORE_POINT, DELETION = jute.set_data("/made", b""), jute.delete("/ids")


def draw(number: int) -> Transaction:
    return jute.multi(jute.create(f"/ids/{number:010}", counter=number + 1), jute.delete(f"/ids/{number:010}"))


def skip_to(counter: int) -> Transaction:
    return jute.multi(jute.create("/ids/zkboot-1", counter=counter), jute.delete("/ids/zkboot-1"))._replace(session=0)


def find_counter(
    folder: Path, generations: list[list[Transaction]], mode: str = IMPORT_MODE, epoch: int = 1, is_readable: bool = True
) -> int:
    """Return the counter that `/ids` needs. The generations continue a backup of another cluster, which had drawn 7 numbers."""
    bucket = MemoryBucket()
    write_snapshot(folder / "version-2", make_zxid(epoch, 0))
    jute.write_log(folder / "version-2", make_zxid(epoch, 1), jute.create("/ids"), draw(6))
    backup = back_up_data_dir(bucket, folder, ClusterIdentity("0ld", 1))._replace(mode=mode)
    bucket.put(f"{BACKUPS_PREFIX}{backup.name}{MANIFEST_SUFFIX}", serialize_manifest(backup))
    marker = LineageMarker(2, backup.last, adopted_backup=backup.name)
    for generation, logged in enumerate(generations, 2):
        first = make_zxid(epoch + (generation - 1) * EPOCHS_PER_GENERATION, 1)
        last = first + len(logged) - 1
        key = segments.build_segment_key(STREAMS_PREFIX, IDENTITY._replace(generation=generation), marker.zxid, last, 1)
        bucket.put(key, segments.encode_segment(jute.pack_log_entries(first, logged)))
        bucket.put(build_marker_key(STREAMS_PREFIX, IDENTITY.cluster_id, marker), b"")
        marker = LineageMarker(generation + 1, last, generation)
        if RESTORE_POINT in logged:
            point = RestorePoint(zxid=first + logged.index(RESTORE_POINT) + 1)
    repository = make_repository(bucket)
    chain = search.find_restore_chain(repository, point, IDENTITY.cluster_id)
    past = past_znodes.read_znodes_at(repository, chain, "/ids")
    if not is_readable:
        bucket.unreadable.add(f"{BACKUPS_PREFIX}{backup.name}{MANIFEST_SUFFIX}")
    later = counters.find_later_use(past_znodes.read_later_blocks(chain), past, "/ids")
    tree = counters.with_needed_counters(repository, chain, past, later, "/ids")
    return tree["/ids"].stat.children_ever_created


SKIP = skip_to(100_007)
NAMED_CHILD = jute.multi(jute.create("/ids/name", counter=100_008), jute.delete("/ids/name"))
STORIES = {
    "unused since the import": (7, [[SKIP, RESTORE_POINT, DELETION]]),
    "a lossless recovery": (7, [[SKIP], [RESTORE_POINT, DELETION]]),
    "a later child without a number": (7, [[SKIP, RESTORE_POINT, NAMED_CHILD, DELETION]]),
    "drawn below a new parent": (10, [[SKIP, RESTORE_POINT, DELETION, jute.create("/ids"), draw(9)]]),
    "a new parent has drawn fewer": (
        100_008,
        [[SKIP, RESTORE_POINT, draw(100_007), DELETION, jute.create("/ids"), draw(0)]],
    ),
    "drawn before the point": (100_008, [[SKIP, draw(100_007), RESTORE_POINT, DELETION]]),
    "drawn after the point": (100_008, [[SKIP, RESTORE_POINT, draw(100_007), DELETION]]),
    "the stream ends early": (100_007, [[SKIP, RESTORE_POINT]]),
    "writes were lost before the point": (200_007, [[SKIP], [skip_to(200_007), RESTORE_POINT, DELETION]]),
    "writes were lost after the point": (200_007, [[SKIP, RESTORE_POINT], [skip_to(200_007), DELETION]]),
}


@pytest.mark.parametrize("story", STORIES)
def test_the_counter_after_an_import(tmp_path: Path, story: str) -> None:
    counter, generations = STORIES[story]
    assert find_counter(tmp_path, generations) == counter


def test_another_cluster_may_have_drawn_numbers_after_its_backup(tmp_path: Path) -> None:
    assert find_counter(tmp_path, [[SKIP, RESTORE_POINT, DELETION]], mode="hot") == 100_007


def test_the_counter_stays_high_if_the_import_cannot_be_read(tmp_path: Path) -> None:
    assert find_counter(tmp_path, [[SKIP, RESTORE_POINT, DELETION]], is_readable=False) == 100_007


def test_one_branch_is_read_without_its_siblings_but_with_the_counter_of_its_parent(tmp_path: Path) -> None:
    bucket = MemoryBucket()
    write_snapshot(tmp_path / "version-2", 0)
    paths = ["/ids", "/ids/a", "/ids/a/b", "/ids/ab"]
    jute.write_log(tmp_path / "version-2", 1, *map(jute.create, paths), draw(6))
    backup = back_up_data_dir(bucket, tmp_path)
    tree = past_znodes.read_subtree_from_backup(make_repository(bucket), backup, "/ids", branch="/ids/a").znodes
    assert list(tree) == paths[:3] and tree["/ids"].stat.children_ever_created == 7


def test_the_epochs_before_an_import_count_as_no_skip(tmp_path: Path) -> None:
    assert find_counter(tmp_path, [[SKIP, RESTORE_POINT, DELETION]], epoch=3 * EPOCHS_PER_GENERATION) == 7
