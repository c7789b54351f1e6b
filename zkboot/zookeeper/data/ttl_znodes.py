"""Keeps a server without extendedTypesEnabled away from znodes with a time to live (TTL).

Such a server takes the TTL in a znode's owner for a session that has ended. It follows a leader without harm. But when it begins
to lead, `ZooKeeperServer.loadData` deletes all these znodes, without a transaction, and writes a snapshot without them.
"""

import re
from contextlib import suppress

from zkboot.errors import DamagedData, IncompatibleSettings
from zkboot.settings.keys import Settings
from zkboot.zookeeper.data.folder_contents import DataFolderReader
from zkboot.zookeeper.file_formats import data_files, log_blocks, transactions, znode_tree
from zkboot.zookeeper.file_formats.snapshot_parser import OWNER_TRAILER_STRUCT

# Each creation of a znode with a TTL has these bytes: its type, in a multi the length of the part, and the beginning of the path.
# Other bytes match too, so the pattern only spares the decoding of most logs.
POSSIBLE_TTL_CREATION = re.compile(
    re.escape(transactions.INT.pack(transactions.CREATE_TTL)) + rb"(?:[\x00-\x20]...){1,2}/", re.DOTALL
)


def has_extended_types(settings: Settings) -> bool:
    """Whether this node's server supports znodes with a time to live. A line of zoo.cfg takes precedence over a JVM flag."""
    name = "extendedTypesEnabled"
    flags = dict(flag.removeprefix("-Dzookeeper.").partition("=")[::2] for flag in settings.zookeeper.jvm_flags)
    return str(settings.zookeeper.extra.get(name, flags.get(name))).lower() == "true"


def require_ttl_support(settings: Settings, reader: DataFolderReader) -> None:
    """Raise IncompatibleSettings if the files have znodes with a TTL, and the server would not know them.

    Also raises UnknownFact, OSError.
    """
    if not has_extended_types(settings) and (paths := find_ttl_paths(reader)):
        raise IncompatibleSettings(
            "this node's server lacks extendedTypesEnabled, so as the leader it would delete all znodes with a time to live,"
            f" such as {min(paths)!r} ({len(paths)} in all). Set zookeeper.extra.extendedTypesEnabled = true again"
        )


def find_ttl_paths(reader: DataFolderReader) -> set[str]:
    """Return the paths of the znodes with a TTL in the tree that a server would load."""
    snapshot = reader.read_contents().snapshot
    if snapshot is None:
        return set()
    paths = set()
    if snapshot.may_have_ttl_znodes:
        paths = _read_ttl_paths(data_files.find_snapshot_path(reader.snapshot_folder, snapshot.zxid))
    # A server may understand a transaction that zkboot does not.
    with suppress(DamagedData):
        for block, log_path in log_blocks.read_blocks_after(snapshot.zxid, reader.log_folder, reader.max_record_bytes):
            for record in block.iter_records() if paths or POSSIBLE_TTL_CREATION.search(block.raw_records) else ():
                for change in transactions.decode_effect(record, log_path).changes:
                    if change.kind == transactions.CREATE_TTL:
                        paths.add(change.path)
                    elif change.is_create or change.is_delete:
                        paths.discard(change.path)
    return paths


def _read_ttl_paths(snapshot_path: str) -> set[str]:
    """Return the paths of a snapshot's znodes with a TTL. A session of server 255 may look like a TTL, and does not count."""
    with open(snapshot_path, "rb") as raw_file, data_files.open_decompressed(raw_file, snapshot_path) as file:
        scanner = znode_tree.SnapshotScanner(file, snapshot_path)
        owners = ((path, OWNER_TRAILER_STRUCT.unpack_from(data, data_end)[1]) for path, _, data, data_end in scanner)
        return {
            path.decode(errors="replace")
            for path, owner in owners
            if znode_tree.znode_kind_from_owner(owner) == "ttl" and owner not in scanner.sessions
        }
