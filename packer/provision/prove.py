"""Starts ZooKeeper as an instance does, with its unit, its user and zkboot's arguments, and writes and reads a znode.

The server listens only at the loopback address, and leaves no file. Exit codes: 0 it works, 1 it does not.
"""

import logging
import shutil
import socket
import subprocess
import sys
import time
from collections.abc import Callable
from contextlib import ExitStack
from pathlib import Path

from kazoo.client import KazooClient

from zkboot.settings.keys import Aws, Node, Settings, Zookeeper
from zkboot.zookeeper.process import jvm

UNIT = "zookeeper.service"
USER = "zookeeper"
FOLDER = Path("/var/lib/zookeeper/proof")
ASSERTED = Path("/etc/zookeeper/zoo.cfg")  # the unit does not start without this file
SECONDS = 300  # for a builder in an emulator
ZOO_CFG = "dataDir={folder}\nclientPortAddress=127.0.0.1\nclientPort={port}\nadmin.enableServer=false\npreAllocSize=64\n"


def main() -> None:
    logging.getLogger("kazoo").setLevel(logging.CRITICAL)
    with socket.create_server(("127.0.0.1", 0)) as free:
        port = free.getsockname()[1]
    with ExitStack() as undo:
        arguments = prepare(port, undo)
        runs = start_unit(undo) if Path("/run/systemd/system").exists() else start_process(arguments, undo)
        deadline = time.monotonic() + SECONDS
        while not listens(port):
            if not runs() or time.monotonic() > deadline:
                subprocess.run(["journalctl", "--no-pager", "--quiet", "--lines=30", f"--unit={UNIT}"], check=False)
                sys.exit("the server did not start")
            time.sleep(0.2)
        write_and_read(port)
    print(f"a server started as the user {USER}, and kept a write")


def prepare(port: int, undo: ExitStack) -> Path:
    """Write the server's files, and return the path of the JVM's arguments."""
    settings = Settings("image", Aws("image"), Node(conf_dir=str(FOLDER), data_dir=str(FOLDER)), Zookeeper(heap="128m"))
    for folder in (FOLDER, Path(settings.node.run_dir)):
        folder.mkdir(mode=0o700, exist_ok=True)
        shutil.chown(folder, USER, USER)
    undo.callback(shutil.rmtree, FOLDER)
    undo.callback(shutil.rmtree, jvm.LOG_FOLDER, ignore_errors=True)
    (FOLDER / "zoo.cfg").write_text(ZOO_CFG.format(folder=FOLDER, port=port))
    if not ASSERTED.exists():
        ASSERTED.touch()
        undo.callback(ASSERTED.unlink)
    return Path(jvm.write_argument_file(settings))


def start_unit(undo: ExitStack) -> Callable[[], bool]:
    """Start the unit without those that it wants, which need an instance's settings. The result says whether it still runs."""
    subprocess.run(["systemctl", "daemon-reload"], check=True)
    undo.callback(subprocess.run, ["systemctl", "stop", UNIT], check=False)
    subprocess.run(["systemctl", "start", "--job-mode=ignore-requirements", UNIT], check=False)
    return lambda: subprocess.run(["systemctl", "--quiet", "is-active", UNIT], check=False).returncode == 0


def start_process(arguments: Path, undo: ExitStack) -> Callable[[], bool]:
    """The same for a builder without a running systemd."""
    Path(jvm.LOG_FOLDER).mkdir(exist_ok=True)
    shutil.chown(jvm.LOG_FOLDER, USER, USER)
    command = ["/usr/bin/java", f"@{arguments}"]
    server = undo.enter_context(subprocess.Popen(command, user=USER, group=USER, extra_groups=[], cwd=jvm.LOG_FOLDER))
    undo.callback(server.kill)
    return lambda: server.poll() is None


def listens(port: int) -> bool:
    with socket.socket() as probe:
        return probe.connect_ex(("127.0.0.1", port)) == 0


def write_and_read(port: int) -> None:
    client = KazooClient(f"127.0.0.1:{port}", timeout=40)
    try:
        client.start(SECONDS)
        client.create_async("/proof", b"written").get(timeout=SECONDS)
        data, _ = client.get_async("/proof").get(timeout=SECONDS)
    finally:
        client.stop()
        client.close()
    if data != b"written":
        sys.exit(f"the server answered {data!r} instead of what was written")


if __name__ == "__main__":
    main()
