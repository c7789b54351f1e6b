"""The reasons why a member is not healthy, as its metrics give them. This module does no I/O.

Conclusions come from the fields, and never from the wording of a message.
"""

from collections.abc import Mapping
from typing import Any, NamedTuple

from zkboot.model import ReasonCode
from zkboot.policy.dns_ownership import SHARED_NAME_PAGE


class UnhealthyReason(NamedTuple):
    """The reason in a member's metrics, with the fields of its `Decision`. A later zkboot may send further codes."""

    text: str = ""
    code: str = ReasonCode.NONE
    detail: str = ""
    choices: tuple[str, ...] = ()
    keeps_hosts: bool = False


def parse_reason_from_metrics(metrics: Mapping[str, Any]) -> UnhealthyReason:
    text = str(metrics.get("Reason", ""))
    code = str(metrics.get("Code") or ReasonCode.NONE)
    detail = str(metrics.get("Detail", ""))
    choices = metrics.get("Choices")
    choice_texts = tuple(map(str, choices)) if isinstance(choices, list) else ()  # any program on the instance can write metrics
    return UnhealthyReason(text, code, detail, choice_texts, bool(metrics.get("KeepsHosts")))


class DnsFailure(NamedTuple):
    """Why the leader cannot update the DNS records."""

    text: str
    is_conflict: bool  # the records may be somebody else's


def parse_dns_failure_from_metrics(metrics: Mapping[str, Any]) -> DnsFailure:
    text = str(metrics.get("DnsError"))
    if metrics.get("DnsConflict"):
        return DnsFailure(text.removesuffix(f"; see {SHARED_NAME_PAGE}"), is_conflict=True)
    return DnsFailure(text, is_conflict=False)
