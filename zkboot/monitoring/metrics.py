"""Defines the metrics that a node sends to CloudWatch, and builds the document that carries them.

The stack's alarms use the metrics' names. The document is in the embedded metric format (EMF), see "Embedded metric format
specification" in the CloudWatch User Guide. The units are CloudWatch's. The quick check of each minute writes such a document, so
this module imports nothing slow.
"""

from collections.abc import Mapping
from typing import NamedTuple

NAMESPACE = "zkboot"
CLUSTER_DIMENSION = "Cluster"
INSTANCE_DIMENSION = "Instance"


class MetricDefinition(NamedTuple):
    unit: str
    help: str
    per_instance: bool = False  # reported for each instance too, not only for the ensemble


METRICS: Mapping[str, MetricDefinition] = {
    "Quorum": MetricDefinition("None", "1 if this node sees a leader that serves and writes do not stall, else 0"),
    "Voters": MetricDefinition("Count", "voters in the configuration (sent by the leader)"),
    "Tolerance": MetricDefinition("Count", "how many more voters may fail before the quorum is lost (sent by the leader)"),
    "Spares": MetricDefinition("Count", "observers with all data: spares, and the observers' group (sent by the leader)"),
    "Znodes": MetricDefinition("Count", "znodes in the tree"),
    "BackupAge": MetricDefinition(
        "Seconds", "age of the last verified backup, or of its copy if there is a second bucket; not sent if it is unknown"
    ),
    "DrillFailed": MetricDefinition("None", "1 if the last drill failed or could not run, else 0; not sent if it is unknown"),
    "Moved": MetricDefinition(
        "None", "1 if this cluster's data goes on elsewhere, or it is a rehearsal, else 0; only with a second bucket"
    ),
    "StreamAge": MetricDefinition(
        "Seconds",
        "since this member last sent all its transactions to the bucket; only if the stream is on and the server serves",
    ),
    "StreamStalled": MetricDefinition("None", "1 if this voter serves, and has not sent its transactions for 5 minutes, else 0"),
    "StreamGap": MetricDefinition(
        "None", "1 if the stream does not go on from the last verified backup, else 0; not sent if it is unknown"
    ),
    "CertificateDays": MetricDefinition(
        "Count", "days until this node's certificate expires, or until the CAs must be renewed; not sent without TLS"
    ),
    "AuthProblem": MetricDefinition(
        "None", "1 if this member cannot use a secret, still accepts former SASL users, or can accept no SASL login, else 0"
    ),
    "ImageDays": MetricDefinition("Count", "days since this node's image was built; not sent if the image does not say it"),
    "Halted": MetricDefinition("None", "1 if zkboot has halted and an operator must decide, else 0"),
    "RestartDue": MetricDefinition("None", "1 while this member has a rolling restart ahead; else it is not sent"),
    "NewGeneration": MetricDefinition("None", "1 for an hour after a reseed or restore that may have lost writes, else 0"),
    "ZoneMajority": MetricDefinition(
        "None", "1 if one zone's failure would end the quorum, although the subnets allow better, else 0"
    ),
    "DnsFailure": MetricDefinition(
        "Seconds", "how long the DNS records could not be checked or updated, else 0 (sent by the leader)"
    ),
    "SlowFailover": MetricDefinition("None", "1 if this member cannot set `timing.silence_limit` on its connections, else 0"),
    "HeapUsed": MetricDefinition(
        "Percent", "the share of the heap that the tree needs, estimated from its znodes and their data"
    ),
    "Pulse": MetricDefinition(
        "Milliseconds", "time of a test write through this server; its time limit if it did not return", per_instance=True
    ),
    "Impaired": MetricDefinition(
        "None", "1 if this server is stuck, was just restarted for that, or its tree differs, else 0", per_instance=True
    ),
    "ZxidLag": MetricDefinition("Count", "transactions by which this server is behind the leader", per_instance=True),
    "Latency": MetricDefinition(
        "Milliseconds", "average time of a request since the last value; not sent if there was no request", per_instance=True
    ),
    "Connections": MetricDefinition("Count", "clients connected to this server", per_instance=True),
    "ConnectionsRefused": MetricDefinition(
        "Count",
        "connections refused since the last value, because an address had zookeeper.max_client_cnxns of them",
        per_instance=True,
    ),
    "DiskUsed": MetricDefinition(
        "Percent", "used space of the fullest disk: that of the data, of the transaction log, or the root disk", per_instance=True
    ),
}


def build_emf_document(
    cluster: str, instance_id: str, now: float, values: Mapping[str, float], extra_fields: Mapping[str, object]
) -> dict[str, object]:
    """Build one log event that carries the metrics. `now` is in seconds since 1970.

    Unknown metrics are not in `values`. `extra_fields` has further facts for an operator who reads the event.
    """
    cluster_metrics = [name for name in values if not METRICS[name].per_instance]
    instance_metrics = [name for name in values if METRICS[name].per_instance]
    groups = (
        (cluster_metrics, [[CLUSTER_DIMENSION]]),
        (instance_metrics, [[CLUSTER_DIMENSION], [CLUSTER_DIMENSION, INSTANCE_DIMENSION]]),
    )
    directives = [
        {
            "Namespace": NAMESPACE,
            "Dimensions": dimensions,
            "Metrics": [{"Name": name, "Unit": METRICS[name].unit} for name in names],
        }
        for names, dimensions in groups
        if names
    ]
    metadata = {"Timestamp": int(now * 1000), "CloudWatchMetrics": directives}
    return {"_aws": metadata, CLUSTER_DIMENSION: cluster, INSTANCE_DIMENSION: instance_id, **extra_fields, **values}
