"""Rebuilds znodes as they were at a restore point, from a backup and the stream, without a ZooKeeper server."""

import io
from collections.abc import Callable, Iterator
from contextlib import suppress
from typing import BinaryIO, cast

from zkboot.backup import archive, progress
from zkboot.backup.compressed import FAST
from zkboot.backup.manifest import Manifest
from zkboot.backup.repository import Repository
from zkboot.errors import Damaged
from zkboot.stream import point_in_time
from zkboot.zookeeper import blocks, formats
from zkboot.zookeeper.transactions import effect_of
from zkboot.zookeeper.znodes import Depth, Subtree, Znode, parent_of


def znodes_at(repository: Repository, found: point_in_time.Moment, path: str, depth: Depth = Depth.ALL) -> dict[str, Znode]:
    """Return the subtree at `path` as it was at the chain's end; {} if it did not exist. Raises Damaged, UnknownFact."""
    tree = subtree_of(repository, found.manifest, path, depth)
    for block in found.stream.blocks(found.parts):
        for record in block.having(tree.signs):
            tree.follow(record, "the stream")
    return tree.znodes


def counted_on(state: point_in_time.Moment, tree: dict[str, Znode], path: str) -> dict[str, Znode]:
    """Return the subtree at `path`, with each znode's child counter raised to the highest value after the chain's end.

    ZooKeeper numbers sequential znodes by that counter, and clients may have seen the later numbers.
    """
    tree = dict(tree)
    generation_ends = {segment.generation: segment.last for segment in state.stream.segments}
    continuations = (state.stream.way(state.last, end_zxid) for end_zxid in reversed(generation_ends.values()))
    with suppress(Damaged):
        later_spans = next(filter(None, continuations), ())
        for block in state.stream.blocks(later_spans):
            for record in block.having([path.encode()]):
                for change in effect_of(record, "the stream").changes:
                    parent = parent_of(change.path)
                    if change.creates and parent in tree and change.version > tree[parent].stat.created:
                        tree[parent] = tree[parent]._replace(stat=tree[parent].stat._replace(created=change.version))
    return tree


def subtree_of(repository: Repository, manifest: Manifest, path: str, depth: Depth = Depth.ALL) -> Subtree:
    """Return the subtree at `path` as it was at the end of a backup. The stream is not read."""
    tree = Subtree(path, depth)
    for block in of_backup(repository, manifest, tree.load):
        for record in block.having(tree.signs):
            tree.follow(record, manifest.name)
    return tree


def of_backup(repository: Repository, manifest: Manifest, load: Callable[[BinaryIO, str], None]) -> Iterator[blocks.Block]:
    """Pass a backup's snapshot and its name to `load_snapshot`, then yield the transactions after it. Raises Damaged."""
    archived = repository.archive(manifest.name)
    with progress.shown(f"reading backup {manifest.name}", manifest.bytes) as moved:
        for file, stream in archive.opened(manifest, archived, lambda path, piece: moved(len(piece)), FAST):
            with io.BufferedReader(stream, formats.PIECE) as buffered:
                content = cast(BinaryIO, buffered)
                if file.path.startswith("version-2/snapshot."):
                    with formats.unpacked(content, file.path) as snapshot:
                        load(snapshot, file.path)
                else:
                    yield from (block.between(manifest.first) for block in blocks.of_log(content, file.path, manifest.largest))
                while buffered.read(formats.PIECE):
                    pass
