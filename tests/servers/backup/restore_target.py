"""A machine that restores the backups of another machine."""

from pathlib import Path

from tests.lab.servers import Machine
from tests.lab.stream import make_node_backups
from tests.servers.backup.ensemble import BackupNode
from zkboot.backup.manifest import Manifest
from zkboot.model import ClusterIdentity, Configuration
from zkboot.zookeeper.disk import NodeDisk
from zkboot.zookeeper.server import NodeServer

NEXT_IDENTITY, RESTORE_NAME = ClusterIdentity("c0ffee", 2), "restore-2"
EPOCH_FLOOR = 70_000  # higher than the epoch of every server here


class RestoreTarget:
    """A second machine that can read the backups of a `BackupNode`."""

    def __init__(self, place: BackupNode, root: Path, *, logs: bool = False) -> None:
        self.machine = Machine(root, 1)
        aside = f"{root}/logs/log" if logs else self.machine.settings.node.data_dir
        whole = self.machine.settings._replace(
            cluster=place.settings.cluster,
            aws=place.settings.aws,
            backup=place.settings.backup,
            node=self.machine.settings.node._replace(data_log_dir=aside),
        )
        self.settings = self.machine.settings = whole
        self.disk, self.machine.server = NodeDisk(whole), NodeServer(whole)
        self.machine.disk = self.disk
        self.backups = make_node_backups(place.store, whole)
        self.said: list[str] = []

    def unpack(self, manifest: Manifest) -> None:
        self.backups.download_to_quarantine(
            self.settings.backup.prefix + manifest.name, RESTORE_NAME, NEXT_IDENTITY, 1, self.said.append, lambda: None
        )

    def hold(self) -> tuple[object, list[str]]:
        """Put data of its own on the disk, and return the content and the files."""
        self.disk.build_empty_seed(ClusterIdentity("c0ffee", 1), 1, Configuration(0, (self.machine.line(),)), 0)
        return self.disk.inspect(), self.files()

    def files(self) -> list[str]:
        above = self.machine.root / "zookeeper"
        return sorted(str(path) for path in above.rglob("*") if path.is_file())
