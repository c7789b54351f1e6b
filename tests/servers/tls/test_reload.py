"""A server that missed a renewed certificate loads it after the next whole turn."""

import os
from pathlib import Path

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
