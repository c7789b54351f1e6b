"""Defines the metrics that a node sends to CloudWatch, and builds the document that carries them.

The stack's alarms use the metrics' names. The document is in the embedded metric format (EMF), see "Embedded metric format
specification" in the CloudWatch User Guide. The units are CloudWatch's. The quick check of each minute writes such a document, so
this module imports nothing slow.
"""

from collections.abc import Mapping
from typing import NamedTuple

NAMESPACE = "zkboot"
DIMENSION = "Cluster"
INSTANCE = "Instance"


class Metric(NamedTuple):
    unit: str
    help: str
    each: bool = False  # reported for each instance too, not only for the ensemble


METRICS: Mapping[str, Metric] = {
    "Quorum": Metric("None", "1 if this node sees a leader that serves and writes do not stall, else 0"),
    "Voters": Metric("Count", "voters in the configuration (sent by the leader)"),
    "Tolerance": Metric("Count", "how many more voters may fail before the quorum is lost (sent by the leader)"),
    "Spares": Metric("Count", "observers with all data: spares, and the observers' group (sent by the leader)"),
    "Znodes": Metric("Count", "znodes in the tree"),
    "BackupAge": Metric(
        "Seconds", "age of the last verified backup, or of its copy if there is a second bucket; not sent if it is unknown"
    ),
    "DrillFailed": Metric("None", "1 if the last drill failed or could not run, else 0; not sent if it is unknown"),
    "Moved": Metric(
        "None", "1 if this cluster's data goes on elsewhere, or it is a rehearsal, else 0; only with a second bucket"
    ),
    "StreamAge": Metric(
        "Seconds",
        "since this member last sent all its transactions to the bucket; only if the stream is on and the server serves",
    ),
    "StreamStalled": Metric("None", "1 if this voter serves, and has not sent its transactions for 5 minutes, else 0"),
    "StreamGap": Metric(
        "None", "1 if the stream does not go on from the last verified backup, else 0; not sent if it is unknown"
    ),
    "CertificateDays": Metric(
        "Count", "days until this node's certificate expires, or until the CAs must be renewed; not sent without TLS"
    ),
    "AuthProblem": Metric(
        "None", "1 if this member cannot use a secret, still accepts former SASL users, or can accept no SASL login, else 0"
    ),
    "ImageDays": Metric("Count", "days since this node's image was built; not sent if the image does not say it"),
    "Halted": Metric("None", "1 if zkboot has halted and an operator must decide, else 0"),
    "RestartDue": Metric("None", "1 while this member has a rolling restart ahead; else it is not sent"),
    "NewGeneration": Metric("None", "1 for an hour after a reseed or restore that may have lost writes, else 0"),
    "ZoneMajority": Metric("None", "1 if one zone's failure would end the quorum, although the subnets allow better, else 0"),
    "DnsFailure": Metric("Seconds", "how long the DNS records could not be checked or updated, else 0 (sent by the leader)"),
    "SlowFailover": Metric("None", "1 if this member cannot set `timing.silence_limit` on its connections, else 0"),
    "HeapUsed": Metric("Percent", "the share of the heap that the tree needs, estimated from its znodes and their data"),
    "Pulse": Metric("Milliseconds", "time of a test write through this server; its time limit if it did not return", each=True),
    "Impaired": Metric("None", "1 if this server is stuck, was just restarted for that, or its tree differs, else 0", each=True),
    "ZxidLag": Metric("Count", "transactions by which this server is behind the leader", each=True),
    "Latency": Metric(
        "Milliseconds", "average time of a request since the last value; not sent if there was no request", each=True
    ),
    "Connections": Metric("Count", "clients connected to this server", each=True),
    "ConnectionsRefused": Metric(
        "Count", "connections refused since the last value, because an address had zookeeper.max_client_cnxns of them", each=True
    ),
    "DiskUsed": Metric(
        "Percent", "used space of the fullest disk: that of the data, of the transaction log, or the root disk", each=True
    ),
}


def document(
    cluster: str, instance: str, now: float, values: Mapping[str, float], more: Mapping[str, object]
) -> dict[str, object]:
    """Build one log event that carries the metrics. `now` is in seconds since 1970.

    Unknown metrics are not in `values`. `extra_fields` has further facts for an operator who reads the event.
    """
    ensemble = [name for name in values if not METRICS[name].each]
    each = [name for name in values if METRICS[name].each]
    told = ((ensemble, [[DIMENSION]]), (each, [[DIMENSION], [DIMENSION, INSTANCE]]))
    directives = [
        {"Namespace": NAMESPACE, "Dimensions": by, "Metrics": [{"Name": name, "Unit": METRICS[name].unit} for name in names]}
        for names, by in told
        if names
    ]
    head = {"Timestamp": int(now * 1000), "CloudWatchMetrics": directives}
    return {"_aws": head, DIMENSION: cluster, INSTANCE: instance, **more, **values}
