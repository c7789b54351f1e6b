"""The mark that a cluster's data went on in another cluster of the same name, as after a lost region (schema 1).

The new cluster writes `<prefix><old cluster id>.moved.json` into its own buckets. So the old ensemble finds it only if they share
the bucket of copies: a copy for staging leaves no mark that production reads. A node keeps what it has read in a small file, for
the metrics of each minute, and for the time when that bucket is away. So this module imports nothing slow.
"""

import json
from typing import TYPE_CHECKING

from zkboot import files
from zkboot.text import readable

if TYPE_CHECKING:
    from zkboot.backup.repository import Repository

SCHEMA = 1
MOVED = ".moved.json"


def key_of(prefix: str, cluster_id: str) -> str:
    return f"{prefix}{cluster_id}{MOVED}"


def write(repository: "Repository", old: str, zxid: int, new: str) -> None:
    """Say that cluster `new` has the data of cluster `old`, up to `zxid`. It may have lost its own to `old` before."""
    store, prefix = repository.store, repository.prefix
    store.put(key_of(prefix, old), json.dumps({"schema": SCHEMA, "zxid": hex(zxid), "to": new}).encode())
    if store.get(key_of(prefix, new)) is not None:
        store.delete(key_of(prefix, new))


def read(repository: "Repository", cluster_id: str) -> str:
    """What the mark says, and what to type; "" if there is none. Raises UnknownFact."""
    bucket, prefix, _ = repository.place
    body = repository.store.get(key_of(prefix, cluster_id))
    if body is None:
        return ""
    try:
        mark = json.loads(body)
        where, since = f"in cluster {readable(mark['to'])[:40]}", f" --since {int(mark['zxid'], 16) + 1:#x}"
    except (ValueError, LookupError, TypeError):
        where, since = "elsewhere", ""
    return (
        f"this cluster's data was restored {where}, and goes on there: keep clients away from here. "
        f"`zkboot history / --below{since} --from s3://{bucket}/{prefix} --of {cluster_id}` lists what was written only here. "
        f"If that restore was a rehearsal, type `aws s3 rm s3://{bucket}/{key_of(prefix, cluster_id)}`"
    )


def remember(state_dir: str, said: str) -> None:
    """Raises OSError."""
    if said != remembered(state_dir):
        files.make_folder(state_dir)
        files.write(f"{state_dir}/moved", said)


def remembered(state_dir: str) -> str:
    """What `read` said when this node last could read the bucket. Raises OSError."""
    return files.read_text(f"{state_dir}/moved") or ""
