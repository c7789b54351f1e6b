"""Redacts passwords and other secrets when zkboot prints settings, because the output is copied into logs and tickets.

The quick check of each minute reads the settings, so this module imports nothing slow.
"""

import re

HIDDEN = "(not shown)"
NAME = r"(?:password|passwd|pwd|passphrase|secret|token|credentials?|superdigest|(?:access|api|private|secret)[._-]?key)"
IS_NAME = re.compile(rf".*{NAME}", re.IGNORECASE | re.DOTALL)
# The value may hold every character, so all that follows the name is hidden.
VALUE = re.compile(rf"({NAME}['\"]?\s*[=:]).+", re.IGNORECASE | re.DOTALL)
# A user and a password before the host of a URL. A password may have a slash or @ in it.
LOGIN = re.compile(r"://([^/@]*:.*|[^/@]+)@", re.DOTALL)


def hidden(name: str, value: object) -> object:
    """Return the value of the property or option `name` in a form that zkboot may print."""
    if IS_NAME.fullmatch(name):
        return HIDDEN
    return without(value) if isinstance(value, str) else value


def without(text: str) -> str:
    """Return `text` with its secrets redacted, such as those in `password=...` or `http://user:password@host`."""
    return LOGIN.sub("://***@", VALUE.sub(rf"\1{HIDDEN}", text))
