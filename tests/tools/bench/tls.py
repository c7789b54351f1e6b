"""The cost of TLS: three plain servers with zkboot's own certificates and lines of zoo.cfg, and three servers without TLS."""

import os
import time
from collections.abc import Callable, Mapping
from pathlib import Path
from typing import Any

from tests.lab import ensemble
from tests.tools.bench import hand
from tests.tools.bench.figures import Figure, Figures, Step
from zkboot.model import TlsStage
from zkboot.settings import tls_properties
from zkboot.tls import authority, ca_parameters
from zkboot.zookeeper.config import tls_files
from zkboot.zookeeper.process.jvm import TLS_STARTUP_FLAGS

WRITES = 500  # and as many reads
SESSIONS = 20
AS_IN_PRODUCTION = {"zookeeper": {"jvm_flags": ()}}  # the lab's own flags switch off the compiler that makes encryption fast
KILOBYTE = b"x" * 1024
SERVES = " - broadcast\n"  # the end of a line that a server logs when it begins to serve
WHAT = {
    "3 servers to a quorum": "s",
    "a follower's restart": "s",
    "a write of 1 kB": "ms",
    "a read of 1 kB": "ms",
    f"CPU time for each of the first {SESSIONS} connections": "ms",
    "the leader's memory": "MB",
}


def tls(samples: int, step: Step) -> Figures:
    found: dict[bool, list[tuple[float, ...]]] = {True: [], False: []}
    for _ in range(samples):
        for secure, measured in found.items():
            step(f"three servers {'by TLS' if secure else 'in plain text'}")
            measured.append(measure(secure))
    by_tls, plain = (list(zip(*found[secure], strict=True)) for secure in (True, False))
    for (what, unit), ours, theirs in zip(WHAT.items(), by_tls, plain, strict=True):
        yield Figure(f'{what}, with zookeeper.tls = "on"', unit, ours, theirs, "the same in plain text")


def measure(secure: bool) -> tuple[float, ...]:
    """Return the figures in the order of `WHAT`."""
    with hand.servers(1, 2, 3, changes=AS_IN_PRODUCTION) as three:
        options = certify(three) if secure else {}
        for server in three:
            server.prepare([other.line() for other in three])
        quorum = seconds(lambda: start(*three))
        modes = {server: answer.mode for server in three if (answer := ensemble.query_srvr(server.address))}
        leader, follower = (next(server for server in three if modes[server] == mode) for mode in ("leader", "follower"))
        follower.kill()
        restart = seconds(lambda: start(follower))
        before = cpu(leader)
        for _ in range(SESSIONS):
            with ensemble.client(leader.address, **options):
                pass
        connection = (cpu(leader) - before) / SESSIONS
        with ensemble.client(leader.address, **options) as client:
            client.create("/a")
            for _ in range(WRITES):  # first let the JVM compile the code that runs often
                client.set("/a", KILOBYTE)
            write = seconds(lambda: [client.set("/a", KILOBYTE) for _ in range(WRITES)]) / WRITES
            read = seconds(lambda: [client.get("/a") for _ in range(WRITES)]) / WRITES
        memory = int((folder_of(leader) / "statm").read_text().split()[1]) * os.sysconf("SC_PAGE_SIZE")
        return quorum, restart, 1000 * write, 1000 * read, 1000 * connection, memory / 1e6


def start(*servers: hand.Server) -> None:
    """Start servers and wait until their logs say that they serve.

    Many questions at the client port would cost CPU time: with TLS, much more than the few that zkboot asks.
    """
    logs = [server.folder / "log" for server in servers]
    for server, log in zip(servers, logs, strict=True):
        log.unlink(missing_ok=True)
        server.start()
    hand.wait_for(lambda: all(SERVES in log.read_text() for log in logs))


def certify(servers: list[hand.Server]) -> Mapping[str, Any]:
    """Make the servers' certificates, as nodes do for themselves. Returns the options that a client needs."""
    now = time.time()
    authorities = ca_parameters.create_cluster_cas("bench", now)
    signing, bundle = (
        authorities.choose_signing_ca(ca_parameters.MEMBER_CA_PURPOSE, now),
        ca_parameters.concatenate_ca_certificates(authorities.cas),
    )
    for server in servers:
        conf = conf_of(server)
        signed = authority.issue_certificate(signing, "member", (server.address, "127.0.0.1"), now, 30)
        tls_files.write_files(
            str(conf),
            tls_files.TlsState(TlsStage.TLS_ONLY, signed.expires_at),
            tls_files.PemFiles(signed.pem, signing.certificate_pem, bundle),
        )
        lines = tls_properties.build_properties(TlsStage.TLS_ONLY, tls_files.folder_path(str(conf)), required=False)
        server.zookeeper["jvm_flags"] = (*TLS_STARTUP_FLAGS, *server.zookeeper["jvm_flags"])
        server.more = "".join(f"{key}={value}\n" for key, value in lines.items())
    file = servers[0].folder.parent / "client.pem"
    file.write_text(ca_parameters.issue_client_bundle(authorities, now))
    return {"use_ssl": True, "ca": str(file), "certfile": str(file), "keyfile": str(file)}


def conf_of(server: hand.Server) -> Path:
    """Return the folder for the server's certificate. It is beside the folder that `prepare` empties."""
    return server.folder.parent / f"{server.number}-conf"


def seconds(work: Callable[[], object]) -> float:
    began = time.monotonic()
    work()
    return time.monotonic() - began


def cpu(server: hand.Server) -> float:
    """Return the CPU seconds of the server's process, of its own and in the kernel (proc(5))."""
    fields = (folder_of(server) / "stat").read_text().rpartition(")")[2].split()
    return (int(fields[11]) + int(fields[12])) / os.sysconf("SC_CLK_TCK")


def folder_of(server: hand.Server) -> Path:
    assert server.process is not None
    return Path(f"/proc/{server.process.pid}")
