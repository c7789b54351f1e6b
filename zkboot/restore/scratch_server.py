"""The scratch server of a drill: a separate server on a loopback port, which starts from a backup's files.

The server belongs to no ensemble and has no super user. At the end, the server and its folder are removed, even if the drill
fails. If zkboot is killed, the server is killed too, and the next drill or the next run of the drills' timer removes the folder.
"""

import os
import shutil
import socket
import subprocess
import time
from collections.abc import Iterable, Iterator
from contextlib import contextmanager, suppress

from zkboot import files
from zkboot.backup.manifest import Manifest
from zkboot.errors import UnknownFact, ZkbootError
from zkboot.model import Mode
from zkboot.restore.stream_verifier import NO_STREAM, StreamSize
from zkboot.settings import sizing
from zkboot.settings.loading import Settings
from zkboot.text import format_size
from zkboot.zookeeper.config import dynamic_config, zoo_cfg
from zkboot.zookeeper.disk import NodeDisk
from zkboot.zookeeper.process import procfs, raised_heap, server_service
from zkboot.zookeeper.protocol import four_letter_words

LOOPBACK = "127.0.0.1"
HEAP_BYTES_PER_FILE_BYTE = 8  # a snapshot or a log of small znodes needs that much
COMMIT_LOG_COUNT = 500  # a server keeps so many replayed transactions in its heap; ZooKeeper allows no lower number
HEAP_BYTES_PER_STREAM_BYTE = 2  # each write may make a znode grow, and may also be among those transactions
JVM_OVERHEAD_BYTES = 96 * sizing.MIB  # the JVM's memory besides its heap
MIN_LOAD_BYTES_PER_SECOND = sizing.MIB  # for small znodes, with the CPU time that a busy member leaves
DISK_HEADROOM_BYTES = 128 * sizing.MIB  # for a new transaction log
JVM_FLAGS = (
    "-XX:+UseSerialGC",
    "-XX:MaxNewSize=40m",  # the tree stays, so the old generation gets nearly all of a large heap
    "-XX:MarkSweepDeadRatio=0",  # a full collection leaves no garbage in it
    "-XX:InitialRAMPercentage=100",  # begin with -Xmx, because a heap grows only by full collections
    "-XX:TieredStopAtLevel=1",
)
ERROR_LOG_LINES = 5  # lines of the server's log in an error message
POLL_SECONDS = 0.1
# The input of this shell ends when zkboot ends. After an orderly end there is no pid file, because the server was stopped.
WATCHDOG_SCRIPT = 'read -r _; read -r pid _ <"$0" && kill -KILL "$pid"'
# The settings that a server may need to read a data folder. None of them opens a port or connects to other machines.
INHERITED_SETTINGS = (
    "extendedTypesEnabled",
    "snapshot.compression.method",
    zoo_cfg.DIGEST_ENABLED_KEY,
    zoo_cfg.SERIALIZE_LAST_ZXID_KEY,
)
ZOO_CFG_TEMPLATE = """\
dataDir={data}
clientPort={port}
clientPortAddress={address}
tickTime=2000
admin.enableServer=false
4lw.commands.whitelist=srvr
preAllocSize=64
"""


class InsufficientResources(UnknownFact):
    """This machine has too little memory or disk space for the drill now."""


class ScratchServer:
    """A standalone ZooKeeper server for one drill. `folder` belongs to this server alone, and is removed with all its files."""

    def __init__(self, settings: Settings, heap_bytes: int) -> None:
        self.folder = f"{settings.node.state_dir}/drill"
        self.data_dir = f"{self.folder}/data"
        node = settings.node._replace(
            conf_dir=f"{self.folder}/conf",
            data_dir=self.data_dir,
            data_log_dir=self.data_dir,
            state_dir=self.folder,
            run_dir=f"{self.folder}/run",
            service="process",
        )
        system_properties = tuple(flag for flag in settings.zookeeper.jvm_flags if flag.startswith("-Dzookeeper."))
        commit_log = f"-Dzookeeper.commitLogCount={COMMIT_LOG_COUNT}"  # it comes last, and so overrides a member's higher number
        zookeeper = settings.zookeeper._replace(jvm_flags=(*JVM_FLAGS, *system_properties, commit_log))
        self.port = 0  # on the loopback address; `start` chooses it
        self._settings = settings._replace(node=node, zookeeper=zookeeper)
        self._set_heap(heap_bytes)
        self.disk = NodeDisk(self._settings)  # the code that prepares a member's data also prepares this server's

    def _set_heap(self, heap_bytes: int) -> None:
        zookeeper = self._settings.zookeeper._replace(heap=f"{heap_bytes // sizing.MIB}m")
        self._service = server_service.PidFileService(self._settings._replace(zookeeper=zookeeper))

    def start(self) -> float:
        """Start the server, and wait until it serves. Return how many seconds that took.

        Raises ZkbootError with the last lines of the server's log if the server ends, or if the start takes too long.
        """
        began = time.monotonic()
        self.disk.prepare_snapshots_for_start()
        self.port = _find_free_port()
        with files.os_errors_as_unknown_fact():
            files.make_folder(self._settings.node.conf_dir)
            member_settings = zoo_cfg.extra_properties_with_defaults(self._settings.zookeeper)
            lines = (f"{key}={value}\n" for key, value in member_settings.items() if key in INHERITED_SETTINGS)
            cfg = ZOO_CFG_TEMPLATE.format(data=self.data_dir, port=self.port, address=LOOPBACK) + "".join(lines)
            files.write_atomically(dynamic_config.zoo_cfg_path(self._settings.node.conf_dir), cfg)
            size = sum(entry.stat().st_size for entry in os.scandir(f"{self.data_dir}/version-2"))
        self._service.start()
        if pid := self._service.pid():
            procfs.offer_to_oom_killer(pid)
        deadline = began + self._settings.timing.start_limit + size / MIN_LOAD_BYTES_PER_SECOND
        endpoint = LOOPBACK, self.port
        while time.monotonic() < deadline:
            peer = four_letter_words.query_server_stats([endpoint], self._settings.timing.ask_timeout)[endpoint]
            if peer is not None and peer.mode is Mode.STANDALONE:
                return time.monotonic() - began
            if self._service.uptime_seconds() is None:
                raise ZkbootError(f"the scratch server ended while it started from the backup: {self._read_last_error_lines()}")
            time.sleep(POLL_SECONDS)
        raise ZkbootError(
            f"the scratch server does not serve {deadline - began:.0f} s after its start: {self._read_last_error_lines()}"
        )

    def stop(self) -> None:
        """Stop the server, and keep its files. Raises UnknownFact."""
        self._service.stop()

    def remove(self) -> None:
        """Stop the server and remove its folder. It is no error if there is no such folder. Raises UnknownFact."""
        with files.os_errors_as_unknown_fact():
            if files.exists(self.folder):
                self._service.stop()
                shutil.rmtree(self.folder)

    def _read_last_error_lines(self) -> str:
        with files.os_errors_as_unknown_fact():
            lines = (files.read_text(f"{self.folder}/zookeeper.log") or "").splitlines()
        error_lines = [line for line in lines if "ERROR" in line or "Exception" in line or "Error" in line]
        return " | ".join((error_lines or lines)[-ERROR_LOG_LINES:]) or "it said nothing"


class DrillServer(ScratchServer):
    """A scratch server that gets less than `heap_bytes` if this machine's member cannot spare so much memory."""

    def __init__(self, settings: Settings, heap_bytes: int) -> None:
        super().__init__(settings, heap_bytes)
        self._member_settings = settings
        self._wanted_heap_bytes = heap_bytes

    def start(self) -> float:
        """Start as `ScratchServer.start` does. Raises InsufficientResources if the data does not fit into the smaller heap.

        The heap is chosen only now, because the drill itself has grown while it prepared the files.
        """
        heap_bytes = min(self._wanted_heap_bytes, read_spare_heap_bytes(self._member_settings))
        self._set_heap(heap_bytes)
        try:
            return super().start()
        except ZkbootError as error:
            if heap_bytes < self._wanted_heap_bytes and self._service.ran_out_of_memory():
                raise InsufficientResources(
                    f"no drill here: the data does not fit into the heap of {format_size(heap_bytes)} that this instance can"
                    " spare beside its server",
                    "see docs/sizing-and-cost.md#memory-for-the-restore-test",
                ) from error
            raise


def read_spare_heap_bytes(settings: Settings) -> int:
    """Return the largest heap for a scratch server that still lets the member's server use its whole heap.

    The kernel calls memory available until the server has touched it. A stopped server may start at any time, so it keeps its
    share too. The smallest heap is always allowed, as the smallest memory limit is for a command. Raises UnknownFact.
    """
    resident_bytes = 0
    with suppress(ZkbootError):  # without an answer, all of the server's memory counts as untouched
        if pid := server_service.from_settings(settings).pid():
            resident_bytes = procfs.read_resident_bytes(pid)
    with files.os_errors_as_unknown_fact():
        total_bytes = sizing.read_total_memory_bytes()
        available_bytes = sizing.read_available_memory_bytes()
        server_heap_bytes = sizing.parse_jvm_size(raised_heap.read_server_heap(settings, total_bytes))
    untouched_bytes = max(server_heap_bytes * sizing.SERVER_BYTES_PER_HEAP_BYTE - resident_bytes, 0)
    spare_bytes = available_bytes - untouched_bytes - total_bytes * sizing.MIN_AVAILABLE_SHARE
    return max(int(spare_bytes) - JVM_OVERHEAD_BYTES, sizing.MIN_HEAP_BYTES)


@contextmanager
def provision_scratch_server(
    settings: Settings, manifest: Manifest, stream_size: StreamSize = NO_STREAM
) -> Iterator[ScratchServer]:
    """Yield an unstarted scratch server with an empty folder, and with the disk space for the backup and the stream after it.

    The server is removed when the context ends. Raises InsufficientResources if disk space is short now, or if the memory is
    short even for the smallest heap.
    """
    added_bytes = stream_size.created_bytes + stream_size.total_bytes * HEAP_BYTES_PER_STREAM_BYTE // HEAP_BYTES_PER_FILE_BYTE
    heap_bytes = compute_heap_for_backup(settings, manifest, sizing.read_total_memory_bytes(), added_bytes)
    with clean_up_before_and_after(DrillServer(settings, heap_bytes)) as server:
        require_memory_and_disk(settings, manifest, sizing.MIN_HEAP_BYTES, stream_size.total_bytes)
        yield server


@contextmanager
def clean_up_before_and_after(server: ScratchServer) -> Iterator[ScratchServer]:
    """Remove what an earlier drill left in the server's folder, yield the server, and remove it when the context ends."""
    server.remove()
    command = ["sh", "-c", WATCHDOG_SCRIPT, f"{server.folder}/run/zookeeper.pid"]
    with subprocess.Popen(command, stdin=subprocess.PIPE, stderr=subprocess.DEVNULL, start_new_session=True):
        try:
            yield server
        finally:
            server.remove()


def compute_heap_for_backup(settings: Settings, manifest: Manifest, memory_bytes: int, created_bytes: int = 0) -> int:
    """Return the scratch server's heap in bytes: enough for the backup's tree, but no more than the ensemble's own servers have.

    The ensemble's servers hold the same tree, so their heap is enough. `created_bytes` is what the stream adds to the files.
    """
    return compute_heap_for_files(
        settings, manifest.uncompressed_bytes + created_bytes, [file.path for file in manifest.files], memory_bytes
    )


def compute_heap_for_files(settings: Settings, size: int, paths: Iterable[str], memory_bytes: int) -> int:
    """Return the heap in bytes for data files with these paths, of `size` bytes together. See `compute_heap_for_backup`."""
    max_heap = sizing.parse_jvm_size(raised_heap.read_server_heap(settings, memory_bytes))
    is_compressed = any(path.endswith((".gz", ".snappy")) for path in paths)
    return max_heap if is_compressed else min(max(HEAP_BYTES_PER_FILE_BYTE * size, sizing.MIN_HEAP_BYTES), max_heap)


def require_memory_and_disk(settings: Settings, manifest: Manifest, heap_bytes: int, stream_bytes: int = 0) -> None:
    """Raise InsufficientResources if memory or disk space are too short for the drill."""
    with files.os_errors_as_unknown_fact():
        available = sizing.read_available_memory_bytes()
        free = shutil.disk_usage(settings.node.state_dir).free
        data_dir = settings.node.data_dir
        shares_disk = files.exists(data_dir) and os.stat(data_dir).st_dev == os.stat(settings.node.state_dir).st_dev
    if available < heap_bytes + JVM_OVERHEAD_BYTES:
        raise InsufficientResources(
            f"no drill here: the scratch server needs {format_size(heap_bytes + JVM_OVERHEAD_BYTES)} of memory, "
            f"{format_size(available)} are available; try another node, or zkboot verify {manifest.name} without --drill"
        )
    # The room is for the backup's files, the scratch server's snapshot, and the next snapshot of a member on the same disk.
    needed = (3 if shares_disk else 2) * manifest.uncompressed_bytes + stream_bytes + DISK_HEADROOM_BYTES
    if free < needed:
        raise InsufficientResources(
            f"no drill here: it needs {format_size(needed)} of disk, {settings.node.state_dir} has {format_size(free)} free;"
            " try another node. Or run the command on an instance, without --cluster, and add --set node.state_dir=FOLDER"
            " with a folder on a larger disk"
        )


def _find_free_port() -> int:
    with socket.socket() as probe:
        probe.bind((LOOPBACK, 0))
        return int(probe.getsockname()[1])
