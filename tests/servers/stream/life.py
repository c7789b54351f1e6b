"""The clients' writes with their zxids, so that the tree at any restore point can be compared."""

import random
from typing import Any, NamedTuple

from kazoo.client import KazooClient

ROOT = "/app"
WRITTEN = 50  # znodes


class Write(NamedTuple):
    zxid: int
    path: str
    data: bytes | None  # None: deleted


class Life:
    """The writes of one lineage, in order."""

    def __init__(self, writes: tuple[Write, ...] = ()) -> None:
        self.writes = list(writes)

    def live(self, zk: KazooClient, count: int) -> None:
        """Make `count` random changes. They are sent asynchronously, so some thousand take a second."""
        there = set(self.at(1 << 63))
        asked: list[tuple[str, bytes | None, Any]] = []
        for _ in range(count):
            path, data = f"{ROOT}/{random.randrange(WRITTEN)}", random.randbytes(20)
            if path not in there:
                there.add(path)
                asked.append((path, data, zk.create_async(path, data, include_data=True)))
            elif random.random() < 0.3:
                there.remove(path)
                both = zk.transaction()
                both.delete(path)
                both.set_data(ROOT, b"")  # only this answer names the transaction
                asked.append((path, None, both.commit_async()))
            else:
                asked.append((path, data, zk.set_async(path, data)))
        for path, written, answer in asked:
            found = answer.get(60)
            stat = found if hasattr(found, "mzxid") else found[1]
            self.writes.append(Write(stat.mzxid, path, written))

    def before(self, zxid: int) -> "Life":
        return Life(tuple(write for write in self.writes if write.zxid < zxid))

    def at(self, last: int) -> dict[str, bytes]:
        """Return the znodes and their data after the transaction `last`."""
        found: dict[str, bytes] = {}
        for write in self.writes:
            if write.zxid <= last:
                found.pop(write.path, None)
                if write.data is not None:
                    found[write.path] = write.data
        return found


def held(zk: KazooClient) -> dict[str, bytes]:
    """Return the test's znodes and their data, as a server has them."""
    return {f"{ROOT}/{name}": zk.get(f"{ROOT}/{name}")[0] for name in zk.get_children(ROOT)}
