"""The shared data types: the observed facts, and the decision that follows from them. Import them from here.

A fact that may be unknown has the type `T | Unknown`. A fact that may be absent has the type `T | None`. Unknown never means
absent. Server addresses are IP addresses as text. Times (`modified`, `date`) are seconds since 1970 by the clock of S3 or EC2,
not by the node's own clock. Only the age of data in a bucket has an exception: see `zkboot.backup.store.original_write_time`.
"""

from importlib import import_module
from typing import TYPE_CHECKING

from zkboot.model.ensemble import (
    MAX_SERVER_ID,
    SERVING_MODES,
    ClusterIdentity,
    Configuration,
    DiskData,
    Mode,
    Ports,
    Reconfiguration,
    Role,
    Server,
    TlsStage,
    failure_tolerance,
    majority_of,
    without_observers,
)
from zkboot.model.facts import (
    BackupSummary,
    CanaryComparison,
    ConditionAge,
    Disk,
    DiskState,
    ForeignLeader,
    Group,
    HeapComparison,
    Instance,
    Limits,
    LocalNode,
    ProbeResult,
    Quorum,
    ServerHealth,
    ServerProcess,
    StreamEnds,
    Symptom,
    Unknown,
)
from zkboot.model.stored import (
    Claim,
    ClusterRecord,
    ClusterScope,
    DataLoss,
    GenerationOrigin,
    GenerationState,
    Intent,
    KeptTransaction,
    QuarantineEntry,
    ReplacementRequest,
    Report,
    ReportedState,
    RollingRestart,
)

if TYPE_CHECKING:
    from zkboot.model.cycle import Action, Decision, Observation, ReasonCode, ResourceNames
else:

    def __getattr__(name: str) -> object:
        """Load the types of a cycle on first use. The quick check of each minute runs no cycle, and does not need them."""
        if name not in __all__:
            raise AttributeError(f"module {__name__!r} has no attribute {name!r}")
        return getattr(import_module("zkboot.model.cycle"), name)


__all__ = [
    "MAX_SERVER_ID",
    "SERVING_MODES",
    "Action",
    "BackupSummary",
    "CanaryComparison",
    "Claim",
    "ClusterIdentity",
    "ClusterRecord",
    "ClusterScope",
    "ConditionAge",
    "Configuration",
    "DataLoss",
    "Decision",
    "Disk",
    "DiskData",
    "DiskState",
    "ForeignLeader",
    "GenerationOrigin",
    "GenerationState",
    "Group",
    "HeapComparison",
    "Instance",
    "Intent",
    "KeptTransaction",
    "Limits",
    "LocalNode",
    "Mode",
    "Observation",
    "Ports",
    "ProbeResult",
    "QuarantineEntry",
    "Quorum",
    "ReasonCode",
    "Reconfiguration",
    "ReplacementRequest",
    "Report",
    "ReportedState",
    "ResourceNames",
    "Role",
    "RollingRestart",
    "Server",
    "ServerHealth",
    "ServerProcess",
    "StreamEnds",
    "Symptom",
    "TlsStage",
    "Unknown",
    "failure_tolerance",
    "majority_of",
    "without_observers",
]
