"""All errors that zkboot raises on purpose, and their exit codes.

An error says what happened and to what, and has the operator's next step as a field. Only `--debug` shows a traceback.
"""

from collections.abc import Iterator
from contextlib import contextmanager

# Exit codes of every command.
EXIT_DONE = 0
EXIT_FAILED = 1
EXIT_USAGE = 2
EXIT_WAITING = 3
EXIT_HALTED = 4


class ZkbootError(Exception):
    """The base class of zkboot's errors. The text is "problem; next step". A colon at the problem's end replaces the ";"."""

    exit_code = EXIT_FAILED

    def __init__(self, problem: str = "", next_step: str = "") -> None:
        separator = " " if problem.endswith(":") else "; "
        super().__init__(problem + separator + next_step if next_step else problem)
        self.problem = problem.removesuffix(":")
        self.next_step = next_step

    @property
    def json_fields(self) -> dict[str, object]:
        """The fields by which the output of --json describes the error."""
        return {"error": str(self), "next_step": self.next_step or None, "exit_code": self.exit_code}


class SettingsError(ZkbootError):
    """The settings cannot be used. The message lists every problem with file, line and key."""

    exit_code = EXIT_USAGE


class UsageError(ZkbootError):
    """The command line cannot be used."""

    exit_code = EXIT_USAGE


class UnknownFact(ZkbootError):
    """A fact could not be read (timeout, throttling, access denied, connection refused). Unknown never means absent."""

    exit_code = EXIT_WAITING

    @property
    def is_permanent(self) -> bool:
        """Whether a retry is useless until an operator has acted."""
        return self.exit_code != EXIT_WAITING

    def with_way_around(self, advice: str) -> "UnknownFact":
        """Return the same error with a further next step, which does not need the unknown fact."""
        advised = type(self)(self.problem, "; ".join(filter(None, (self.next_step, advice))))
        advised.exit_code = self.exit_code
        return advised


class AccessDenied(UnknownFact):
    """AWS refuses a call, because the role or the credentials lack a permission."""


class UnreadableObject(UnknownFact):
    """S3 has an object, but does not deliver it until somebody acts: its KMS key is unusable, or the object is archived.

    Other objects of the bucket may be readable, so a caller that can do without this object goes on.
    """


class KeyAccessDenied(AccessDenied, UnreadableObject):
    """The role or the credentials may not use the KMS key of an object."""


class NoSession(UnknownFact):
    """A server runs, but has given no client session in time."""


class StaleState(ZkbootError):
    """The state changed after the decision, for example a compare-and-set failed.

    Nothing was done; the next cycle decides again.
    """

    exit_code = EXIT_WAITING


class Halted(ZkbootError):
    """An operator must decide how to continue."""

    exit_code = EXIT_HALTED


class EndedBySignal(BaseException):
    """A signal has asked this command to end.

    This class is no Exception, so no handler on the way treats the signal as a failure. `remaining_work` tells the operator what
    is left to do, if the command line alone does not tell.
    """

    def __init__(self, signal_number: int, remaining_work: str = "") -> None:
        super().__init__(signal_number)
        self.signal_number = signal_number
        self.remaining_work = remaining_work


@contextmanager
def remaining_work_on_signal(remaining_work: str) -> Iterator[None]:
    """Attach `remaining_work` to an EndedBySignal that is raised inside the block, unless the error has its own text."""
    try:
        yield
    except EndedBySignal as ended:
        raise EndedBySignal(ended.signal_number, ended.remaining_work or remaining_work) from None


class NewerSchema(UnknownFact):
    """A stored document has a newer schema than this zkboot understands. The node waits until zkboot is upgraded."""


class UnsupportedSetup(UnknownFact):
    """zkboot cannot run this setup. Waiting does not help; an operator must change the setup."""

    exit_code = EXIT_HALTED


class NotEnoughDiskSpace(ZkbootError):
    """A disk has too little free space. The message names the disk and the space that is needed."""

    exit_code = EXIT_WAITING


class IncompatibleSettings(ZkbootError):
    """This node's settings do not fit the data that it would take over. The message names the setting."""

    exit_code = EXIT_WAITING


class DamagedData(ZkbootError):
    """Stored data fails verification (seal, checksum or a missing record). The message names the file and the offset."""
