"""A server that missed a renewed certificate loads it after the next whole turn."""

import os
from pathlib import Path

from zkboot.model import TlsStage
from zkboot.zookeeper import tls_folder
from zkboot.zookeeper.tls_folder import Contents, Held


def test_a_certificate_that_stays_the_same_gets_a_new_time(tmp_path: Path) -> None:
    held, contents = Held(TlsStage.TLS_ONLY, 1.0), Contents("node", "members", "everybody")
    tls_folder.write(str(tmp_path), held, contents)
    certificate = Path(tls_folder.place(str(tmp_path))) / "node.pem"
    os.utime(certificate, (0, 0))
    tls_folder.write(str(tmp_path), held, contents)
    assert certificate.read_text() == "node" and certificate.stat().st_mtime > 0
