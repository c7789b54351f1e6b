"""What clients wrote stays text where `zkboot show` and `zkboot history` print it."""

import base64
import json
from types import SimpleNamespace
from typing import Any

from zkboot.cli import history_output
from zkboot.history.znode_events import ZnodeEvent
from zkboot.history.znode_history import ZnodeHistory
from zkboot.zookeeper.file_formats.transactions import Acl
from zkboot.zookeeper.file_formats.znode_tree import Stat, Znode

AT: Any = SimpleNamespace(
    last_zxid=0x500000031,
    last_timestamp=1_795_492_802.12,
    gap_reason="",
    warning="",
    age_seconds=4.0,
    manifest=SimpleNamespace(name="20261124T031502Z", mode="hot"),
)
STAT = Stat(1, 2, 1_795_492_000_000, 1_795_492_001_000, 3, 0, 0, 0, 1)
CLEAR = "\x1b[2J"


def znode(data: bytes) -> Znode:
    return Znode(data, (Acl(31, "digest", f"me{CLEAR}:x"),), STAT)


def test_no_control_character_reaches_the_terminal() -> None:
    tree = {
        f"/a{CLEAR}": znode(f"one\n\ttwo{CLEAR}\u202e".encode()),
        f"/a{CLEAR}/b\r": znode(b""),
        f"/a{CLEAR}/b\r/c": znode(b""),
    }
    text = history_output.format_znode_text(history_output.extract_past_znode(f"/a{CLEAR}", AT, tree))
    assert text.startswith(r"/a\x1b[2J after transaction 0x500000031 of 2026-11-24T")
    assert text.endswith("data: 15 bytes\none\n\ttwo\\x1b[2J\\u202e") and r"children: b\r" in text
    assert all(char.isprintable() or char in "\n\t" for char in text)
    long = history_output.format_znode_text(history_output.extract_past_znode("/b", AT, {"/b": znode(bytes(1_000_000))}))
    assert len(long) < 5000 and "--raw writes all" in long
    assert r"\xff\x00" in history_output.format_znode_text(
        history_output.extract_past_znode("/b", AT, {"/b": znode(b"\xff\0")})
    ), "no text at all"
    life = ZnodeHistory(f"/a{CLEAR}", (ZnodeEvent(1, 5.0, "created", f"/a{CLEAR}", -1, 3),), AT)
    assert all(char.isprintable() or char == "\n" for char in history_output.format_history(life, below=True))


def test_json_has_the_bytes() -> None:
    told = json.loads(
        history_output.format_znode_json(
            history_output.extract_past_znode("/b", AT, {"/b": znode(b"\xff\0"), "/b/c": znode(b"")})
        )
    )
    assert base64.b64decode(told["data"]) == b"\xff\0" and told["children"] == ["c"] and told["zxid"] == "0x500000031"
    none = json.loads(history_output.format_znode_json(history_output.extract_past_znode("/b", AT, {})))
    assert none["data"] is None and none["path"] == "/b"


def test_many_children_are_cut_in_text_alone() -> None:
    told = history_output.extract_past_znode(
        "/b", AT, {path: znode(b"") for path in ("/b", *(f"/b/{number}" for number in range(20_000)))}
    )
    assert len(
        history_output.format_znode_text(told)
    ) < 2000 and "and 19,900 more; --json lists all" in history_output.format_znode_text(told)
    assert len(json.loads(history_output.format_znode_json(told))["children"]) == 20_000


def test_a_very_long_name_is_cut_in_text_alone() -> None:
    entry = ("/" + "n" * 300_000, 1, 1)
    lists = {"largest": [entry], "growing": [entry], "busiest_paths": [entry], "busiest_sessions": []}
    usage: Any = SimpleNamespace(chain=AT, total=SimpleNamespace(quantity=1, size=1), period=None, session_addresses={}, **lists)
    text = history_output.format_top_text(usage)
    assert len(text) < 2000 and "(300,001 characters)" in text
    assert entry[0] in history_output.format_top_json(usage)
