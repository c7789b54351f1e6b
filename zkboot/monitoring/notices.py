"""Notices are findings of one node that last until their cause is gone, and that `zkboot status` prints as warnings.

Any unit of zkboot can save a notice. The node's next metrics carry its text to `zkboot status --cluster`. The quick check of each
minute writes those metrics, so this module imports nothing slow.
"""

from collections.abc import Mapping
from enum import StrEnum

from zkboot import files
from zkboot.monitoring import open_files
from zkboot.settings.keys import Settings
from zkboot.stream import fork_markers, upload_progress


class Notice(StrEnum):
    """The kinds of notices. Other versions of zkboot read the values in the metrics, so a value never changes."""

    LOST_ACLS = "LostAcls"
    COPY_AHEAD = "CopyAhead"
    RAISED_HEAP = "RaisedHeap"
    FORKED_STREAM = "ForkedStream"  # never saved: the stream's unit may write only to its own folder
    OPEN_FILES = "OpenFiles"  # never saved: it is measured anew each time


DEGRADING_NOTICES = (Notice.LOST_ACLS, Notice.FORKED_STREAM)  # with one of these, the cluster is not healthy


def save_notice(settings: Settings, notice: Notice, text: str) -> None:
    """Store a notice, which outlasts a reboot. An empty `text` clears the notice. Raises OSError."""
    path = _get_path(settings, notice)
    if not text:
        files.remove_if_exists(path)
    elif files.read_text(path) != text:
        files.write_atomically(path, text)


def read_notices(settings: Settings) -> dict[str, str]:
    """Return the text of each notice that this node has. Raises OSError."""
    notices: dict[str, str] = {notice: text for notice in Notice if (text := files.read_text(_get_path(settings, notice)))}
    if upload_progress.has_recorded_fork(settings.node.run_dir):
        notices[Notice.FORKED_STREAM] = str(fork_markers.ForkedStream("no write reaches the bucket"))
    return notices


def collect_notices(settings: Settings, mntr: Mapping[str, str]) -> dict[str, str]:
    """Return the notices that this node has, and those that must be measured. `mntr` may be empty. Raises OSError."""
    shortage = open_files.describe_shortage(settings, mntr)
    return read_notices(settings) | ({Notice.OPEN_FILES: shortage} if shortage else {})


def _get_path(settings: Settings, notice: Notice) -> str:
    return f"{settings.node.state_dir}/notice-{notice}"
