"""The keys of `status --json` and `plan --json`. docs/json.schema.json promises these keys, with their types.

A field is printed only if it is listed here. A key keeps its name: if its field gets another name, write KEY=FIELD.
"""

from collections.abc import Mapping
from operator import attrgetter
from typing import Any

from zkboot import model
from zkboot.cli.node_status import ServerStats, Status, StreamStatus, UpcomingTasks
from zkboot.loop.pause import Pause
from zkboot.tls.status import TlsStatus

JSON_KEYS_BY_TYPE: Mapping[type, str] = {
    Status: "tolerance decision=cycle.decision servers refused_connections pause tls next stream drill_failure dns_failure"
    " silence_failure warnings observation=cycle.observation",
    model.Unknown: "unknown=why",
    model.Decision: "row row_name=name action reason choices change aside back_up conditions",
    model.Reconfiguration: "joining leaving version",
    model.Server: "id address role client_port quorum_port election_port",
    ServerStats: "version behind connections uptime refused mismatches stalls counters_unknown",
    Pause: "until left=seconds_left by=requested_by",
    TlsStatus: "levels=stages wish=desired_mode certificate_days=certificate_days_left why_off=disabled_reason auth_problem",
    UpcomingTasks: "backup drill audit",
    StreamStatus: "age gap",
    model.Observation: "me limits cluster terminating record reports group witnesses backup disk server quorum foreign date"
    " condition_ages restarts comparison bucket",
    model.ConditionAge: "seconds since",
    model.LocalNode: "instance_id address zone scope",
    model.ClusterScope: "account region vpc group",
    model.Limits: "max_voters id_offset staleness start consistency auto_restore report backups ports canary",
    model.Ports: "client quorum election",
    model.ClusterRecord: "revision nonce cluster_id scope generation state seed started created zk_epoch members source intent"
    " origin restart losses",
    model.RollingRestart: "waiting current",
    model.GenerationOrigin: "at zxid whole",
    model.DataLoss: "generation at zxid",
    model.Claim: "instance_id address zone claimed tls",
    model.Intent: "command instance_id source requested",
    model.Report: "instance_id address holds identity server_id revision data archives read ids etag modified tls observers",
    model.ClusterIdentity: "cluster_id generation",
    model.DiskData: "current_epoch accepted_epoch zxid committed pending",
    model.Configuration: "version servers",
    model.QuarantineEntry: "name identity current_epoch zxid damaged",
    model.Group: "desired instances lists_me date template observers",
    model.Instance: "id address zone state lifecycle template",
    model.BackupSummary: "name identity epoch zxid age streamed",
    model.Disk: "state why identity server_id myid seeded fenced over marked data promised archives logged",
    model.ServerProcess: "running age mode",
    model.Quorum: "leader epoch configuration serving synced proved",
    model.ForeignLeader: "address cluster_id",
    model.CanaryComparison: "version leaders_version behind mismatches",
}


def to_json_value(value: Any) -> Any:
    """Convert a value into what `json.dumps` accepts. Sets become sorted lists."""
    if hasattr(value, "_fields"):
        keys = (word.partition("=") for word in JSON_KEYS_BY_TYPE[type(value)].split())
        return {key: to_json_value(attrgetter(field or key)(value)) for key, _, field in keys}
    if isinstance(value, Mapping):
        return {str(name): to_json_value(part) for name, part in value.items()}
    if isinstance(value, frozenset | tuple):
        return [to_json_value(part) for part in (sorted(value) if isinstance(value, frozenset) else value)]
    return value
