"""Events of clients that do something unusual."""

import struct
import time
from functools import partial

from tests.lab import gray
from tests.lab.settings import SMALL_JVM_FLAGS
from tests.tools.sequences.client import CONTAINER, Connection
from tests.tools.sequences.events import HOLDS, RIGHT_DIGESTS, SNAPSHOTS, SOON, End, Struck, event
from tests.tools.sequences.faults import ail
from tests.tools.sequences.scene import Scene

SNAP_COUNT = 400  # each server begins a snapshot within so many transactions
# A small tree is written too fast for a change to fall into its snapshot. Without the compiler it takes as long as a larger one.
INTERPRETED = ("java.util.zip.CheckedOutputStream", "java.util.zip.Adler32", "java.io.DataOutputStream")
SLOW_SNAPSHOTS = ("-XX:CompileCommand=quiet", *(f"-XX:CompileCommand=exclude,{name}::*" for name in INTERPRETED))
SNAPSHOT_SETTINGS = {"zookeeper": {"snap_count": SNAP_COUNT, "jvm_flags": (*SMALL_JVM_FLAGS, *SLOW_SNAPSHOTS)}}
# A greeting. In the middle of a connection, the server takes the epoch of its zxid, 1, for the request `create`.
GREETING = struct.pack("!iqiqi16s?", 0, 0x1000004E4, 30_000, 1, 16, b"", False)


@event("broken-request", weight=2, fewest=3, needs=[RIGHT_DIGESTS])
def broken_request(scene: Scene, struck: Struck) -> End:
    """ZooKeeper's Java client 3.9.3 greets again after a request's timeout. Here its write still waits for the followers."""

    def write(connection: Connection, name: str) -> int:
        scene.hidden.append(name)
        with ail(scene, followers, partial(gray.stall_thread, name=gray.FSYNC_THREAD)):
            connection.send_create(name, then=GREETING)
            time.sleep(1)
        return connection.acknowledgement()

    followers = [machine for machine, mode in scene.modes().items() if mode == "follower"]
    scene.writer.odd.append(write)
    if not scene.within(SOON, lambda: not scene.writer.odd):
        scene.writer.odd.clear()
        scene.missed("the client has no connection")
    return None


@event("container", weight=2, needs=[HOLDS])
def container(scene: Scene, struck: Struck) -> End:
    """go-zookeeper makes a container with a plain `create`, for which the leader logs a wrong digest. It is the last write."""

    def write(connection: Connection, name: str) -> int:
        scene.writer.resting = True
        return connection.create(name, CONTAINER)

    scene.writer.odd.append(write)
    if not scene.within(SOON, lambda: not scene.writer.odd):
        scene.writer.odd.clear()
        scene.missed("the client has no connection")
    return scene.writer.go_on


@event("acls-change", weight=4, needs=[SNAPSHOTS])
def change_acls(scene: Scene, struck: Struck = ()) -> End:
    """The client changes ACLs without a pause, until each server has written a snapshot meanwhile."""
    scene.writer.acl_changes_left = SNAP_COUNT // 2  # each changes two znodes
    if not scene.within(SOON, lambda: scene.writer.acl_changes_left <= 0):
        scene.writer.acl_changes_left = 0
        scene.missed("the client has no connection")
    return None


@event("other-locale", weight=2)
def other_locale(scene: Scene, struck: Struck) -> End:
    """The client's names go beyond ASCII, and new machines have no locale. Up to Java 17 that changes ZooKeeper's digests."""
    scene.environment["LANG"] = "C"
    scene.writer.ending, before = "-müller", scene.writer.acknowledged
    scene.within(SOON / 4, lambda: scene.writer.acknowledged > before + 2)
    return None
