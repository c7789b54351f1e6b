"""Implements `DiskApi` on the node's real folders: reads the disk's contents, builds and quarantines them, and prepares a start.

Every method can be killed at any point: the next call finishes the work or begins again. zkboot never deletes a server's data
here.

- A quarantine entry exists as soon as its manifest is in the entry's folder. Renames follow. If they are interrupted, the next
  change of the disk finishes them. Until then a reader treats them as done.
- A build from nothing writes the generation file last. Without this file, a disk belongs to no generation.
- A build from the node's own data first stores the earlier state (`zkboot-build.json`). Until the generation file has the new
  generation, a reader sees the earlier state, and a start rolls back to that state.
"""

import os
import time
from typing import TYPE_CHECKING

from zkboot import files
from zkboot.errors import UnknownFact, ZkbootError
from zkboot.model import ClusterIdentity, Configuration, Disk, DiskData, DiskState, QuarantineEntry
from zkboot.settings import sizing
from zkboot.zookeeper.config import dynamic_config, pending_config, volumes, zoo_cfg
from zkboot.zookeeper.data import (
    folder_contents,
    node_state_file,
    served_transactions,
    session_reset,
    startup_digest_check,
    ttl_znodes,
)
from zkboot.zookeeper.data.folder_contents import ACCEPTED_EPOCH_FILE, CURRENT_EPOCH_FILE
from zkboot.zookeeper.data.generation_file import GenerationFile, SeedBuildJournal
from zkboot.zookeeper.data.quarantine import Quarantine
from zkboot.zookeeper.data.snapshot_verifier import SnapshotVerifier
from zkboot.zookeeper.file_formats import data_files, txnlog
from zkboot.zookeeper.process import raised_heap, server_service
from zkboot.zxids import epoch_of

if TYPE_CHECKING:
    from zkboot.settings.loading import Settings


class NodeDisk:
    """The implementation of `DiskApi` on real folders. `verifier_class` decides how a large snapshot is verified."""

    def __init__(self, settings: "Settings", verifier_class: type[SnapshotVerifier] = SnapshotVerifier) -> None:
        self._settings = settings
        node = settings.node
        self._data_dir = node.data_dir
        self._log_dir = node.log_dir
        self._conf_dir = node.conf_dir
        self._state_dir = node.state_dir
        self._initialize_file = f"{self._log_dir}/initialize"  # ZooKeeper looks in dataLogDir, contrary to its documentation
        max_record_bytes = sizing.compute_max_record_bytes(settings.zookeeper.jute_maxbuffer)
        verifier = verifier_class(
            max_record_bytes, node.run_dir, lambda: server_service.from_settings(settings).uptime_seconds() is not None
        )
        self._contents_reader = folder_contents.DataFolderReader(
            self._data_dir,
            self._log_dir,
            max_record_bytes,
            verifier,
            lambda: served_transactions.read_noted_zxids(self._data_dir),
        )
        self._quarantine = Quarantine(self._data_dir, self._log_dir, self._conf_dir)

    # --- reading

    def inspect(self) -> Disk:
        promised = True  # as long as this is unknown, the server stays stopped
        try:
            with files.os_errors_as_unknown_fact():
                promised = files.exists(self._promise_file)
                self._require_data_folders()
                quarantine_entries = self._quarantine.list_entries()
                if self._quarantine.find_unfinished_entry() is not None:
                    return Disk(DiskState.EMPTY, promised=promised, archives=quarantine_entries)
                return self._read_data_folder()._replace(promised=promised, archives=quarantine_entries)
        except UnknownFact as error:
            return Disk(DiskState.UNKNOWN, str(error), promised=promised)

    def _read_data_folder(self) -> Disk:
        generation = GenerationFile.read(self._data_dir)
        build = SeedBuildJournal.read(self._data_dir)
        disk_contents = self._contents_reader.read_contents()
        mismatch_zxid = 0 if disk_contents.is_empty else startup_digest_check.find_mismatch_zxid(self._data_dir, self._log_dir)
        if build is not None and not build.is_build_finished(generation):
            is_superseded = generation is not None and generation.over
            return build.disk_state_before_build(disk_contents)._replace(
                over=is_superseded, has_torn_log=disk_contents.has_repairable_torn_log, mismatch=mismatch_zxid
            )
        if disk_contents.is_empty:
            state = DiskState.EMPTY
        elif disk_contents.damage:
            state = DiskState.DAMAGED
        else:
            state = DiskState.DATA
        disk = Disk(
            state=state,
            why=self._quarantine.diagnose_disk_full_during_sync() if disk_contents.is_empty else disk_contents.damage,
            marked=files.exists(self._initialize_file),
            data=None if disk_contents.is_empty else self._read_data_state(disk_contents),
            logged=disk_contents.has_log,
            has_torn_log=disk_contents.has_repairable_torn_log,
            mismatch=mismatch_zxid,
        )
        if generation is None:
            return disk._replace(myid=dynamic_config.read_myid(self._data_dir))
        fields = generation._asdict()
        served_zxid = fields.pop("served_zxid")
        del fields["noted_zxids"]
        if served_zxid > max(disk_contents.zxid, 0) and not disk_contents.damage:
            disk = disk._replace(state=DiskState.DAMAGED, why="its transaction log was deleted while the server ran")
        return disk._replace(**fields)

    def _read_data_state(self, disk_contents: folder_contents.FolderContents) -> DiskData:
        committed = dynamic_config.read_committed(self._conf_dir)
        return DiskData(
            disk_contents.current_epoch,
            disk_contents.accepted_epoch,
            disk_contents.zxid,
            committed,
            pending_config.read_pending(self._conf_dir, committed),
        )

    def _require_data_folders(self) -> None:
        node = self._settings.node
        volumes.require_mounted_volumes(node)
        zoo_cfg.check_data_dirs_match_settings(node)

    # --- repairing, quarantining and building

    def repair_torn_logs(self) -> bool:
        with files.os_errors_as_unknown_fact():
            if not self._contents_reader.read_contents().has_repairable_torn_log:
                return False
            logs = data_files.list_data_files(f"{self._log_dir}/version-2", data_files.LOG_PREFIX)
            # The new log is written outside version-2, so no server reads an unfinished log.
            return (
                sum(
                    txnlog.repair_torn_log(log.path, f"{self._log_dir}/mended", self._contents_reader.max_record_bytes)
                    for log in logs
                )
                > 0
            )

    def rewrite_files(self, identity: ClusterIdentity, server_id: int, configuration: Configuration, served_zxid: int) -> None:
        with files.os_errors_as_unknown_fact():
            self._require_data_folders()
            generation = GenerationFile.read(self._data_dir) or GenerationFile(identity, server_id, seeded=False)
            files.make_folder(f"{self._data_dir}/version-2")
            generation._replace(served_zxid=max(served_zxid, generation.served_zxid)).write(self._data_dir)
            self._rewrite_missing_myid()
            if not files.exists(dynamic_config.zoo_cfg_path(self._conf_dir)):
                dynamic_config.write_committed(self._conf_dir, configuration)  # the next start writes the rest of zoo.cfg

    def note_served_zxid(self, identity: ClusterIdentity, zxid: int) -> None:
        served_transactions.note_if_due(self._settings.node, identity.generation, zxid)

    def _rewrite_missing_myid(self) -> None:
        """Write myid again from the generation file. No server starts without myid."""
        generation = GenerationFile.read(self._data_dir)
        if generation is not None and dynamic_config.read_myid(self._data_dir) is None:
            self._write_myid(generation.server_id)

    def quarantine_data(self) -> QuarantineEntry | None:
        with files.os_errors_as_unknown_fact():
            self._require_data_folders()
            unfinished = self._quarantine.find_unfinished_entry()
            self._quarantine.finish_pending_moves()
            disk = self._read_or_raise_unknown()
            if disk.state is DiskState.EMPTY:
                self._reset_to_empty()
                return unfinished
            data = disk.data or DiskData(0, 0, folder_contents.EMPTY_DATABASE_ZXID, None)
            # A damaged disk may hold no intact transaction at all.
            epoch = max(data.current_epoch, 0)
            zxid = max(data.zxid, 0)
            entry = self._quarantine.begin_quarantining_data(
                disk.identity, epoch, zxid, time.time(), disk.state is DiskState.DAMAGED
            )
            self._quarantine.finish_pending_moves()
            return entry

    def move_back_from_quarantine(self, name: str) -> None:
        with files.os_errors_as_unknown_fact():
            self._require_data_folders()
            self._quarantine.finish_pending_moves()
            disk = self._read_or_raise_unknown()
            if disk.state is DiskState.EMPTY and any(entry.name == name for entry in disk.archives):
                self._reset_to_empty()
                self._quarantine.begin_moving_entry_back(name)
                self._quarantine.finish_pending_moves()

    def adopt_data(self, identity: ClusterIdentity, server_id: int, configuration: Configuration) -> None:
        with files.os_errors_as_unknown_fact():
            disk = self._read_or_raise_unknown()
            if disk.state is not DiskState.DATA or disk.identity not in (None, identity):
                raise ZkbootError(f"{self._data_dir} cannot be adopted: {disk.why or disk.identity or disk.state.value}")
            zoo_cfg.save_copy_of_original(self._conf_dir)
            self._write_myid_and_config(server_id, configuration)
            GenerationFile(identity, server_id, seeded=False).write(self._data_dir)

    def build_empty_seed(self, identity: ClusterIdentity, server_id: int, configuration: Configuration, epoch: int) -> None:
        with files.os_errors_as_unknown_fact():
            disk = self._require_no_conflicting_data(identity, allow_same_generation=False)
            if not (disk.marked and disk.identity == identity):  # otherwise a kill would end the proof that no server has run
                self._reset_to_empty()
            if epoch:
                self._write_epoch_files(accepted=epoch, current=epoch)
            self._write_myid_and_config(server_id, configuration)
            files.write_atomically(self._initialize_file, "")
            GenerationFile(identity, server_id, seeded=True).write(self._data_dir)

    def build_joiner(self, identity: ClusterIdentity, server_id: int, configuration: Configuration) -> None:
        if configuration.find_server(server_id) is None:
            raise ZkbootError(f"server {server_id} cannot join: the configuration for it does not name it")
        with files.os_errors_as_unknown_fact():
            disk = self._require_no_conflicting_data(identity, allow_same_generation=True)
            if disk.state is DiskState.EMPTY:
                self._reset_to_empty()
            files.remove_if_exists(self._initialize_file)
            self._write_myid_and_config(server_id, configuration)
            seeded = disk.state is DiskState.DATA and disk.seeded
            GenerationFile(identity, server_id, seeded, fenced=seeded and disk.fenced).write(self._data_dir)

    def build_seed_from_own_data(
        self, identity: ClusterIdentity, server_id: int, configuration: Configuration, epoch: int
    ) -> None:
        with files.os_errors_as_unknown_fact():
            self._require_data_folders()
            self._quarantine.finish_pending_moves()
            disk = self._read_or_raise_unknown()
            if disk.state is not DiskState.DATA or disk.data is None:
                raise ZkbootError(f"{self._data_dir} holds no data to seed from: {disk.why or disk.state.value}")
            highest_epoch = max(disk.data.accepted_epoch, epoch_of(disk.data.zxid))
            if epoch < highest_epoch:
                raise ZkbootError(
                    f"epoch {epoch} is below {highest_epoch}, which this node has already seen: it could not become leader"
                )
            if disk.identity != identity:
                SeedBuildJournal.save_state_before_build(self._data_dir, identity, disk)
            self._write_epoch_files(accepted=epoch, current=epoch)
            pending_config.set_files_aside(self._conf_dir)
            self._write_myid_and_config(server_id, configuration)
            files.remove_if_exists(self._initialize_file)
            GenerationFile(identity, server_id, seeded=True).write(self._data_dir)
            SeedBuildJournal.remove(self._data_dir)

    def expire_sessions_and_skip_sequences(self, epoch: int) -> str:
        skip_sequence_numbers = self._settings.ensemble.skip_sequence_numbers
        with files.os_errors_as_unknown_fact():
            return session_reset.write_reset_log(
                self._settings.node,
                self._contents_reader.max_record_bytes,
                epoch,
                time.time(),
                skip_sequence_numbers,
                self._contents_reader.choose_contents_for_start(),
            )

    def mark_commit_point_passed(self) -> None:
        with files.os_errors_as_unknown_fact():
            generation = GenerationFile.read(self._data_dir)
            if generation is None or not generation.seeded:
                raise ZkbootError(f"{self._data_dir} was not built by this node as a seed, so it cannot begin a generation")
            generation._replace(fenced=True).write(self._data_dir)

    def mark_generation_replaced(self) -> None:
        with files.os_errors_as_unknown_fact():
            generation = GenerationFile.read(self._data_dir)
            if generation is None:
                raise ZkbootError(f"{self._data_dir} belongs to no generation: nothing to mark")
            generation._replace(over=True).write(self._data_dir)

    def _require_no_conflicting_data(self, identity: ClusterIdentity, *, allow_same_generation: bool) -> Disk:
        """Finish an interrupted quarantine, and return the disk. Raises ZkbootError if the disk holds data that is in the way.

        The disk must be empty. With `allow_same_generation`, it may also hold data of exactly this generation.
        """
        self._require_data_folders()
        self._quarantine.finish_pending_moves()
        disk = self._read_or_raise_unknown()
        is_usable = disk.state is DiskState.EMPTY or (
            allow_same_generation and disk.state is DiskState.DATA and disk.identity == identity
        )
        if not is_usable:
            raise ZkbootError(
                f"{self._data_dir} already holds data of {disk.identity or 'no generation'}: move that data into quarantine first"
            )
        return disk

    def _read_or_raise_unknown(self) -> Disk:
        disk = self.inspect()
        if disk.state is DiskState.UNKNOWN:
            raise UnknownFact(disk.why)
        return disk

    def _write_myid_and_config(self, server_id: int, members: Configuration) -> None:
        """Write myid, then the committed configuration. The caller writes the generation file after them."""
        for folder in (self._data_dir, self._log_dir, self._conf_dir):
            files.make_folder(folder)
        self._write_myid(server_id)
        dynamic_config.write_committed(self._conf_dir, members)

    def _write_myid(self, server_id: int) -> None:
        files.write_atomically(f"{self._data_dir}/myid", f"{server_id}\n")

    def _reset_to_empty(self) -> None:
        """Make the disk empty and of no generation. Removes files that are not data, the generation file first."""
        GenerationFile.remove(self._data_dir)
        SeedBuildJournal.remove(self._data_dir)
        startup_digest_check.remove_trace_and_verdict(self._data_dir)
        files.remove_if_exists(self._initialize_file)
        self._quarantine.clear_leftover_files(time.time())
        if dynamic_config.read_committed_config_path(self._conf_dir) is not None:
            dynamic_config.set_committed_config_path(self._conf_dir, None)
        for name in dynamic_config.list_dynamic_file_names(self._conf_dir):
            files.remove_if_exists(f"{self._conf_dir}/{name}")

    def _write_epoch_files(self, accepted: int, current: int) -> None:
        """Write both epoch files, in the order that never leaves the accepted epoch below the current epoch.

        No server starts with an accepted epoch below the current epoch.
        """
        folder = f"{self._data_dir}/version-2"
        files.make_folder(folder)
        epoch_on_disk = self._contents_reader.read_contents().current_epoch
        epoch_files = [(ACCEPTED_EPOCH_FILE, accepted), (CURRENT_EPOCH_FILE, current)]
        for name, epoch in epoch_files if current >= epoch_on_disk else reversed(epoch_files):
            files.write_atomically(f"{folder}/{name}", f"{epoch}\n")

    # --- the start

    def write_server_config(self, super_digest: str | None, set_pending_aside: bool, znode_count: int = 0) -> None:
        """Write zoo.cfg, and also rewrite or rename snapshots, by `prepare_snapshots_for_start`. The server must be stopped."""
        with files.os_errors_as_unknown_fact():
            self._require_data_folders()
            self._quarantine.finish_pending_moves()
            self._roll_back_unfinished_build()
            self._rewrite_missing_myid()
            startup_digest_check.remove_trace_and_verdict(self._data_dir)
            if set_pending_aside:
                pending_config.set_files_aside(self._conf_dir)
            else:
                pending_config.sync_files_before_start(self._conf_dir)
            super_digest = super_digest or zoo_cfg.read_super_digest(self._conf_dir)
            if super_digest is None:
                raise UnknownFact(f"{self._conf_dir}/zoo.cfg has no super digest yet, and zkboot did not get the super password")
            disk_contents = self.prepare_snapshots_for_start()
            zookeeper = self._settings.zookeeper
            heap = raised_heap.read_effective_heap(self._settings, sizing.read_total_memory_bytes())
            tree_bytes = disk_contents.snapshot.size if disk_contents.snapshot else sizing.estimate_max_tree_bytes(heap)
            init_limit = sizing.compute_init_limit(tree_bytes, zookeeper.tick_time)
            znode_count = znode_count or (disk_contents.snapshot.znode_count if disk_contents.snapshot else 0)
            text = zoo_cfg.render_zoo_cfg(
                self._settings, init_limit, super_digest, dynamic_config.read_committed_config_path(self._conf_dir), znode_count
            )
            files.make_folder(self._conf_dir)
            zoo_cfg.write_zoo_cfg(self._conf_dir, text)

    def prepare_snapshots_for_start(self) -> folder_contents.FolderContents:
        """Prepare the snapshots for a start, as `DataFolderReader.prepare_snapshots_for_start` describes.

        Raises IncompatibleSettings if the server must not start with them.
        """
        self.require_settings_keep_znodes()
        with files.os_errors_as_unknown_fact():
            return self._contents_reader.prepare_snapshots_for_start()

    def require_settings_keep_znodes(self) -> None:
        with files.os_errors_as_unknown_fact():
            ttl_znodes.require_ttl_support(self._settings, self._contents_reader)

    def _roll_back_unfinished_build(self) -> None:
        """Undo the changes of an unfinished build of a seed from the node's own data."""
        build = SeedBuildJournal.read(self._data_dir)
        if build is None:
            return
        if not build.is_build_finished(GenerationFile.read(self._data_dir)):
            self._write_epoch_files(accepted=build.accepted_epoch, current=build.current_epoch)
            if build.server_id is not None:
                self._write_myid(build.server_id)
            if build.committed is not None:
                dynamic_config.write_committed(self._conf_dir, build.committed)
            if build.pending is not None:
                pending_config.write_saved_copy(self._conf_dir, build.pending)
        SeedBuildJournal.remove(self._data_dir)

    # --- zkboot's own files on the root disk

    @property
    def _promise_file(self) -> str:
        return f"{self._state_dir}/promise"

    def record_promise(self) -> None:
        with files.os_errors_as_unknown_fact():
            files.make_folder(self._state_dir)
            files.write_atomically(self._promise_file, "")

    def clear_promise(self) -> None:
        with files.os_errors_as_unknown_fact():
            files.remove_if_exists(self._promise_file)
            if os.path.isdir(self._state_dir):
                files.fsync_folder(self._state_dir)

    def load_node_state(self) -> dict[str, object]:
        return node_state_file.read_node_state(self._settings.node)

    def save_node_state(self, state: dict[str, object]) -> None:
        with files.os_errors_as_unknown_fact():
            node_state_file.write_node_state(self._settings.node, state)
