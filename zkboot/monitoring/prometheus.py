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
from zkboot.monitoring import metrics_collector
from zkboot.monitoring.metrics import METRICS
from zkboot.settings import metrics_properties
from zkboot.settings.keys import Settings
from zkboot.settings.loading import load_settings
from zkboot.zookeeper.protocol.four_letter_words import ResponseBuffer

SUFFIX_BY_UNIT = {"Seconds": "_seconds", "Milliseconds": "_milliseconds", "Percent": "_percent"}
TIMESTAMP_METRIC_NAME = "zkboot_figures_timestamp_seconds"
MAX_AGE_RECOVER_INTERVALS = 5  # older metrics are not served, because they could wrongly say that all is well
TIMEOUT_SECONDS = 5.0  # for scraping ZooKeeper, and for each client


def to_prometheus_name(metric: str) -> str:
    """Return Prometheus's name of a metric, such as zkboot_backup_age_seconds for BackupAge."""
    snake_case = re.sub("([A-Z])", "_\\1", metric).lower()
    return f"zkboot{snake_case}{SUFFIX_BY_UNIT.get(METRICS[metric].unit, '')}"


def render_metrics_page(settings: Settings) -> str:
    """Return zkboot's metrics followed by ZooKeeper's. A part that cannot be read is left out."""
    return "".join(_render_zkboot_metrics(settings)) + _scrape_zookeeper_metrics(
        metrics_properties.derive_provider_port(settings.zookeeper.metrics_port)
    )


def _render_zkboot_metrics(settings: Settings) -> Iterator[str]:
    try:
        document = json.loads(files.read_text(metrics_collector.get_latest_metrics_path(settings)) or "{}")
    except (OSError, ValueError):
        return
    if "_aws" not in document:
        return
    written_at = document["_aws"]["Timestamp"] / 1000
    yield _format_gauge(TIMESTAMP_METRIC_NAME, "when zkboot wrote its metrics, in seconds since 1970", written_at)
    if clock.SystemClock().now() - written_at > MAX_AGE_RECOVER_INTERVALS * settings.timing.recover_interval:
        return
    for metric, definition in METRICS.items():
        if metric in document:
            yield _format_gauge(to_prometheus_name(metric), definition.help, document[metric])


def _format_gauge(name: str, help_text: str, value: float) -> str:
    return f"# HELP {name} {help_text}\n# TYPE {name} gauge\n{name} {value}\n"


def _scrape_zookeeper_metrics(port: int) -> str:
    """Return ZooKeeper's own metrics page, or "" if no server runs.

    ZooKeeper has metrics for each top-level znode. If there are very many such znodes, only the first of them are kept.
    """
    connection = http.client.HTTPConnection(metrics_properties.PROVIDER_HOST, port, timeout=TIMEOUT_SECONDS)
    try:
        connection.request("GET", "/metrics")
        response = connection.getresponse()
        lines = ResponseBuffer()
        while chunk := response.read(1 << 16):
            lines.add_chunk(chunk)
        return lines.to_text() if response.status == http.client.OK and not response.length else ""
    except (OSError, http.client.HTTPException):
        return ""
    finally:
        connection.close()


def create_http_server(settings: Settings) -> ThreadingHTTPServer:
    """Create the HTTP server for the metrics page, which listens at all addresses of this machine."""

    class Handler(BaseHTTPRequestHandler):
        timeout = TIMEOUT_SECONDS

        def do_GET(self) -> None:
            if self.path.partition("?")[0] != "/metrics":
                self.send_error(404, explain="the metrics are at /metrics")
                return
            body = render_metrics_page(settings).encode()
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
        settings = load_settings(None, {})
    except SettingsError as error:
        raise SystemExit(str(error)) from error
    port = settings.zookeeper.metrics_port
    if not port:
        print("no metrics are shown to Prometheus, because zookeeper.metrics_port is 0")
        return
    try:
        http_server = create_http_server(settings)
    except OSError as error:
        raise SystemExit(
            f"zookeeper.metrics_port is {port}, and this port cannot be opened: {error.strerror}. "
            "Choose another port, or stop the program that uses it (`sudo ss -ltnp` names it)"
        ) from error
    http_server.serve_forever()


if __name__ == "__main__":
    main()
