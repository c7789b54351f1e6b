"""A kazoo client that does not wait for a dead host. Copy this file into your program. It needs Linux."""

import socket
from typing import Any

from kazoo.client import KazooClient
from kazoo.handlers.threading import SequentialThreadingHandler


class Impatient(SequentialThreadingHandler):
    """Its connections end if the server's host acknowledges nothing for 2 seconds."""

    def create_connection(self, *args: Any, **kwargs: Any) -> Any:
        connection = super().create_connection(*args, **kwargs | {"timeout": 0.5})
        connection.setsockopt(socket.SOL_SOCKET, socket.SO_KEEPALIVE, 1)
        for option, value in (socket.TCP_KEEPIDLE, 1), (socket.TCP_KEEPINTVL, 1), (socket.TCP_USER_TIMEOUT, 2000):
            connection.setsockopt(socket.IPPROTO_TCP, option, value)
        return connection


def create_client(hosts: str) -> KazooClient:
    return KazooClient(hosts, timeout=30, handler=Impatient(), connection_retry={"max_tries": -1, "max_delay": 0.2})
