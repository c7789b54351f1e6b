"""Older ZooKeeper versions: their jars from Maven Central, and the data directories that their servers write."""

import os
import shutil
import signal
import subprocess
from collections.abc import Callable
from pathlib import Path

import pytest
from kazoo.client import KazooClient

from tests.lab import isolation
from tests.lab.cache import CACHE_DIR
from tests.lab.servers import TIMEOUT_SECONDS, new_address
from tests.lab.settings import SMALL_JVM_FLAGS, zookeeper_home

PLUGIN = "org.apache.maven.plugins:maven-dependency-plugin:3.6.1:copy-dependencies"
POM = """\
<project xmlns="http://maven.apache.org/POM/4.0.0">
  <modelVersion>4.0.0</modelVersion>
  <groupId>zkboot</groupId><artifactId>older</artifactId><version>1</version><packaging>pom</packaging>
  <dependencies>
    <dependency>
      <groupId>org.apache.zookeeper</groupId><artifactId>zookeeper</artifactId><version>{version}</version>
    </dependency>
  </dependencies>
</project>
"""
PROVIDED_JARS = ("metrics-core", "snappy-java")  # a server of 3.6 or newer needs them, and Maven leaves them out
ZOO_CFG = "dataDir={data}\nclientPort=2181\nclientPortAddress={address}\ntickTime=500\nadmin.enableServer=false\n"


def fetch_jars(version: str) -> Path:
    """Return the folder with the jars of a version. They are fetched once, into the cache."""
    folder = CACHE_DIR / f"older-{version}"
    if not (folder / "lib").is_dir():
        if shutil.which("mvn") is None:
            pytest.skip(f"SKIPPED, NOT PROVED: Maven, which fetches ZooKeeper {version}, is not on this machine")
        folder.mkdir(parents=True, exist_ok=True)
        (folder / "pom.xml").write_text(POM.format(version=version))
        options = [f"-Dmaven.repo.local={CACHE_DIR / 'maven'}", "-DincludeScope=runtime", f"-DoutputDirectory={folder / 'new'}"]
        done = isolation.download(["mvn", "-q", "-B", "-f", str(folder / "pom.xml"), *options, PLUGIN])
        assert done.returncode == 0, done
        (folder / "new").rename(folder / "lib")
    return folder / "lib"


def make_data_dir(
    lib: Path, folder: Path, fill: Callable[[KazooClient], None], snap_count: int = 100_000, more: str = "", myid: int = 1
) -> Path:
    """Return the dataDir of a single server that was killed after `fill`. `lib` is the folder with its jars.

    `more` are further lines of zoo.cfg, which may name `{address}`.
    """
    address, data = new_address(), folder / "data"
    data.mkdir(parents=True)
    (data / "myid").write_text(str(myid))
    (folder / "zoo.cfg").write_text((ZOO_CFG + more).format(data=data, address=address))
    flags = (*SMALL_JVM_FLAGS, f"-Dzookeeper.snapCount={snap_count}", "-Dzookeeper.preAllocSize=64")
    provided = [str(jar) for name in PROVIDED_JARS for jar in (zookeeper_home() / "lib").glob(f"{name}-*.jar")]
    command = ["java", *flags, "-cp", ":".join([f"{lib}/*", *provided]), "org.apache.zookeeper.server.quorum.QuorumPeerMain"]
    with open(folder / "log", "w") as log:
        server = subprocess.Popen([*command, str(folder / "zoo.cfg")], stdout=log, stderr=subprocess.STDOUT)
    try:
        client = KazooClient(f"{address}:2181")
        client.start(TIMEOUT_SECONDS)
        fill(client)
        os.kill(server.pid, signal.SIGKILL)
        client.stop()
        client.close()
    finally:
        server.kill()
        server.wait()
    return data
