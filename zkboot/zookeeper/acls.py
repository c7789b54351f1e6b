"""Keeps a snapshot with missing ACL lists from corrupting the ACLs of znodes (ZOOKEEPER-4689, not fixed in 3.9.7).

A snapshot has a table of numbered ACL lists, and then the znodes, each with the number of its list. The server goes on writing
meanwhile, so a znode can get a number that was given out after the table was written. A server that loads such a snapshot
(`ReferenceCountedACLCache`) neither counts the references to a missing number nor reserves that number. It gives the same number
to the next new list in the log, with these results:

- The server exits if a transaction needs the znode's ACL while the number is still free.
- A replayed `setACL` releases the znode's old number, which by now belongs to other znodes. Their list is dropped, at once or
  after later writes. Nobody can then read, change or delete those znodes, and each later snapshot lacks their list too.
- A znode that keeps its old number silently has the ACL of another znode.

No digest covers ACLs. So zkboot adds every missing number to the table before a server loads the snapshot. All references are
then counted, no number is given out twice, and the replay gives each of these znodes its ACL again. If no log has a znode's ACL,
the znode is left with `LOST_ACL_PLACEHOLDER`.

A learner that gets the tree from its leader over the network has the same fault, and zkboot cannot prevent the fault there: the
learner applies the transactions of that time in memory, and only then writes its first file.
"""

import os
import sys
import zlib
from collections.abc import Collection, Iterator, Mapping
from contextlib import suppress
from typing import BinaryIO, NamedTuple

from zkboot import files
from zkboot.errors import Damaged
from zkboot.zookeeper import blocks, formats, tree, znodes
from zkboot.zookeeper.snapshot import DIGEST, END, HEADER, INT, LAST_ZXID, LONG, PIECE, SEAL, SESSION
from zkboot.zookeeper.transactions import SET_ACL, SETS, Acl, effect_of, header_of
from zkboot.zookeeper.walks import Walks

AclList = tuple[Acl, ...]

LOST: AclList = (Acl(0, "digest", "zkboot:lost-acl"),)  # grants nothing, so only the super user can use the znode
TRAILER = 3 * SEAL.size + DIGEST.size + LAST_ZXID.size  # bytes at the end of a snapshot that hold all of its seals


# --- choosing a snapshot


def incomplete_snapshots(folder: str, walks: Walks, passed_over: Collection[int]) -> dict[int, Damaged]:
    """Return the zxids of the newest snapshots that lack an ACL list, each with the reason. Raises OSError."""
    incomplete: dict[int, Damaged] = {}
    for snapshot in _newest_first(folder, walks, passed_over):
        if not snapshot.without_acls:
            break
        incomplete[snapshot.zxid] = _obstacle(snapshot, snapshot.without_acls)
    return incomplete


def ruined_snapshots(folder: str, logs: str, largest: int, walks: Walks, passed_over: Collection[int]) -> dict[int, Damaged]:
    """Return the zxids of the newest snapshots that lack an ACL which the logs after them lack too. Raises OSError.

    The server that wrote these snapshots had already lost the ACLs, but an older snapshot may still lead to the ACLs. The logs
    are searched only up to the next snapshot, so that each log is read once.
    """
    ruined: dict[int, Damaged] = {}
    until = sys.maxsize
    for snapshot in _newest_first(folder, walks, passed_over):
        missing = tree.WithoutAcls(snapshot)
        with suppress(Damaged, FileNotFoundError):  # the code that replays the logs reports their damage
            for record, log in _records_after(snapshot.zxid, logs, largest):
                if not missing.paths or record.zxid > until:
                    break
                missing.follow(record, log)
        if not missing.paths:
            break
        ruined[snapshot.zxid] = _obstacle(snapshot, missing.paths)
        until = snapshot.zxid
    return ruined


def _newest_first(folder: str, walks: Walks, passed_over: Collection[int]) -> Iterator[formats.Snapshot]:
    """Yield the snapshots that a server could load, except those whose zxid is in `skipped_zxids`."""
    for zxid, path in reversed(formats.named(folder, formats.SNAPSHOT)):
        with suppress(Damaged, FileNotFoundError):
            if zxid not in passed_over and formats.is_sealed(path):
                yield walks.verify(path)


def _obstacle(snapshot: formats.Snapshot, paths: Collection[str]) -> tree.Obstacle:
    return tree.Obstacle(f"snapshot.{snapshot.zxid:x} lacks the ACLs of {len(paths)} znodes", snapshot.zxid)


def _records_after(zxid: int, logs: str, largest: int) -> Iterator[tuple[formats.Record, str]]:
    """Yield the records that a server replays after the snapshot with this zxid, each with the path of its log."""
    named = formats.named(logs, formats.LOG)
    first = max((log.zxid for log in named if log.zxid <= zxid), default=0)
    for path in (log.path for log in named if log.zxid >= first and os.stat(log.path).st_size):
        with open(path, "rb") as file:
            for block in blocks.of_log(file, path, largest):
                yield from ((record, path) for record in block.between(zxid).records())


# --- completing a snapshot


def complete_snapshot(snapshot: formats.Snapshot, folder: str, logs: str, largest: int) -> None:
    """Add the missing ACL lists to a snapshot in a version-2 folder. The file is replaced atomically.

    Raises Damaged. Raises OSError, also if the disk has no room for a copy of the snapshot.
    """
    if not snapshot.without_acls:
        return
    path = dict(formats.named(folder, formats.SNAPSHOT))[snapshot.zxid]
    lists = _missing_lists(snapshot, path, logs, largest)
    with (
        open(path, "rb") as old,
        formats.unpacked(old, path) as source,
        files.replacing(path, f"{os.path.dirname(folder)}/completed") as new,
        formats.packed(new, path) as target,
    ):
        _copy_with_lists(source, target, lists, path)


def _missing_lists(snapshot: formats.Snapshot, path: str, logs: str, largest: int) -> dict[int, AclList]:
    """Return an ACL list for each number that the snapshot's znodes use and its table lacks.

    A replayed `setACL` replaces whatever list the znode has, so `LOST_ACL_PLACEHOLDER` is good enough. Before ZooKeeper 3.9.4, a
    replayed `create` does not replace the list. So a number gets its true list if a `create` shows that list, unless a znode
    whose ACL is in no log has the same number, and would get the list too.
    """
    numbers: dict[str, int] = {}
    created: dict[str, int] = {}  # the czxid of each such znode that still has its first ACL
    with open(path, "rb") as plain, formats.unpacked(plain, path) as file:
        walk = znodes.Walk(file, path)
        for name, _, data, end in walk:
            if (number := LONG.unpack_from(data, end)[0]) not in walk.acls:
                znode = name.decode(errors="replace")
                stat = znodes.Stat(*znodes.STAT.unpack_from(data, end + LONG.size))
                numbers[znode] = number
                if stat.aversion == 0:
                    created[znode] = stat.czxid
    lists = dict.fromkeys(numbers.values(), LOST)
    missing = tree.WithoutAcls(snapshot)
    with suppress(Damaged):  # a server may understand a transaction that zkboot does not
        for record, log in _records_after(snapshot.zxid, logs, largest):
            for change in missing.follow(record, log):
                if change.creates and created.get(change.path) == record.zxid:
                    lists[numbers[change.path]] = change.acls
            if not missing.paths:
                break
    return lists | {numbers[znode]: LOST for znode in missing.paths}


def _copy_with_lists(source: BinaryIO, target: BinaryIO, lists: Mapping[int, AclList], name: str) -> None:
    """Copy a snapshot's content, with more ACL lists at the beginning of its table, and with new seals (its checksums)."""
    head = source.read(HEADER.size + INT.size)
    head += source.read(INT.unpack_from(head, HEADER.size)[0] * SESSION)
    count = source.read(INT.size)
    new_head = head + INT.pack(INT.unpack(count)[0] + len(lists))
    new_head += b"".join(LONG.pack(number) + pack_list(acls) for number, acls in lists.items())
    target.write(new_head)
    old_sum = zlib.adler32(head + count)
    new_sum = zlib.adler32(new_head)
    tail = b""
    while piece := source.read(PIECE):
        tail += piece
        body, tail = tail[:-TRAILER], tail[-TRAILER:]
        target.write(body)
        old_sum = zlib.adler32(body, old_sum)
        new_sum = zlib.adler32(body, new_sum)
    sealed = False
    while tail:  # a snapshot has one to three seals, and each is recognised by the checksum of everything before it
        old_seal = SEAL.pack(old_sum, len(END), END)
        sealed = tail.startswith(old_seal)
        old_bytes = old_seal if sealed else tail[:1]
        new_bytes = SEAL.pack(new_sum, len(END), END) if sealed else old_bytes
        target.write(new_bytes)
        old_sum = zlib.adler32(old_bytes, old_sum)
        new_sum = zlib.adler32(new_bytes, new_sum)
        tail = tail[len(old_bytes) :]
    if not sealed:
        raise Damaged(f"{name}: the snapshot no longer matches its seal, so its missing ACL lists were not added")


def pack_list(acls: AclList) -> bytes:
    """Encode an ACL list in jute, as snapshots and transactions contain it."""
    packed = INT.pack(len(acls))
    for acl in acls:
        packed += INT.pack(acl.perms) + b"".join(INT.pack(len(text)) + text for text in (acl.scheme.encode(), acl.id.encode()))
    return packed


# --- checking a loaded tree


class Findings(NamedTuple):
    """The paths of the znodes whose ACLs are lost or wrong."""

    lost: list[str]  # the files do not have their ACLs
    wrong: list[str]  # the server has another ACL than the files, or none


def expected_acls(snapshot: formats.Named, logs: str, last: int) -> dict[bytes, AclList | None]:
    """Return the ACLs that a snapshot and its logs describe at `last_zxid`, except the ACLs that are open to everybody.

    The root's path is empty. Raises Damaged, OSError.
    """
    expected = {path: acls for path, acls in _acls_in(snapshot.path) if acls != znodes.ANYBODY}
    shared: dict[AclList, AclList] = {}  # millions of znodes may have the same few lists
    for record, log in _records_after(snapshot.zxid, logs, formats.LONGEST):
        if record.zxid > last or not record.changes or header_of(record).kind in SETS:
            continue
        for change in effect_of(record, log).changes:
            path = change.path.rstrip("/").encode()
            if change.deletes or change.acls == znodes.ANYBODY:
                expected.pop(path, None)
            elif change.creates or change.kind == SET_ACL:
                expected[path] = shared.setdefault(change.acls, change.acls)
    return expected


def check_loaded(loaded: str, expected: Mapping[bytes, AclList | None]) -> Findings:
    """Check the ACL of every znode in the snapshot that a server wrote after its start. Raises Damaged, OSError."""
    findings = Findings([], [])
    for path, acls in _acls_in(loaded):
        if acls is None or acls != expected.get(path, znodes.ANYBODY):
            findings.wrong.append(path.decode(errors="replace") or "/")
        elif acls == LOST:
            findings.lost.append(path.decode(errors="replace") or "/")
    return findings


def _acls_in(name: str) -> Iterator[tuple[bytes, AclList | None]]:
    """Yield the path and the ACL of each znode in a snapshot. The ACL is None if the snapshot lacks its list."""
    with open(name, "rb") as plain, formats.unpacked(plain, name) as file:
        walk = znodes.Walk(file, name)
        for path, _, data, end in walk:
            yield path, walk.acls.get(LONG.unpack_from(data, end)[0])
