"""Builds the zoo.cfg properties for ZooKeeper's Prometheus provider ("New Metrics System" in ZooKeeper's monitor guide).

The settings are checked against these keys, also in the quick check of each minute, so this module imports nothing slow.
"""

from collections.abc import Mapping

PROVIDER = "org.apache.zookeeper.metrics.prometheus.PrometheusMetricsProvider"
HOST = "127.0.0.1"  # `zkboot.monitoring.prometheus` scrapes ZooKeeper here, and adds zkboot's own metrics


def own_port(port: int) -> int:
    """Return the loopback port of ZooKeeper's own metrics page. zkboot serves the combined page at `metrics_port`."""
    return port + 1


def lines(port: int) -> Mapping[str, str]:
    """Return the zoo.cfg properties for the setting zookeeper.metrics_port. There are none if the port is 0."""
    if not port:
        return {}
    return {
        "metricsProvider.className": PROVIDER,
        "metricsProvider.httpHost": HOST,
        "metricsProvider.httpPort": str(own_port(port)),
    }


WRITTEN = frozenset(lines(1))
