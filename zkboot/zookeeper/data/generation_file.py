"""Reads and writes zkboot's two small files in the data folder: `zkboot.json` and `zkboot-build.json`.

`zkboot.json` says to which cluster and generation the data belongs. `zkboot-build.json` has the state that the disk had before
zkboot began to build a seed from the node's own data.
"""

from collections.abc import Iterator
from contextlib import contextmanager
from typing import TYPE_CHECKING, Any, NamedTuple

from zkboot import files, versioned_json
from zkboot.errors import UnknownFact
from zkboot.model import ClusterIdentity, Configuration, Disk, DiskData, DiskState
from zkboot.zookeeper.config import dynamic_config

if TYPE_CHECKING:  # the quick check of each minute reads the generation file, and must import nothing slow
    from zkboot.zookeeper.data.folder_contents import FolderContents

SCHEMA = 1
GENERATION_FILE = "zkboot.json"
BUILD_FILE = "zkboot-build.json"


def read_versioned_json(path: str) -> dict[str, Any] | None:
    """Read a JSON object that zkboot wrote; None if there is no such file.

    Raises UnknownFact if zkboot did not write the file, NewerSchema, OSError.
    """
    text = files.read_text(path)
    if text is None:
        return None
    try:
        return versioned_json.parse(text, path, SCHEMA)
    except ValueError as error:
        raise UnknownFact(f"{path}: zkboot did not write this file ({error}); an operator must check it") from error


class GenerationFile(NamedTuple):
    """The file `zkboot.json`: the cluster and generation of the data beside it, and the id of the server that serves the data.

    An older zkboot ignores fields that it does not know. Fields that an older zkboot did not write get their defaults.
    """

    identity: ClusterIdentity
    server_id: int
    seeded: bool  # this node has built the disk as the generation's seed
    fenced: bool = False  # the seed has passed the commit point
    over: bool = False  # a later generation has replaced this generation
    served_zxid: int = 0  # the server had served this transaction when its log was found deleted
    noted_zxids: tuple[int, ...] = ()  # a served transaction of each of the last logs: see `served_transactions`

    @staticmethod
    def read(data_dir: str) -> "GenerationFile | None":
        fields = read_versioned_json(f"{data_dir}/{GENERATION_FILE}")
        if fields is None:
            return None
        with _malformed_content_as_unknown(f"{data_dir}/{GENERATION_FILE}"):
            identity = ClusterIdentity(fields["cluster_id"], fields["generation"])
            fenced = fields.get("fenced", False)
            over = fields.get("over", False)
            served_zxid = fields.get("served_zxid", 0)
            noted_zxids = tuple(map(int, fields.get("noted_zxids", ())))
            return GenerationFile(identity, fields["server_id"], fields["seeded"], fenced, over, served_zxid, noted_zxids)

    def write(self, data_dir: str) -> None:
        fields = {
            **self.identity._asdict(),
            **{name: value for name, value in self._asdict().items() if name != "identity"},
        }
        files.write_atomically(f"{data_dir}/{GENERATION_FILE}", versioned_json.dump(fields, SCHEMA, multiline=True))

    @staticmethod
    def remove(data_dir: str) -> None:
        files.remove_if_exists(f"{data_dir}/{GENERATION_FILE}")


class SeedBuildJournal(NamedTuple):
    """The file `zkboot-build.json`: the disk's state when the build of a seed from the node's own data began.

    `target` is the generation that is being built.
    """

    target: ClusterIdentity
    identity: ClusterIdentity | None
    server_id: int | None
    seeded: bool
    fenced: bool
    current_epoch: int
    accepted_epoch: int
    committed: Configuration | None
    pending: Configuration | None

    @staticmethod
    def read(data_dir: str) -> "SeedBuildJournal | None":
        fields = read_versioned_json(f"{data_dir}/{BUILD_FILE}")
        if fields is None:
            return None
        with _malformed_content_as_unknown(f"{data_dir}/{BUILD_FILE}"):
            return SeedBuildJournal(
                target=ClusterIdentity(*fields["target"]),
                identity=ClusterIdentity(*fields["identity"]) if fields["identity"] else None,
                server_id=fields["server_id"],
                seeded=fields["seeded"],
                fenced=fields["fenced"],
                current_epoch=fields["current_epoch"],
                accepted_epoch=fields["accepted_epoch"],
                committed=_config_from_text(fields["committed"]),
                pending=_config_from_text(fields["pending"]),
            )

    @staticmethod
    def save_state_before_build(data_dir: str, target: ClusterIdentity, disk: Disk) -> None:
        """Store the disk's state. If an earlier build is unfinished, `disk` is the state before that earlier build."""
        assert disk.data is not None
        fields = {
            "target": target,
            "identity": disk.identity,
            "server_id": disk.server_id,
            "seeded": disk.seeded,
            "fenced": disk.fenced,
            "current_epoch": disk.data.current_epoch,
            "accepted_epoch": disk.data.accepted_epoch,
            "committed": _config_to_text(disk.data.committed),
            "pending": _config_to_text(disk.data.pending),
        }
        files.write_atomically(f"{data_dir}/{BUILD_FILE}", versioned_json.dump(fields, SCHEMA, multiline=True))

    @staticmethod
    def remove(data_dir: str) -> None:
        files.remove_if_exists(f"{data_dir}/{BUILD_FILE}")

    def is_build_finished(self, generation: GenerationFile | None) -> bool:
        return generation is not None and generation.identity == self.target

    def disk_state_before_build(self, disk_contents: "FolderContents") -> Disk:
        return Disk(
            state=DiskState.DAMAGED if disk_contents.damage else DiskState.DATA,
            why=disk_contents.damage,
            identity=self.identity,
            server_id=self.server_id,
            seeded=self.seeded,
            fenced=self.fenced,
            data=DiskData(self.current_epoch, self.accepted_epoch, disk_contents.zxid, self.committed, self.pending),
        )


@contextmanager
def _malformed_content_as_unknown(path: str) -> Iterator[None]:
    try:
        yield
    except (KeyError, TypeError, ValueError) as error:
        raise UnknownFact(f"{path}: zkboot did not write this content ({error!r}); an operator must check the file") from error


def _config_to_text(members: Configuration | None) -> str | None:
    return dynamic_config.format_with_version(members) if members is not None else None


def _config_from_text(text: str | None) -> Configuration | None:
    return dynamic_config.parse_configuration(text) if text is not None else None
