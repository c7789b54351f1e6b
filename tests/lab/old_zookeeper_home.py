"""A ZooKeeper home as older images had it: the old jars of ZooKeeper beside today's libraries."""

import hashlib
import shutil
from pathlib import Path

from tests.lab.cache import CACHE_DIR
from tests.lab.errors import NotPossibleHere
from tests.lab.isolation import download
from tests.lab.settings import zookeeper_home

VERSION = "3.9.5"
JAR_SHA256 = {
    "zookeeper": "936d025db1a85f085edea25048c3f5b3de5fc29329c371a10925e3b78b0b38a0",
    "zookeeper-jute": "abcbc7f9d6c493daa118da6fa3061a201e2c521217526e8535adfb56b629e52a",
}


def make_old_zookeeper_home(folder: Path) -> Path:
    """Make `folder` a new ZooKeeper home and return it.

    Maven fetches the jars once. Raises NotPossibleHere if Maven cannot do this.
    """
    current_home = zookeeper_home()
    shutil.copytree(current_home / "conf", folder / "conf")
    (folder / "lib").mkdir()
    replaced = {*current_home.glob("lib/zookeeper-[0-9]*.jar"), *current_home.glob("lib/zookeeper-jute-*.jar")}
    for jar in {*current_home.glob("lib/*.jar"), *map(_fetch_jar, JAR_SHA256)} - replaced:
        (folder / "lib" / jar.name).symlink_to(jar)
    return folder


def _fetch_jar(name: str) -> Path:
    repository = CACHE_DIR / "maven"
    jar = repository / f"org/apache/zookeeper/{name}/{VERSION}/{name}-{VERSION}.jar"
    if not jar.exists():
        if shutil.which("mvn") is None:
            raise NotPossibleHere(f"Maven fetches ZooKeeper {VERSION}, and there is no mvn on the PATH")
        artifact = [f"-Dartifact=org.apache.zookeeper:{name}:{VERSION}", "-Dtransitive=false"]
        plugin = "org.apache.maven.plugins:maven-dependency-plugin:3.6.1:get"
        done = download(["mvn", "--quiet", "--batch-mode", f"-Dmaven.repo.local={repository}", *artifact, plugin])
        assert done.returncode == 0, done.stdout + done.stderr
    assert hashlib.sha256(jar.read_bytes()).hexdigest() == JAR_SHA256[name], f"{jar} is not the one that is pinned: remove it"
    return jar
