"""`zkboot restore --to`: writes a moment of a cluster into a folder, as the dataDir of any ZooKeeper server.

It only reads the bucket, and needs neither a node nor Java.
"""

import os
import shutil

from zkboot import files
from zkboot.backup import catalogue
from zkboot.backup.manifest import ARCHIVE
from zkboot.backup.store import Store
from zkboot.backup.verify import Tell
from zkboot.errors import UsageError, ZkbootError
from zkboot.restore import moment
from zkboot.restore.moment import Point
from zkboot.restore.unpacked import Files, Folders
from zkboot.settings.keys import Settings


def write(
    store: Store, settings: Settings, cluster_id: str, name: str | None, point: Point | None, folder: str, tell: Tell
) -> int:
    """Write the backup `name`, or else that moment. Returns the last transaction. After an error the folder is empty again."""
    prefix, folder = settings.backup.prefix, os.path.abspath(folder)
    found = None if name else moment.find(store, settings, point or moment.END, cluster_id)
    manifest = found.manifest if found else catalogue.load(store, prefix, catalogue.read(store, prefix).named(name or "").name)
    new = f"{folder}/unfinished"  # a server must not start from half of the files
    try:
        if files.listing(folder):
            raise UsageError(f"{folder} is not empty: nothing was done", "name a new folder")
        try:
            with Files(Folders(new, new)) as written:
                written.unpack(manifest, store.read(f"{prefix}{manifest.name}{ARCHIVE}"), "unpacking")
                written.add(found.stream.blocks(found.parts, "adding") if found else ())
            files.rename(f"{new}/version-2", f"{folder}/version-2")
        finally:
            shutil.rmtree(new, ignore_errors=True)
    except OSError as error:
        raise ZkbootError(f"{folder} cannot be written: {error.strerror}", "name another folder") from error
    last = found.last if found else manifest.last
    gap = f". Nothing later is there, because {found.gap}" if found and found.gap else ""
    tell(f"{folder} is a dataDir up to transaction 0x{last:x}, from backup {manifest.name}{gap}")
    return last
