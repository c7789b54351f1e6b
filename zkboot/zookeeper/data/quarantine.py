"""The quarantine: the folder into which a node's old data is moved instead of being deleted.

Each entry is a folder `archive/<generation>-<UTC time>/` beside the data folder, on the same file system. An entry has one
manifest, whose name tells the entry's state:

- `moving.json`: zkboot decided to quarantine the data, and the renames follow. After them, the manifest is called `archive.json`.
- `returning.json`: zkboot decided to move the entry back. After the renames, the manifest is called `returned.json`.
- `given-up.json`: zkboot decided to delete the entry.

Configuration files may be on another file system. So they are copied, without the super digest, before they are removed.
"""

import os
import shutil
import time
from collections.abc import Iterator
from typing import Any

from zkboot import files, versioned_json
from zkboot.errors import UnknownFact
from zkboot.model import ClusterIdentity, QuarantineEntry
from zkboot.zookeeper.config import dynamic_config, zoo_cfg
from zkboot.zookeeper.data import folder_contents
from zkboot.zookeeper.data.generation_file import SCHEMA, read_versioned_json
from zkboot.zookeeper.file_formats import data_files

MOVING_MANIFEST = "moving.json"
COMPLETE_MANIFEST = "archive.json"
RETURNING_MANIFEST = "returning.json"
RETURNED_MANIFEST = "returned.json"
DELETING_MANIFEST = "given-up.json"

DISK_FULL_THRESHOLD_BYTES = 1 << 20  # if less is free, a server has ended because the disk was full


class Quarantine:
    """The quarantine of one node. Every method raises OSError or UnknownFact."""

    def __init__(self, data_dir: str, log_dir: str, conf_dir: str) -> None:
        self._data_dir = data_dir
        self._log_dir = log_dir
        self._conf_dir = conf_dir
        self._folder = f"{os.path.dirname(data_dir)}/archive"
        self._log_folder = f"{os.path.dirname(log_dir)}/archive"

    def list_entries(self) -> tuple[QuarantineEntry, ...]:
        """Return all entries in the order of their names, also unfinished entries. An entry that was moved back is left out."""
        return self._entries_with_manifest(COMPLETE_MANIFEST, MOVING_MANIFEST, RETURNING_MANIFEST)

    def find_unfinished_entry(self) -> QuarantineEntry | None:
        """Return the entry that is being moved into the quarantine or back, and whose renames may not all have been made."""
        return next(iter(self._entries_with_manifest(MOVING_MANIFEST, RETURNING_MANIFEST)), None)

    def list_complete_entries(self) -> tuple[QuarantineEntry, ...]:
        """Return the entries whose renames have all been made."""
        return self._entries_with_manifest(COMPLETE_MANIFEST)

    def creation_time(self, entry: QuarantineEntry) -> float:
        """Return when the entry was made, in seconds since 1970, by the clock of the machine that made the entry."""
        return os.stat(f"{self._folder}/{entry.name}/{COMPLETE_MANIFEST}").st_mtime

    def begin_quarantining_data(
        self, identity: ClusterIdentity | None, epoch: int, zxid: int, now: float, damaged: bool
    ) -> QuarantineEntry:
        """Record the decision to quarantine all data. From now on the disk counts as empty.

        `now` is in seconds since 1970, and becomes part of the entry's name.
        """
        entry = QuarantineEntry(self._new_entry_name(identity.generation if identity else 0, now), identity, epoch, zxid, damaged)
        files.make_folder(f"{self._folder}/{entry.name}")
        self._write_manifest(entry, MOVING_MANIFEST)
        return entry

    def create_empty_entry_folders(self, name: str) -> tuple[str, str]:
        """Make empty folders for an entry whose files do not come from this disk.

        Returns the folder for the files of dataDir, and the folder for the files of dataLogDir. Deletes the files of an earlier
        attempt at the same entry.
        """
        folders = dict.fromkeys((f"{self._folder}/{name}", f"{self._log_folder}/{name}"))
        for manifest in (COMPLETE_MANIFEST, RETURNED_MANIFEST):
            files.remove_if_exists(f"{self._folder}/{name}/{manifest}")
        for folder in folders:
            if files.exists(folder):
                shutil.rmtree(folder)
            files.make_folder(folder)
        return self.entry_data_and_log_dirs(name)

    def entry_data_and_log_dirs(self, name: str) -> tuple[str, str]:
        """Return the entry's dataDir and dataLogDir."""
        data_dir = f"{self._folder}/{name}/data"
        return data_dir, data_dir if self._log_dir == self._data_dir else f"{self._log_folder}/{name}/log"

    def mark_entry_complete(self, entry: QuarantineEntry) -> None:
        """Make an entry of the folders that `create_empty_entry_folders` returned. All files must already be in these folders."""
        self._write_manifest(entry, COMPLETE_MANIFEST)

    def _write_manifest(self, entry: QuarantineEntry, manifest_name: str) -> None:
        identity = entry.identity
        fields = {
            "cluster_id": identity.cluster_id if identity else None,
            "generation": identity.generation if identity else None,
            "current_epoch": entry.current_epoch,
            "zxid": f"0x{entry.zxid:x}",
            "damaged": entry.damaged,
        }
        files.write_atomically(
            f"{self._folder}/{entry.name}/{manifest_name}", versioned_json.dump(fields, SCHEMA, multiline=True)
        )

    def begin_moving_entry_back(self, name: str) -> None:
        """Record the decision to move an entry back to the data folder, which must be empty."""
        files.rename_durably(f"{self._folder}/{name}/{COMPLETE_MANIFEST}", f"{self._folder}/{name}/{RETURNING_MANIFEST}")

    def finish_pending_moves(self) -> None:
        """Make the outstanding renames of every entry that is being moved into the quarantine or back."""
        for entry in self._entries_with_manifest(MOVING_MANIFEST):
            self._move_config_files(f"{self._folder}/{entry.name}/conf")
            for folder, part, live_folder in self._list_entry_parts(entry.name):
                files.make_folder(folder)
                if not files.exists(f"{folder}/{part}") and files.exists(live_folder):
                    files.rename_durably(live_folder, f"{folder}/{part}")
            files.rename_durably(
                f"{self._folder}/{entry.name}/{MOVING_MANIFEST}", f"{self._folder}/{entry.name}/{COMPLETE_MANIFEST}"
            )
        for entry in self._entries_with_manifest(RETURNING_MANIFEST):
            for folder, part, live_folder in self._list_entry_parts(entry.name):
                self._move_part_back(folder, part, live_folder)
            files.rename_durably(
                f"{self._folder}/{entry.name}/{RETURNING_MANIFEST}", f"{self._folder}/{entry.name}/{RETURNED_MANIFEST}"
            )

    def mark_for_deletion(self, entry: QuarantineEntry) -> None:
        """Record the decision to delete an entry. From now on the entry is not listed."""
        files.rename_durably(
            f"{self._folder}/{entry.name}/{COMPLETE_MANIFEST}", f"{self._folder}/{entry.name}/{DELETING_MANIFEST}"
        )

    def delete_marked_entries(self) -> None:
        """Delete the entries that are marked for deletion. Each manifest goes last, so an interrupted deletion can resume."""
        for entry in self._entries_with_manifest(DELETING_MANIFEST):
            folder = f"{self._folder}/{entry.name}"
            log_folder = f"{self._log_folder}/{entry.name}"
            parts = (f"{folder}/{part}" for part in files.list_folder(folder) if part != DELETING_MANIFEST)
            # In the logs' folder, only the known name is deleted: the server's user could have replaced the folder by a link.
            for path in (f"{log_folder}/log", *parts, folder):
                if os.path.isdir(path):
                    shutil.rmtree(path)
            if files.exists(log_folder):
                os.rmdir(log_folder)

    def _list_entry_parts(self, name: str) -> Iterator[tuple[str, str, str]]:
        """Yield for each part of an entry (data, log): the entry's folder, the part's name there, and the folder it came from."""
        yield f"{self._folder}/{name}", "data", self._data_dir
        if self._log_dir != self._data_dir:
            yield f"{self._log_folder}/{name}", "log", self._log_dir

    def _move_part_back(self, folder: str, part: str, live_folder: str) -> None:
        """Move one part of an entry back to its live folder. A folder that is in the way holds no data, and is renamed.

        The configuration stays in the quarantine, because the caller writes a new configuration.
        """
        if files.exists(f"{folder}/{part}"):
            if files.exists(live_folder):
                files.rename_durably(live_folder, f"{folder}/{self._unused_replacement_name(folder)}")
            files.rename_durably(f"{folder}/{part}", live_folder)

    def _unused_replacement_name(self, folder: str) -> str:
        taken = set(files.list_folder(folder))
        return next(name for name in (f"replaced-{number}" for number in range(1, 1000)) if name not in taken)

    def clear_leftover_files(self, now: float) -> None:
        """Empty the folders of a disk that holds no data.

        Epoch files and the partial snapshots of a first sync are deleted. If a folder has any other file, the folder is renamed
        and kept.
        """
        for path in self._find_partial_sync_snapshots():
            files.remove_if_exists(path)
        for source, folder, part in ((self._data_dir, self._folder, "data"), (self._log_dir, self._log_folder, "log")):
            version_2 = f"{source}/version-2"
            names = set(files.list_folder(version_2))
            if names - {folder_contents.CURRENT_EPOCH_FILE, folder_contents.ACCEPTED_EPOCH_FILE}:
                entry_folder = f"{folder}/{self._new_entry_name(0, now)}"
                files.make_folder(entry_folder)
                files.rename_durably(version_2, f"{entry_folder}/{part}")
            elif files.exists(version_2):
                for name in names:
                    files.remove_if_exists(f"{version_2}/{name}")
                files.fsync_folder(version_2)

    def _find_partial_sync_snapshots(self) -> list[str]:
        """Return the partial snapshots that a joining server left when it ended during its first sync with the leader.

        Perhaps the disk was full, and each further attempt would leave as much. These files can be deleted: no server loads a
        snapshot without a seal, and the current epoch shows that this disk never held a complete snapshot.
        """
        version_2 = f"{self._data_dir}/version-2"
        if (files.read_text(f"{version_2}/{folder_contents.CURRENT_EPOCH_FILE}") or "").strip() != str(
            folder_contents.EMPTY_DATABASE_ZXID
        ):
            return []
        return [
            path
            for _, path in data_files.list_data_files(version_2, data_files.SNAPSHOT_PREFIX)
            if not data_files.is_snapshot_finished(path)
        ]

    def diagnose_disk_full_during_sync(self) -> str:
        """Return advice for the operator if a joining server's first sync has filled the disk; "" otherwise."""
        copies = self._find_partial_sync_snapshots()
        if not copies:
            return ""
        free = files.free_bytes(self._data_dir)
        if free >= DISK_FULL_THRESHOLD_BYTES:
            return ""
        free += sum(os.path.getsize(path) for path in copies)
        return (
            f"the leader's data does not fit into the {free >> 20} MiB that are free here: enlarge the volume, or remove old"
            f" quarantined data from {self._folder}"
        )

    def _move_config_files(self, target_folder: str) -> None:
        """Move the configuration files to `target_folder`: copy them, remove `dynamicConfigFile` from zoo.cfg, then delete them.

        The static part of zoo.cfg and the super digest stay for the next start.
        """
        names = dynamic_config.list_dynamic_file_names(self._conf_dir)
        zoo_cfg_text = files.read_text(dynamic_config.zoo_cfg_path(self._conf_dir))
        if zoo_cfg_text is None and not names:
            return
        files.make_folder(target_folder)
        for name in names:
            files.write_atomically(f"{target_folder}/{name}", files.read_text(f"{self._conf_dir}/{name}") or "")
        if zoo_cfg_text is not None and not files.exists(f"{target_folder}/zoo.cfg"):
            lines = [line for line in zoo_cfg_text.splitlines() if not line.startswith(zoo_cfg.SUPER_DIGEST_KEY)]
            files.write_atomically(f"{target_folder}/zoo.cfg", "".join(f"{line}\n" for line in lines))
        if zoo_cfg_text is not None:
            dynamic_config.set_committed_config_path(self._conf_dir, None)
        for name in names:
            files.remove_if_exists(f"{self._conf_dir}/{name}")

    def _new_entry_name(self, generation: int, now: float) -> str:
        name = f"{generation}-{time.strftime('%Y%m%dT%H%M%SZ', time.gmtime(now))}"
        taken = set(files.list_folder(self._folder)) | set(files.list_folder(self._log_folder))
        return next(
            candidate for candidate in (name, *(f"{name}-{number}" for number in range(2, 1000))) if candidate not in taken
        )

    def _entries_with_manifest(self, *manifest_names: str) -> tuple[QuarantineEntry, ...]:
        """Return the entries that have one of these manifests, in the order of the entries' names."""
        entries = (
            self._read_manifest(name, manifest_name)
            for name in files.list_folder(self._folder)
            for manifest_name in manifest_names
        )
        return tuple(entry for entry in entries if entry is not None)

    def _read_manifest(self, name: str, manifest_name: str) -> QuarantineEntry | None:
        path = f"{self._folder}/{name}/{manifest_name}"
        fields: dict[str, Any] | None = read_versioned_json(path)
        if fields is None:
            return None
        try:
            identity = ClusterIdentity(fields["cluster_id"], fields["generation"]) if fields["cluster_id"] is not None else None
            return QuarantineEntry(name, identity, fields["current_epoch"], int(fields["zxid"], 16), bool(fields["damaged"]))
        except (KeyError, ValueError, TypeError) as error:
            raise UnknownFact(
                f"{path}: not the manifest of quarantined data ({error!r}); an operator must check this file"
            ) from error
