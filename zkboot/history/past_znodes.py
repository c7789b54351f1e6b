"""Rebuilds znodes as they were at a restore point, from a backup and the stream, without a ZooKeeper server."""

import io
from collections.abc import Callable, Iterator
from contextlib import suppress
from typing import BinaryIO, cast

from zkboot.backup import progress, tarball
from zkboot.backup.gzip_stream import FAST_ZLIB
from zkboot.backup.manifest import Manifest, is_backup_name
from zkboot.backup.repository import IMPORT_MODE, BackupRepository
from zkboot.errors import DamagedData
from zkboot.stream import point_in_time, reach, segment_reader
from zkboot.zookeeper.file_formats import data_files, log_blocks
from zkboot.zookeeper.file_formats.znode_tree import Subtree, SubtreeDepth, Znode


def find_named_backup(repository: BackupRepository, name: str | None, cluster_id: str) -> point_in_time.RestoreChain | None:
    """Return the chain that is the backup of this name alone; None if there is no such backup. Raises DamagedData, UnknownFact.

    The chain warns if the backup may not have the data of the cluster `cluster_id`.
    """
    if name is None or not is_backup_name(name):
        return None
    listing = repository.list_backups()
    entry = next((entry for entry in listing.entries if entry.name == name), None)
    if entry is None:
        return None
    with repository.advise_on_damage(name):
        manifest = repository.read_manifest(name)
    warning = ""
    if entry.drill_differed_at:
        warning = f"In its drill, the data of backup {name} differed from the ensemble's"
    elif manifest.cluster_id != cluster_id:
        warning = f"Backup {name} is " + (
            "an import" if manifest.mode == IMPORT_MODE else f"of another cluster, {manifest.cluster_id}"
        )
    return reach.make_backup_only_chain(repository, (entry, manifest), listing.listed_at)._replace(warning=warning)


def read_znodes_at(
    repository: BackupRepository,
    chain: point_in_time.RestoreChain,
    path: str,
    depth: SubtreeDepth = SubtreeDepth.ALL,
    branch: str = "/",
) -> dict[str, Znode]:
    """Return the subtree at `path` as it was at the chain's end; {} if it did not exist. Raises DamagedData, UnknownFact."""
    return read_subtree_at(repository, chain, path, depth, branch).znodes


def read_subtree_at(
    repository: BackupRepository,
    chain: point_in_time.RestoreChain,
    path: str,
    depth: SubtreeDepth = SubtreeDepth.ALL,
    branch: str = "/",
    watch: Callable[[Iterator[log_blocks.LogBlock]], Iterator[log_blocks.LogBlock]] = iter,
) -> Subtree:
    """Return the subtree at the chain's end, ready for later transactions. Raises DamagedData, UnknownFact."""
    tree = read_subtree_from_backup(repository, chain.manifest, path, depth, branch, watch)
    with segment_reader.advise_earlier_point():
        for block in watch(chain.stream.read_blocks(chain.spans)):
            for record in block.find_records_containing(tree.relevant_byte_patterns):
                tree.apply_transaction(record, "the stream")
    return tree


def read_later_blocks(chain: point_in_time.RestoreChain) -> Iterator[log_blocks.LogBlock]:
    """Yield the transactions that continue the chain, in the newest generation that does, up to the first gap or damage."""
    stream = chain.stream
    generation_ends = dict(segment.end for segment in stream.segments)
    continuations = (
        stream.truncate_at_first_gap(stream.find_spans_between(chain.last_zxid, end_zxid, generation) or ())
        for generation, end_zxid in reversed(generation_ends.items())
    )
    with suppress(DamagedData):
        yield from stream.read_blocks(next(filter(None, continuations), ()))


def read_subtree_from_backup(
    repository: BackupRepository,
    manifest: Manifest,
    path: str,
    depth: SubtreeDepth = SubtreeDepth.ALL,
    branch: str = "/",
    watch: Callable[[Iterator[log_blocks.LogBlock]], Iterator[log_blocks.LogBlock]] = iter,
) -> Subtree:
    """Return the subtree at `path` as it was at the end of a backup. The stream is not read."""
    tree = Subtree(path, depth, branch)
    for block in watch(read_backup_blocks(repository, manifest, tree.load_snapshot)):
        for record in block.find_records_containing(tree.relevant_byte_patterns):
            tree.apply_transaction(record, manifest.name)
    return tree


def read_backup_blocks(
    repository: BackupRepository, manifest: Manifest, load_snapshot: Callable[[BinaryIO, str], None]
) -> Iterator[log_blocks.LogBlock]:
    """Pass a backup's snapshot and its name to `load_snapshot`, then yield the transactions after it. Raises DamagedData."""
    with (
        repository.advise_on_damage(manifest.name),
        progress.show_progress_bar(f"reading backup {manifest.name}", manifest.uncompressed_bytes) as advance_progress,
    ):
        tarball_chunks = repository.read_tarball(manifest.name)
        for file, stream in tarball.iter_files(
            manifest, tarball_chunks, lambda path, chunk: advance_progress(len(chunk)), FAST_ZLIB
        ):
            with io.BufferedReader(stream, data_files.CHUNK_BYTES) as buffered:
                content = cast(BinaryIO, buffered)
                if file.path.startswith("version-2/snapshot."):
                    with data_files.open_decompressed(content, file.path) as snapshot:
                        load_snapshot(snapshot, file.path)
                else:
                    yield from (
                        block.slice_by_zxid(manifest.first)
                        for block in log_blocks.read_blocks(content, file.path, manifest.largest)
                    )
                while buffered.read(data_files.CHUNK_BYTES):
                    pass
