"""Lets a scratch server load the files of another ZooKeeper, and write them as a new snapshot.

zkboot chooses the files and checks that none is missing, because a server loads logs that have a gap without a word. Then it
compares the server's tree with the tree in the files.
"""

import os
import shutil
from collections.abc import Iterator
from contextlib import contextmanager
from typing import NamedTuple

from zkboot import files
from zkboot.backup import progress
from zkboot.backup.manifest import PIECE
from zkboot.backup.sequence import extended_types, largest
from zkboot.backup.survey import Source, Survey, survey
from zkboot.backup.verify import Tell
from zkboot.errors import Damaged, NoRoom, UnknownFact, ZkbootError
from zkboot.migrate import inputs
from zkboot.migrate.inputs import Given
from zkboot.model import Identity
from zkboot.restore import drill, scratch
from zkboot.settings import sizing
from zkboot.settings.loading import Settings
from zkboot.steps import step
from zkboot.text import mib
from zkboot.zookeeper import formats, membership, tree, txnlog, znodes
from zkboot.zookeeper.contents import follows


class Asked(NamedTuple):
    """What the operator typed: a data folder or an archive, and the dataLogDir if there is one."""

    path: str
    log_dir: str | None = None


class Loaded(NamedTuple):
    """The new snapshot, and the identity that its tree has if another zkboot made the data."""

    survey: Survey
    identity: Identity | None


@contextmanager
def loaded(settings: Settings, asked: Asked, tell: Tell) -> Iterator[Loaded]:
    """The files as a new snapshot, which is removed when the context ends.

    Raises Damaged, NoRoom, UnknownFact, ZkbootError with the reason why a server cannot load the files.
    """
    with scratch.emptied(scratch.Scratch(settings, sizing.SMALLEST_HEAP)) as place, files.unknown_on_error():
        found = inputs.find(asked.path, asked.log_dir, f"{place.folder}/given")
        if not inputs.names(found.snapshots, formats.SNAPSHOT):
            found = found._replace(snapshots=_beginning(asked.path, found.logs, place))
            tell(f"{asked.path} has no snapshot, but its logs begin with the first transaction")
        try:
            server, wanted = _place(settings, asked.path, found, tell)
        except Damaged as error:
            mended = _mended(found, f"{place.folder}/mended", largest(settings))
            if mended is None:  # the operator knows the archive, and not the folder into which it was unpacked
                raise Damaged(str(error).replace(f"{place.folder}/given/", f"{asked.path}: ")) from None
            tell(f"a full disk had torn a log in {asked.path}: in the copy, it is mended without a loss")
            server, wanted = _place(settings, asked.path, mended, tell)
        new, identity = _load(settings, server, f"{place.folder}/new")
        if differ := drill.difference(wanted, tree.of_snapshot(new)):
            raise ZkbootError(f"{asked.path}: {differ}: nothing was done. Try the files of another server of that ensemble")
        if not extended_types(settings) and (name := _with_a_time_to_live(new)):
            raise ZkbootError(
                f"{asked.path} holds znodes with a time to live, such as {name!r}, and this cluster's servers would delete them:"
                " nothing was done. Set zookeeper.extra.extendedTypesEnabled = true on every node, then run this again"
            )
        folder = os.path.dirname(new)
        with survey(Source(folder, folder, largest(settings)), -1) as snapshot:
            yield Loaded(snapshot, identity)


def _place(settings: Settings, path: str, found: Given, tell: Tell) -> tuple[scratch.Scratch, tree.Tree]:
    """Copy the files that a server needs into the folder of a scratch server. Returns the server, and the tree in the files."""
    with survey(Source(found.snapshots, found.logs, largest(settings)), -1) as whole:
        size = sum(part.size for part in whole.parts)
        tell(f"{path} is whole up to transaction 0x{whole.last:x}: {mib(size)} in {len(whole.parts)} files")
        heap = scratch.heap_of(settings, size, [part.path for part in whole.parts], sizing.memory_of_machine())
        extra = {**settings.zookeeper.extra, "extendedTypesEnabled": True}  # else it deletes znodes with a time to live
        server = scratch.Scratch(settings._replace(zookeeper=settings.zookeeper._replace(extra=extra)), heap)
        _expect_room(server.folder, size, heap)
        files.make_folder(f"{server.data}/version-2")
        copies = []
        with progress.shown(f"copying {os.path.basename(path)}", size) as moved:
            for part in whole.parts:
                copies.append(f"{server.data}/{part.path}")
                with os.fdopen(files.create(copies[-1]), "wb") as file:
                    while piece := os.pread(part.descriptor, min(PIECE, part.size - file.tell()), file.tell()):
                        file.write(piece)
                        moved(len(piece))
    return server, tree.of_files(copies[0], copies[1:], largest(settings))


def _mended(found: Given, folder: str, longest: int) -> Given | None:
    """The files with copies of the logs, if a full disk had torn one of these; None if the damage is another one."""
    files.make_folder(folder)
    logs = formats.named(found.logs, formats.LOG)
    _expect_room(folder, sum(os.path.getsize(log.path) for log in logs), 0)
    copies = [shutil.copyfile(log.path, f"{folder}/{os.path.basename(log.path)}") for log in logs]
    torn = sum(txnlog.mend(copy, f"{folder}/new", longest) for copy in copies)
    return found._replace(logs=folder) if torn else None


def _expect_room(folder: str, size: int, heap: int) -> None:
    """Raises NoRoom or UnknownFact if the disk or the memory is too small to load files of `size` bytes."""
    free, needed = files.room(folder), 2 * size + scratch.BESIDE_THE_FILES
    if free < needed:
        raise NoRoom(
            f"loading the files needs {mib(needed)} of disk, {folder} has {mib(free)} free: nothing was done. Add"
            " --set node.state_dir=... with a folder on a larger disk"
        )
    available, needed = sizing.available_memory(), heap + scratch.BESIDE_THE_HEAP
    if available < needed:
        raise UnknownFact(
            f"loading the files needs {mib(needed)} of memory, {mib(available)} are available: nothing was done; try another node"
        )


def _load(settings: Settings, server: scratch.Scratch, folder: str) -> tuple[str, Identity | None]:
    """Start the server, and move the snapshot that it wrote before it served into `folder`."""
    with step("start scratch server"):
        server.start()
    with membership.session(scratch.LOOPBACK, server.port, settings.timing.client_timeout) as opened:
        identity = opened.identity()
    server.stop()
    newest = formats.named(f"{server.data}/version-2", formats.SNAPSHOT)[-1].path
    files.make_folder(folder)
    new = f"{folder}/{os.path.basename(newest)}"
    os.rename(newest, new)
    return new, identity


def _with_a_time_to_live(path: str) -> str:
    """The path of a znode with a time to live in a whole snapshot; "" if there is none."""
    with open(path, "rb") as plain, formats.unpacked(plain, path) as file:
        found = znodes.in_snapshot(file, path, lambda name: True)
        return next((name for name, znode in found if znode.kind == "ttl"), "")


def _beginning(path: str, logs: str, server: scratch.Scratch) -> str:
    """The folder with the snapshot of an empty tree. Raises ZkbootError if the logs do not begin with the first transaction.

    ZooKeeper 3.4 often writes no snapshot before its 100,000th transaction.
    """
    first = min(formats.zxid_of_name(name, formats.LOG) for name in inputs.names(logs, formats.LOG))
    if not follows(first, 0, ()):
        raise ZkbootError(
            f"{path} has no snapshot, and its logs begin with transaction 0x{first:x}: all earlier data is missing. Put the"
            " newest snapshot.* file of a server's dataDir beside the logs, then run this again"
        )
    files.make_folder(f"{server.data}/version-2")
    server.start()
    server.stop()
    folder = f"{server.folder}/empty"
    os.rename(f"{server.data}/version-2", folder)
    return folder
