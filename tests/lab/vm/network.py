"""What a VPC gives a machine that has its own kernel: a network card, DHCP, DNS, the time, and AWS under its own names."""

import socket
import socketserver
import ssl
import struct
import subprocess
import threading
import time
from collections.abc import Iterator, Mapping, Sequence
from contextlib import contextmanager
from pathlib import Path
from typing import BinaryIO

from werkzeug.serving import make_server

from tests.lab.full.egress_proxy import SERVICES, serve_aws_hostnames
from tests.lab.full.network import Bridge
from tests.lab.gateway import Gateway, QuietHandler
from tests.lab.isolation import run_ip_commands
from tests.lab.network import RunningInit
from tests.lab.region import REGION
from zkboot.tls import authority

ROUTER = f"{Bridge.PREFIX}.0.2"
TIME_SERVICE = "169.254.169.123"
NTP_EPOCH = -2_208_988_800  # the year 1900
DAY_SECONDS = 86400
KILL_ON_EOF_SCRIPT = 'exec 3<&0; { read -r ended <&3; kill -KILL 0; } & exec "$@"'


class Taps(Bridge):
    """The region's bridge with a tap device for each machine. A device is silent while no emulator has it open."""

    def add(self, address: str) -> None:
        run_ip_commands(f"tuntap add {tap_name(address)} mode tap", f"link set {tap_name(address)} master lab up")

    def plug(self, init: RunningInit, address: str) -> None:
        """Do nothing: the emulator opens the device."""

    def unplug(self, init: int, address: str) -> None:
        """Do nothing: the emulator's end closes the device."""


def tap_name(address: str) -> str:
    return f"tap{socket.inet_aton(address).hex()}"


def hardware_address(address: str) -> str:
    return f"02:00:{socket.inet_aton(address).hex(':')}"


def start_tied_to_stdin(
    command: Sequence[str], folder: Path, log: BinaryIO, env: Mapping[str, str] | None = None
) -> "subprocess.Popen[bytes]":
    """Start a program that is killed when its standard input closes: at the latest when this process ends."""
    wrapped = ["sh", "-c", KILL_ON_EOF_SCRIPT, "sh", *command]
    return subprocess.Popen(wrapped, cwd=folder, env=env, stdin=subprocess.PIPE, stdout=log, stderr=log, start_new_session=True)


@contextmanager
def dhcp_and_dns(leases: Path) -> Iterator[None]:
    """Run dnsmasq(8). Each file in `leases` names a machine: HARDWARE_ADDRESS,ADDRESS,HOSTNAME. DNS knows only AWS's names."""
    leases.mkdir()
    command = ["dnsmasq", "--no-daemon", "--conf-file=/dev/null", "--interface=lab"]
    command += ["--no-resolv", "--no-hosts", "--local=/#/", f"--address=/amazonaws.com/{ROUTER}"]
    command += [f"--dhcp-range={ROUTER},static,1h", f"--dhcp-hostsdir={leases}", "--dhcp-authoritative", "--leasefile-ro"]
    with open(leases.with_name("dnsmasq.log"), "ab") as log, start_tied_to_stdin(command, leases, log):
        yield


@contextmanager
def time_service() -> Iterator[None]:
    """Answer as an NTP server of stratum 1 (RFC 5905, figure 8)."""

    class Handler(socketserver.DatagramRequestHandler):
        def handle(self) -> None:
            poll, sent = struct.unpack("!2xb37xQ", self.rfile.read(48))
            now = int((time.time() - NTP_EPOCH) * (1 << 32))
            self.wfile.write(struct.pack("!BBbb8x4s4Q", 4 << 3 | 4, 1, poll, -20, b"LOCL", now, sent, now, now))

    run_ip_commands(f"address add {TIME_SERVICE}/32 dev lab")
    with _serve_in_background(socketserver.UDPServer((TIME_SERVICE, 123), Handler)):
        yield


@contextmanager
def serve_aws_over_tls(gateway: Gateway, bucket: str, folder: Path) -> Iterator[str]:
    """Serve the region's AWS with TLS, and yield the certificate of its CA."""
    names = ["route53.amazonaws.com", *(f"{service}.{REGION}.amazonaws.com" for service in (*SERVICES, f"{bucket}.s3"))]
    signer = authority.create_ca("clients", "lab", time.time() - DAY_SECONDS)
    (folder / "aws.pem").write_text(authority.issue_certificate(signer, "aws", names, time.time() - DAY_SECONDS, 30).pem)
    tls = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    tls.load_cert_chain(folder / "aws.pem")
    server = make_server(ROUTER, 443, serve_aws_hostnames(gateway), threaded=True, request_handler=QuietHandler, ssl_context=tls)
    # A handshake that a power cut interrupts must not block the thread that accepts connections.
    server.socket.do_handshake_on_connect = False  # type: ignore[attr-defined]
    with _serve_in_background(server):
        yield signer.certificate_pem


@contextmanager
def _serve_in_background(server: socketserver.BaseServer) -> Iterator[None]:
    with server:
        threading.Thread(target=server.serve_forever, daemon=True).start()
        try:
            yield
        finally:
            server.shutdown()
