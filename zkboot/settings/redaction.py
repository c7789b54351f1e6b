"""Redacts passwords and other secrets when zkboot prints settings, because the output is copied into logs and tickets.

The quick check of each minute reads the settings, so this module imports nothing slow.
"""

import re

REDACTED_PLACEHOLDER = "(not shown)"
SECRET_WORD_PATTERN = (
    r"(?:password|passwd|pwd|passphrase|secret|token|credentials?|superdigest|(?:access|api|private|secret)[._-]?key)"
)
SECRET_NAME_PATTERN = re.compile(rf".*{SECRET_WORD_PATTERN}", re.IGNORECASE | re.DOTALL)
# The value may hold every character, so all that follows the name is hidden.
SECRET_ASSIGNMENT_PATTERN = re.compile(rf"({SECRET_WORD_PATTERN}['\"]?\s*[=:]).+", re.IGNORECASE | re.DOTALL)
# A user and a password before the host of a URL. A password may have a slash or @ in it.
URL_CREDENTIALS_PATTERN = re.compile(r"://([^/@]*:.*|[^/@]+)@", re.DOTALL)


def redact_value(name: str, value: object) -> object:
    """Return the value of the property or option `name` in a form that zkboot may print."""
    if SECRET_NAME_PATTERN.fullmatch(name):
        return REDACTED_PLACEHOLDER
    return redact_text(value) if isinstance(value, str) else value


def redact_text(text: str) -> str:
    """Return `text` with its secrets redacted, such as those in `password=...` or `http://user:password@host`."""
    return URL_CREDENTIALS_PATTERN.sub("://***@", SECRET_ASSIGNMENT_PATTERN.sub(rf"\1{REDACTED_PLACEHOLDER}", text))
