"""The input and the result of planning a restore: the operator's `RestoreRequest`, and the `RestorePlan` to be confirmed."""

from typing import NamedTuple

from zkboot.backup.manifest import Manifest
from zkboot.stream.point_in_time import END, Point
from zkboot.text import instant_in_ms, mib, span


class Asked(NamedTuple):
    """The options of `zkboot restore` that decide which data is restored."""

    name: str | None
    before: Point | None  # None means the latest transaction
    adopt: bool  # whether the backup of another cluster may be restored
    end: Point = END  # where the data ended when an operator confirmed the restore on another machine
    of: str | None = None  # the id of the cluster whose data is wanted
    planned: bool = False  # the operator confirms that the source cluster was scaled to zero, and has not been started since

    @property
    def to_the_end(self) -> bool:
        return self.before in (None, END)


class Chosen(NamedTuple):
    """The backup to restore, the transaction up to which the stream continues it, and what the operator must know first."""

    source: str  # the backup and the last zxid, as the cluster record names them
    manifest: Manifest
    last: int
    instant: float | None  # when the last transaction was made, in seconds since 1970; None if that is unknown
    gap: str  # why the restore ends before the requested restore point; "" if it does not
    age: float  # by S3's clock
    had_all: bool  # whether the data is known to contain every write that was made up to its end
    differed: bool  # whether the backup's tree differed from the ensemble's in a drill
    recorded: bool
    warning: str = ""  # about the data of another cluster, or about newer data in the copy bucket
    advice: str = ""  # another command or flag that the operator may want instead
    whole: bool = False  # whether this is a planned move that creates the cluster here, with every acknowledged write

    @property
    def told(self) -> str:
        """The words that name the backup and the stream, with their age."""
        quorum_caveat = "" if self.had_all else ", made without a quorum: other nodes may have had newer data"
        drill_caveat = "; in its drill, the data differed from the ensemble's" if self.differed else ""
        details = f"{mib(self.manifest.uncompressed_bytes)}, of cluster {self.manifest.cluster_id}{quorum_caveat}{drill_caveat}"
        if self.last == self.manifest.last:
            return f"backup {self.manifest.name} ({span(self.age)} old, {details})"
        return f"backup {self.manifest.name} ({details}) and the stream after it, as of {span(self.age)} ago"

    @property
    def moment(self) -> str:
        """The words that name the last transaction, and when it was made."""
        return f"0x{self.last:x}" if self.instant is None else f"0x{self.last:x} of {instant_in_ms(self.instant)}"

    @property
    def done(self) -> str:
        """The message after the restore. It repeats the gap and the warning, because `--confirm` skips the question."""
        message = f"restored at {self.moment} from {self.told}"
        if self.whole:
            message += "; nothing was lost"
        elif self.gap:
            message += f"; nothing later was restored, because {self.gap}"
        if self.warning:
            message += f". WARNING: {self.warning}"
        return message

    @property
    def effect(self) -> str:
        """The words that say what the restore will do, for the confirmation and for `--dry-run`."""
        if self.recorded:
            action = f"stops every member and goes back to transaction {self.moment}, {self.told}"
        else:
            action = f"finds no record of the cluster and creates it here at transaction {self.moment}, from {self.told}"
        gap = f"Nothing later can be restored, because {self.gap}" if self.gap else ""
        lossless = "Nothing is lost, if that cluster has not been started since it was scaled to zero" if self.whole else ""
        return ". ".join(filter(None, (action, gap, self.warning, self.advice, lossless)))
