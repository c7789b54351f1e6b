"""Transaction logs and snapshots as a server writes them, made by the tests."""

import struct
import zlib
from collections.abc import Iterable
from pathlib import Path

LOG_HEADER = struct.pack(">4siq", b"ZKLG", 2, 0)
SEAL_END = struct.pack(">i1s", 1, b"/")


def record(zxid: int, body: bytes = b"a transaction", kind: int = 1) -> bytes:
    payload = struct.pack(">qiqqi", 7, 1, zxid, 1_700_000_000_000, kind) + body
    return struct.pack(">qi", zlib.adler32(payload), len(payload)) + payload + b"B"


def write_log(folder: Path, zxids: Iterable[int], padding: int = 1000) -> Path:
    numbers = list(zxids)
    path = folder / f"log.{numbers[0]:x}"
    folder.mkdir(parents=True, exist_ok=True)
    path.write_bytes(LOG_HEADER + b"".join(map(record, numbers)) + bytes(padding))
    return path


def znode(path: str, data: bytes | None = b"", acls: int = -1, owner: int = 0) -> bytes:
    """Return a znode in the format of a snapshot. `acls` is the number of a list of ACLs in the snapshot; -1 means no list."""
    length = -1 if data is None else len(data)
    stat = struct.pack(">qqqqiiiqq", 1, 1, 1_700_000_000_000, 1_700_000_000_000, 0, 0, 0, owner, 1)
    return text(path) + struct.pack(">i", length) + (data or b"") + struct.pack(">q", acls) + stat


def text(value: str) -> bytes:
    return struct.pack(">i", len(value.encode())) + value.encode()


def tree(*znodes: bytes) -> bytes:
    """Return a tree with one session, one list of ACLs (number 1: everybody may read) and these znodes."""
    acls = struct.pack(">iqii", 1, 1, 1, 1) + text("world") + text("anyone")
    return struct.pack(">iqi", 1, 7, 4000) + acls + b"".join(znodes) + text("/")


def own(data: bytes) -> list[bytes]:
    """Return the znodes of every server's tree, and one more."""
    return [znode(""), znode("/zookeeper"), znode("/zookeeper/config", acls=1), znode("/zookeeper/quota"), znode("/made", data)]


LARGE_TREE = 15  # znodes


def large_tree() -> bytes:
    """Return a tree whose snapshot is so large that zkboot verifies it only once."""
    return tree(*own(b""), *(znode(f"/made/{number}", bytes(500_000)) for number in range(LARGE_TREE - 5)))


def write_snapshot(
    folder: Path, zxid: int, fuzzy_end: int | None = None, data: bytes = b"data", version: str = "3.9", content: bytes = b""
) -> Path:
    """Write a snapshot as 3.9 does. 3.6 writes no last zxid, and 3.4 also no digest. `content` replaces the tree with `data`."""
    body = sealed(struct.pack(">4siq", b"ZKSN", 2, -1) + (content or tree(*own(data))))
    if version != "3.4":
        body = sealed(body + struct.pack(">qiq", fuzzy_end or zxid, 2, 99))
    if version == "3.9":
        body = sealed(body + struct.pack(">q", zxid))
    folder.mkdir(parents=True, exist_ok=True)
    path = folder / f"snapshot.{zxid:x}"
    path.write_bytes(body)
    return path


def sealed(body: bytes) -> bytes:
    return body + struct.pack(">q", zlib.adler32(body)) + SEAL_END


def write_epochs(folder: Path, current: int, accepted: int) -> None:
    (folder / "currentEpoch").write_text(f"{current}\n")
    (folder / "acceptedEpoch").write_text(f"{accepted}\n")


WHOLE = own(b"data")


UNLOADABLE = {
    "the znode /a/b without its parent": tree(*WHOLE, znode("/a/b")),
    "the znode /zookeeper/x/y without its parent": tree(*WHOLE[:4], znode("/zookeeper/x/y"), WHOLE[4]),
    r"the length \d+ is wrong": tree(*WHOLE)[:-50],
    "neither a znode nor the end of the tree": tree(*WHOLE)[:-5] + text(""),
}
