"""Implements `DiskApi` on the node's real folders: reads the disk's contents, builds and quarantines them, and prepares a start.

Every method can be killed at any point: the next call finishes the work or begins again. zkboot never deletes a server's data
here.

- A quarantine entry exists as soon as its manifest is in the entry's folder. Renames follow. If they are interrupted, the next
  change of the disk finishes them. Until then a reader treats them as done.
- A build from nothing writes the generation file last. Without this file, a disk belongs to no generation.
- A build from the node's own data first stores the earlier state (`zkboot-build.json`). Until the generation file has the new
  generation, a reader sees the earlier state, and a start rolls back to that state.
"""

import os
import time
from typing import TYPE_CHECKING

from zkboot import files
from zkboot.errors import UnknownFact, ZkbootError
from zkboot.model import ClusterIdentity, Configuration, Disk, DiskData, DiskState, QuarantineEntry
from zkboot.settings import sizing
from zkboot.zookeeper import configuration, contents, formats, own_load, pending, rewind, service, state_file, txnlog, zoo_cfg
from zkboot.zookeeper.archives import Archives
from zkboot.zookeeper.contents import ACCEPTED_EPOCH, CURRENT_EPOCH
from zkboot.zookeeper.generation import Build, Generation
from zkboot.zookeeper.walks import Walks

if TYPE_CHECKING:
    from zkboot.settings.loading import Settings

VOLUME_MARKER = ".zkboot-volume"


class NodeDisk:
    """The implementation of `DiskApi` on real folders. `verifier_class` decides how a large snapshot is verified."""

    def __init__(self, settings: "Settings", walking: type[Walks] = Walks) -> None:
        self._settings = settings
        node = settings.node
        self._data_dir = node.data_dir
        self._log_dir = node.log_dir
        self._conf_dir = node.conf_dir
        self._state_dir = node.state_dir
        self._marker = f"{self._log_dir}/initialize"  # ZooKeeper looks in dataLogDir, contrary to its documentation
        largest = sizing.longest_record(settings.zookeeper.jute_maxbuffer)
        walks = walking(largest, node.run_dir, lambda: service.of(settings).age() is not None)
        self._contents = contents.Reader(self._data_dir, self._log_dir, largest, walks)
        self._archives = Archives(self._data_dir, self._log_dir, self._conf_dir)

    # --- reading

    def read(self) -> Disk:
        promised = True  # as long as this is unknown, the server stays stopped
        try:
            with files.unknown_on_error():
                promised = files.exists(self._promise)
                self._expect_folders()
                archives = self._archives.read()
                if self._archives.unfinished() is not None:
                    return Disk(DiskState.EMPTY, promised=promised, archives=archives)
                return self._read()._replace(promised=promised, archives=archives)
        except UnknownFact as error:
            return Disk(DiskState.UNKNOWN, str(error), promised=promised)

    def _read(self) -> Disk:
        generation = Generation.read(self._data_dir)
        build = Build.read(self._data_dir)
        held = self._contents.read()
        mismatch = 0 if held.empty else own_load.mismatch(self._data_dir, self._log_dir)
        if build is not None and not build.finished(generation):
            over = generation is not None and generation.over
            return build.as_it_was(held)._replace(over=over, has_torn_log=held.torn, mismatch=mismatch)
        if held.empty:
            state = DiskState.EMPTY
        elif held.damage:
            state = DiskState.DAMAGED
        else:
            state = DiskState.DATA
        disk = Disk(
            state=state,
            why=self._archives.lack_of_room() if held.empty else held.damage,
            marked=files.exists(self._marker),
            data=None if held.empty else self._data(held),
            logged=held.logged,
            has_torn_log=held.torn,
            mismatch=mismatch,
        )
        if generation is None:
            return disk._replace(myid=configuration.own_id(self._data_dir))
        return disk._replace(**generation._asdict())

    def _data(self, held: contents.Contents) -> DiskData:
        committed = configuration.committed(self._conf_dir)
        return DiskData(held.current_epoch, held.accepted_epoch, held.zxid, committed, pending.read(self._conf_dir, committed))

    def _expect_folders(self) -> None:
        node = self._settings.node
        for volume, which in ((node.volume, "data"), (node.log_volume, "log")):
            if volume and not files.exists(f"{volume}/{VOLUME_MARKER}"):
                why = "; journalctl -u zkboot-volume tells why" if node.service == "systemd" else ""
                raise UnknownFact(f"{volume} is not mounted: {VOLUME_MARKER} is missing there", f"mount the {which} volume{why}")
        zoo_cfg.expect_in_place(node)

    # --- repairing, quarantining and building

    def mend(self) -> bool:
        with files.unknown_on_error():
            if not self._contents.read().torn:
                return False
            logs = formats.named(f"{self._log_dir}/version-2", formats.LOG)
            # The new log is written outside version-2, so no server reads an unfinished log.
            return sum(txnlog.mend(log.path, f"{self._log_dir}/mended", self._contents.largest) for log in logs) > 0

    def archive(self) -> QuarantineEntry | None:
        with files.unknown_on_error():
            self._expect_folders()
            unfinished = self._archives.unfinished()
            self._archives.finish()
            disk = self._known()
            if disk.state is DiskState.EMPTY:
                self._clear()
                return unfinished
            data = disk.data or DiskData(0, 0, contents.NOTHING, None)
            # A damaged disk may hold no intact transaction at all.
            epoch = max(data.current_epoch, 0)
            zxid = max(data.zxid, 0)
            made = self._archives.begin(disk.identity, epoch, zxid, time.time(), disk.state is DiskState.DAMAGED)
            self._archives.finish()
            return made

    def bring_back(self, name: str) -> None:
        with files.unknown_on_error():
            self._expect_folders()
            self._archives.finish()
            disk = self._known()
            if disk.state is DiskState.EMPTY and any(a.name == name for a in disk.archives):
                self._clear()
                self._archives.begin_return(name)
                self._archives.finish()

    def adopt(self, identity: ClusterIdentity, server_id: int, configuration: Configuration) -> None:
        with files.unknown_on_error():
            disk = self._known()
            if disk.state is not DiskState.DATA or disk.identity not in (None, identity):
                raise ZkbootError(f"{self._data_dir} cannot be adopted: {disk.why or disk.identity or disk.state.value}")
            zoo_cfg.keep(self._conf_dir)
            self._put(server_id, configuration)
            Generation(identity, server_id, seeded=False).write(self._data_dir)

    def build_empty(self, identity: ClusterIdentity, server_id: int, configuration: Configuration, epoch: int) -> None:
        with files.unknown_on_error():
            self._expect_room_for(identity, keeping_data=False)
            self._clear()
            if epoch:
                self._set_epochs(accepted=epoch, current=epoch)
            self._put(server_id, configuration)
            files.write(self._marker, "")
            Generation(identity, server_id, seeded=True).write(self._data_dir)

    def build_joiner(self, identity: ClusterIdentity, server_id: int, configuration: Configuration) -> None:
        if configuration.find_server(server_id) is None:
            raise ZkbootError(f"server {server_id} cannot join: the configuration for it does not name it")
        with files.unknown_on_error():
            disk = self._expect_room_for(identity, keeping_data=True)
            if disk.state is DiskState.EMPTY:
                self._clear()
            files.remove(self._marker)
            self._put(server_id, configuration)
            seeded = disk.state is DiskState.DATA and disk.seeded
            Generation(identity, server_id, seeded, fenced=seeded and disk.fenced).write(self._data_dir)

    def build_from_own(self, identity: ClusterIdentity, server_id: int, configuration: Configuration, epoch: int) -> None:
        with files.unknown_on_error():
            self._archives.finish()
            disk = self._known()
            if disk.state is not DiskState.DATA or disk.data is None:
                raise ZkbootError(f"{self._data_dir} holds no data to seed from: {disk.why or disk.state.value}")
            highest = max(disk.data.accepted_epoch, disk.data.zxid >> 32)
            if epoch < highest:
                raise ZkbootError(
                    f"epoch {epoch} is below {highest}, which this node has already seen: it could not become leader"
                )
            if disk.identity != identity:
                Build.begin(self._data_dir, identity, disk)
            self._set_epochs(accepted=epoch, current=epoch)
            pending.set_aside(self._conf_dir)
            self._put(server_id, configuration)
            files.remove(self._marker)
            Generation(identity, server_id, seeded=True).write(self._data_dir)
            Build.end(self._data_dir)

    def rewind(self, epoch: int) -> str:
        skip = self._settings.ensemble.skip_sequence_numbers
        with files.unknown_on_error():
            return rewind.write(self._settings.node, self._contents.largest, epoch, time.time(), skip, self._contents.to_load())

    def fence(self) -> None:
        with files.unknown_on_error():
            generation = Generation.read(self._data_dir)
            if generation is None or not generation.seeded:
                raise ZkbootError(f"{self._data_dir} was not built by this node as a seed: nothing to fence")
            generation._replace(fenced=True).write(self._data_dir)

    def mark_over(self) -> None:
        with files.unknown_on_error():
            generation = Generation.read(self._data_dir)
            if generation is None:
                raise ZkbootError(f"{self._data_dir} belongs to no generation: nothing to mark")
            generation._replace(over=True).write(self._data_dir)

    def _expect_room_for(self, identity: ClusterIdentity, *, keeping_data: bool) -> Disk:
        """Finish an interrupted quarantine, and return the disk. Raises ZkbootError if the disk holds data that is in the way.

        The disk must be empty. With `allow_same_generation`, it may also hold data of exactly this generation.
        """
        self._archives.finish()
        disk = self._known()
        fits = disk.state is DiskState.EMPTY or (keeping_data and disk.state is DiskState.DATA and disk.identity == identity)
        if not fits:
            raise ZkbootError(f"{self._data_dir} already holds data of {disk.identity or 'no generation'}: archive it first")
        return disk

    def _known(self) -> Disk:
        disk = self.read()
        if disk.state is DiskState.UNKNOWN:
            raise UnknownFact(disk.why)
        return disk

    def _put(self, server_id: int, members: Configuration) -> None:
        """Write myid, then the committed configuration. The caller writes the generation file after them."""
        for folder in (self._data_dir, self._log_dir, self._conf_dir):
            files.make_folder(folder)
        files.write(f"{self._data_dir}/myid", f"{server_id}\n")
        configuration.write(self._conf_dir, members)

    def _clear(self) -> None:
        """Make the disk empty and of no generation. Removes files that are not data, the generation file first."""
        Generation.remove(self._data_dir)
        Build.end(self._data_dir)
        own_load.forget(self._data_dir)
        files.remove(self._marker)
        self._archives.set_aside_leftovers(time.time())
        if configuration.pointer(self._conf_dir) is not None:
            configuration.point_to(self._conf_dir, None)
        for name in configuration.dynamic_names(self._conf_dir):
            files.remove(f"{self._conf_dir}/{name}")

    def _set_epochs(self, accepted: int, current: int) -> None:
        """Write both epoch files, in the order that never leaves the accepted epoch below the current epoch.

        No server starts with an accepted epoch below the current epoch.
        """
        folder = f"{self._data_dir}/version-2"
        files.make_folder(folder)
        now = self._contents.read().current_epoch
        order = [(ACCEPTED_EPOCH, accepted), (CURRENT_EPOCH, current)]
        for name, epoch in order if current >= now else reversed(order):
            files.write(f"{folder}/{name}", f"{epoch}\n")

    # --- the start

    def prepare_start(self, digest: str | None, aside: bool, znodes: int = 0) -> None:
        with files.unknown_on_error():
            self._expect_folders()
            self._archives.finish()
            self._undo_build()
            own_load.forget(self._data_dir)
            if aside:
                pending.set_aside(self._conf_dir)
            else:
                pending.prepare_start(self._conf_dir)
            digest = digest or zoo_cfg.digest_in_place(self._conf_dir)
            if digest is None:
                raise UnknownFact(f"{self._conf_dir}/zoo.cfg has no super digest yet, and zkboot did not get the super password")
            held = self.prepare_load()
            zookeeper = self._settings.zookeeper
            tree = held.snapshot.size if held.snapshot else sizing.largest_tree(zookeeper.heap)
            init_limit = sizing.init_limit(tree, zookeeper.tick_time)
            znodes = znodes or (held.snapshot.nodes if held.snapshot else 0)
            text = zoo_cfg.render(self._settings, init_limit, digest, configuration.pointer(self._conf_dir), znodes)
            files.make_folder(self._conf_dir)
            zoo_cfg.put(self._conf_dir, text)

    def prepare_load(self) -> contents.Contents:
        """Prepare the snapshots for a start, as `DataFolderReader.prepare_snapshots_for_start` describes."""
        with files.unknown_on_error():
            return self._contents.prepare_load()

    def _undo_build(self) -> None:
        """Undo the changes of an unfinished build of a seed from the node's own data."""
        build = Build.read(self._data_dir)
        if build is None:
            return
        if not build.finished(Generation.read(self._data_dir)):
            self._set_epochs(accepted=build.accepted_epoch, current=build.current_epoch)
            if build.server_id is not None:
                files.write(f"{self._data_dir}/myid", f"{build.server_id}\n")
            if build.committed is not None:
                configuration.write(self._conf_dir, build.committed)
            if build.pending is not None:
                pending.keep(self._conf_dir, build.pending)
        Build.end(self._data_dir)

    # --- zkboot's own files on the root disk

    @property
    def _promise(self) -> str:
        return f"{self._state_dir}/promise"

    def promise(self) -> None:
        with files.unknown_on_error():
            files.make_folder(self._state_dir)
            files.write(self._promise, "")

    def release(self) -> None:
        with files.unknown_on_error():
            files.remove(self._promise)
            if os.path.isdir(self._state_dir):
                files.sync_folder(self._state_dir)

    def load(self) -> dict[str, object]:
        return state_file.read(self._settings.node)

    def save(self, state: dict[str, object]) -> None:
        with files.unknown_on_error():
            state_file.write(self._settings.node, state)
