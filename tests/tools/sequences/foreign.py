"""The data of an ensemble without zkboot, for an import. A real server writes it, once in each process."""

import atexit
import shutil
import subprocess
import tempfile
import time
from contextlib import closing
from functools import cache
from pathlib import Path
from typing import NamedTuple

from tests.lab import ensemble
from tests.lab.errors import ConditionTimeout
from tests.lab.group import TIMEOUT_SECONDS
from tests.lab.servers import new_address
from tests.lab.settings import SMALL_JVM_FLAGS, zookeeper_home
from tests.tools.sequences.client import Connection
from tests.tools.sequences.znodes import Tree

ZNODES = 8
ZOO_CFG = """\
dataDir={data}
tickTime=2000
initLimit=10
syncLimit=5
standaloneEnabled=false
admin.enableServer=false
server.1={address}:2888:3888;{address}:2181
"""


class Foreign(NamedTuple):
    folder: Path
    tree: Tree


@cache
def data(epoch: int) -> Foreign:
    """Return the dataDir of a server that has led in this epoch. After epoch 1, it is one of Java 17 without a locale."""
    folder, address = Path(tempfile.mkdtemp(prefix="zkboot-foreign-")), new_address()
    atexit.register(shutil.rmtree, folder)
    (folder / "data/version-2").mkdir(parents=True)
    (folder / "data/myid").write_text("1")
    for name in ("acceptedEpoch", "currentEpoch"):
        (folder / "data/version-2" / name).write_text(str(epoch - 1))
    (folder / "zoo.cfg").write_text(ZOO_CFG.format(data=folder / "data", address=address))
    charset, prefix = ("UTF-8", "old") if epoch == 1 else ("US-ASCII", "früher")
    java = [
        "java",
        *SMALL_JVM_FLAGS,
        f"-Dfile.encoding={charset}",
        "-Dzookeeper.preAllocSize=64",
        "-cp",
        f"{zookeeper_home()}/lib/*",
    ]
    command = [*java, "org.apache.zookeeper.server.quorum.QuorumPeerMain", str(folder / "zoo.cfg")]
    with subprocess.Popen(command, stdout=subprocess.DEVNULL, stderr=subprocess.DEVNULL) as server:
        try:
            return Foreign(folder / "data", fill(address, prefix))
        finally:
            server.kill()


def fill(address: str, prefix: str) -> Tree:
    until = time.monotonic() + TIMEOUT_SECONDS
    while not ensemble.query_srvr(address):
        if time.monotonic() > until:
            raise ConditionTimeout("the server that writes the data for an import does not serve")
        time.sleep(0.2)
    with closing(Connection(address, None)) as connection:
        connection.attach()
        for number in range(ZNODES):
            connection.create(f"{prefix}-{number}")
        return connection.tree()
