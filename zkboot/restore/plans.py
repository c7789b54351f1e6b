"""The input and the result of planning a restore: the operator's `RestoreRequest`, and the `RestorePlan` to be confirmed."""

from typing import NamedTuple

from zkboot.backup.manifest import Manifest
from zkboot.backup.repository import IMPORT_MODE
from zkboot.stream.point_in_time import LATEST, RestorePoint
from zkboot.text import format_duration, format_size, format_time_with_ms


class RestoreRequest(NamedTuple):
    """The options of `zkboot restore` that decide which data is restored."""

    backup_name: str | None
    before: RestorePoint | None  # None means the latest transaction
    allow_other_cluster: bool  # whether the backup of another cluster may be restored
    confirmed_end: RestorePoint = LATEST  # where the data ended when an operator confirmed the restore on another machine
    source_cluster_id: str | None = None  # the id of the cluster whose data is wanted
    planned_move: bool = False  # the source cluster was scaled to zero, and the restore shall bring its every write

    @property
    def wants_latest(self) -> bool:
        return self.before in (None, LATEST)


class RestorePlan(NamedTuple):
    """The backup to restore, the transaction up to which the stream continues it, and what the operator must know first."""

    source: str  # the backup and the last zxid, as the cluster record names them
    manifest: Manifest
    last_zxid: int
    last_timestamp: float | None  # when the last transaction was made, in seconds since 1970; None if that is unknown
    gap_reason: str  # why the restore ends before the requested restore point; "" if it does not
    age_seconds: float  # by S3's clock
    had_all_writes: bool  # whether the data is known to contain every write that was made up to its end
    failed_drill: bool  # whether the backup's tree differed from the ensemble's in a drill
    cluster_has_record: bool
    warning: str = ""  # about the data of another cluster, or about newer data in the copy bucket
    advice: str = ""  # another command or flag that the operator may want instead
    lossless: bool = False  # whether this is a planned move that creates the cluster here, with every acknowledged write
    last_stop_proved: bool = False  # the source cluster has stopped with this data, and has not run since

    @property
    def source_description(self) -> str:
        """The words that name the backup and the stream, with their age."""
        quorum_caveat = "" if self.had_all_writes else ", made without a quorum: other nodes may have had newer data"
        drill_caveat = "; in its drill, the data differed from the ensemble's" if self.failed_drill else ""
        details = (
            f"{format_size(self.manifest.uncompressed_bytes)}, of cluster {self.manifest.cluster_id}{quorum_caveat}{drill_caveat}"
        )
        if self.last_zxid == self.manifest.last:
            age = format_duration(self.age_seconds)
            age = f"imported {age} ago" if self.manifest.mode == IMPORT_MODE else f"{age} old"
            return f"backup {self.manifest.name} ({age}, {details})"
        return f"backup {self.manifest.name} ({details}) and the stream after it, as of {format_duration(self.age_seconds)} ago"

    @property
    def restore_point_description(self) -> str:
        """The words that name the last transaction, and when it was made."""
        return (
            f"0x{self.last_zxid:x}"
            if self.last_timestamp is None
            else f"0x{self.last_zxid:x} of {format_time_with_ms(self.last_timestamp)}"
        )

    @property
    def success_message(self) -> str:
        """The message after the restore. It repeats the gap and the warning, because `--confirm` skips the question."""
        message = f"restored at {self.restore_point_description} from {self.source_description}"
        if self.lossless:
            message += "; nothing was lost"
        elif self.last_stop_proved:
            message += "; it has every write of that cluster"
        elif self.gap_reason:
            message += f"; nothing later was restored, because {self.gap_reason}"
        if self.warning:
            message += f". WARNING: {self.warning}"
        return message

    @property
    def effect_description(self) -> str:
        """The words that say what the restore will do, for the confirmation and for `--dry-run`."""
        if self.cluster_has_record:
            action = (
                f"stops every member and goes back to transaction {self.restore_point_description}, {self.source_description}"
            )
        else:
            action = (
                f"finds no record of the cluster and creates it here at transaction {self.restore_point_description}, "
                f"from {self.source_description}"
            )
        gap = f"Nothing later can be restored, because {self.gap_reason}" if self.gap_reason else ""
        proof = "That cluster has not run since, so this data has its every write" if self.last_stop_proved else ""
        lossless = "Nothing is lost" if self.lossless else ""
        return ". ".join(filter(None, (action, gap, self.warning, self.advice, proof, lossless)))
