"""Clients that connect as the manual says."""

import os
import subprocess
from pathlib import Path

from kazoo.exceptions import KazooException
from kazoo.handlers.threading import KazooTimeoutError

from tests.lab import ensemble
from tests.lab.group import Group
from tests.lab.laptop import CLUSTER
from tests.lab.manual import code_blocks
from tests.lab.scenario_helpers import LONG_TIMEOUT_SECONDS
from tests.lab.settings import zookeeper_home

STORE_PASSWORD = "of-the-stores"


def read_secret(zk: Group, name: str) -> str:
    return zk.region.client("ssm").get_parameter(Name=f"/zkboot/{CLUSTER}/{name}", WithDecryption=True)["Parameter"]["Value"]


def fetch_client_options(zk: Group, name: str) -> dict[str, object]:
    """Return the options of a client that uses the certificate file that this SSM parameter holds now."""
    text = read_secret(zk, name)
    (file := zk.region.path / f"{hash(text)}.pem").write_text(text)
    return {"use_ssl": True, "ca": str(file), "certfile": str(file), "keyfile": str(file)}


def can_connect(zk: Group, options: dict[str, object], address: str = "") -> bool:
    try:
        with ensemble.client(address or zk.living[0].address, 3, **options) as client:
            return bool(client.exists("/"))
    except (KazooException, KazooTimeoutError):
        return False


def run_java_client(zk: Group, options: dict[str, object], *lines: str) -> str:
    """Run ZooKeeper's own client with the flags that docs/client-certificates.md names, and return its output."""
    flags = ["client.secure=true", "clientCnxnSocket=org.apache.zookeeper.ClientCnxnSocketNetty"]
    for store in ("keyStore", "trustStore"):
        flags += [f"ssl.{store}.location={options.get(store) or options['certfile']}"]
        flags += [f"ssl.{store}.password={STORE_PASSWORD}"] * (store in options)
    java = ["java", "-XX:TieredStopAtLevel=1", "-cp", f"{zookeeper_home()}/lib/*", *(f"-Dzookeeper.{flag}" for flag in flags)]
    command, stdin_text = (
        [*java, "org.apache.zookeeper.ZooKeeperMain", "-server", zk.living[0].address],
        "\n".join([*lines, "quit\n"]),
    )
    ended = subprocess.run(command, input=stdin_text, capture_output=True, text=True, timeout=LONG_TIMEOUT_SECONDS, check=False)
    return ended.stdout + ended.stderr


def find_manual_block(page: str, holding: str) -> str:
    """Return the code block of the manual's page that contains the text `holding`."""
    blocks = code_blocks((Path(__file__).parents[3] / "docs" / page).read_text())
    (block,) = (block for block in blocks if holding in block)
    return block


def run_manual_block(page: str, holding: str, folder: Path) -> None:
    """Run the block of commands that has this text."""
    run_shell_commands(find_manual_block(page, holding), folder)


def run_shell_commands(commands: str, folder: Path) -> None:
    """Run commands without a terminal. Each question gets the password as its answer."""
    environment, answers = os.environ | {"STORE_PASSWORD": STORE_PASSWORD}, f"{STORE_PASSWORD}\n".encode() * 3
    subprocess.run(["sh", "-ec", commands], cwd=folder, env=environment, input=answers, check=True, start_new_session=True)
