"""The tree at any moment, from a backup and the stream, compared with what a real server had."""

import random
import re
from collections.abc import Iterator
from pathlib import Path
from typing import NamedTuple

import pytest
from kazoo.protocol.states import ZnodeStat
from kazoo.security import make_digest_acl

from tests.lab.servers import IDENTITY, Machine, open_machines
from tests.lab.stream import (
    BACKUPS_PREFIX,
    STREAMS_PREFIX,
    MemoryBucket,
    back_up_data_dir,
    make_node_backups,
    make_repository,
    read_log_entries,
    upload_segments,
)
from tests.servers.backup.ensemble import client
from tests.servers.stream.write_history import ROOT, WriteHistory
from zkboot import files
from zkboot.backup import catalogue
from zkboot.backup.manifest import Manifest
from zkboot.cli import history_output
from zkboot.errors import Halted, UsageError
from zkboot.history import past_znodes, reader, restore_point_parser, tree_usage
from zkboot.migrate import gap_detection, import_files
from zkboot.restore import datadir_export, file_writer, seed_files
from zkboot.settings.keys import Backup
from zkboot.settings.loading import Settings
from zkboot.stream import point_in_time, search, segments
from zkboot.stream.segment_reader import DamagedStream
from zkboot.zookeeper.data import folder_contents
from zkboot.zookeeper.file_formats.znode_tree import SubtreeDepth, Znode


class Kept(NamedTuple):
    settings: Settings
    bucket: MemoryBucket
    first: Manifest
    second: Manifest
    life: WriteHistory
    last: int  # the last transaction before the client ended
    end: dict[str, tuple[bytes, ZnodeStat]]  # what the server said then


@pytest.fixture(scope="module")
def kept(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Kept]:
    bucket, life = MemoryBucket(), WriteHistory()
    with open_machines(tmp_path_factory.mktemp("one"), 1, snap_count=500) as (machine,):
        machine.create()
        with client(machine) as zk:
            zk.create(ROOT)
            zk.create("/null", None)
            life.live(zk, 700)
            first = back_up_data_dir(bucket, machine.data)
            for path in ("/tree/early", "/tree/a/b"):
                zk.create(path, makepath=True)
            zk.delete("/tree/early")
            zk.create("/tree/c")
            zk.delete("/tree", recursive=True)
            life.live(zk, 700)
            second = back_up_data_dir(bucket, machine.data)
            life.live(zk, 700)
            names = zk.get_children(ROOT)
            zk.create(f"{ROOT}/own", b"mine", acl=[make_digest_acl("me", "secret", all=True)])
            zk.create(f"{ROOT}/session", b"", ephemeral=True)
            zk.create("/apple")
            with zk.transaction() as swap:
                swap.delete("/apple")
                swap.create("/apple")
                swap.set_data("/apple", b"new")
            end = {path: zk.get(path) for path in [ROOT, *(f"{ROOT}/{name}" for name in [*names, "session"])]}
            last = read_log_entries(machine.data)[-1].zxid
        for server in (1, 2, 3):
            upload_segments(bucket, read_log_entries(machine.data, first.first), first.first, server)
        settings = machine.settings._replace(backup=Backup(prefix=BACKUPS_PREFIX, bucket="bucket"))
        yield Kept(settings, bucket, first, second, life, last, end)


def seen(znode: Znode, below: int) -> tuple[bytes, ZnodeStat]:
    """What a client would be told."""
    stat = znode.stat
    changes, owner = 2 * stat.children_ever_created - below, stat.ephemeral_owner & (1 << 64) - 1
    times = stat.czxid, stat.mzxid, stat.ctime, stat.mtime
    return znode.data, ZnodeStat(*times, stat.version, changes, stat.aversion, owner, len(znode.data), below, stat.pzxid)


def test_a_subtree_is_what_the_server_had(kept: Kept) -> None:
    end = search.find_restore_chain(make_repository(kept.bucket), point_in_time.LATEST, IDENTITY.cluster_id)
    assert (end.last_zxid, end.gap_reason, end.manifest) == (kept.last + 1, "", kept.second)
    before = search.find_restore_chain(
        make_repository(kept.bucket), restore_point_parser.parse_restore_point(hex(end.last_zxid)), IDENTITY.cluster_id
    )
    tree = past_znodes.read_znodes_at(make_repository(kept.bucket), before, ROOT)
    assert tree[f"{ROOT}/session"].kind == "ephemeral"
    below = len(tree) - 1
    own = tree.pop(f"{ROOT}/own")
    assert own.data == b"mine" and own.acl[0].scheme == "digest" and own.acl[0].id.startswith("me:")
    assert {path: seen(znode, below if path == ROOT else 0) for path, znode in tree.items()} == kept.end


def test_null_data_of_a_snapshot_stays_null(kept: Kept) -> None:
    assert (
        past_znodes.read_subtree_from_backup(make_repository(kept.bucket), kept.second, "/null").znodes["/null"].data_or_none
        is None
    )


def test_the_transactions_after_a_restore_point_are_read_to_the_end(kept: Kept) -> None:
    found = search.find_restore_chain(
        make_repository(kept.bucket),
        restore_point_parser.parse_inclusive_restore_point(hex(kept.second.last)),
        IDENTITY.cluster_id,
    )
    later = [record.zxid for block in past_znodes.read_later_blocks(found) for record in block.iter_records()]
    assert later == list(range(kept.second.last + 1, kept.last + 2))


def test_any_transaction(kept: Kept) -> None:
    later = [write.zxid for write in kept.life.writes if write.zxid > kept.first.last + 1]
    for zxid in random.sample(later, 8):
        found = search.find_restore_chain(
            make_repository(kept.bucket), restore_point_parser.parse_restore_point(hex(zxid)), IDENTITY.cluster_id
        )
        assert (found.last_zxid, found.gap_reason) == (zxid - 1, "")
        tree = past_znodes.read_znodes_at(make_repository(kept.bucket), found, ROOT)
        assert {path: znode.data for path, znode in tree.items() if path != ROOT} == kept.life.at(zxid - 1)


def test_the_life_of_a_znode(kept: Kept) -> None:
    """What the oldest backup and the stream tell is what the clients wrote, each change with its transaction."""
    path = kept.life.writes[-1].path
    told = reader.read_znode_history(make_repository(kept.bucket), IDENTITY.cluster_id, path, include_descendants=False)
    assert told.chain.manifest == kept.first
    later = [write for write in kept.life.writes if write.path == path and write.zxid > kept.first.last]
    found = [(event.zxid, event.action, event.size) for event in told.events if event.zxid > kept.first.last]
    there = path in kept.life.at(kept.first.last)
    wanted = []
    for write in later:
        what = "deleted" if write.data is None else "changed" if there else "created"
        there = write.data is not None
        wanted.append((write.zxid, what, 20 if there else None))
    assert found == wanted
    below = reader.read_znode_history(make_repository(kept.bucket), IDENTITY.cluster_id, ROOT, include_descendants=True)
    assert {event.path for event in below.events} >= {ROOT, path, f"{ROOT}/own", f"{ROOT}/session"}
    assert "/apple" not in {event.path for event in below.events}
    (_, gone) = (event for event in below.events if event.path == f"{ROOT}/session")
    assert gone.action == "deleted" and gone.zxid == kept.last + 1


def test_the_changes_of_one_transaction_keep_their_order(kept: Kept) -> None:
    told = reader.read_znode_history(make_repository(kept.bucket), IDENTITY.cluster_id, "/apple", include_descendants=False)
    assert [event.action for event in told.events] == ["created", "deleted", "created", "changed"]


@pytest.mark.parametrize("below", [False, True])
def test_the_hint_after_a_recursive_delete_leads_to_the_whole_subtree(kept: Kept, below: bool) -> None:
    history = reader.read_znode_history(make_repository(kept.bucket), IDENTITY.cluster_id, "/tree", below)
    text = history_output.format_history(history, below)
    (before,) = re.findall(r"only its last part \(4 znodes, .*zkboot restore --path /tree --before (\w+)", text)
    found = search.find_restore_chain(
        make_repository(kept.bucket), restore_point_parser.parse_restore_point(before), IDENTITY.cluster_id
    )
    assert set(past_znodes.read_znodes_at(make_repository(kept.bucket), found, "/tree")) == {
        "/tree",
        "/tree/a",
        "/tree/a/b",
        "/tree/c",
    }


def test_a_damaged_stream_is_given_up_once_and_its_backup_stays_good(kept: Kept, tmp_path: Path) -> None:
    bucket = MemoryBucket()
    bucket.objects, bucket.written = dict(kept.bucket.objects), dict(kept.bucket.written)
    lost = kept.last - 50
    for segment in segments.parse_segment_keys(kept.bucket.written.items(), STREAMS_PREFIX, IDENTITY.cluster_id):
        if segment.after_zxid < lost <= segment.last_zxid:
            bucket.objects[segment.key] = segments.encode_segment([])
    machine = Machine(tmp_path, 1)
    backups = make_node_backups(bucket, machine.settings._replace(backup=kept.settings.backup))
    newest = backups.find_newest_restorable(IDENTITY.cluster_id)
    assert newest and newest.zxid == kept.last + 1
    with pytest.raises(DamagedStream, match="no whole copy of the transactions after 0x"):
        backups.download_to_quarantine(
            BACKUPS_PREFIX + newest.source_name, "restore", IDENTITY, 1, lambda text: None, lambda: None
        )
    assert not machine.disk.inspect().archives, "nothing incomplete is left"
    again = backups.find_newest_restorable(IDENTITY.cluster_id)
    assert again and again.name == newest.name and kept.second.last < again.zxid < lost
    backups.download_to_quarantine(BACKUPS_PREFIX + again.source_name, "restore", IDENTITY, 1, lambda text: None, lambda: None)
    assert [archive.zxid for archive in machine.disk.inspect().archives] == [again.zxid]


def test_show_and_history_keep_only_their_answer(kept: Kept) -> None:
    end = search.find_restore_chain(make_repository(kept.bucket), point_in_time.LATEST, IDENTITY.cluster_id)
    for path in ("/", ROOT):
        whole, names = (
            past_znodes.read_znodes_at(make_repository(kept.bucket), end, path, depth)
            for depth in (SubtreeDepth.ALL, SubtreeDepth.CHILD_NAMES)
        )
        assert names.pop(path) == whole.pop(path) and not any(znode.data for znode in names.values())
        assert set(names) == {name for name in whole if name.rpartition("/")[0] == path.rstrip("/")}
    ever = reader.read_znode_history(make_repository(kept.bucket), IDENTITY.cluster_id, ROOT, True).events
    for backup in (kept.first, kept.second):
        told = reader.read_znode_history(
            make_repository(kept.bucket),
            IDENTITY.cluster_id,
            ROOT,
            True,
            restore_point_parser.parse_restore_point(hex(backup.last + 9)),
        )
        assert told.chain.manifest == backup and told.events == tuple(event for event in ever if event.zxid >= backup.last + 9)


def test_top_counts_what_the_client_wrote(kept: Kept) -> None:
    writes = kept.life.writes[1000:]
    told = tree_usage.build_usage_report(
        make_repository(kept.bucket),
        kept.settings,
        IDENTITY.cluster_id,
        restore_point_parser.parse_restore_point(hex(writes[0].zxid)),
    )
    count = len(writes) + sum(write.data is None for write in writes) + 3  # with `own`, and `session` that came and went
    assert told.busiest_paths[0][:2] == (ROOT, count)
    assert [line[:2] for line in told.busiest_sessions] == [(hex(kept.end[f"{ROOT}/session"][1].ephemeralOwner), count + 4)]


def test_a_moment_is_written_into_a_folder(kept: Kept, tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(file_writer, "LOG_FILE_BYTES", 10_000)
    asked = (
        make_repository(kept.bucket),
        IDENTITY.cluster_id,
        None,
        restore_point_parser.parse_restore_point(hex(kept.last - 9)),
        str(tmp_path),
        print,
    )
    datadir_export.export_datadir(*asked)
    with pytest.raises(UsageError, match="is not empty"):
        datadir_export.export_datadir(*asked)
    found = folder_contents.DataFolderReader(str(tmp_path), str(tmp_path), 1 << 20).read_contents()
    assert (found.zxid, found.damage) == (kept.last - 10, "") and len(list(tmp_path.glob("*/log.*"))) > 4
    given = import_files.locate_or_extract_files(str(tmp_path), None, str(tmp_path / "unused"))
    assert not list(gap_detection.check_for_missing_newest_data(given, found.zxid)), "`import` knows that nothing is missing"
    max(tmp_path.glob("*/log.*")).unlink()
    assert list(gap_detection.check_for_missing_newest_data(given, found.zxid))


def test_a_folder_comes_with_what_its_server_needs(kept: Kept, tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    said: list[str] = []
    datadir_export.export_datadir(
        make_repository(kept.bucket), IDENTITY.cluster_id, kept.first.name, None, f"{tmp_path}/plain", said.append
    )
    assert len(said) == 1
    monkeypatch.setattr(catalogue, "load_manifest", lambda *_: kept.first._replace(largest=3_000_000, extended_types=True))
    datadir_export.export_datadir(
        make_repository(kept.bucket), IDENTITY.cluster_id, kept.first.name, None, f"{tmp_path}/more", said.append
    )
    assert "-Djute.maxbuffer=3145728" in said[2] and "-Dzookeeper.extendedTypesEnabled=true" in said[3]


def test_a_restore_that_cannot_fit_halts_with_its_true_size(kept: Kept, tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    bucket, machine, room = MemoryBucket(), Machine(tmp_path, 1), kept.second.uncompressed_bytes + 30_000
    bucket.objects, bucket.written = kept.bucket.objects, kept.bucket.written
    backups = make_node_backups(bucket, machine.settings._replace(backup=kept.settings.backup))
    asked = f"{BACKUPS_PREFIX}{kept.second.name}@{kept.last:#x}", "restore", IDENTITY, 1, print, lambda: None
    monkeypatch.setattr(seed_files, "DISK_HEADROOM_BYTES", 0)
    monkeypatch.setattr(files, "free_bytes", lambda folder: room)
    with pytest.raises(Halted) as halted:
        backups.download_to_quarantine(*asked)
    room = int(float(re.findall(r"it needs ([0-9.]+) KiB", str(halted.value))[0]) * 1024) - 100
    with monkeypatch.context() as patched, pytest.raises(Halted):
        patched.setattr(bucket, "read", lambda key: pytest.fail("it is downloaded again"))
        backups.download_to_quarantine(*asked)
    room += 200
    backups.download_to_quarantine(*asked)
