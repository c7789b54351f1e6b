"""Determines the state that ZooKeeper would load from a data folder at a start, and whether that state is intact.

The rules are those of `FileTxnSnapLog.restore`, `FileSnap.deserialize`, `FileTxnLog.FileTxnIterator` and
`QuorumPeer.loadDataBase` (3.9.5). One rule is added: ZooKeeper silently loads logs that have a gap, but zkboot reports the gap
as damage.
"""

import operator
import os
from collections.abc import Iterable, Mapping
from contextlib import suppress
from types import MappingProxyType
from typing import NamedTuple

from zkboot import files
from zkboot.errors import Damaged, UnknownFact
from zkboot.zookeeper import acls, blocks, doubts, formats, txnlog
from zkboot.zookeeper.walks import Walks

ATTEMPTS = 3
CURRENT_EPOCH = "currentEpoch"
ACCEPTED_EPOCH = "acceptedEpoch"
NOTHING = -1  # the zxid that ZooKeeper itself uses for an empty database


class Contents(NamedTuple):
    """The state that a server would load. `zxid` is `EMPTY_DATABASE_ZXID` if there is no state.

    If there is `damage`, the fields describe the state that could be read before the damage.
    """

    zxid: int
    current_epoch: int = 0
    accepted_epoch: int = 0
    snapshot: formats.Snapshot | None = None
    damage: str = ""
    torn: bool = False  # a full disk has torn a log, and zkboot can repair that damage
    # These snapshots must be renamed before a start: see `DataFolderReader.choose_contents_for_start`.
    obstacles: tuple[str, ...] = ()
    logged: bool = True

    @property
    def empty(self) -> bool:
        return self.zxid == NOTHING and not self.damage


class LogPart(NamedTuple):
    """The verified part of a log: from the first transaction after `after_zxid` to `last_record`, without a gap."""

    since: int
    last: formats.Record


class Reader:
    """The reader of one server's snapshot folder and log folder.

    `verifier` caches the result for each snapshot. Logs are long, and grow while a server runs. So the reader continues each log
    at the position that it reached before.
    """

    def __init__(self, data_dir: str, log_dir: str, largest: int, walks: Walks | None = None) -> None:
        self.snapshots = f"{data_dir}/version-2"
        self.logs = f"{log_dir}/version-2"
        self.largest = largest
        self._walks = walks or Walks(largest)
        self._read_parts: dict[str, LogPart] = {}
        self._lost: list[int] = []  # see `is_next_zxid`
        self._known: tuple[object, Contents] | None = None

    def read(self) -> Contents:
        """Return the contents of both folders. Raises UnknownFact if the files change all the time or cannot be read.

        A server may write while zkboot reads. So a result counts only in one of these cases: no file changed meanwhile, the
        contents are intact, or two attempts found the same damage.
        """
        damage = ""
        with files.unknown_on_error():
            for _ in range(ATTEMPTS):
                before = self._signature()
                if self._known is not None and self._known[0] == before:
                    return self._known[1]
                try:
                    contents = self._examine()
                except FileNotFoundError:
                    continue  # the server has just deleted this file
                after = self._signature()
                if before == after and not self._walks.on_trust:
                    self._known = before, contents
                if before == after or contents.damage in ("", damage):
                    return contents
                damage = contents.damage
        raise UnknownFact(f"{self.snapshots}: the files change faster than zkboot can read them", "zkboot tries again")

    def to_load(self) -> Contents:
        """Return the contents from which a server should start. Raises UnknownFact, OSError.

        A snapshot that may lack a write (`suspect_snapshots`) or has lost ACLs (`acl_repair`) is skipped, if an older snapshot
        and the logs reach the same zxid. Otherwise the snapshot is used all the same, because refusing it would lose more data.
        """
        held = self.read()
        if held.damage:
            return held
        passed_over = doubts.of_snapshots(self.snapshots, self.logs, self.largest)
        if older := self._reach_without(passed_over, held.zxid):
            held = older
        else:
            passed_over = {}
        if held.snapshot and held.snapshot.without_acls:
            ruined = acls.ruined_snapshots(self.snapshots, self.logs, self.largest, self._walks, passed_over)
            older = self._reach_without(passed_over | ruined, held.zxid) if ruined else None
            if older:
                held = older
        return held

    def prepare_load(self) -> Contents:
        """Change the snapshots so that a server loads the result of `choose_contents_for_start`, with the right ACLs.

        Returns these contents. Every server that zkboot starts needs this step first. Raises Damaged, UnknownFact, OSError.
        """
        held = self.to_load()
        if held.snapshot and not held.damage:
            acls.complete_snapshot(held.snapshot, self.snapshots, self.logs, self.largest)
            for path in held.obstacles:
                files.rename(path, f"{self.snapshots}/not-loaded.{os.path.basename(path)}")
        return held

    def _reach_without(self, obstacles: Mapping[int, Damaged], zxid: int) -> Contents | None:
        """Return the contents without the excluded snapshots.

        Returns None if no snapshot is excluded, or if the remaining files do not lead to `required_zxid`.
        """
        older = self._examine(obstacles) if obstacles else None
        return older if older and not older.damage and older.zxid == zxid else None

    def _signature(self) -> object:
        found = []
        for folder in {self.snapshots, self.logs}:
            for name in files.listing(folder):
                status = os.stat(f"{folder}/{name}")
                found.append((folder, name, status.st_size, status.st_mtime_ns))
        return sorted(found)

    def _examine(self, obstacles: Mapping[int, Damaged] = MappingProxyType({})) -> Contents:
        """Read the contents once. `excluded_snapshots` has the zxid of each snapshot to leave out, and the reason."""
        logs = formats.named(self.logs, formats.LOG)
        try:
            snapshot = self._newest_snapshot(obstacles)
            if snapshot is None and logs:
                raise Damaged(f"{logs[0].path}: there is no complete snapshot for these transaction logs, so no server can start")
        except Damaged as error:
            zxid, _ = self._replay(NOTHING, logs)
            return Contents(zxid, *self._epochs(zxid)[:2], damage=str(error))
        if snapshot is None:
            return Contents(NOTHING)
        if not files.exists(self.logs):  # each server makes this folder when it starts
            current, accepted, _ = self._epochs(snapshot.zxid)
            lost = f"{self.logs} is missing, and with it all transactions after the snapshot 0x{snapshot.zxid:x}"
            return Contents(snapshot.zxid, current, accepted, snapshot, lost)
        older = [log.zxid for log in logs if log.zxid <= snapshot.zxid]
        following = [log for log in logs if log.zxid >= max(older, default=0)]
        zxid, damage = self._replay(snapshot.zxid, following)
        current, accepted, wrong = self._epochs(zxid)
        torn = isinstance(damage, txnlog.Torn) and any(txnlog.is_mendable(log.path, self.largest) for log in following)
        paths = tuple(path for zxid, path in formats.named(self.snapshots, formats.SNAPSHOT) if zxid in obstacles)
        return Contents(zxid, current, accepted, snapshot, str(damage) if damage else wrong, torn, paths, bool(logs))

    def _newest_snapshot(self, obstacles: Mapping[int, Damaged]) -> formats.Snapshot | None:
        """Return the newest intact snapshot. Raises Damaged if there are finished snapshots, but none of them is intact."""
        first: Damaged | None = None
        self._lost = []
        for zxid, path in reversed(formats.named(self.snapshots, formats.SNAPSHOT)):
            if formats.is_sealed(path):
                try:
                    if zxid in obstacles:
                        raise obstacles[zxid]
                    return self._walks.verify(path)
                except formats.TooLong as long:
                    raise UnknownFact(f"{long}; recovery then continues") from long
                except Damaged as damage:
                    first = first or damage
                    self._lost.append(zxid)
        if first:
            raise first
        return None

    def _replay(self, zxid: int, logs: list[formats.Named]) -> tuple[int, Damaged | None]:
        """Return the last zxid that the logs reach from `zxid`, and the damage that stopped the reading, if any."""
        for log in logs:
            if os.stat(log.path).st_size == 0 and log is not logs[-1]:
                return zxid, Damaged(f"{log.path}, offset 0: this log is empty, but there are later logs")
            try:
                zxid, damage = self._follow(log.path, zxid)
            except formats.TooLong as long:
                raise UnknownFact(f"{long}; recovery then continues") from long
            if damage is not None:
                return zxid, damage
        return zxid, ends_too_early(self._lost, zxid, self.logs)

    def _follow(self, path: str, zxid: int) -> tuple[int, Damaged | None]:
        """Return the last zxid that one log reaches from `zxid`, and the damage that stopped the reading, if any."""
        way = self._read_parts.pop(path, None) or self._skim(path, zxid)
        if way is not None and way.since <= zxid:
            reached, damage = self._read_on(path, max(zxid, way.last.zxid), way.since, way.last)
            if damage is None:  # on damage, read the whole log again: its server may have truncated it, for example
                return reached, None
        return self._read_on(path, zxid, zxid, None)

    def _skim(self, path: str, since: int) -> LogPart | None:
        """Verify most of a long log in blocks, which is much quicker than record by record. Stop before anything unusual.

        The last records are left out, because `txnlog` must have seen them to recognise a tear behind them.
        """
        found = None
        zxid = since
        offset = formats.LOG_HEADER.size
        with suppress(Damaged), open(path, "rb") as file:
            for block in blocks.of_log(file, path, formats.PIECE):
                new = block.between(since) if zxid == since else block
                if new.transactions and not follows(new.after + 1, zxid, self._lost):
                    break
                if block.size > self.largest and max(map(operator.sub, block.edges[1:], block.edges)) > self.largest:
                    break
                if block.size >= 2 * txnlog.BUFFERED:
                    first = next(block.between(block.after, block.after + 1).records())
                    found = LogPart(since, first._replace(offset=offset, end=offset + first.end - first.offset))
                zxid = max(zxid, block.last)
                offset += block.size
        return found

    def _read_on(self, path: str, zxid: int, since: int, last: formats.Record | None) -> tuple[int, Damaged | None]:
        try:
            for record in txnlog.read_log(path, self.largest, last):
                last = record
                if record.zxid <= zxid:
                    continue
                if zxid != NOTHING and not follows(record.zxid, zxid, self._lost):
                    where = f"{path}, offset {record.offset}"
                    raise Damaged(f"{where}: transaction 0x{record.zxid:x} follows 0x{zxid:x}: those between are missing")
                zxid = record.zxid
        except formats.TooLong:
            raise
        except Damaged as damage:
            return zxid, damage
        if last is not None and since != NOTHING:
            self._read_parts[path] = LogPart(since, last)
        return zxid, None

    def _epochs(self, zxid: int) -> tuple[int, int, str]:
        """Return the current and the accepted epoch as a server would read them, and the reason why it could not start, or ""."""
        epoch = max(zxid, 0) >> 32
        try:
            current = self._epoch(CURRENT_EPOCH, epoch)
            accepted = self._epoch(ACCEPTED_EPOCH, epoch)
            if epoch > current:
                current = self._epoch(f"{CURRENT_EPOCH}.tmp", current)
        except Damaged as damage:
            return epoch, epoch, str(damage)
        folder = self.snapshots
        if epoch > current:
            return current, accepted, f"{folder}/{CURRENT_EPOCH}: {current} is older than the last transaction, 0x{zxid:x}"
        if accepted < current:
            return current, accepted, f"{folder}/{ACCEPTED_EPOCH}: {accepted} is below the current epoch, {current}"
        return current, accepted, ""

    def _epoch(self, name: str, absent: int) -> int:
        text = files.read_text(f"{self.snapshots}/{name}")
        if text is None:
            return absent
        try:
            return int(text.split("\n")[0])
        except ValueError:
            raise Damaged(f"{self.snapshots}/{name}, offset 0: not a number: {text[:20]!r}") from None


def follows(zxid: int, last: int, lost: Iterable[int]) -> bool:
    """Whether `zxid` can directly follow `previous_zxid`: it is the next number, or the first zxid of a later epoch.

    If the zxid of a damaged snapshot lies between the two, transactions are missing: a member that got a snapshot from its leader
    has none of the snapshot's transactions in its own logs. A snapshot without a seal was never finished, so it is not in
    `damaged_snapshot_zxids`.
    """
    if any(last < reached < zxid for reached in lost):
        return False
    return zxid == last + 1 or (zxid >> 32 > last >> 32 and zxid & 0xFFFFFFFF == 1)


def ends_too_early(lost: list[int], last: int, logs: str) -> Damaged | None:
    """Return the damage if the logs end before the zxid of a damaged snapshot; None otherwise. `is_next_zxid` has the reason."""
    reached = max(lost, default=last)
    if last >= reached:
        return None
    return Damaged(f"{logs}: the logs end with 0x{last:x}, a damaged snapshot held 0x{reached:x}")
