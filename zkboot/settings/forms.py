"""The formats that string settings must have, such as a path, a bucket's name, or one of a few words.

Terraform's plan checks the same patterns (terraform/settings.json), so they use only what Python and RE2 both have: no lookahead.
The quick check of each minute reads the settings, so this module imports nothing slow.
"""

import re
from collections.abc import Callable
from typing import NamedTuple


class Form(NamedTuple):
    """A format that a string must have, as a description for messages and as a predicate.

    The whole string must match `pattern`, and must not match `forbidden_pattern`.
    """

    words: str
    fits: Callable[[str], bool]
    pattern: str = ""
    never: str = ""


def _form(words: str, pattern: str, never: str = "") -> Form:
    def fits(text: str) -> bool:
        return bool(re.fullmatch(pattern, text)) and not (never and re.fullmatch(never, text))

    return Form(words, fits, pattern, never)


def _optional(form: Form) -> Form:
    return _form(f'"" or {form.words}', f"|{form.pattern}", form.never)


_LABEL = "[a-z0-9]([a-z0-9-]{0,57}[a-z0-9])?"
NAME = _form("1 to 40 of a-z, 0-9 and -", "[a-z0-9-]{1,40}")
BUCKET = _form("a bucket's name (3 to 63 of a-z, 0-9, - and .)", "[a-z0-9.-]{3,63}")
PATH = _form("an absolute path without .. or a slash at its end", "/?(/[^/]+)+", never=r".*/\.\.?(/.*)?")
URL = _form("http://... or https://...", "https?://[^ ]+")
METADATA = _form("http://HOST or http://HOST:PORT", r"http://([^ /:]+|\[[^ /]+\]|[^ /]+:[0-9]+)/*")
WORD = _form("one word", "[^ ]+")
LINE = _form("one line of text", ".*")
SERVICE = _form('"systemd" or "process"', "systemd|process")
HEAP = _form('a size for -Xmx such as "512m" or "2g"', "[0-9]+[mMgG]")
FLAG = _form("options that begin with - (the heap is zookeeper.heap)", "-(?s:.*)", never="-Xmx(?s:.*)")
MODE = _form('"hot" or "cold"', "hot|cold")
SWITCH = _form('"on" or "off"', "on|off")
TLS = _form('"off", "on" or "required"', "|off|on|required")
HOST = _form("a host name or an IP address", "[A-Za-z0-9.:_*-]{1,253}")
DOMAIN = _form("a domain name in small letters, of two labels or more", rf"{_LABEL}(\.{_LABEL})+", never=".{241,}")
SSE = _form('"", "AES256" or "aws:kms"', "|AES256|aws:kms")
PREFIX = _form(
    "what keys begin with, such as backups/a/: no slash first, and nothing of control/",
    "[^ /][^ ]*",
    never="c|co|con|cont|contr|contro|control(/.*)?",
)
NO_DOMAIN = _optional(DOMAIN)
NO_BUCKET = _optional(BUCKET)
NO_PREFIX = _optional(PREFIX)
# A password in the proxy's URL would be in the user data, which everyone on the instance can read.
NO_PROXY = _optional(_form("http://host:port, without a user or password", "http://[^ /@]+:[0-9]+/?"))
NO_PATH = _optional(PATH)
NO_URL = _optional(URL)
NO_WORD = _optional(WORD)
NO_HEAP = _optional(HEAP)
# ZooKeeper reads only such names and values unchanged from zoo.cfg, a Java properties file that ZooKeeper also rewrites.
PROPERTY_NAME = _form("in ASCII, without spaces and without = : # ! \\", "[!-~]*", never=r".*[=:#!\\].*")
PROPERTY_VALUE = _form(
    "one line of ASCII, without a backslash, and without a space at its beginning or end", "[ -~]*", never=r" .*|.* |.*\\.*"
)
