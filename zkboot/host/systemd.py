"""Notifies systemd, if systemd runs zkboot. Each notification is one datagram to $NOTIFY_SOCKET, see sd_notify(3)."""

import contextlib
import os
import socket


def extend_start_timeout(seconds: float) -> None:
    """Let this unit's start take `seconds` more from now, whatever its TimeoutStartSec is. Without systemd, nothing happens."""
    path = os.environ.get("NOTIFY_SOCKET", "")
    if not path:
        return
    address = "\0" + path[1:] if path.startswith("@") else path
    with contextlib.suppress(OSError), socket.socket(socket.AF_UNIX, socket.SOCK_DGRAM) as notify_socket:
        notify_socket.sendto(f"EXTEND_TIMEOUT_USEC={seconds * 1e6:.0f}".encode(), address)
