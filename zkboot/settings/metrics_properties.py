"""Builds the zoo.cfg properties for ZooKeeper's Prometheus provider ("New Metrics System" in ZooKeeper's monitor guide).

The settings are checked against these keys, also in the quick check of each minute, so this module imports nothing slow.
"""

from collections.abc import Mapping

PROMETHEUS_PROVIDER_CLASS = "org.apache.zookeeper.metrics.prometheus.PrometheusMetricsProvider"
PROVIDER_HOST = "127.0.0.1"  # `zkboot.monitoring.prometheus` scrapes ZooKeeper here, and adds zkboot's own metrics


def derive_provider_port(metrics_port: int) -> int:
    """Return the loopback port of ZooKeeper's own metrics page. zkboot serves the combined page at `metrics_port`."""
    return metrics_port + 1


def build_properties(metrics_port: int) -> Mapping[str, str]:
    """Return the zoo.cfg properties for the setting zookeeper.metrics_port. There are none if the port is 0."""
    if not metrics_port:
        return {}
    return {
        "metricsProvider.className": PROMETHEUS_PROVIDER_CLASS,
        "metricsProvider.httpHost": PROVIDER_HOST,
        "metricsProvider.httpPort": str(derive_provider_port(metrics_port)),
    }


MANAGED_PROPERTY_NAMES = frozenset(build_properties(1))
