"""A server that crashes again and again does not fill its disk with the JVM's reports."""

import subprocess
from pathlib import Path

import pytest

from tests.lab.settings import zookeeper_home
from zkboot.settings.keys import Aws, Node, Settings
from zkboot.settings.sizing import MIB
from zkboot.zookeeper.process import jvm

CRASH_AT_THE_START = ("-XX:+UnlockDiagnosticVMOptions", "-XX:AbortVMOnException=java.lang.ClassNotFoundException", "NoSuchClass")


@pytest.mark.parametrize(("service", "reports"), [("systemd", ["hs_err.log"]), ("process", [])])
def test_crashes_leave_at_most_one_report_and_no_core_file(tmp_path: Path, service: str, reports: list[str]) -> None:
    settings = Settings("test", Aws("bucket"), Node(service=service, zookeeper_home=str(zookeeper_home())))
    arguments = jvm.build_arguments(settings, 256 * MIB)
    flags = [argument.replace(jvm.LOG_FOLDER, str(tmp_path)) for argument in arguments if argument.startswith("-X")]
    for _ in range(2):
        crashed = subprocess.run(["java", *flags, *CRASH_AT_THE_START], cwd=tmp_path, capture_output=True, text=True, check=False)
        assert "A fatal error has been detected" in crashed.stdout
        assert crashed.returncode > 0, "only a signal, such as that of abort(), makes the kernel write a core file"
    assert [file.name for file in tmp_path.iterdir() if not file.name.startswith("gc.log")] == reports
