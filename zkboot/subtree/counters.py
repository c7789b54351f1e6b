"""Finds how far the sequence counters of a past subtree must count, so that no number is given out twice.

Each number costs two writes, so the answer should be low. But it must cover the numbers that clients drew after the restore
point, and the numbers that a recovery skipped, because lost writes may have drawn those.
"""

from collections.abc import Collection, Iterable
from contextlib import suppress
from typing import NamedTuple

from zkboot.backup.repository import IMPORT_MODE, BackupRepository
from zkboot.errors import DamagedData, UnreadableObject
from zkboot.history import past_znodes
from zkboot.stream.point_in_time import RestoreChain
from zkboot.subtree.diff import SEQUENTIAL_SUFFIX_PATTERN, ZnodesByPath
from zkboot.zookeeper.data.session_reset import EPOCHS_PER_GENERATION, SEQUENCE_SKIP_PER_GENERATION
from zkboot.zookeeper.file_formats.log_blocks import LogBlock
from zkboot.zookeeper.file_formats.transactions import CREATE, DELETE
from zkboot.zookeeper.file_formats.znode_tree import Znode, parent_path
from zkboot.zxids import epoch_of


class LaterUse(NamedTuple):
    """What the stream shows of a subtree's znodes after the restore point."""

    counters: dict[str, int]  # by parent: its counter after the highest number that was drawn or skipped
    deleted_paths: Collection[str]


def find_later_use(later_blocks: Iterable[LogBlock], tree: ZnodesByPath, top: str) -> LaterUse:
    counters: dict[str, int] = {}
    deleted_paths = set()
    for block in later_blocks:
        if top.encode() not in block.data:
            continue
        for session, kind, encoded_path, _, counter, _ in block.iter_operations():
            path = encoded_path.decode(errors="replace")
            if kind == DELETE and path in tree:
                deleted_paths.add(path)
            # Only a seed that skips numbers creates znodes without a session.
            elif kind == CREATE and (not session or SEQUENTIAL_SUFFIX_PATTERN.search(path)) and parent_path(path) in tree:
                parent = parent_path(path)
                counters[parent] = max(counter, counters.get(parent, 0))
    return LaterUse(counters, deleted_paths)


def with_needed_counters(
    repository: BackupRepository, chain: RestoreChain, tree: ZnodesByPath, later: LaterUse, top: str, branch: str = "/"
) -> dict[str, Znode]:
    """Return the subtree at `top` with the counters that its restore must reach. Raises UnknownFact."""
    # Only a stream that reaches a parent's deletion shows all numbers that were drawn there.
    counters = _find_counters_unused_since_import(
        repository, chain, {path: tree[path] for path in later.deleted_paths}, top, branch
    )
    for path, counter in later.counters.items():
        counters[path] = max(counter, counters.get(path, tree[path].stat.children_ever_created))
    needed = dict(tree)
    for path, counter in counters.items():
        needed[path] = tree[path]._replace(stat=tree[path].stat._replace(children_ever_created=counter))
    return needed


def _find_counters_unused_since_import(
    repository: BackupRepository, chain: RestoreChain, znodes: ZnodesByPath, top: str, branch: str
) -> dict[str, int]:
    """Return the imported counter of each znode whose counter only the restore of that import has raised.

    That restore skips numbers like any other. But the old ensemble had stopped, so nobody has drawn them.
    """
    markers = chain.stream.metadata.lineage_markers
    first = markers.get(chain.stream.find_lineage(chain.generation))
    if first is None or not first.adopted_backup:
        return {}
    # A later generation that skips numbers sets each parent's pzxid.
    last_zxid = min((marker.zxid for marker in markers.values() if marker.parent_generation == first.generation), default=1 << 63)
    unskipped = {}
    for path, znode in znodes.items():
        generations = max((epoch_of(znode.stat.pzxid) - epoch_of(first.zxid)) // EPOCHS_PER_GENERATION, 1)
        counter = znode.stat.children_ever_created - generations * SEQUENCE_SKIP_PER_GENERATION
        if counter > 0 and znode.stat.czxid <= first.zxid and znode.stat.pzxid <= last_zxid:
            unskipped[path] = counter
    # Without the import there is no proof, and the counters stay high.
    with suppress(DamagedData, UnreadableObject):
        if unskipped and (manifest := repository.read_manifest(first.adopted_backup)).mode == IMPORT_MODE:
            imported = past_znodes.read_subtree_from_backup(repository, manifest, top, branch=branch).znodes
            return {
                path: counter
                for path, counter in unskipped.items()
                if path in imported and imported[path].stat.children_ever_created == counter
            }
    return {}
