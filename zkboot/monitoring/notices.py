"""Notices are findings of one node that last until their cause is gone, and that `zkboot status` prints as warnings.

Any unit of zkboot can save a notice. The node's next metrics carry its text to `zkboot status --cluster`. The quick check of each
minute writes those metrics, so this module imports nothing slow.
"""

from enum import StrEnum

from zkboot import files
from zkboot.settings.keys import Settings


class Notice(StrEnum):
    """The kinds of notices. Other versions of zkboot read the values in the metrics, so a value never changes."""

    LOST_ACLS = "LostAcls"
    COPY_AHEAD = "CopyAhead"
    RAISED_HEAP = "RaisedHeap"


DEGRADING_NOTICES = (Notice.LOST_ACLS,)  # with one of these, the cluster is not healthy


def save_notice(settings: Settings, notice: Notice, text: str) -> None:
    """Store a notice, which outlasts a reboot. An empty `text` clears the notice. Raises OSError."""
    path = _get_path(settings, notice)
    if not text:
        files.remove_if_exists(path)
    elif files.read_text(path) != text:
        files.write_atomically(path, text)


def read_notices(settings: Settings) -> dict[str, str]:
    """Return the text of each notice that this node has. Raises OSError."""
    return {notice: text for notice in Notice if (text := files.read_text(_get_path(settings, notice)))}


def _get_path(settings: Settings, notice: Notice) -> str:
    return f"{settings.node.state_dir}/notice-{notice}"
