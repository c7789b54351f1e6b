"""This module defines a backup's objects in the bucket, and the format of its manifest (schema 1).

`<prefix><name>.tar.gz` is the tarball, and `<prefix><name>.manifest.json` its manifest. The manifest is written last: without it
there is no backup. Neither object is ever overwritten. Later facts are stored in their own objects, as markers:

- `<name>.verified.json`: every byte was read back, and the backup was intact.
- `<name>.damaged.json`: the backup was not intact.
- `<name>.drilled.json`: a server was started from the backup, and had the same data.
- `<name>.differs.json`: a server was started from the backup, and had other data.
- `<name>.current.json`: nothing was written since the backup.

The time of a marker is the object's time in the store, or its field `at` if the object was copied (`store.original_write_time`).
A backup's name is the UTC time at which the backup began, by the store's clock. So sorted names are in the order of time.
"""

import calendar
import itertools
import os
import re
import time
from collections.abc import Callable
from typing import Any, NamedTuple

from zkboot import versioned_json
from zkboot.errors import DamagedData
from zkboot.model import ClusterIdentity
from zkboot.record.json_fields import InvalidField, JsonField
from zkboot.zookeeper.file_formats import data_files

SCHEMA = 1
TARBALL_SUFFIX = ".tar.gz"
MANIFEST_SUFFIX = ".manifest.json"
VERIFIED_SUFFIX = ".verified.json"
DAMAGED_SUFFIX = ".damaged.json"
CURRENT_SUFFIX = ".current.json"
DRILLED_SUFFIX = ".drilled.json"
DIFFERS_SUFFIX = ".differs.json"

PIECE_BYTES = 1 << 20  # so many bytes of the tarball share one checksum

NAME_TIME_FORMAT = "%Y%m%dT%H%M%SZ"
NAME_PATTERN = re.compile(r"[0-9]{8}T[0-9]{6}Z")
NAME_LENGTH = 16
DATA_FILE_PATTERN = re.compile(r"version-2/(snapshot\.[0-9a-f]{1,16}(\.gz|\.snappy)?|log\.[0-9a-f]{1,16})")
SHA256_PATTERN = re.compile(r"[0-9a-f]{64}")


class TarballFile(NamedTuple):
    """A file in the tarball. `size` is in bytes."""

    path: str
    size: int
    sha256: str


class Manifest(NamedTuple):
    """The description of a backup. The field names are the keys of the stored JSON.

    A server that starts from the backup's files reaches exactly the transaction `last`.
    """

    name: str
    cluster: str
    cluster_id: str
    generation: int
    server_id: int
    instance_id: str  # the instance id of the node that made the backup
    mode: str  # hot: copied while the server ran; cold: the server was stopped
    had_quorum: bool  # True: the backup holds all data that was acknowledged before it; False: other nodes may have had more
    epoch: int  # the server's current epoch
    first: int  # the snapshot's zxid
    last: int  # the zxid of the last transaction
    seconds: float  # how long the backup took, from the time in its name; no data from after its end is in it
    size: int  # the tarball's size, in bytes
    largest: int  # bytes: the longest record, or the longest data of a znode
    extended_types: bool  # whether the servers kept znodes with a time to live
    sha256: str  # the tarball's SHA-256
    pieces: tuple[str, ...]  # the SHA-256 of each `PIECE_BYTES` of the tarball
    files: tuple[TarballFile, ...]  # in the tarball's order: the snapshot, then the logs
    zkboot: str  # zkboot's version
    zookeeper: str  # ZooKeeper's version, "" if it is unknown
    by_volume: bool = False  # the backup was due only because the stream had grown long; such backups are thinned out
    region: str = ""  # the region of the node that made the backup; "" if it is unknown

    @property
    def identity(self) -> ClusterIdentity:
        return ClusterIdentity(self.cluster_id, self.generation)

    @property
    def uncompressed_bytes(self) -> int:
        return sum(file.size for file in self.files)


def backup_name_at(timestamp: float) -> str:
    """Return the name of a backup that begins at `timestamp` (seconds since 1970)."""
    return time.strftime(NAME_TIME_FORMAT, time.gmtime(timestamp))


def start_time_from_name(name: str) -> float:
    """Return when the backup with this name began, in seconds since 1970. Raises ValueError if the text is no backup's name."""
    return float(calendar.timegm(time.strptime(name, NAME_TIME_FORMAT)))


def is_backup_name(text: str) -> bool:
    """Whether the text can be a backup's name, which must be a valid time."""
    if not NAME_PATTERN.fullmatch(text):
        return False
    try:
        start_time_from_name(text)
    except ValueError:
        return False
    return True


def is_data_file_path(path: str) -> bool:
    """Whether the path is allowed in a tarball: it names a snapshot or a log, and stays inside `version-2/`."""
    return DATA_FILE_PATTERN.fullmatch(path) is not None


def serialize_manifest(manifest: Manifest) -> bytes:
    document = manifest._asdict() | {
        "first": hex(manifest.first),
        "last": hex(manifest.last),
        "files": [file._asdict() for file in manifest.files],
    }
    return versioned_json.dump(document, SCHEMA, multiline=True).encode()


def parse_manifest(body: bytes, key: str) -> Manifest:
    """Parse a manifest. Raises DamagedData with `key` and the wrong field, NewerSchema."""
    try:
        manifest = _parse_manifest_fields(JsonField("", versioned_json.parse(body, key, SCHEMA)))
    except (InvalidField, ValueError) as error:
        raise DamagedData(f"{key}: not a manifest of schema {SCHEMA}: {error}") from error
    if not key.endswith(f"{manifest.name}{MANIFEST_SUFFIX}"):
        raise DamagedData(f"{key}: the manifest of another backup, {manifest.name}")
    return manifest


def _parse_manifest_fields(document: JsonField) -> Manifest:
    """Build a manifest from its JSON document. Unknown fields are ignored, because a later version may have written them."""
    optional = {name: JsonField("", default) for name, default in Manifest._field_defaults.items()}
    fields = optional | document.require_fields(*(name for name in Manifest._fields if name not in optional))
    readers: dict[tuple[str, ...], Callable[[JsonField], Any]] = {
        ("cluster", "cluster_id", "instance_id", "mode", "zkboot", "zookeeper", "region"): JsonField.as_text_or_empty,
        ("generation", "server_id", "epoch", "largest", "size"): JsonField.as_non_negative_int,
        ("had_quorum", "extended_types", "by_volume"): JsonField.as_bool,
        ("first", "last"): JsonField.as_zxid,
    }
    manifest = Manifest(
        name=_parse_valid_text(fields["name"], is_backup_name, "a time such as 20261124T031502Z"),
        seconds=fields["seconds"].as_timestamp(),
        sha256=_parse_sha256(fields["sha256"]),
        pieces=tuple(map(_parse_sha256, fields["pieces"].as_list())),
        files=tuple(map(_parse_file_entry, fields["files"].as_list())),
        **{name: read(fields[name]) for names, read in readers.items() for name in names},
    )
    if len(manifest.pieces) != -(-manifest.size // PIECE_BYTES):
        raise fields["pieces"].make_error("must have one checksum for each MiB of the tarball")
    if not manifest.files or not _is_in_replay_order([file.path for file in manifest.files]):
        raise fields["files"].make_error("must be a snapshot and then the logs, oldest first")
    return manifest


def _parse_file_entry(field: JsonField) -> TarballFile:
    fields = field.require_fields(*TarballFile._fields)
    return TarballFile(
        _parse_valid_text(fields["path"], is_data_file_path, "a snapshot or log in version-2"),
        fields["size"].as_non_negative_int(),
        _parse_sha256(fields["sha256"]),
    )


def _is_in_replay_order(paths: list[str]) -> bool:
    """Whether the paths are in the order in which a server reads them: a snapshot, then the logs, oldest first."""
    zxids = [data_files.zxid_from_file_name(os.path.basename(path), data_files.LOG_PREFIX) for path in paths]  # -1 for a snapshot
    return zxids[0] < 0 and all(earlier < later for earlier, later in itertools.pairwise(zxids))


def _parse_sha256(field: JsonField) -> str:
    return _parse_valid_text(field, SHA256_PATTERN.fullmatch, "a SHA-256")


def _parse_valid_text(field: JsonField, is_valid: Callable[[str], object], expectation: str) -> str:
    if not is_valid(field.as_text()):
        raise field.make_error(f"must be {expectation}")
    return field.as_text()
