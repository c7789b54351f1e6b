"""The state of a change of the members after a power cut: on ext4, with a real server's configuration on its own file system."""

import os
import shutil
import subprocess
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path

import pytest

from tests.lab.servers import IDENTITY, PASSWORD, open_machines
from zkboot.model import Reconfiguration
from zkboot.zookeeper.config import dynamic_config, pending_config

TOOLS = ("mkfs.ext4", "mount", "umount")


def run(*command: str | Path) -> None:
    subprocess.run(command, check=True, capture_output=True)


@contextmanager
def mounted(image: Path, folder: Path) -> Iterator[Path]:
    """Mount the file system in this file. Skips the test if this machine cannot mount it."""
    folder.mkdir(parents=True)
    try:
        run("mount", "-o", "loop", image, folder)
    except subprocess.CalledProcessError as error:
        pytest.skip(f"no loop device can be mounted here: {error.stderr.decode().strip()}")
    try:
        yield folder
    finally:
        run("umount", folder)
        folder.rmdir()


@pytest.mark.skipif(os.geteuid() != 0 or not all(map(shutil.which, TOOLS)), reason=f"needs root, and {', '.join(TOOLS)}")
def test_a_power_cut_that_takes_a_commit_back_leaves_the_proposal(tmp_path: Path) -> None:
    """ZooKeeper syncs each file that it writes, but not the folder in which it renames the file.

    The proposal's name is on disk once the next file is synced, but the last names are not. So zkboot's rules for a pending
    configuration also apply here.
    """
    image, copy = tmp_path / "disk", tmp_path / "copy"
    with image.open("wb") as file:
        file.truncate(64 << 20)
    run("mkfs.ext4", "-q", image)
    with mounted(image, tmp_path / "1/conf"), open_machines(tmp_path, 2) as (one, two):
        one.create()
        one.server.write_identity_znode(one.address, PASSWORD, IDENTITY)
        two.follow(one.server.read_configuration_and_identity(one.address).configuration)
        now = one.server.read_configuration_and_identity(one.address).configuration
        grown = one.server.reconfigure(one.address, PASSWORD, Reconfiguration((two.line(),), (), now.version))
        shutil.copyfile(image, copy)
    with mounted(copy, one.conf) as conf:
        assert grown in (dynamic_config.read_committed(str(conf)), pending_config.read_next_file(str(conf)))
