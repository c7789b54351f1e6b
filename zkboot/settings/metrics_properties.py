"""The lines of zoo.cfg for ZooKeeper's own metrics in Prometheus's format ("New Metrics System" in ZooKeeper's monitor guide).

The settings are checked against these keys, also in the quick check of each minute, so this module imports nothing slow.
"""

from collections.abc import Mapping

PROVIDER = "org.apache.zookeeper.metrics.prometheus.PrometheusMetricsProvider"
HOST = "127.0.0.1"  # zkboot reads ZooKeeper's page there, and adds its own figures (`zkboot.monitoring.prometheus`)


def own_port(port: int) -> int:
    """The port of ZooKeeper's own page, on this machine alone, if `port` is that of the whole page."""
    return port + 1


def lines(port: int) -> Mapping[str, str]:
    """The lines for the setting zookeeper.metrics_port; none if it is 0."""
    if not port:
        return {}
    return {
        "metricsProvider.className": PROVIDER,
        "metricsProvider.httpHost": HOST,
        "metricsProvider.httpPort": str(own_port(port)),
    }


WRITTEN = frozenset(lines(1))
