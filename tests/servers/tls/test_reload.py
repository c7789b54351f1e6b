"""A server that missed a renewed certificate loads it after the next check."""

import os
from pathlib import Path

import pytest

from zkboot.model import TlsStage
from zkboot.zookeeper.config import tls_files
from zkboot.zookeeper.config.tls_files import PemFiles, TlsState


def test_a_certificate_that_stays_the_same_gets_a_new_time(tmp_path: Path) -> None:
    held, contents = TlsState(TlsStage.TLS_ONLY, 1.0), PemFiles("node", "members", "everybody")
    tls_files.write_files(str(tmp_path), held, contents)
    certificate = Path(tls_files.folder_path(str(tmp_path))) / "node.pem"
    os.utime(certificate, (0, 0))
    tls_files.write_files(str(tmp_path), held, contents)
    assert certificate.read_text() == "node" and certificate.stat().st_mtime > 0


@pytest.mark.parametrize("trust_store", ("members.pem", "everybody.pem"))
@pytest.mark.parametrize(("seconds_later", "is_reloaded"), ((0, True), (1, True), (60, False)))
def test_only_files_that_were_written_together_are_loaded_again(
    tmp_path: Path, trust_store: str, seconds_later: int, is_reloaded: bool
) -> None:
    tls_files.write_files(str(tmp_path), TlsState(TlsStage.TLS_ONLY, 1.0), PemFiles("node", "members", "everybody"))
    folder = Path(tls_files.folder_path(str(tmp_path)))
    times = {trust_store: 1000, "node.pem": 1000 + seconds_later}
    for file in folder.iterdir():
        os.utime(file, (0, times.get(file.name, 0)))
    tls_files.reload_if_written_together(str(tmp_path))
    touched = [file.name for file in folder.iterdir() if file.stat().st_mtime != times.get(file.name, 0)]
    assert touched == (["node.pem"] if is_reloaded else [])
