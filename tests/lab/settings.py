"""A lab machine's zkboot.toml: the production defaults, except for settings that make the lab faster."""

import os
from collections.abc import Mapping
from pathlib import Path
from typing import Any
from xml.etree import ElementTree

from tests.lab.cache import CACHE_DIR
from zkboot.settings.keys import Zookeeper

POM = Path(__file__).parents[2] / "packer/zookeeper/pom.xml"

# Settings that make the lab faster than production. The demo and the figures mention them.
FAST_SETTINGS = {
    "zookeeper": {"tick_time": 300},  # milliseconds; 2000 in production
    "timing": {
        "recover_interval": 8,
        "report_interval": 2,
        "consistency": 3,
        "turn_pause": 0.5,
        "canary": 1,
        "start_limit": 20,
        "bootstrap_timeout": 300,
    },
}
# Without TLS a server starts in half the time, so a group has it only with these settings.
WITH_TLS = {"zookeeper": {"tls": Zookeeper().tls}}
# For a scenario in which zkboot recovers by itself although writes may be lost, or in which another rule must prevent that.
ALLOW_LOSS = {"ensemble": {"require_lossless": False}}
# For a scenario about the choice that is left to an operator, and for one about what a backup alone holds.
NO_AUTO_RESTORE = {"ensemble": {"auto_restore": 0, "require_lossless": False}}
NO_STREAM = {"backup": {"stream": "off"}}
# For a scenario that an extra election or an abandoned server start would change. Both can happen on a busy machine.
LONG_TIMEOUTS = {"zookeeper": {"sync_limit": 20}, "timing": {"start_limit": 120, "ask_timeout": 5}}
# None of them is ZooKeeper's default.
CUSTOM_PORTS = {"client_port": 12181, "quorum_port": 12888, "election_port": 13888}
SMALL_JVM_FLAGS = (
    "-XX:+UseSerialGC",
    "-XX:TieredStopAtLevel=1",
    "-XX:CICompilerCount=1",
    "-XX:CompileThresholdScaling=5",  # most servers of a test end before the compilation of their start-up code has paid off
    "-XX:-UsePerfData",
)


def zookeeper_home() -> Path:
    """Return the folder of ZooKeeper. Raises FileNotFoundError with the command to run if there is none."""
    version = ElementTree.parse(POM).findtext("{http://maven.apache.org/POM/4.0.0}version")
    home = Path(os.environ.get("ZOOKEEPER_HOME") or CACHE_DIR / f"zookeeper-{version}")
    if not any(home.glob("lib/zookeeper-[0-9]*.jar")):
        raise FileNotFoundError(f"no ZooKeeper in {home}: run `make zookeeper`, or set ZOOKEEPER_HOME")
    return home


def small_server_settings() -> dict[str, Any]:
    """Return settings for a ZooKeeper server that starts quickly and needs little memory."""
    archive = zookeeper_home() / "zookeeper.jsa"
    return {
        "heap": "128m",
        "jvm_flags": SMALL_JVM_FLAGS,
        "shared_archive": str(archive) if archive.exists() else "",
        "extra": {"admin.enableServer": False},  # the tests do not need it, and it takes a tenth of a server's start
    }


def machine_settings(cluster: str, aws: Mapping[str, Any], root: Path, changes: Mapping[str, Any]) -> dict[str, Any]:
    """Return all settings of one machine. `changes` replace the lab's own, table by table."""
    tables: dict[str, Any] = {
        "cluster": cluster,
        "aws": dict(aws),
        "node": {
            "conf_dir": str(root / "etc/zookeeper"),
            "data_dir": str(root / "vol/data"),
            "state_dir": str(root / "var/zkboot"),
            "run_dir": str(root / "run/zkboot"),
            "volume": str(root / "vol"),
            "service": "process",
            "zookeeper_home": str(zookeeper_home()),
        },
        "zookeeper": {**FAST_SETTINGS["zookeeper"], **small_server_settings(), "tls": "off"},
        "timing": dict(FAST_SETTINGS["timing"]),
    }
    return deep_merge(tables, changes)


def deep_merge(tables: Mapping[str, Any], changes: Mapping[str, Any]) -> dict[str, Any]:
    result = dict(tables)
    for key, value in changes.items():
        result[key] = deep_merge(result.get(key, {}), value) if isinstance(value, Mapping) else value
    return result
