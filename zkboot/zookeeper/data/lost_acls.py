"""Finds the znodes whose ACLs this node's server has lost, from its files alone.

A sound server's snapshot lacks only ACLs that were set while the snapshot was written, and the log has those writes. So an ACL is
lost if the newest snapshot lacks it or has the placeholder, and no later transaction sets it or deletes the znode. A server
writes a snapshot at the end of each transfer from the leader, before it serves.

The quick check of each minute asks, so the result is cached in `node.run_dir`, and the slow modules are imported only if needed.
"""

import json
from contextlib import suppress
from typing import NamedTuple

from zkboot import files
from zkboot.errors import DamagedData, UnknownFact
from zkboot.settings import sizing
from zkboot.settings.keys import Settings
from zkboot.zookeeper.data.snapshot_verifier import SnapshotVerifier, file_fingerprint, find_newest_finished_snapshot
from zkboot.zookeeper.file_formats import data_files

CACHE_FILE = "lost-acls.json"


class _Search(NamedTuple):
    """How far the search has come for one snapshot."""

    snapshot_fingerprint: str
    fuzzy_end_zxid: int
    last_read_zxid: int
    paths: list[str]  # the root's path is empty


def find_paths_with_lost_acls(settings: Settings) -> tuple[str, ...]:
    """Return the paths of the znodes, in order. Raises UnknownFact."""
    node = settings.node
    max_record_bytes = sizing.compute_max_record_bytes(settings.zookeeper.jute_maxbuffer)
    with files.os_errors_as_unknown_fact():
        cached = _read_cache(node.run_dir)
        # No server loads a snapshot because of this search, so a cached verification is enough.
        verifier = SnapshotVerifier(max_record_bytes, node.run_dir, is_server_running=lambda: True)
        search = _search_newest_snapshot(node.data_dir, verifier, cached)
        if search is None:
            return ()
        if search.paths:
            search = _search_logs(search, f"{node.log_dir}/version-2", max_record_bytes)
    if search != cached:
        with suppress(OSError):
            files.make_folder(node.run_dir)
            files.write_atomically(f"{node.run_dir}/{CACHE_FILE}", json.dumps(search))
    if search.paths and search.last_read_zxid <= search.fuzzy_end_zxid:
        raise UnknownFact("the transaction log does not reach beyond the newest snapshot yet")
    return tuple(path or "/" for path in search.paths)


def has_lost_acls(settings: Settings) -> bool:
    """Whether the files prove a loss. The quick check leaves unreadable files to the periodic full check."""
    with suppress(UnknownFact):
        return bool(find_paths_with_lost_acls(settings))
    return False


def _search_newest_snapshot(data_dir: str, verifier: SnapshotVerifier, cached: _Search | None) -> _Search | None:
    """Search the snapshot that a start or a backup would take. Return None if no snapshot is intact."""
    newest_path = find_newest_finished_snapshot(data_dir)
    if newest_path is None:
        return None
    fingerprint = file_fingerprint(newest_path)
    if cached and cached.snapshot_fingerprint == fingerprint:
        return cached
    from zkboot.zookeeper.data import acl_repair

    for _, path in reversed(data_files.list_data_files(f"{data_dir}/version-2", data_files.SNAPSHOT_PREFIX)):
        with suppress(DamagedData):
            if data_files.is_snapshot_finished(path):
                snapshot = verifier.verify(path)
                paths = {*snapshot.paths_missing_acls, *acl_repair.find_paths_with_placeholder(path)}
                return _Search(fingerprint, snapshot.fuzzy_end_zxid, snapshot.zxid, sorted(paths))
    return None


def _search_logs(search: _Search, log_folder: str, max_record_bytes: int) -> _Search:
    """Continue the search to the end of the logs, and drop each znode that has got an ACL or was deleted."""
    from zkboot.zookeeper.data import acl_repair
    from zkboot.zookeeper.file_formats.tree_summary import MissingAclTracker

    missing = MissingAclTracker(data_files.SnapshotInfo(0, 0, 0, paths_missing_acls=tuple(search.paths)))
    zxid = search.last_read_zxid
    # The server may just be writing the header of a new log.
    with suppress(DamagedData):
        for record, log_path in acl_repair.read_records_after(zxid, log_folder, max_record_bytes):
            # A server may understand a transaction that zkboot does not.
            with suppress(DamagedData):
                missing.apply_transaction(record, log_path)
            zxid = record.zxid
            if not missing.paths:
                break
    return search._replace(last_read_zxid=zxid, paths=sorted(missing.paths))


def _read_cache(run_dir: str) -> _Search | None:
    try:
        return _Search(*json.loads(files.read_text(f"{run_dir}/{CACHE_FILE}") or ""))
    except (OSError, ValueError, TypeError):
        return None
