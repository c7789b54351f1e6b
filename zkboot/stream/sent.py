"""Stores when this node last sent all its transactions, so that the metrics of each minute and `zkboot status` need no AWS."""

import json

from zkboot import files
from zkboot.host.clock import NodeClock

SCHEMA = 1


def folder(run_dir: str) -> str:
    """The RuntimeDirectory of zkboot-stream.service, which may write nowhere else. It goes when the unit stops."""
    return f"{run_dir}-stream"


def write(run_dir: str, zxid: int = 0) -> None:
    """Everything that this node's server had committed is in the bucket now, up to `zxid`. Raises OSError."""
    files.make_folder(folder(run_dir))
    files.write(f"{folder(run_dir)}/sent.json", json.dumps({"schema": SCHEMA, "sent": NodeClock().monotonic(), "zxid": zxid}))


def age(run_dir: str) -> float | None:
    """Seconds since then; None if this node sends nothing. Raises OSError."""
    text = files.read_text(f"{folder(run_dir)}/sent.json")
    try:
        document = json.loads(text or "")
        return max(NodeClock().monotonic() - float(document["sent"]), 0.0) if document["schema"] == SCHEMA else None
    except (ValueError, LookupError, TypeError):
        return None


def last(run_dir: str) -> int:
    """The last transaction that is in every bucket; 0 if that is unknown. Raises OSError."""
    try:
        return int(json.loads(files.read_text(f"{folder(run_dir)}/sent.json") or "")["zxid"])
    except (ValueError, LookupError, TypeError):
        return 0
