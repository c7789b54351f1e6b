"""A member without a server: its files are real, and zkboot's own shippers upload them."""

import os
from pathlib import Path

from tests.tools.lives.stores import Bucket
from tests.tools.lives.tree import LOG_HEADER, State, pack_log_entry
from zkboot.model import ClusterIdentity
from zkboot.settings.keys import Settings
from zkboot.stream.log_shipping import LogShipper
from zkboot.zookeeper.data.generation_file import GenerationFile

RETAINED_SNAPSHOTS = 3


def list_files(folder: Path, kind: str) -> list[tuple[int, Path]]:
    """Return the snapshots or the logs of a folder with their zxids, oldest first."""
    return sorted((int(name.split(".")[1], 16), folder / name) for name in os.listdir(folder) if name.startswith(f"{kind}."))


class Member:
    def __init__(self, server_id: int, root: str, settings: Settings, buckets: list[Bucket]) -> None:
        self.server_id = server_id
        self.node = settings.node._replace(
            conf_dir=root, data_dir=f"{root}/data", data_log_dir=f"{root}/data", state_dir=root, run_dir=root, zookeeper_home=root
        )
        self.folder = Path(root, "data/version-2")
        os.makedirs(self.folder)
        self.last_logged = State()
        self._settings = settings._replace(node=self.node)
        self._buckets = [bucket.as_segment_bucket() for bucket in buckets]
        self._log_path = ""
        self._unwritten = b""
        self.restart()

    def restart(self) -> None:
        """Begin a new log, and start the shippers anew."""
        self.roll_log()
        primary = self._buckets[0]
        self.shippers = [
            LogShipper(bucket, self._settings, lambda message: None, None if bucket is primary else primary)
            for bucket in self._buckets
        ]

    def set_identity(self, identity: ClusterIdentity) -> None:
        GenerationFile(identity, self.server_id, seeded=False).write(self.node.data_dir)

    def log(self, state: State) -> None:
        """Log a transaction. It is in the file after the next `flush`."""
        if not self._log_path:
            self._log_path = f"{self.folder}/log.{state.zxid:x}"
            self._unwritten = LOG_HEADER
        self._unwritten += pack_log_entry(state.payload)
        self.last_logged = state

    def flush(self) -> None:
        if self._unwritten:
            with open(self._log_path, "ab", buffering=0) as file:
                file.write(self._unwritten)
            self._unwritten = b""

    def roll_log(self) -> None:
        self.flush()
        self._log_path = ""

    def store_snapshot(self, zxid: int, content: bytes) -> None:
        (self.folder / f"snapshot.{zxid:x}").write_bytes(content)

    def purge(self) -> None:
        """Delete old snapshots and logs, as ZooKeeper's own purge does."""
        self.flush()
        snapshots = list_files(self.folder, "snapshot")
        oldest_retained = snapshots[-RETAINED_SNAPSHOTS:][0][0]
        earlier_logs = [log for log in list_files(self.folder, "log") if log[0] <= oldest_retained]
        for _, path in snapshots[:-RETAINED_SNAPSHOTS] + earlier_logs[:-1]:
            path.unlink()
