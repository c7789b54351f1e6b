"""HAProxy in place of the Network Load Balancer, with the health check of terraform/load_balancer.tf.

It is less kind than AWS: it sends nobody to unhealthy targets if all are unhealthy, and the lab's instance refresh does not wait
until a new target is healthy. Servers see its address, not the client's.
"""

import re
import socket
import subprocess
import threading
from collections.abc import Callable, Iterator, Set
from contextlib import contextmanager, suppress
from pathlib import Path

from tests.apps.program import built, free_port
from tests.lab.ensemble import CLIENT_PORT
from tests.lab.machines import CHECKOUT

ADDRESSES = ("127.0.0.11", "127.0.0.12", "127.0.0.13")  # one for each zone
SETTINGS = """\
global
    maxconn 100
    stats socket 127.0.0.1:{admin} level admin
listen members
    bind {listeners}
    balance random
    retries 0
    # With AWS the client itself sees that a dead host does not answer. go-zookeeper gives up after a second.
    timeout connect 1s
    timeout client 350s
    timeout server 350s
"""


def health_check() -> str:
    given = dict(re.findall(r"(\w+) += (\d+)\n", (CHECKOUT / "terraform/load_balancer.tf").read_text()))
    return "check inter {interval}s rise {healthy_threshold} fall {unhealthy_threshold}".format(**given)


@contextmanager
def load_balancer(folder: Path, in_service: Callable[[], Set[str]]) -> Iterator[str]:
    """Yield the connect string of the fixed addresses. They lead to the addresses that `in_service` returns."""
    port, admin, over = free_port(), free_port(), threading.Event()
    listeners = ",".join(f"{address}:{port}" for address in ADDRESSES)
    (folder / "haproxy.cfg").write_text(SETTINGS.format(admin=admin, listeners=listeners))

    def tell(address: str, *commands: str) -> None:
        with socket.create_connection(("127.0.0.1", admin)) as connection, connection.makefile() as answer:
            connection.sendall(("; ".join(commands).replace("TARGET", f"members/{address}") + "\n").encode())
            answer.read()

    def follow() -> None:
        targets: Set[str] = set()
        while not over.wait(1):
            with suppress(ConnectionRefusedError):  # it is starting
                now = in_service()
                for address in now - targets:
                    add = f"add server TARGET {address}:{CLIENT_PORT} {health_check()}"
                    tell(address, add, "enable health TARGET", "enable server TARGET", "set server TARGET health down")
                for address in targets - now:
                    tell(address, "disable server TARGET")  # its connections stay
                targets = now

    command = [str(built("haproxy") / "usr/sbin/haproxy"), "-f", "haproxy.cfg"]
    with (folder / "haproxy.log").open("a") as log, subprocess.Popen(command, cwd=folder, stdout=log, stderr=log) as haproxy:
        follower = threading.Thread(target=follow)
        follower.start()
        try:
            yield listeners
        finally:
            over.set()
            follower.join()
            haproxy.kill()
