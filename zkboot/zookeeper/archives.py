"""The quarantine: the folder into which a node's old data is moved instead of being deleted.

Each entry is a folder `archive/<generation>-<UTC time>/` beside the data folder, on the same file system. An entry has one
manifest, whose name tells the entry's state:

- `moving.json`: zkboot decided to quarantine the data, and the renames follow. After them, the manifest is called `archive.json`.
- `returning.json`: zkboot decided to move the entry back. After the renames, the manifest is called `returned.json`.
- `given-up.json`: zkboot decided to delete the entry.

Configuration files may be on another file system. So they are copied, without the super digest, before they are removed.
"""

import json
import os
import shutil
import time
from collections.abc import Iterator
from typing import Any

from zkboot import files
from zkboot.errors import UnknownFact
from zkboot.model import ClusterIdentity, QuarantineEntry
from zkboot.zookeeper import configuration, contents, formats, zoo_cfg
from zkboot.zookeeper.generation import SCHEMA, read_json

MOVING = "moving.json"
MANIFEST = "archive.json"
RETURNING = "returning.json"
RETURNED = "returned.json"
GIVEN_UP = "given-up.json"

FULL = 1 << 20  # if less is free, a server has ended because the disk was full


class Archives:
    """The quarantine of one node. Every method raises OSError or UnknownFact."""

    def __init__(self, data_dir: str, log_dir: str, conf_dir: str) -> None:
        self._data_dir = data_dir
        self._log_dir = log_dir
        self._conf_dir = conf_dir
        self._folder = f"{os.path.dirname(data_dir)}/archive"
        self._log_folder = f"{os.path.dirname(log_dir)}/archive"

    def read(self) -> tuple[QuarantineEntry, ...]:
        """Return all entries in the order of their names, also unfinished entries. An entry that was moved back is left out."""
        return self._having(MANIFEST, MOVING, RETURNING)

    def unfinished(self) -> QuarantineEntry | None:
        """Return the entry that is being moved into the quarantine or back, and whose renames may not all have been made."""
        return next(iter(self._having(MOVING, RETURNING)), None)

    def whole(self) -> tuple[QuarantineEntry, ...]:
        """Return the entries whose renames have all been made."""
        return self._having(MANIFEST)

    def made(self, archive: QuarantineEntry) -> float:
        """Return when the entry was made, in seconds since 1970, by the clock of the machine that made the entry."""
        return os.stat(f"{self._folder}/{archive.name}/{MANIFEST}").st_mtime

    def begin(self, identity: ClusterIdentity | None, epoch: int, zxid: int, now: float, damaged: bool) -> QuarantineEntry:
        """Record the decision to quarantine all data. From now on the disk counts as empty.

        `now` is in seconds since 1970, and becomes part of the entry's name.
        """
        archive = QuarantineEntry(self._new_name(identity.generation if identity else 0, now), identity, epoch, zxid, damaged)
        files.make_folder(f"{self._folder}/{archive.name}")
        self._write(archive, MOVING)
        return archive

    def clear(self, name: str) -> tuple[str, str]:
        """Make empty folders for an entry whose files do not come from this disk.

        Returns the folder for the files of dataDir, and the folder for the files of dataLogDir. Deletes the files of an earlier
        attempt at the same entry.
        """
        folders = dict.fromkeys((f"{self._folder}/{name}", f"{self._log_folder}/{name}"))
        for manifest in (MANIFEST, RETURNED):
            files.remove(f"{self._folder}/{name}/{manifest}")
        for folder in folders:
            if files.exists(folder):
                shutil.rmtree(folder)
            files.make_folder(folder)
        return self.folders(name)

    def folders(self, name: str) -> tuple[str, str]:
        """Return the entry's dataDir and dataLogDir."""
        data = f"{self._folder}/{name}/data"
        return data, data if self._log_dir == self._data_dir else f"{self._log_folder}/{name}/log"

    def enter(self, archive: QuarantineEntry) -> None:
        """Make an entry of the folders that `create_empty_entry_folders` returned. All files must already be in these folders."""
        self._write(archive, MANIFEST)

    def _write(self, archive: QuarantineEntry, manifest: str) -> None:
        identity = archive.identity
        fields = {
            "schema": SCHEMA,
            "cluster_id": identity.cluster_id if identity else None,
            "generation": identity.generation if identity else None,
            "current_epoch": archive.current_epoch,
            "zxid": f"0x{archive.zxid:x}",
            "damaged": archive.damaged,
        }
        files.write(f"{self._folder}/{archive.name}/{manifest}", json.dumps(fields, sort_keys=True, indent=1) + "\n")

    def begin_return(self, name: str) -> None:
        """Record the decision to move an entry back to the data folder, which must be empty."""
        files.rename(f"{self._folder}/{name}/{MANIFEST}", f"{self._folder}/{name}/{RETURNING}")

    def finish(self) -> None:
        """Make the outstanding renames of every entry that is being moved into the quarantine or back."""
        for archive in self._having(MOVING):
            self._move_configuration(f"{self._folder}/{archive.name}/conf")
            for folder, part, target in self._parts(archive.name):
                files.make_folder(folder)
                if not files.exists(f"{folder}/{part}") and files.exists(target):
                    files.rename(target, f"{folder}/{part}")
            files.rename(f"{self._folder}/{archive.name}/{MOVING}", f"{self._folder}/{archive.name}/{MANIFEST}")
        for archive in self._having(RETURNING):
            for folder, part, target in self._parts(archive.name):
                self._move_back(folder, part, target)
            files.rename(f"{self._folder}/{archive.name}/{RETURNING}", f"{self._folder}/{archive.name}/{RETURNED}")

    def give_up(self, archive: QuarantineEntry) -> None:
        """Record the decision to delete an entry. From now on the entry is not listed."""
        files.rename(f"{self._folder}/{archive.name}/{MANIFEST}", f"{self._folder}/{archive.name}/{GIVEN_UP}")

    def remove_given_up(self) -> None:
        """Delete the entries that are marked for deletion. Each manifest goes last, so an interrupted deletion can resume."""
        for archive in self._having(GIVEN_UP):
            folder = f"{self._folder}/{archive.name}"
            log_folder = f"{self._log_folder}/{archive.name}"
            parts = (f"{folder}/{part}" for part in files.listing(folder) if part != GIVEN_UP)
            # In the logs' folder, only the known name is deleted: the server's user could have replaced the folder by a link.
            for path in (f"{log_folder}/log", *parts, folder):
                if os.path.isdir(path):
                    shutil.rmtree(path)
            if files.exists(log_folder):
                os.rmdir(log_folder)

    def _parts(self, name: str) -> Iterator[tuple[str, str, str]]:
        """Yield for each part of an entry (data, log): the entry's folder, the part's name there, and the folder it came from."""
        yield f"{self._folder}/{name}", "data", self._data_dir
        if self._log_dir != self._data_dir:
            yield f"{self._log_folder}/{name}", "log", self._log_dir

    def _move_back(self, folder: str, part: str, target: str) -> None:
        """Move one part of an entry back to its live folder. A folder that is in the way holds no data, and is renamed.

        The configuration stays in the quarantine, because the caller writes a new configuration.
        """
        if files.exists(f"{folder}/{part}"):
            if files.exists(target):
                files.rename(target, f"{folder}/{self._free(folder)}")
            files.rename(f"{folder}/{part}", target)

    def _free(self, folder: str) -> str:
        taken = set(files.listing(folder))
        return next(n for n in (f"replaced-{i}" for i in range(1, 1000)) if n not in taken)

    def set_aside_leftovers(self, now: float) -> None:
        """Empty the folders of a disk that holds no data.

        Epoch files and the partial snapshots of a first sync are deleted. If a folder has any other file, the folder is renamed
        and kept.
        """
        for path in self._unfinished_copies():
            files.remove(path)
        for source, folder, part in ((self._data_dir, self._folder, "data"), (self._log_dir, self._log_folder, "log")):
            version_2 = f"{source}/version-2"
            names = set(files.listing(version_2))
            if names - {contents.CURRENT_EPOCH, contents.ACCEPTED_EPOCH}:
                aside = f"{folder}/{self._new_name(0, now)}"
                files.make_folder(aside)
                files.rename(version_2, f"{aside}/{part}")
            elif files.exists(version_2):
                for name in names:
                    files.remove(f"{version_2}/{name}")
                files.sync_folder(version_2)

    def _unfinished_copies(self) -> list[str]:
        """Return the partial snapshots that a joining server left when it ended during its first sync with the leader.

        Perhaps the disk was full, and each further attempt would leave as much. These files can be deleted: no server loads a
        snapshot without a seal, and the current epoch shows that this disk never held a complete snapshot.
        """
        version_2 = f"{self._data_dir}/version-2"
        if (files.read_text(f"{version_2}/{contents.CURRENT_EPOCH}") or "").strip() != str(contents.NOTHING):
            return []
        return [path for _, path in formats.named(version_2, formats.SNAPSHOT) if not formats.is_sealed(path)]

    def lack_of_room(self) -> str:
        """Return advice for the operator if a joining server's first sync has filled the disk; "" otherwise."""
        copies = self._unfinished_copies()
        if not copies:
            return ""
        free = files.room(self._data_dir)
        if free >= FULL:
            return ""
        free += sum(os.path.getsize(path) for path in copies)
        return (
            f"the leader's data does not fit into the {free >> 20} MiB that are free here: enlarge the volume, or remove old"
            f" archives from {self._folder}"
        )

    def _move_configuration(self, target: str) -> None:
        """Move the configuration files to `target_folder`: copy them, remove `dynamicConfigFile` from zoo.cfg, then delete them.

        The static part of zoo.cfg and the super digest stay for the next start.
        """
        names = configuration.dynamic_names(self._conf_dir)
        static = files.read_text(configuration.zoo_cfg(self._conf_dir))
        if static is None and not names:
            return
        files.make_folder(target)
        for name in names:
            files.write(f"{target}/{name}", files.read_text(f"{self._conf_dir}/{name}") or "")
        if static is not None and not files.exists(f"{target}/zoo.cfg"):
            lines = [line for line in static.splitlines() if not line.startswith(zoo_cfg.DIGEST)]
            files.write(f"{target}/zoo.cfg", "".join(f"{line}\n" for line in lines))
        if static is not None:
            configuration.point_to(self._conf_dir, None)
        for name in names:
            files.remove(f"{self._conf_dir}/{name}")

    def _new_name(self, generation: int, now: float) -> str:
        name = f"{generation}-{time.strftime('%Y%m%dT%H%M%SZ', time.gmtime(now))}"
        taken = set(files.listing(self._folder)) | set(files.listing(self._log_folder))
        return next(n for n in (name, *(f"{name}-{i}" for i in range(2, 1000))) if n not in taken)

    def _having(self, *manifests: str) -> tuple[QuarantineEntry, ...]:
        """Return the entries that have one of these manifests, in the order of the entries' names."""
        found = (self._manifest(name, manifest) for name in files.listing(self._folder) for manifest in manifests)
        return tuple(archive for archive in found if archive is not None)

    def _manifest(self, name: str, manifest: str) -> QuarantineEntry | None:
        path = f"{self._folder}/{name}/{manifest}"
        fields: dict[str, Any] | None = read_json(path)
        if fields is None:
            return None
        try:
            identity = ClusterIdentity(fields["cluster_id"], fields["generation"]) if fields["cluster_id"] is not None else None
            return QuarantineEntry(name, identity, fields["current_epoch"], int(fields["zxid"], 16), bool(fields["damaged"]))
        except (KeyError, ValueError, TypeError) as error:
            raise UnknownFact(f"{path}: not the manifest of an archive ({error!r}); an operator must check this file") from error
