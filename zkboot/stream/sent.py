"""Records on disk when this node last uploaded all its transactions, so that the metrics and `zkboot status` need no AWS call."""

import json
import threading

from zkboot import files
from zkboot.host.clock import NodeClock

SCHEMA = 1


def folder(run_dir: str) -> str:
    """Return the RuntimeDirectory of zkboot-stream.service, which may write nowhere else. It is removed when the unit stops."""
    return f"{run_dir}-stream"


def write(run_dir: str, zxid: int = 0, at: float | None = None) -> None:
    """Record that all committed transactions up to `zxid` were in the bucket at `uploaded_at`, or now. Raises OSError."""
    document = {"schema": SCHEMA, "sent": NodeClock().monotonic() if at is None else at, "zxid": zxid}
    files.make_folder(folder(run_dir))
    files.write(f"{folder(run_dir)}/sent.json", json.dumps(document))


class Progress:
    """The progress of several buckets, each with its own thread. The progress file shows the bucket that is furthest behind."""

    def __init__(self, run_dir: str, buckets: int) -> None:
        self._run_dir = run_dir
        self._buckets = buckets
        self._sent: dict[int, tuple[float, int]] = {}
        self._lock = threading.Lock()

    def note(self, bucket: int, zxid: int) -> None:
        """Record that one bucket has all transactions up to `zxid`. Raises OSError."""
        with self._lock:
            self._sent[bucket] = NodeClock().monotonic(), zxid
            if len(self._sent) == self._buckets:
                times, zxids = zip(*self._sent.values(), strict=True)
                write(self._run_dir, min(zxids), min(times))


def age(run_dir: str) -> float | None:
    """Return the seconds since all buckets were last up to date; None if this node uploads nothing. Raises OSError."""
    text = files.read_text(f"{folder(run_dir)}/sent.json")
    try:
        document = json.loads(text or "")
        return max(NodeClock().monotonic() - float(document["sent"]), 0.0) if document["schema"] == SCHEMA else None
    except (ValueError, LookupError, TypeError):
        return None


def last(run_dir: str) -> int:
    """Return the last transaction that is in every bucket; 0 if that is unknown. Raises OSError."""
    try:
        return int(json.loads(files.read_text(f"{folder(run_dir)}/sent.json") or "")["zxid"])
    except (ValueError, LookupError, TypeError):
        return 0
