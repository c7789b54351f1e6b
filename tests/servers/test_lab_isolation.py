"""Tests and labs reach no other host, also if the user is not root. Only downloads do."""

import os
import socket
import subprocess
import sys

import pytest

from tests.lab.isolation import HELPER_VARIABLE, is_isolated, run_ip_commands
from tests.lab.machines import CHECKOUT

pytestmark = pytest.mark.skipif(not is_isolated(), reason="SKIPPED, NOT PROVED: this user may not make a network namespace")

NOBODY = 65534
LAB = """
import ctypes, encodings.idna, os, socket, sys
from tests.lab import isolation

user, port = map(int, sys.argv[1:])
os.chdir("/")
os.setuid(user)
ctypes.CDLL(None).prctl(4, 1, 0, 0, 0)  # PR_SET_DUMPABLE, as after a login
isolation.isolate()
assert os.getuid() == user
print("lab", socket.socket().connect_ex(("127.0.0.1", port)) == 0)
print("download", isolation.download(["bash", "-c", f": </dev/tcp/127.0.0.1/{port}"]).returncode == 0)
"""


def test_the_tests_have_no_route_to_another_host() -> None:
    assert run_ip_commands("route list") == ""


@pytest.mark.parametrize("user", sorted({os.getuid(), os.getuid() or NOBODY}))
def test_only_a_download_reaches_the_network_in_which_a_lab_began(user: int) -> None:
    environment = {name: value for name, value in os.environ.items() if name != HELPER_VARIABLE}
    with socket.create_server(("127.0.0.1", 0)) as outside:
        command = [sys.executable, "-c", LAB, str(user), str(outside.getsockname()[1])]
        done = subprocess.run(command, cwd=CHECKOUT, env=environment, capture_output=True, text=True, check=False)
    if "WARNING: no network namespace" in done.stderr:
        pytest.skip(f"SKIPPED, NOT PROVED: {done.stderr}")
    assert done.stdout.splitlines() == ["lab False", "download True"], done.stderr
