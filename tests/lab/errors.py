"""The lab's own errors, and the text for errors that nobody expected."""

import traceback


class LabError(Exception):
    """The lab could not do what the caller asked for."""


class ConditionTimeout(LabError, AssertionError):
    """A condition was not reached before its deadline; the message ends with each machine's last sentences."""


class NotPossibleHere(LabError):
    """This machine cannot make this fault (no root, no network namespaces). Tests turn this error into a loud skip."""


def describe_error(error: Exception) -> str:
    """Return the error's text. The lab's errors are sentences; for any other error the text also says where it was raised."""
    return str(error) if isinstance(error, LabError) else "".join(traceback.format_exception(error)[-2:])
