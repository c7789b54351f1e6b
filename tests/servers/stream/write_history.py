"""The clients' writes with their zxids, so that the tree at any restore point can be compared."""

import random
from typing import Any, NamedTuple

from kazoo.client import KazooClient

ROOT = "/app"
ZNODE_COUNT = 50  # znodes


class Write(NamedTuple):
    zxid: int
    path: str
    data: bytes | None  # None: deleted


class WriteHistory:
    """The writes of one lineage, in order."""

    def __init__(self, writes: tuple[Write, ...] = ()) -> None:
        self.writes = list(writes)

    def live(self, zk: KazooClient, count: int) -> None:
        """Make `count` random changes. They are sent asynchronously, so some thousand take a second."""
        existing = set(self.at(1 << 63))
        requests: list[tuple[str, bytes | None, Any]] = []
        for _ in range(count):
            path, data = f"{ROOT}/{random.randrange(ZNODE_COUNT)}", random.randbytes(20)
            if path not in existing:
                existing.add(path)
                requests.append((path, data, zk.create_async(path, data, include_data=True)))
            elif random.random() < 0.3:
                existing.remove(path)
                both = zk.transaction()
                both.delete(path)
                both.set_data(ROOT, b"")  # only this answer names the transaction
                requests.append((path, None, both.commit_async()))
            else:
                requests.append((path, data, zk.set_async(path, data)))
        for path, written, answer in requests:
            result = answer.get(60)
            stat = result if hasattr(result, "mzxid") else result[1]
            self.writes.append(Write(stat.mzxid, path, written))

    def before(self, zxid: int) -> "WriteHistory":
        return WriteHistory(tuple(write for write in self.writes if write.zxid < zxid))

    def at(self, last: int) -> dict[str, bytes]:
        """Return the znodes and their data after the transaction `last`."""
        znodes: dict[str, bytes] = {}
        for write in self.writes:
            if write.zxid <= last:
                znodes.pop(write.path, None)
                if write.data is not None:
                    znodes[write.path] = write.data
        return znodes


def read_znodes(zk: KazooClient) -> dict[str, bytes]:
    """Return the test's znodes and their data, as a server has them."""
    return {f"{ROOT}/{name}": zk.get(f"{ROOT}/{name}")[0] for name in zk.get_children(ROOT)}
