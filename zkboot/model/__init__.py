"""The shared data types: the observed facts, and the decision that follows from them. Import them from here.

A fact that may be unknown has the type `T | Unknown`. A fact that may be absent has the type `T | None`. Unknown never means
absent. Server addresses are IP addresses as text. Times (`modified`, `date`) are seconds since 1970 by the clock of S3 or EC2,
not by the node's own clock. Only the age of data in a bucket has an exception: see `zkboot.backup.store.made_at`.
"""

from importlib import import_module
from typing import TYPE_CHECKING

from zkboot import old_names
from zkboot.model.ensemble import (
    HIGHEST_ID,
    SERVING,
    Change,
    Configuration,
    Data,
    Identity,
    Level,
    Mode,
    Ports,
    Role,
    Server,
    voters_alone,
)
from zkboot.model.facts import (
    Backup,
    Comparison,
    ConditionAge,
    Disk,
    DiskState,
    Foreign,
    Group,
    Instance,
    Limits,
    Me,
    Process,
    Pulse,
    Quorum,
    Symptom,
    Unknown,
    Vitals,
)
from zkboot.model.stored import Archive, Claim, Holds, Intent, Loss, Origin, Record, Replacement, Report, Restart, Scope, State

if TYPE_CHECKING:
    from zkboot.model.turn import Action, Code, Decision, Observation, Places
else:

    def __getattr__(name: str) -> object:
        """Load the types of a cycle on first use. The quick check of each minute runs no cycle, and does not need them."""
        return getattr(import_module("zkboot.model.turn"), name) if name in __all__ else old_names(__name__)(name)


__all__ = [
    "HIGHEST_ID",
    "SERVING",
    "Action",
    "Archive",
    "Backup",
    "Change",
    "Claim",
    "Code",
    "Comparison",
    "ConditionAge",
    "Configuration",
    "Data",
    "Decision",
    "Disk",
    "DiskState",
    "Foreign",
    "Group",
    "Holds",
    "Identity",
    "Instance",
    "Intent",
    "Level",
    "Limits",
    "Loss",
    "Me",
    "Mode",
    "Observation",
    "Origin",
    "Places",
    "Ports",
    "Process",
    "Pulse",
    "Quorum",
    "Record",
    "Replacement",
    "Report",
    "Restart",
    "Role",
    "Scope",
    "Server",
    "State",
    "Symptom",
    "Unknown",
    "Vitals",
    "voters_alone",
]
