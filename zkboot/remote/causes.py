"""Shortens a member's message to its cause, for one line of `zkboot status`. The member's log has the whole message.

No decision depends on the result. A message in which no pattern is found stays whole. This module does no I/O.
"""

import re

# These parts change while the cause stays the same.
NOISE_PATTERN = re.compile(r"^(\S+Z |zkboot: )?(waiting: )?(no quorum seen, and )?| \(for \d+ s\)$")
AWS_CALL_REGEX = r"(?P<action>\b(?P<service>[a-z0-9]+):[A-Z]\w+) on (?P<resource>[^;]+?): "
CAUSE_BY_PATTERN = {
    AWS_CALL_REGEX + r"[^;]*(?P<deny>an explicit deny( in an? [\w -]+)?)[^;]*(?P<advice>; no permission overrides[^;)]+)": (
        "{deny} refuses {action} ({resource}){advice}"
    ),
    AWS_CALL_REGEX + r"[^;]*; the instance role needs the permission (?P<permissions>[^;)]+?)(: |[;)]|$)": (
        "the instance role needs the permission {permissions} ({resource})"
    ),
    AWS_CALL_REGEX
    + r"[^;]*; (?P<advice>check name resolution[^;]+)": "the AWS service {service} does not answer ({action}); {advice}",
    AWS_CALL_REGEX + r"(?P<cause>the proxy [^;]+; [^;]+)": "{cause}",
    r"^(an ensemble serves, but )?it is unknown [^(]+\((?P<cause>.+)\)(; `zkboot status` .*)?$": "{cause}",
}


def summarize_cause(message: str) -> str:
    """Return the message with what is wrong at its beginning."""
    cause = NOISE_PATTERN.sub("", message)
    for pattern, template in CAUSE_BY_PATTERN.items():
        if match := re.search(pattern, cause):
            return template.format_map(match.groupdict())
    return cause
