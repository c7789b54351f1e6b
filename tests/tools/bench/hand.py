"""The comparison by hand: plain servers with hand-written files, and with the same flags as on the lab's machines."""

import base64
import hashlib
import itertools
import os
import shutil
import subprocess
import tempfile
import time
from collections.abc import Callable, Iterator, Mapping, Sequence
from contextlib import contextmanager
from pathlib import Path
from typing import Any

from tests.lab import ensemble
from tests.lab.errors import LabError
from tests.lab.region import LAB_DIR
from tests.lab.settings import machine_settings, zookeeper_home

PASSWORD = "by-hand"
DIGEST = base64.b64encode(hashlib.sha1(f"super:{PASSWORD}".encode()).digest()).decode()
DEADLINE = 300.0  # seconds
LOOK_EVERY = 0.01  # seconds
NO_CHANGES: Mapping[str, Any] = {}
_hosts = itertools.count(1)

# zkboot writes these lines too, whatever their values.
ZOO_CFG = """\
tickTime={tick_time}
initLimit=10
syncLimit={sync_limit}
dataDir={data}
reconfigEnabled=true
standaloneEnabled=false
4lw.commands.whitelist=srvr, mntr
admin.enableServer=false
autopurge.purgeInterval=1
DigestAuthenticationProvider.superDigest=super:{digest}
"""


class Server:
    """One plain server: its folder, its address and its process. `changes` are settings of the group that it is compared with."""

    def __init__(self, folder: Path, number: int, changes: Mapping[str, Any]) -> None:
        self.number = number
        self.address = f"127.{20 + os.getpid() % 40}.{os.getpid() // 40 % 250}.{next(_hosts)}"
        self.folder = folder / str(number)
        self.process: subprocess.Popen[bytes] | None = None
        self.zookeeper = machine_settings("by-hand", {}, folder, changes)["zookeeper"]
        self.more = ""  # additional lines of zoo.cfg
        self.archive: str = self.zookeeper["shared_archive"]

    def line(self, role: str = "participant") -> str:
        return f"server.{self.number}={self.address}:2888:3888:{role};{self.address}:2181"

    def prepare(self, lines: Sequence[str], dynamic: bool = False) -> None:
        """Write the server's files on an empty disk. `lines` go into zoo.cfg, or into a dynamic file that may change."""
        shutil.rmtree(self.folder, ignore_errors=True)
        data = self.folder / "data"
        data.mkdir(parents=True)
        (data / "myid").write_text(str(self.number))
        servers = "\n".join(lines) + "\n"
        if dynamic:
            (self.folder / "zoo.cfg.dynamic").write_text(servers)
            servers = f"dynamicConfigFile={self.folder}/zoo.cfg.dynamic\n"
        zookeeper = {"sync_limit": 5} | self.zookeeper
        text = ZOO_CFG.format(**zookeeper, data=data, digest=DIGEST)
        (self.folder / "zoo.cfg").write_text(text + self.more + servers)

    def start(self) -> None:
        home = zookeeper_home()
        jars = ":".join(str(jar) for jar in sorted(home.glob("lib/*.jar")))
        shared = [f"-XX:SharedArchiveFile={self.archive}", "-Xshare:auto"] if self.archive else []
        flags = [f"-Xmx{self.zookeeper['heap']}", *shared, *self.zookeeper["jvm_flags"]]
        logging = f"-Dlogback.configurationFile={home}/conf/logback.xml"
        main = "org.apache.zookeeper.server.quorum.QuorumPeerMain"
        with open(self.folder / "log", "ab") as log:
            # The server ends with this process, for whatever reason this process ends (prctl(2), PR_SET_PDEATHSIG).
            command = ["setpriv", "--pdeathsig", "KILL", "java", *flags, logging, "-cp", jars, main, str(self.folder / "zoo.cfg")]
            self.process = subprocess.Popen(command, stdin=subprocess.DEVNULL, stdout=log, stderr=log, start_new_session=True)

    def kill(self) -> None:
        if self.process is not None:
            self.process.kill()
            self.process.wait()


@contextmanager
def servers(*numbers: int, changes: Mapping[str, Any] = NO_CHANGES) -> Iterator[list[Server]]:
    """Yield servers that are not started yet. Servers that still run at the end are killed."""
    LAB_DIR.mkdir(exist_ok=True)
    with tempfile.TemporaryDirectory(prefix="bench-", dir=LAB_DIR) as folder:
        made = [Server(Path(folder), number, changes) for number in numbers]
        try:
            yield made
        finally:
            for server in made:
                server.kill()


def start_static(three: Sequence[Server]) -> None:
    """Start servers with empty disks and static files at the same time, and wait until all of them serve."""
    for server in three:
        server.prepare([other.line() for other in three])
    for server in three:
        server.start()
    wait_for(lambda: all_serve([server.address for server in three]))


def join(newcomer: Server, members: Sequence[Server], leaving: Sequence[Server] = ()) -> None:
    """Start a server beside the others, let it follow, and add it. Return when it serves as a voter."""
    newcomer.prepare([*(member.line() for member in [*members, *leaving]), newcomer.line("observer")], dynamic=True)
    newcomer.start()
    wait_for(lambda: all_serve([newcomer.address]))
    reconfigure(members[0], joining=newcomer.line(), leaving=",".join(str(server.number) for server in leaving) or None)


def lead_alone(server: Server) -> None:
    """Start the only member. Return when it leads and has acknowledged a write."""
    server.start()
    wait_for(lambda: (answer := ensemble.query_srvr(server.address)) and answer.mode == "leader")
    with ensemble.client(server.address) as client:
        client.create("/alone")


def reconfigure(through: Server, joining: str | None, leaving: str | None) -> None:
    with ensemble.client(through.address) as client:
        client.add_auth("digest", f"super:{PASSWORD}")
        client.reconfig(joining=joining, leaving=leaving, new_members=None)


def all_serve(addresses: Sequence[str]) -> bool:
    return all(ensemble.query_srvr(address) for address in addresses)


def wait_for(condition: Callable[[], object]) -> None:
    deadline = time.monotonic() + DEADLINE
    while not condition():
        if time.monotonic() > deadline:
            raise LabError(f"what is measured was not reached within {DEADLINE:g} s")
        time.sleep(LOOK_EVERY)
