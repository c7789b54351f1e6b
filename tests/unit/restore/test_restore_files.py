"""From a bucket with a real archive and a stream to the chosen moment, a seed's archive, and an exported folder."""

import os
from pathlib import Path
from types import SimpleNamespace
from typing import Any

import pytest

from tests.lab.servers import IDENTITY
from tests.lab.stream import (
    BACKUPS_PREFIX,
    MAX_ENTRY_BYTES,
    STREAMS_PREFIX,
    MemoryBucket,
    back_up_data_dir,
    make_node_backups,
    make_repository,
)
from tests.lab.zk_data import write_snapshot
from tests.unit import jute
from tests.unit.stand_ins import ControlStore
from zkboot import files
from zkboot.backup import manifest as manifests
from zkboot.backup.manifest import MANIFEST_SUFFIX, Manifest
from zkboot.backup.restore_source import RestoreSource
from zkboot.errors import IncompatibleSettings, UsageError
from zkboot.history import restore_point_parser
from zkboot.model import (
    ClusterIdentity,
    ClusterRecord,
    ClusterScope,
    Configuration,
    DiskData,
    GenerationState,
    Report,
    ReportedState,
    Server,
)
from zkboot.record import store as records
from zkboot.restore import datadir_export, planning, plans, seed_files
from zkboot.restore.file_writer import DataFileWriter, TargetFolders
from zkboot.restore.stream_verifier import StreamSize, verify_stream
from zkboot.settings import sizing
from zkboot.settings.keys import Aws, Backup, Node, Settings
from zkboot.stream import search, segments, shutdown_reports
from zkboot.stream.point_in_time import LATEST, RestorePoint
from zkboot.subtree import planner
from zkboot.zookeeper.data import folder_contents
from zkboot.zookeeper.data.generation_file import GenerationFile
from zkboot.zookeeper.data.quarantine import Quarantine
from zkboot.zookeeper.file_formats import data_files

E1 = 1 << 32
BACKED_UP, LAST = E1 + 2, E1 + 5
STREAMED = [jute.create("/b", b"long" * 50, 2), jute.set_data("/a", b"three", 2), jute.delete("/b")]
NEXT = ClusterIdentity(IDENTITY.cluster_id, IDENTITY.generation + 1)


class Site:
    """A node, and a bucket with one verified backup and three more transactions in the stream."""

    def __init__(self, root: Path) -> None:
        node = Node(data_log_dir=f"{root}/data", **{f"{name}_dir": f"{root}/{name}" for name in ("conf", "data", "state", "run")})
        self.settings = Settings("test", Aws("b"), node, backup=Backup(prefix=BACKUPS_PREFIX, bucket="b"))
        self.archives = Quarantine(node.data_dir, node.log_dir, node.conf_dir)
        self.bucket = MemoryBucket()
        self.repository = make_repository(self.bucket)
        write_snapshot(root / "old/version-2", E1)
        jute.write_log(root / "old/version-2", E1 + 1, jute.create("/a", b"one"), jute.set_data("/a", b"two"))
        self.manifest = back_up_data_dir(self.bucket, root / "old")
        self.stream(BACKED_UP, *STREAMED)
        me = SimpleNamespace(instance_id="i-1")
        self.world: Any = SimpleNamespace(
            store=ControlStore(),
            metadata=SimpleNamespace(get_instance_identity=lambda: me),
            backups=SimpleNamespace(describe_move=lambda cluster_id: ""),
        )

    def stream(self, after: int, *logged: jute.Transaction, ending: str = "") -> None:
        key = segments.build_segment_key(STREAMS_PREFIX, IDENTITY, after, after + len(logged), 1)
        self.bucket.put(key + ending, segments.encode_segment(jute.pack_log_entries(after + 1, logged)))

    def record(
        self, state: GenerationState = GenerationState.CREATED, source: str = "", cluster_id: str = IDENTITY.cluster_id
    ) -> None:
        scope = ClusterScope("1", "eu-west-1", "vpc", "group")
        record = ClusterRecord(0, "", cluster_id, scope, IDENTITY.generation, state, "i-1", True, (), 1, {}, source)
        records.create_record(self.world.store, "test", record)

    def replace_manifest(self, manifest: Manifest) -> None:
        self.bucket.put(f"{BACKUPS_PREFIX}{manifest.name}{MANIFEST_SUFFIX}", manifests.serialize_manifest(manifest))

    def choose(self, before: RestorePoint | None = None, **more: Any) -> plans.RestorePlan:
        return planning.plan_restore(
            self.world, self.repository, self.settings, plans.RestoreRequest(None, before, True, **more), print
        )

    def download(self, last: int | None) -> folder_contents.FolderContents:
        download = seed_files.resolve_source(self.repository, RestoreSource(BACKUPS_PREFIX, self.manifest.name, last))
        seed_files.unpack(download, self.settings, "restored", NEXT, 1, print)
        return held_in(self.archives.entry_data_and_log_dirs("restored")[0])


def held_in(data_dir: str | Path) -> folder_contents.FolderContents:
    return folder_contents.DataFolderReader(str(data_dir), str(data_dir), MAX_ENTRY_BYTES).read_contents()


@pytest.fixture
def site(tmp_path: Path) -> Site:
    return Site(tmp_path)


# --- the moment


def test_the_stream_is_measured_before_it_is_restored(site: Site) -> None:
    creation, *others = map(len, jute.pack_log_entries(1, STREAMED))
    around = data_files.RECORD_HEADER_STRUCT.size + len(data_files.RECORD_END_BYTE)
    state, measured = verify_stream(search.find_restore_chain(site.repository, LATEST, IDENTITY.cluster_id))
    assert (state.last_zxid, measured) == (LAST, StreamSize(creation + sum(others), creation - around, creation))


def test_a_source_under_an_own_prefix_that_looks_like_a_url_is_read_from_the_own_bucket(site: Site) -> None:
    prefix = "s3://elsewhere/backups/"
    for key, body in list(site.bucket.objects.items()):
        site.bucket.put(key.replace(BACKUPS_PREFIX, prefix), body)
    backups = make_node_backups(site.bucket, site.settings._replace(backup=Backup(prefix=prefix, bucket="b")))
    assert backups.describe_backup(prefix + site.manifest.name).zxid == BACKED_UP


def test_a_backup_that_this_server_would_damage_is_refused_before_its_archive_is_read(site: Site) -> None:
    site.replace_manifest(site.manifest._replace(extended_types=True))
    site.bucket.objects.pop(site.repository.object_key(site.manifest.name, manifests.TARBALL_SUFFIX))
    with pytest.raises(IncompatibleSettings, match="extendedTypesEnabled"):
        site.choose()


def test_a_transaction_in_the_stream_that_this_server_cannot_load_is_refused(site: Site, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(sizing, "compute_max_record_bytes", lambda jute_maxbuffer: 200)
    assert site.choose(RestorePoint(zxid=BACKED_UP + 1)).last_zxid == BACKED_UP
    with pytest.raises(IncompatibleSettings, match="jute_maxbuffer"):
        site.choose()


def test_a_zxid_of_a_later_epoch_is_taken_for_a_typing_error(site: Site) -> None:
    with pytest.raises(UsageError, match="of a later epoch"):
        site.choose(restore_point_parser.parse_restore_point("0x200000001"))


@pytest.mark.parametrize("last", [LAST - 1, LAST + 2], ids=["the stream has grown since", "it ends in a member's last log"])
def test_a_repeated_restore_goes_to_the_transaction_that_the_interrupted_one_chose(site: Site, last: int) -> None:
    site.stream(LAST, *[jute.set_data("/a", b"last")] * 3, ending=segments.LOG_TAIL_SUFFIX)
    site.record(GenerationState.RESTORING, str(RestoreSource(BACKUPS_PREFIX, site.manifest.name, last)))
    assert site.choose().last_zxid == last


@pytest.mark.parametrize("has_own_backup", [True, False], ids=["it has its own backup", "it began with this cluster's backup"])
def test_an_interrupted_restore_of_another_cluster_chooses_no_transaction(site: Site, has_own_backup: bool) -> None:
    other = site.manifest._replace(name="20200101T000000Z", cluster_id="other")
    site.replace_manifest(other)
    name, stream_cluster_id = (other.name, "") if has_own_backup else (site.manifest.name, other.cluster_id)
    site.record(
        GenerationState.RESTORING, str(RestoreSource(BACKUPS_PREFIX, name, LAST - 1, stream_cluster_id)), other.cluster_id
    )
    assert site.choose(source_cluster_id=IDENTITY.cluster_id).last_zxid == LAST


def test_a_confirmed_planned_move_goes_to_the_end_that_the_last_reports_prove(
    site: Site, monkeypatch: pytest.MonkeyPatch
) -> None:
    """The operator confirmed that end on another machine, and only a member's last log has it."""
    end, alone = LAST + 1, Configuration(1, (Server(1, "10.0.0.1"),))
    site.stream(LAST, jute.set_data("/a", b"last"), ending=segments.LOG_TAIL_SUFFIX)
    data = DiskData(1, 1, end, alone)
    shutdown_reports.write_shutdown_report(
        site.repository,
        Report("i-1", "10.0.0.1", ReportedState.STOPPED, IDENTITY, 1, 1, data, (), ids=data.server_ids, is_shutdown_report=True),
    )
    monkeypatch.setattr("zkboot.restore.planned_move.check_last_stop", lambda *_: "")
    chosen = site.choose(confirmed_end=RestorePoint(zxid=end + 1), planned_move=True)
    assert (chosen.last_zxid, chosen.lossless) == (end, True)


def test_a_path_is_read_as_it_was_in_the_recorded_cluster(site: Site) -> None:
    site.record()
    past = planner.make_past_subtree_reader(site.world, site.repository, site.settings, f"{LAST:#x}")("/a")
    assert (past.tree["/a"].data, past.last_zxid, past.timestamp, past.backup_name) == (
        b"three",
        LAST - 1,
        jute.START_TIME + 4,
        "",
    )


# --- the files


@pytest.mark.parametrize("last", [None, LAST - 1], ids=["the backup alone", "with the stream"])
def test_a_download_becomes_an_archive_from_which_the_seed_can_start(site: Site, last: int | None) -> None:
    held = site.download(last)
    (archive,) = site.archives.list_complete_entries()
    assert (held.zxid, held.damage, archive.zxid) == (last or BACKED_UP, "", last or BACKED_UP)
    assert GenerationFile.read(site.archives.entry_data_and_log_dirs(archive.name)[0]) == GenerationFile(NEXT, 1, seeded=True)


def test_a_stream_that_does_not_fit_leaves_no_archive_and_blocks_no_shorter_restore(
    site: Site, monkeypatch: pytest.MonkeyPatch
) -> None:
    (needed,) = seed_files.compute_needed_bytes_by_disk(site.manifest, site.settings).values()
    monkeypatch.setattr(files, "free_bytes", lambda folder: needed + len(jute.pack_log_entries(1, STREAMED)[0]))
    with pytest.raises(seed_files.SeedDiskTooSmall):
        site.download(LAST)
    assert not site.archives.list_complete_entries()
    assert site.download(BACKED_UP + 1).zxid == BACKED_UP + 1


@pytest.mark.parametrize("named", [False, True])
def test_an_export_is_a_whole_data_folder(site: Site, tmp_path: Path, named: bool) -> None:
    folder, wanted = tmp_path / "export", BACKED_UP if named else LAST
    last = datadir_export.export_datadir(
        site.repository, IDENTITY.cluster_id, site.manifest.name if named else None, None, str(folder), print
    )
    assert (last, held_in(folder).zxid, held_in(folder).damage) == (wanted, wanted, "")
    assert datadir_export.is_unmodified_export(f"{folder}/version-2")


def test_restored_files_and_their_names_survive_a_power_cut(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    folder, synced = tmp_path / "version-2", set()
    with DataFileWriter(TargetFolders(str(tmp_path), str(tmp_path))) as written:
        written.append_to_file("version-2/log.1", b"x")
        monkeypatch.setattr(os, "fsync", lambda descriptor: synced.add(os.fstat(descriptor).st_ino))
    assert synced == {folder.stat().st_ino, (folder / "log.1").stat().st_ino}


def test_a_failed_download_keeps_no_file_open_which_would_hold_its_space(tmp_path: Path) -> None:
    before = set(os.listdir("/dev/fd"))
    with pytest.raises(ConnectionError), DataFileWriter(TargetFolders(str(tmp_path), str(tmp_path))) as written:
        written.append_to_file("version-2/log.1", b"x")
        raise ConnectionError
    assert set(os.listdir("/dev/fd")) <= before
