"""Determines the state that ZooKeeper would load from a data folder at a start, and whether that state is intact.

The rules are those of `FileTxnSnapLog.restore`, `FileSnap.deserialize`, `FileTxnLog.FileTxnIterator` and
`QuorumPeer.loadDataBase` (3.9.5). One rule is added: ZooKeeper silently loads logs that have a gap, but zkboot reports the gap
as damage.
"""

import operator
import os
from collections.abc import Callable, Iterable, Mapping
from contextlib import suppress
from types import MappingProxyType
from typing import NamedTuple

from zkboot import files
from zkboot.errors import DamagedData, UnknownFact
from zkboot.zookeeper.data import acl_repair, orphan_repair, suspect_snapshots
from zkboot.zookeeper.data.snapshot_verifier import SnapshotVerifier
from zkboot.zookeeper.file_formats import data_files, log_blocks, txnlog
from zkboot.zxids import counter_of, epoch_of

MAX_READ_ATTEMPTS = 3
CURRENT_EPOCH_FILE = "currentEpoch"
ACCEPTED_EPOCH_FILE = "acceptedEpoch"
NOT_LOADED_PREFIX = "not-loaded."  # before the name of a snapshot that no server may load
EMPTY_DATABASE_ZXID = -1  # the zxid that ZooKeeper itself uses for an empty database


class FolderContents(NamedTuple):
    """The state that a server would load. `zxid` is `EMPTY_DATABASE_ZXID` if there is no state.

    If there is `damage`, the fields describe the state that could be read before the damage.
    """

    zxid: int
    current_epoch: int = 0
    accepted_epoch: int = 0
    snapshot: data_files.SnapshotInfo | None = None
    damage: str = ""
    has_repairable_torn_log: bool = False  # a full disk has torn a log, and zkboot can repair that damage
    # These snapshots must be renamed before a start: see `DataFolderReader.choose_contents_for_start`.
    excluded_snapshot_paths: tuple[str, ...] = ()
    has_log: bool = True

    @property
    def is_empty(self) -> bool:
        return self.zxid == EMPTY_DATABASE_ZXID and not self.damage


class VerifiedLogRange(NamedTuple):
    """The verified part of a log: from the first transaction after `after_zxid` to `last_record`, without a gap."""

    after_zxid: int
    last_record: data_files.LogEntry


class DataFolderReader:
    """The reader of one server's snapshot folder and log folder.

    `verifier` caches the result for each snapshot. Logs are long, and grow while a server runs. So the reader continues each log
    at the position that it reached before. `read_committed_zxids` returns transactions that the logs must not skip.
    """

    def __init__(
        self,
        data_dir: str,
        log_dir: str,
        max_record_bytes: int,
        verifier: SnapshotVerifier | None = None,
        read_committed_zxids: Callable[[], Iterable[int]] = tuple,
    ) -> None:
        self.snapshot_folder = f"{data_dir}/version-2"
        self.log_folder = f"{log_dir}/version-2"
        self.max_record_bytes = max_record_bytes
        self._verifier = verifier or SnapshotVerifier(max_record_bytes)
        self._verified_log_ranges: dict[str, VerifiedLogRange] = {}
        self._read_committed_zxids = read_committed_zxids
        self._damaged_snapshot_zxids: list[int] = []
        self._known_zxids: list[int] = []  # see `is_next_zxid`
        self._cached_contents: tuple[object, FolderContents] | None = None

    def read_contents(self) -> FolderContents:
        """Return the contents of both folders. Raises UnknownFact if the files change all the time or cannot be read.

        A server may write while zkboot reads. So a result counts only in one of these cases: no file changed meanwhile, the
        contents are intact, or two attempts found the same damage.
        """
        previous_damage = ""
        with files.os_errors_as_unknown_fact():
            for _ in range(MAX_READ_ATTEMPTS):
                fingerprint_before = self._fingerprint_files()
                if self._cached_contents is not None and self._cached_contents[0] == fingerprint_before:
                    return self._cached_contents[1]
                try:
                    contents = self._read_contents_once()
                except FileNotFoundError:
                    continue  # the server has just deleted this file
                fingerprint_after = self._fingerprint_files()
                if fingerprint_before == fingerprint_after and not self._verifier.last_result_was_trusted:
                    self._cached_contents = fingerprint_before, contents
                if fingerprint_before == fingerprint_after or contents.damage in ("", previous_damage):
                    return contents
                previous_damage = contents.damage
        raise UnknownFact(f"{self.snapshot_folder}: the files change faster than zkboot can read them", "zkboot tries again")

    def choose_contents_for_start(self) -> FolderContents:
        """Return the contents from which a server should start. Raises UnknownFact, OSError.

        A snapshot that may lack a write (`suspect_snapshots`) or has lost ACLs (`acl_repair`) is skipped, if an older snapshot
        and the logs reach the same zxid. Otherwise the snapshot is used all the same, because refusing it would lose more data.
        """
        chosen = self.read_contents()
        if chosen.damage:
            return chosen
        suspects = suspect_snapshots.find_snapshots_that_may_lack_a_write(
            self.snapshot_folder, self.log_folder, self.max_record_bytes
        )
        if older := self._try_without_snapshots(suspects, chosen.zxid):
            chosen = older
        else:
            suspects = {}
        if chosen.snapshot and chosen.snapshot.paths_missing_acls:
            without_acls = acl_repair.find_snapshots_with_unrecoverable_acls(
                self.snapshot_folder, self.log_folder, self.max_record_bytes, self._verifier, suspects
            )
            older = self._try_without_snapshots(suspects | without_acls, chosen.zxid) if without_acls else None
            if older:
                chosen = older
        return chosen

    def prepare_snapshots_for_start(self) -> FolderContents:
        """Change the snapshots so that a server loads the result of `choose_contents_for_start`, with all znodes and ACLs.

        Returns these contents. Every server that zkboot starts needs this step first. Raises DamagedData, UnknownFact, OSError.
        """
        chosen = self.choose_contents_for_start()
        if chosen.snapshot and not chosen.damage:
            acl_repair.add_missing_acl_lists(chosen.snapshot, self.snapshot_folder, self.log_folder, self.max_record_bytes)
            orphan_repair.remove_future_orphans(chosen.snapshot, self.snapshot_folder, self.log_folder, self.max_record_bytes)
            for path in chosen.excluded_snapshot_paths:
                files.rename_durably(path, f"{self.snapshot_folder}/{NOT_LOADED_PREFIX}{os.path.basename(path)}")
        return chosen

    def _try_without_snapshots(self, excluded_snapshots: Mapping[int, DamagedData], required_zxid: int) -> FolderContents | None:
        """Return the contents without the excluded snapshots.

        Returns None if no snapshot is excluded, or if the remaining files do not lead to `required_zxid`.
        """
        older = self._read_contents_once(excluded_snapshots) if excluded_snapshots else None
        return older if older and not older.damage and older.zxid == required_zxid else None

    def _fingerprint_files(self) -> object:
        file_stats = []
        for folder in {self.snapshot_folder, self.log_folder}:
            for name in files.list_folder(folder):
                status = os.stat(f"{folder}/{name}")
                file_stats.append((folder, name, status.st_size, status.st_mtime_ns))
        return sorted(file_stats)

    def _read_contents_once(self, excluded_snapshots: Mapping[int, DamagedData] = MappingProxyType({})) -> FolderContents:
        """Read the contents once. `excluded_snapshots` has the zxid of each snapshot to leave out, and the reason."""
        logs = data_files.list_data_files(self.log_folder, data_files.LOG_PREFIX)
        try:
            snapshot = self._find_newest_valid_snapshot(excluded_snapshots)
            if snapshot is None and logs:
                raise DamagedData(
                    f"{logs[0].path}: there is no complete snapshot for these transaction logs, so no server can start"
                )
        except DamagedData as error:
            zxid, _ = self._verify_logs_from(EMPTY_DATABASE_ZXID, logs)
            return FolderContents(zxid, *self._read_and_check_epochs(zxid)[:2], damage=str(error))
        if snapshot is None:
            return FolderContents(EMPTY_DATABASE_ZXID)
        if not files.exists(self.log_folder):  # each server makes this folder when it starts
            current, accepted, _ = self._read_and_check_epochs(snapshot.zxid)
            missing_logs = f"{self.log_folder} is missing, and with it all transactions after the snapshot 0x{snapshot.zxid:x}"
            return FolderContents(snapshot.zxid, current, accepted, snapshot, missing_logs)
        older_log_zxids = [log.zxid for log in logs if log.zxid <= snapshot.zxid]
        replayed_logs = [log for log in logs if log.zxid >= max(older_log_zxids, default=0)]
        zxid, damage = self._verify_logs_from(snapshot.zxid, replayed_logs)
        current, accepted, epoch_problem = self._read_and_check_epochs(zxid)
        torn = isinstance(damage, txnlog.TornLog) and any(
            txnlog.is_torn_and_repairable(log.path, self.max_record_bytes) for log in replayed_logs
        )
        excluded_paths = tuple(
            path
            for zxid, path in data_files.list_data_files(self.snapshot_folder, data_files.SNAPSHOT_PREFIX)
            if zxid in excluded_snapshots
        )
        return FolderContents(
            zxid, current, accepted, snapshot, str(damage) if damage else epoch_problem, torn, excluded_paths, bool(logs)
        )

    def _find_newest_valid_snapshot(self, excluded_snapshots: Mapping[int, DamagedData]) -> data_files.SnapshotInfo | None:
        """Return the newest intact snapshot. Raises DamagedData if there are finished snapshots, but none of them is intact."""
        first_damage: DamagedData | None = None
        self._damaged_snapshot_zxids = []
        for zxid, path in reversed(data_files.list_data_files(self.snapshot_folder, data_files.SNAPSHOT_PREFIX)):
            if data_files.is_snapshot_finished(path):
                try:
                    if zxid in excluded_snapshots:
                        raise excluded_snapshots[zxid]
                    return self._verifier.verify(path)
                except data_files.ExceedsJuteMaxBuffer as too_long:
                    raise UnknownFact(f"{too_long}; recovery then continues") from too_long
                except DamagedData as damage:
                    first_damage = first_damage or damage
                    self._damaged_snapshot_zxids.append(zxid)
        if first_damage:
            raise first_damage
        return None

    def _verify_logs_from(self, zxid: int, logs: list[data_files.DataFile]) -> tuple[int, DamagedData | None]:
        """Return the last zxid that the logs reach from `zxid`, and the damage that stopped the reading, if any."""
        self._known_zxids = [*self._damaged_snapshot_zxids, *self._read_committed_zxids()]
        for log in logs:
            if os.stat(log.path).st_size == 0 and log is not logs[-1]:
                return zxid, DamagedData(f"{log.path}, offset 0: this log is empty, but there are later logs")
            try:
                zxid, damage = self._verify_log_from(log.path, zxid)
            except data_files.ExceedsJuteMaxBuffer as too_long:
                raise UnknownFact(f"{too_long}; recovery then continues") from too_long
            if damage is not None:
                return zxid, damage
        return zxid, detect_missing_log_end(self._damaged_snapshot_zxids, zxid, self.log_folder)

    def _verify_log_from(self, path: str, zxid: int) -> tuple[int, DamagedData | None]:
        """Return the last zxid that one log reaches from `zxid`, and the damage that stopped the reading, if any."""
        verified = self._verified_log_ranges.pop(path, None) or self._verify_log_in_blocks(path, zxid)
        if verified is not None and verified.after_zxid <= zxid:
            reached, damage = self._verify_log_records(
                path, max(zxid, verified.last_record.zxid), verified.after_zxid, verified.last_record
            )
            if damage is None:  # on damage, read the whole log again: its server may have truncated it, for example
                return reached, None
        return self._verify_log_records(path, zxid, zxid, None)

    def _verify_log_in_blocks(self, path: str, after_zxid: int) -> VerifiedLogRange | None:
        """Verify most of a long log in blocks, which is much quicker than record by record. Stop before anything unusual.

        The last records are left out, because `txnlog` must have seen them to recognise a tear behind them.
        """
        verified = None
        zxid = after_zxid
        offset = data_files.LOG_HEADER_STRUCT.size
        with suppress(DamagedData), open(path, "rb") as file:
            for block in log_blocks.read_blocks(file, path, data_files.CHUNK_BYTES):
                new_records = block.slice_by_zxid(after_zxid) if zxid == after_zxid else block
                if new_records.transaction_count and not is_next_zxid(new_records.after_zxid + 1, zxid, self._known_zxids):
                    break
                if (
                    block.size_bytes > self.max_record_bytes
                    and max(map(operator.sub, block.record_offsets[1:], block.record_offsets)) > self.max_record_bytes
                ):
                    break
                if block.size_bytes >= 2 * txnlog.WRITE_BUFFER_BYTES:
                    first_record = next(block.slice_by_zxid(block.after_zxid, block.after_zxid + 1).iter_records())
                    verified = VerifiedLogRange(
                        after_zxid,
                        first_record._replace(offset=offset, end_offset=offset + first_record.end_offset - first_record.offset),
                    )
                zxid = max(zxid, block.last_zxid)
                offset += block.size_bytes
        return verified

    def _verify_log_records(
        self, path: str, zxid: int, after_zxid: int, last_record: data_files.LogEntry | None
    ) -> tuple[int, DamagedData | None]:
        try:
            for record in txnlog.read_log(path, self.max_record_bytes, last_record):
                last_record = record
                if record.zxid <= zxid:
                    continue
                if zxid != EMPTY_DATABASE_ZXID and not is_next_zxid(record.zxid, zxid, self._known_zxids):
                    location = f"{path}, offset {record.offset}"
                    raise DamagedData(f"{location}: transaction 0x{record.zxid:x} follows 0x{zxid:x}: those between are missing")
                zxid = record.zxid
        except data_files.ExceedsJuteMaxBuffer:
            raise
        except DamagedData as damage:
            return zxid, damage
        if last_record is not None and after_zxid != EMPTY_DATABASE_ZXID:
            self._verified_log_ranges[path] = VerifiedLogRange(after_zxid, last_record)
        return zxid, None

    def _read_and_check_epochs(self, last_zxid: int) -> tuple[int, int, str]:
        """Return the current and the accepted epoch as a server would read them, and the reason why it could not start, or ""."""
        epoch = epoch_of(max(last_zxid, 0))
        try:
            current = self._read_epoch_file(CURRENT_EPOCH_FILE, epoch)
            accepted = self._read_epoch_file(ACCEPTED_EPOCH_FILE, epoch)
            if epoch > current:
                current = self._read_epoch_file(f"{CURRENT_EPOCH_FILE}.tmp", current)
        except DamagedData as damage:
            return epoch, epoch, str(damage)
        folder = self.snapshot_folder
        if epoch > current:
            return (
                current,
                accepted,
                f"{folder}/{CURRENT_EPOCH_FILE}: {current} is older than the last transaction, 0x{last_zxid:x}",
            )
        if accepted < current:
            return current, accepted, f"{folder}/{ACCEPTED_EPOCH_FILE}: {accepted} is below the current epoch, {current}"
        return current, accepted, ""

    def _read_epoch_file(self, name: str, default: int) -> int:
        text = files.read_text(f"{self.snapshot_folder}/{name}")
        if text is None:
            return default
        try:
            return int(text.split("\n")[0])
        except ValueError:
            raise DamagedData(f"{self.snapshot_folder}/{name}, offset 0: not a number: {text[:20]!r}") from None


def is_next_zxid(zxid: int, previous_zxid: int, known_zxids: Iterable[int]) -> bool:
    """Whether `zxid` can directly follow `previous_zxid`: it is the next number, or the first zxid of a later epoch.

    If one of the `known_zxids` lies between the two, transactions are missing. The zxid of a damaged snapshot is known: a member
    that got a snapshot from its leader has none of the snapshot's transactions in its own logs. A snapshot without a seal was
    never finished, so it does not count.
    """
    if zxid == previous_zxid + 1:
        return True
    begins_epoch = epoch_of(zxid) > epoch_of(previous_zxid) and counter_of(zxid) == 1
    return begins_epoch and not any(previous_zxid < known_zxid < zxid for known_zxid in known_zxids)


def detect_missing_log_end(damaged_snapshot_zxids: list[int], last_zxid: int, log_folder: str) -> DamagedData | None:
    """Return the damage if the logs end before the zxid of a damaged snapshot; None otherwise. `is_next_zxid` has the reason."""
    required_zxid = max(damaged_snapshot_zxids, default=last_zxid)
    if last_zxid >= required_zxid:
        return None
    return DamagedData(f"{log_folder}: the logs end with 0x{last_zxid:x}, a damaged snapshot held 0x{required_zxid:x}")
