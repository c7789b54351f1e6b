"""Formats the lines about TLS in `zkboot status`: the members' TLS stages, and how long this node's certificate is valid."""

from collections.abc import Iterator, Mapping
from typing import NamedTuple

from zkboot.model import TlsStage
from zkboot.tls.levels import WANTED_LEVEL

SPEAKS = {
    TlsStage.PLAIN: "plain text",
    TlsStage.ACCEPTS_TLS: "plain text (TLS is understood too)",
    TlsStage.USES_TLS: "TLS (plain text is understood too)",
    TlsStage.TLS_ONLY: "TLS alone (mTLS)",
}

# A certificate is renewed this long before it expires, or slightly later if a cycle is late.
RENEWED = 15


def is_late(days: float | None) -> bool:
    """Whether the renewal of the node's certificate, or of the CAs, is overdue when `days_left` days are left."""
    return days is not None and days < RENEWED - 1


class TlsStatus(NamedTuple):
    """The state of TLS that `zkboot status` shows.

    `stages` has the TLS stage of each server by its id. `desired_mode` is the mode that the setting zookeeper.tls asks for.
    `certificate_days_left` is None if this node has no certificate.
    """

    levels: Mapping[int, int]
    wish: str
    certificate_days: float | None
    why_off: str = ""  # see `stage_selection.explain_why_tls_is_off`
    auth_problem: str = ""  # see `auth_problems.find_auth_problem`

    @property
    def refreshes(self) -> int:
        """The number of rolling restarts or replacements until all servers have the stage that the setting asks for."""
        return max((abs(WANTED_LEVEL[self.wish] - level) for level in self.levels.values()), default=0)

    def lines(self) -> Iterator[str]:
        """Yield the lines of the status. No line is about TLS if the settings switch TLS off and no server uses it."""
        if self.auth_problem:
            yield f"WARNING: on this member, {self.auth_problem}"
        if self.why_off:
            yield self.why_off
        if not any(self.levels.values()) and not self.refreshes:
            return
        for level in TlsStage:
            if servers := [str(i) for i, found in sorted(self.levels.items()) if found == level]:
                who = f"servers {', '.join(servers)} speak" if len(servers) > 1 else f"server {servers[0]} speaks"
                yield f"TLS: to other members {who} {SPEAKS[level]}"
        if self.refreshes:
            more = f"{self.refreshes} more rolling restart{'s' if self.refreshes > 1 else ''}"
            yield f'TLS: zookeeper.tls = "{self.wish}" needs {more}; the members do that once all have this setting'
        if is_late(self.certificate_days):
            yield f"TLS: a renewal is late, with {self.certificate_days:.0f} days left: `sudo zkboot recover` says why"
        elif self.certificate_days is not None:
            yield f"TLS: this node's certificate expires in {self.certificate_days:.0f} days"
