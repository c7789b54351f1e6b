"""`zkboot import` takes what GNU tar packs with the command in docs/coming-from.md, wherever a server has its folders."""

import re
import shlex
import subprocess
from pathlib import Path
from typing import NamedTuple

import pytest

from tests.lab.zk_data import write_log, write_snapshot
from zkboot.errors import ZkbootError
from zkboot.migrate import import_files

PAGE = Path(__file__).parents[3] / "docs/coming-from.md"


class Folders(NamedTuple):
    """`change` is a shell command that runs after the server has written into `data` and `logs`."""

    logs: str = "data"
    change: str = "true"
    unused_logs: tuple[str, ...] = ()


FOLDERS = {
    "one folder, named twice": Folders(),
    "a dataLogDir beside the dataDir": Folders("logs"),
    "a dataLogDir inside the dataDir": Folders("data/logs"),
    "the dataDir is a link": Folders(change="mv data disk && ln -s disk data"),
    "version-2 is a link": Folders(change="mv data/version-2 disk && ln -s ../disk data/version-2"),
    "the dataLogDir is a link out of the dataDir": Folders("data/logs", "mv data/logs disk && ln -s ../disk data/logs"),
    "the dataLogDir is a link to the dataDir": Folders(
        "logs", "mv logs/version-2/* data/version-2 && rm -r logs && ln -s data logs"
    ),
    "a log is a link": Folders(change="mv data/version-2/log.4 moved && ln -s ../../moved data/version-2/log.4"),
    "a copy with hard links": Folders(change="cp -al data/version-2 data/a-copy && cp -al data/version-2 data/z-copy"),
    "a log from before the dataLogDir": Folders("logs", "cp logs/version-2/log.4 data/version-2/log.1", ("log.1",)),
}


def pack_and_extract(root: Path, command: list[str]) -> import_files.ImportFolders:
    subprocess.run(command, cwd=root, check=True, capture_output=True)
    return import_files.locate_or_extract_files(f"{root}/old.tar.gz", None, f"{root}/extracted")


def write_data(root: Path, folders: Folders) -> dict[str, bytes]:
    written = [write_snapshot(root / "data/version-2", 5), write_log(root / folders.logs / "version-2", range(4, 9))]
    content = {file.name: file.read_bytes() for file in written}
    subprocess.run(folders.change, shell=True, cwd=root, check=True)
    return content


@pytest.mark.parametrize("below", ["version-2", ""], ids=["as on the page", "the whole folders"])
@pytest.mark.parametrize("name", FOLDERS)
def test_the_pages_tarball_is_taken(tmp_path: Path, name: str, below: str) -> None:
    folders = FOLDERS[name]
    content = write_data(tmp_path, folders)
    (line,) = re.findall(r"^ *(tar .*) /var/lib/zookeeper/version-2$", PAGE.read_text(), re.MULTILINE)
    found = pack_and_extract(tmp_path, [*shlex.split(line), *(str(tmp_path / one / below) for one in ("data", folders.logs))])
    assert {file.name: file.read_bytes() for file in Path(found.log_dir).iterdir()} == content
    assert tuple(Path(log).name for log in found.unused_logs) == folders.unused_logs


@pytest.mark.parametrize(
    "name", ["the dataDir is a link", "version-2 is a link", "the dataLogDir is a link out of the dataDir", "a log is a link"]
)
def test_a_tarball_with_only_the_link_is_refused_with_the_cure(tmp_path: Path, name: str) -> None:
    write_data(tmp_path, FOLDERS[name])
    with pytest.raises(ZkbootError, match="pack with `tar czhf`, which follows links"):
        pack_and_extract(tmp_path, ["tar", "czf", "old.tar.gz", "data"])
