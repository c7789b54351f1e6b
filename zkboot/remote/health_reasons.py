"""The reasons why a member is not healthy, or has refused a request. This module does no I/O.

Images up to 0.8.0 give a reason only as text, and images up to 0.17.0 the cause of a DNS failure. Only this module draws
conclusions from text, and only from the text of released images, which no longer changes.
"""

import re
from collections.abc import Mapping
from typing import Any, NamedTuple

from zkboot.model import ReasonCode

# Images up to 0.13.0 have their steps in the reason's text too. A wait's step may be to reboot the quorum, or to terminate the
# only instance with data, so it is never shown.
OLD_WAIT_STEP_PATTERN = re.compile(r"\. If (that instance is beyond help|an instance hangs)[^`]*`[^`]*`|; next step: .*")
OLD_HALT_CHOICES_PATTERN = re.compile(r"((\.|, and|:) [Aa]n operator must choose|\. To continue from these backups): .*")
# Images up to 0.17.0 show a conflict over the DNS records only by this end of their error. Later images keep the end,
# because the CLI of 0.17.0 looks for it.
DNS_CONFLICT_SUFFIX = "; see docs/rehearsals-and-moves.md#two-clusters-have-one-dns-name"


class UnhealthyReason(NamedTuple):
    """The reason in a member's metrics, with the fields of its `Decision`. A later zkboot may send further codes."""

    text: str = ""
    code: str = ReasonCode.NONE
    detail: str = ""
    choices: tuple[str, ...] = ()
    keeps_hosts: bool = False


def parse_reason_from_metrics(metrics: Mapping[str, Any]) -> UnhealthyReason:
    reason = _parse_reason_fields(metrics)
    text = OLD_WAIT_STEP_PATTERN.sub("", reason.text)
    return reason._replace(text=OLD_HALT_CHOICES_PATTERN.sub("", text) if reason.choices else text)


def _parse_reason_fields(metrics: Mapping[str, Any]) -> UnhealthyReason:
    text = str(metrics.get("Reason", ""))
    choices = metrics.get("Choices")
    if metrics.get("RecordUnknown") and not metrics.get("Code"):  # the only blocker that images up to 0.10.0 mark
        return UnhealthyReason(text, ReasonCode.BLOCKED)
    if "Code" not in metrics:
        return _parse_reason_of_old_image(text)
    choice_texts = tuple(map(str, choices)) if isinstance(choices, list) else ()  # any program on the instance can write metrics
    return UnhealthyReason(
        text,
        str(metrics["Code"]),
        str(metrics.get("Detail", "")),
        choice_texts,
        keeps_hosts=bool(metrics.get("KeepsHosts")),
    )


def _parse_reason_of_old_image(text: str) -> UnhealthyReason:
    if canary_detail := text.partition("not as good as the others: ")[2]:
        return UnhealthyReason(text, ReasonCode.BAD_CANARY, canary_detail.partition(". It stays")[0])
    if "the server has ended soon after" in text:
        return UnhealthyReason(text, ReasonCode.CRASH_LOOP)
    first, *others = text.partition(" must choose: ")[2].split("; `")
    return UnhealthyReason(text, choices=(first, *(f"`{other}" for other in others)) if first else ())


class DnsFailure(NamedTuple):
    """Why the leader cannot update the DNS records."""

    text: str
    is_conflict: bool  # the records may be somebody else's


def parse_dns_failure_from_metrics(metrics: Mapping[str, Any]) -> DnsFailure:
    text = str(metrics.get("DnsError"))
    is_conflict = metrics.get("DnsConflict")
    if is_conflict is None:
        is_conflict = text.endswith(DNS_CONFLICT_SUFFIX)
    return DnsFailure(text.removesuffix(DNS_CONFLICT_SUFFIX), bool(is_conflict))


def is_duplicate_request_error(errors: str, copies: int) -> bool:
    """Whether an old image has refused the second copy of a request. The first copy may have run all the same."""
    return "because this request has arrived before" in errors or (copies > 1 and "s too late" in errors)


def is_remote_command_unsupported(errors: str) -> bool:
    return "there is no command answer" in errors
