"""The reasons why a member is not healthy, or has refused a request. This module does no I/O.

Images up to 0.8.0 give a reason only as text. Only this module matches text, and only the text of those images, which no longer
changes.
"""

from collections.abc import Mapping
from typing import Any, NamedTuple

from zkboot.model import ReasonCode


class Reason(NamedTuple):
    """The reason in a member's metrics, with the fields of its `Decision`. A later zkboot may send further codes."""

    text: str = ""
    code: str = ReasonCode.NONE
    detail: str = ""
    choices: tuple[str, ...] = ()


def of_metrics(metrics: Mapping[str, Any]) -> Reason:
    text = str(metrics.get("Reason", ""))
    choices = metrics.get("Choices")
    if metrics.get("RecordUnknown") and not metrics.get("Code"):  # the only blocker that images up to 0.10.0 mark
        return Reason(text, ReasonCode.BLOCKED)
    if "Code" not in metrics:
        return _of_old_image(text)
    listed = tuple(map(str, choices)) if isinstance(choices, list) else ()  # any program on the instance can write metrics
    return Reason(text, str(metrics["Code"]), str(metrics.get("Detail", "")), listed)


def _of_old_image(text: str) -> Reason:
    if worse := text.partition("not as good as the others: ")[2]:
        return Reason(text, ReasonCode.BAD_CANARY, worse.partition(". It stays")[0])
    if "the server has ended soon after" in text:
        return Reason(text, ReasonCode.CRASH_LOOP)
    first, *others = text.partition(" must choose: ")[2].split("; `")
    return Reason(text, choices=(first, *(f"`{other}" for other in others)) if first else ())


def refuses_a_copy(errors: str, copies: int) -> bool:
    """Whether an old image has refused the second copy of a request. The first copy may have run all the same."""
    return "because this request has arrived before" in errors or (copies > 1 and "s too late" in errors)


def takes_no_requests(errors: str) -> bool:
    return "there is no command answer" in errors
