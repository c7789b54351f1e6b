"""Drills: a drill starts a server from a backup, and compares the server's data with the ensemble's data.

Two facts in the backup describe the ensemble's data: ZooKeeper's digest of the whole tree, which the ensemble's leader wrote into
the log with the last transaction, and the number of znodes, counted from the snapshot and the logs. The drill's server has no
part in these facts. They are compared with the snapshot that the drill's server writes after it has loaded its tree.
"""

import time
import zlib
from contextlib import suppress
from typing import NamedTuple

from zkboot import files
from zkboot.backup.manifest import DIFFERS, DRILLED, VERIFIED, Manifest
from zkboot.backup.repository import Repository
from zkboot.backup.sequence import expect_fit
from zkboot.backup.verify import Tell, figures
from zkboot.errors import Damaged, UnknownFact, ZkbootError
from zkboot.restore import moment
from zkboot.restore.moment import Moment
from zkboot.restore.scratch import TooSmall, scratch
from zkboot.restore.unpacked import Files, Folders
from zkboot.restore.verify import NO_STREAM, verify_stream
from zkboot.settings.loading import Settings
from zkboot.steps import step
from zkboot.text import span
from zkboot.zookeeper import formats, own_load, tree

FAILED = "drill-failed"  # a file in node.state_dir: not every failure is the fault of the backup, and gives it a mark


class Took(NamedTuple):
    """How long the parts of a drill took, in seconds."""

    unpacking: float  # includes download and verification
    start: float

    @property
    def restore(self) -> float:
        return self.unpacking + self.start


def drill(repository: Repository, settings: Settings, manifest: Manifest, by: str, tell: Tell) -> None:
    """Unpack a backup, verify it, start a server from it, and compare the data. The results are stored as marks of the backup.

    If the stream continues the backup, the server also gets all transactions of the stream, as in a restore.

    Raises Damaged if the archive is damaged, Unfit, UnknownFact if memory or disk space are short, and ZkbootError if the server
    does not start or has other data. This may be the fault of this machine, so the backup stays valid.
    """
    note = f"{settings.node.state_dir}/{FAILED}"
    try:
        _with_stream(repository, settings, manifest, by, tell)
    except UnknownFact:
        raise
    except ZkbootError as error:
        with suppress(OSError, UnknownFact):
            files.write(note, f"{repository.catalogue().date} {error}")
        raise
    with suppress(OSError):
        files.remove(note)


def failure(settings: Settings, passed: float) -> str:
    """Why this node's last drill failed, unless one has `passed` since (by the store's clock); else "". Raises OSError."""
    when, _, why = (files.read_text(f"{settings.node.state_dir}/{FAILED}") or "0").partition(" ")
    return why if float(when) >= passed else ""


def _with_stream(repository: Repository, settings: Settings, manifest: Manifest, by: str, tell: Tell) -> None:
    expect_fit(manifest, settings)
    stream = _after(repository, manifest)
    if stream is None:
        return _drill(repository, settings, manifest, by, tell)
    try:
        _drill(repository, settings, manifest, by, tell, stream)
    except TooSmall as short:
        tell(f"the backup is drilled without the stream, and a restore takes longer than this drill; with it, {short.problem}")
        _drill(repository, settings, manifest, by, tell)
    except OtherData as difference:
        tell(f"{difference}; the backup is drilled again without the stream")
        _drill(repository, settings, manifest, by, tell)
        raise ZkbootError(
            f"the backup {manifest.name} is good, but the stream after it is not: {difference}. If zkboot status names a tree"
            " that differs, repair that first. Make a new backup, from which the stream continues: zkboot backup"
        ) from difference


def _after(repository: Repository, manifest: Manifest) -> Moment | None:
    """The end of the stream, if a restore to it begins with this backup."""
    with suppress(moment.TooEarly):
        end = moment.find(repository, moment.END, manifest.cluster_id)
        if end.manifest.name == manifest.name and end.parts:
            return end
    return None


class OtherData(Exception):
    """A server that started from a backup and the stream has other data than the ensemble had."""


def _drill(
    repository: Repository, settings: Settings, manifest: Manifest, by: str, tell: Tell, stream: Moment | None = None
) -> None:
    listed = repository.catalogue()
    age, last, needed = listed.date - listed.named(manifest.name).as_of, manifest.last, NO_STREAM
    if stream is not None:
        stream, needed = verify_stream(stream)
        age, last = stream.age, stream.last
        stream = stream if stream.parts else None
    with scratch(settings, manifest, needed) as server:
        try:
            unpacking = unpack(repository, manifest, server.data)
        except Damaged as damage:
            repository.mark_damaged(manifest.name, by, damage)
            raise
        with step("mark verified"):
            repository.mark(manifest.name, VERIFIED, by=by, sha256=manifest.sha256, seconds=round(unpacking, 3))
        if stream is not None:
            unpacking += add(stream, server.data)
        try:
            wanted = expected(server.data)
            with step("start scratch server"):
                took = Took(unpacking, server.start())
            if own_load.is_excused(server.data):
                wanted = wanted._replace(digest=None)
            found = loaded(manifest, server.data, last)
            compare(manifest, wanted, found, last)
        except Damaged as difference:
            if stream is not None:
                raise OtherData(difference) from difference
            with step("mark drilled"):
                repository.mark(manifest.name, DIFFERS, by=by, difference=str(difference))
            raise ZkbootError(
                f"{difference}. The backup's files are intact. Check that this node has the ensemble's ZooKeeper version and"
                f" settings, then repeat the drill on another node: zkboot verify {manifest.name} --drill"
            ) from difference
    facts = {"nodes": found.nodes, "digest": found.digest.value if found.digest and wanted.digest else None, "age": round(age)}
    seconds = {"unpacking": round(took.unpacking, 3), "start": round(took.start, 3), "seconds": round(took.restore, 3)}
    with step("mark drilled"):
        repository.mark(manifest.name, DRILLED, by=by, **facts, **seconds)
    tell(sentence(manifest, stream, wanted, found, took, age))


def unpack(repository: Repository, manifest: Manifest, data_dir: str) -> float:
    """Unpack the archive's files below `data_dir`, and verify every byte. Returns how many seconds that took."""
    began = time.monotonic()
    with files.unknown_on_error(), Files(Folders(data_dir, data_dir)) as written, step("unpack"):
        written.unpack(manifest, repository.archive(manifest.name), "unpacking", zlib)  # as gzip would
    return time.monotonic() - began


def add(stream: Moment, data_dir: str) -> float:
    """Write the stream's transactions as further logs. Returns how many seconds that took."""
    began = time.monotonic()
    with files.unknown_on_error(), Files(Folders(data_dir, data_dir)) as written, step("add stream"):
        written.add(stream.stream.blocks(stream.parts, "adding"))
    return time.monotonic() - began


def expected(data_dir: str) -> tree.Tree:
    """The tree that a server should have, calculated from the files that it starts from."""
    folder = f"{data_dir}/version-2"
    with files.unknown_on_error():
        (snapshot,) = formats.named(folder, formats.SNAPSHOT)
        return tree.of_files(snapshot.path, [log.path for log in formats.named(folder, formats.LOG)], formats.LONGEST)


def loaded(manifest: Manifest, data_dir: str, last: int) -> tree.Tree:
    """The tree that the server has loaded, from the snapshot that it wrote before it served.

    Raises Damaged if this snapshot does not end with the transaction `last`.
    """
    with files.unknown_on_error():
        newest = formats.named(f"{data_dir}/version-2", formats.SNAPSHOT)[-1]
        if newest.zxid != last:
            raise Damaged(f"{manifest.name}: a server that starts from it reaches 0x{newest.zxid:x}, not 0x{last:x}")
        return tree.of_snapshot(newest.path)


def compare(manifest: Manifest, wanted: tree.Tree, found: tree.Tree, last: int) -> None:
    """Raises Damaged if both trees differ. A value that is missing on one side is not a difference."""
    if differ := difference(wanted, found):
        raise Damaged(f"{manifest.name}: {differ} (at 0x{last:x})")


def difference(wanted: tree.Tree, found: tree.Tree) -> str:
    """How the tree of a server that started from some files differs from the tree in these files; "" if it does not."""
    if wanted.nodes is not None and wanted.nodes != found.nodes:
        return f"a server that starts from it has {found.nodes} znodes, its files have {wanted.nodes}"
    if wanted.digest is None or found.digest is None or wanted.digest.version != found.digest.version:
        return ""
    if wanted.digest == found.digest:
        return ""
    digests = f"has the digest {found.digest.value:x}, the ensemble's had {wanted.digest.value:x}"
    return f"the tree of a server that starts from it {digests}"


def sentence(manifest: Manifest, stream: Moment | None, wanted: tree.Tree, found: tree.Tree, took: Took, age: float) -> str:
    more = f" and from {stream.transactions} transactions of the stream" if stream else ""
    digest = f"digest {found.digest.value:x} as the ensemble's was" if found.digest and wanted.digest else "no digest to compare"
    return (
        f"drilled {manifest.name}: a server started from it{more} holds {found.nodes} znodes, {digest}; restoring took"
        f" {span(took.restore)} ({span(took.start)} to start; {figures(manifest, took.unpacking)}), the data is {span(age)} old"
    )
