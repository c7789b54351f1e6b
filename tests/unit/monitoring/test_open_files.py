"""The warning of too many open files, from the /proc of a real process."""

import socket
import subprocess
import sys
from contextlib import ExitStack

import pytest

from zkboot.monitoring.open_files import describe_shortage_of_process

# Accepts connections under a limit of 50 files, and confirms each with one byte.
SERVER = """
import resource, socket, sys
resource.setrlimit(resource.RLIMIT_NOFILE, (50, 60))
is_dual = sys.argv[1] == "both"
listener = socket.socket(socket.AF_INET6 if is_dual else socket.AF_INET)
listener.bind(("::ffff:127.0.0.1" if is_dual else "127.0.0.1", 0))
listener.listen()
print(listener.getsockname()[1], flush=True)
connections = []
while True:
    connections.append(listener.accept()[0])
    connections[-1].send(b"+")
"""


@pytest.mark.parametrize("families", ["IPv4", "both"])
def test_the_warning_begins_near_the_limit_and_names_the_busiest_address(families):
    with ExitStack() as stack:
        server = stack.enter_context(subprocess.Popen([sys.executable, "-c", SERVER, families], stdout=subprocess.PIPE))
        stack.callback(server.kill)
        port = int(server.stdout.readline())

        def connect(source, count):
            for _ in range(count):
                assert stack.enter_context(socket.create_connection(("127.0.0.1", port), 30, (source, 0))).recv(1)

        connect("127.0.3.9", 10)
        connect("127.0.4.7", 20)
        assert describe_shortage_of_process(server.pid) == ""
        connect("127.0.4.7", 10)
        warning = describe_shortage_of_process(server.pid)
        assert "open files of at most 50" in warning and "most connections is 127.0.4.7, with 30;" in warning
