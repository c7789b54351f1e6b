"""Formats the lines about TLS in `zkboot status`: the members' TLS stages, and how long this node's certificate is valid."""

from collections.abc import Iterator, Mapping
from typing import NamedTuple

from zkboot.model import TlsStage
from zkboot.tls.tls_stages import STAGE_BY_TLS_SETTING

STAGE_DESCRIPTIONS = {
    TlsStage.PLAIN: "plain text",
    TlsStage.ACCEPTS_TLS: "plain text (TLS is understood too)",
    TlsStage.USES_TLS: "TLS (plain text is understood too)",
    TlsStage.TLS_ONLY: "TLS alone (mTLS)",
}

# A certificate is renewed this long before it expires, or slightly later if a cycle is late.
RENEWAL_LEAD_DAYS = 15


def is_renewal_overdue(days_left: float | None) -> bool:
    """Whether the renewal of the node's certificate, or of the CAs, is overdue when `days_left` days are left."""
    return days_left is not None and days_left < RENEWAL_LEAD_DAYS - 1


class TlsStatus(NamedTuple):
    """The state of TLS that `zkboot status` shows.

    `stages` has the TLS stage of each server by its id. `desired_mode` is the mode that the setting zookeeper.tls asks for.
    `certificate_days_left` is None if this node has no certificate.
    """

    stages: Mapping[int, int]
    desired_mode: str
    certificate_days_left: float | None
    disabled_reason: str = ""  # see `stage_selection.explain_why_tls_is_off`
    auth_problem: str = ""  # see `auth_problems.find_auth_problem`

    @property
    def remaining_rolling_restarts(self) -> int:
        """The number of rolling restarts or replacements until all servers have the stage that the setting asks for."""
        return max((abs(STAGE_BY_TLS_SETTING[self.desired_mode] - stage) for stage in self.stages.values()), default=0)

    def format_lines(self) -> Iterator[str]:
        """Yield the lines of the status. No line is about TLS if the settings switch TLS off and no server uses it."""
        if self.auth_problem:
            yield f"WARNING: on this member, {self.auth_problem}"
        if self.disabled_reason:
            yield self.disabled_reason
        if not any(self.stages.values()) and not self.remaining_rolling_restarts:
            return
        for stage in TlsStage:
            if servers := [str(server_id) for server_id, server_stage in sorted(self.stages.items()) if server_stage == stage]:
                subject = f"servers {', '.join(servers)} speak" if len(servers) > 1 else f"server {servers[0]} speaks"
                yield f"TLS: to other members {subject} {STAGE_DESCRIPTIONS[stage]}"
        if self.remaining_rolling_restarts:
            restarts = (
                f"{self.remaining_rolling_restarts} more rolling restart{'s' if self.remaining_rolling_restarts > 1 else ''}"
            )
            yield f'TLS: zookeeper.tls = "{self.desired_mode}" needs {restarts}; the members do that once all have this setting'
        if is_renewal_overdue(self.certificate_days_left):
            yield f"TLS: a renewal is late, with {self.certificate_days_left:.0f} days left: `sudo zkboot recover` says why"
        elif self.certificate_days_left is not None:
            yield f"TLS: this node's certificate expires in {self.certificate_days_left:.0f} days"
