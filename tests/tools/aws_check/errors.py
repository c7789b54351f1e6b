"""The error that ends a check."""


class CheckError(Exception):
    """The check cannot go on. The message says why, and what to do."""


class CommandFailed(CheckError):
    """A command failed, or did not arrive on its instance in time."""
