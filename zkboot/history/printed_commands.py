"""The commands that messages offer, quoted so that an operator can copy them."""

from zkboot.history.session_selection import SessionSelection
from zkboot.text import quote_for_shell


def format_history_command(path: str) -> str:
    return f"zkboot history {quote_for_shell(path)}"


def format_restore_command(path: str, zxid: int, selection: SessionSelection | None = None) -> str:
    """Return the command that takes back the changes of a subtree from this transaction on: the selected ones, or else all."""
    command = f"zkboot restore --path {quote_for_shell(path)} --before {zxid:#x}"
    return f"{command} {selection.format_flags()}" if selection else command
