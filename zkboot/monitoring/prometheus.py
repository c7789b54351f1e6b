"""Serves this instance's metrics to Prometheus, on one page: zkboot's metrics of the last minute, and all of ZooKeeper's own.

The page is served at zookeeper.metrics_port even while ZooKeeper is down, so that Prometheus learns that zkboot has halted. Its
format is version 0.0.4 of "Exposition formats" in Prometheus's documentation.

    python -m zkboot.monitoring.prometheus     zkboot-metrics.service runs this command
"""

import http.client
import json
import re
import socket
from collections.abc import Iterator
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer

from zkboot import files
from zkboot.errors import SettingsError
from zkboot.host import clock
from zkboot.monitoring import figures
from zkboot.monitoring.metrics import METRICS
from zkboot.settings import metrics_properties
from zkboot.settings.keys import Settings
from zkboot.settings.loading import load
from zkboot.zookeeper.protocol.four_letter_words import ResponseBuffer

UNITS = {"Seconds": "_seconds", "Milliseconds": "_milliseconds", "Percent": "_percent"}
WRITTEN = "zkboot_figures_timestamp_seconds"
OLD = 5  # older metrics are not served, because they could wrongly say that all is well
TIMEOUT = 5.0  # for scraping ZooKeeper, and for each client


def name_of(metric: str) -> str:
    """Return Prometheus's name of a metric, such as zkboot_backup_age_seconds for BackupAge."""
    words = re.sub("([A-Z])", "_\\1", metric).lower()
    return f"zkboot{words}{UNITS.get(METRICS[metric].unit, '')}"


def page(settings: Settings) -> str:
    """Return zkboot's metrics followed by ZooKeeper's. A part that cannot be read is left out."""
    return "".join(_own(settings)) + _of_server(metrics_properties.own_port(settings.zookeeper.metrics_port))


def _own(settings: Settings) -> Iterator[str]:
    try:
        told = json.loads(files.read_text(figures.last(settings)) or "{}")
    except (OSError, ValueError):
        return
    if "_aws" not in told:
        return
    written = told["_aws"]["Timestamp"] / 1000
    yield _gauge(WRITTEN, "when zkboot wrote its metrics, in seconds since 1970", written)
    if clock.NodeClock().now() - written > OLD * settings.timing.recover_interval:
        return
    for metric, about in METRICS.items():
        if metric in told:
            yield _gauge(name_of(metric), about.help, told[metric])


def _gauge(name: str, about: str, value: float) -> str:
    return f"# HELP {name} {about}\n# TYPE {name} gauge\n{name} {value}\n"


def _of_server(port: int) -> str:
    """Return ZooKeeper's own metrics page, or "" if no server runs.

    ZooKeeper has metrics for each top-level znode. If there are very many such znodes, only the first of them are kept.
    """
    connection = http.client.HTTPConnection(metrics_properties.HOST, port, timeout=TIMEOUT)
    try:
        connection.request("GET", "/metrics")
        response = connection.getresponse()
        lines = ResponseBuffer()
        while piece := response.read(1 << 16):
            lines.add_chunk(piece)
        return lines.to_text() if response.status == http.client.OK and not response.length else ""
    except (OSError, http.client.HTTPException):
        return ""
    finally:
        connection.close()


def server(settings: Settings) -> ThreadingHTTPServer:
    """Create the HTTP server for the metrics page, which listens at all addresses of this machine."""

    class Handler(BaseHTTPRequestHandler):
        timeout = TIMEOUT

        def do_GET(self) -> None:
            if self.path.partition("?")[0] != "/metrics":
                self.send_error(404, explain="the metrics are at /metrics")
                return
            body = page(settings).encode()
            self.send_response(200)
            self.send_header("Content-Type", "text/plain; version=0.0.4; charset=utf-8")
            self.send_header("Content-Length", str(len(body)))
            self.end_headers()
            self.wfile.write(body)

        def log_message(self, *_: object) -> None:
            """Log nothing, because each scrape would add a line to the journal."""

    class Server(ThreadingHTTPServer):
        address_family = socket.AF_INET6 if socket.has_dualstack_ipv6() else socket.AF_INET

        def server_bind(self) -> None:
            if self.address_family == socket.AF_INET6:
                self.socket.setsockopt(socket.IPPROTO_IPV6, socket.IPV6_V6ONLY, 0)
            super().server_bind()

    return Server(("", settings.zookeeper.metrics_port), Handler)


def main() -> None:
    try:
        settings = load(None, {})
    except SettingsError as error:
        raise SystemExit(str(error)) from error
    port = settings.zookeeper.metrics_port
    if not port:
        print("no metrics are shown to Prometheus, because zookeeper.metrics_port is 0")
        return
    try:
        page = server(settings)
    except OSError as error:
        raise SystemExit(
            f"zookeeper.metrics_port is {port}, and this port cannot be opened: {error.strerror}. "
            "Choose another port, or stop the program that uses it (`sudo ss -ltnp` names it)"
        ) from error
    page.serve_forever()


if __name__ == "__main__":
    main()
