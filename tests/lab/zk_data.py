"""Transaction logs and snapshots as a server writes them, made by the tests."""

import struct
import zlib
from collections.abc import Iterable
from pathlib import Path

from zkboot.zookeeper.file_formats import snapshot_editor, snapshot_parser

LOG_HEADER = struct.pack(">4siq", b"ZKLG", 2, 0)
SEAL_END = struct.pack(">i1s", 1, b"/")


def pack_log_entry(zxid: int, body: bytes = b"a transaction", kind: int = 1) -> bytes:
    payload = struct.pack(">qiqqi", 7, 1, zxid, 1_700_000_000_000, kind) + body
    return struct.pack(">qi", zlib.adler32(payload), len(payload)) + payload + b"B"


def write_log(folder: Path, zxids: Iterable[int], padding: int = 1000) -> Path:
    numbers = list(zxids)
    path = folder / f"log.{numbers[0]:x}"
    folder.mkdir(parents=True, exist_ok=True)
    path.write_bytes(LOG_HEADER + b"".join(map(pack_log_entry, numbers)) + bytes(padding))
    return path


def pack_znode(path: str, data: bytes | None = b"", acls: int = -1, owner: int = 0, czxid: int = 1) -> bytes:
    """Return a znode in the format of a snapshot. `acls` is the number of a list of ACLs in the snapshot; -1 means no list."""
    length = -1 if data is None else len(data)
    stat = struct.pack(">qqqqiiiqq", czxid, 1, 1_700_000_000_000, 1_700_000_000_000, 0, 0, 0, owner, 1)
    return pack_string(path) + struct.pack(">i", length) + (data or b"") + struct.pack(">q", acls) + stat


def pack_string(value: str) -> bytes:
    return struct.pack(">i", len(value.encode())) + value.encode()


def pack_tree(*znodes: bytes) -> bytes:
    """Return a tree with one session, one list of ACLs (number 1: everybody may read) and these znodes."""
    acls = struct.pack(">iqii", 1, 1, 1, 1) + pack_string("world") + pack_string("anyone")
    return struct.pack(">iqi", 1, 7, 4000) + acls + b"".join(znodes) + pack_string("/")


def default_znodes(data: bytes) -> list[bytes]:
    """Return the znodes of every server's tree, and one more."""
    return [
        pack_znode(""),
        pack_znode("/zookeeper"),
        pack_znode("/zookeeper/config", acls=1),
        pack_znode("/zookeeper/quota"),
        pack_znode("/made", data),
    ]


LARGE_TREE_ZNODES = 15  # znodes


def large_tree() -> bytes:
    """Return a tree whose snapshot is so large that zkboot verifies it only once."""
    return pack_tree(
        *default_znodes(b""), *(pack_znode(f"/made/{number}", bytes(500_000)) for number in range(LARGE_TREE_ZNODES - 5))
    )


def write_snapshot(
    folder: Path, zxid: int, fuzzy_end: int | None = None, data: bytes = b"data", version: str = "3.9", content: bytes = b""
) -> Path:
    """Write a snapshot as 3.9 does. 3.6 writes no last zxid, and 3.4 also no digest. `content` replaces the tree with `data`."""
    body = append_checksum(struct.pack(">4siq", b"ZKSN", 2, -1) + (content or pack_tree(*default_znodes(data))))
    if version != "3.4":
        body = append_checksum(body + struct.pack(">qiq", fuzzy_end or zxid, 2, 99))
    if version == "3.9":
        body = append_checksum(body + struct.pack(">q", zxid))
    folder.mkdir(parents=True, exist_ok=True)
    path = folder / f"snapshot.{zxid:x}"
    path.write_bytes(body)
    return path


def append_checksum(body: bytes) -> bytes:
    return body + struct.pack(">q", zlib.adler32(body)) + SEAL_END


def write_epochs(folder: Path, current: int, accepted: int) -> None:
    (folder / "currentEpoch").write_text(f"{current}\n")
    (folder / "acceptedEpoch").write_text(f"{accepted}\n")


VALID_ZNODES = default_znodes(b"data")


UNLOADABLE_TREES = {
    "the znode /a/b without its parent": pack_tree(*VALID_ZNODES, pack_znode("/a/b")),
    "the znode /zookeeper/x/y without its parent": pack_tree(*VALID_ZNODES[:4], pack_znode("/zookeeper/x/y"), VALID_ZNODES[4]),
    r"the length \d+ is wrong": pack_tree(*VALID_ZNODES)[:-50],
    "neither a znode nor the end of the tree": pack_tree(*VALID_ZNODES)[:-5] + pack_string(""),
}


def without_newest_lists(path: Path, count: int) -> bytes:
    """Return a snapshot's sessions, ACL table and znodes, without the last `count` lists of the table."""
    whole = path.read_bytes()
    with path.open("rb") as file:
        pieces = snapshot_parser.ChunkedReader(file, path.name)
        pieces.skip_bytes(snapshot_parser.HEADER_STRUCT.size)
        pieces.skip_bytes(pieces.read_int() * snapshot_parser.SESSION_BYTES)
        table, lists = pieces.position, []
        for _ in range(pieces.read_int()):
            begin = pieces.position
            pieces.skip_bytes(snapshot_parser.LONG.size)
            for _ in range(pieces.read_int()):
                pieces.read_int()
                pieces.skip_bytes(pieces.read_int())
                pieces.skip_bytes(pieces.read_int())
            lists.append(whole[begin : pieces.position])
    kept = sorted(lists)[:-count]
    return (
        whole[snapshot_parser.HEADER_STRUCT.size : table]
        + snapshot_parser.INT.pack(len(kept))
        + b"".join(kept)
        + whole[pieces.position : -snapshot_editor.MAX_TRAILER_BYTES]
    )
