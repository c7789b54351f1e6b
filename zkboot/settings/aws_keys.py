"""AWS access keys in the settings, as an older tool had them: `backup.aws_access_key` and `backup.aws_secret_key`.

They become an AWS profile in `<state_dir>/credentials`, which only the owner of the settings can read. The rest of zkboot sees
only the profile's name in `backup.profile`, so nothing can print the keys.

The quick check reads the settings every minute, so no slow module may be imported here.
"""

import os
from collections.abc import Mapping
from contextlib import suppress
from typing import Any, NamedTuple

from zkboot import files

ACCESS, SECRET = NAMES = ("backup.aws_access_key", "backup.aws_secret_key")
PROFILE = "keys-of-the-settings"
NAMED = "backup.profile"
READ_BY_OTHERS = 0o077
FILE = """\
# Written by zkboot from backup.aws_access_key and backup.aws_secret_key of its settings; removed when they are.
[{profile}]
aws_access_key_id = {access}
aws_secret_access_key = {secret}
"""


class Keys(NamedTuple):
    access: str
    secret: str

    def __repr__(self) -> str:
        return "Keys(...)"


def take(given: dict[str, Any], overrides: Mapping[str, Any]) -> tuple[Keys | None, dict[str, str]]:
    """Remove the keys from a file's settings (values by dotted key) and put the profile in their place.

    Returns the keys, and the problems by key, without values. `overrides` come from the command line, where keys are not allowed.
    """
    typed = {
        name: "everyone on this machine can see a command line: write the key into the settings file"
        for name in NAMES
        if name in overrides
    }
    found = {name: given.pop(name) for name in NAMES if name in given}
    if not found:
        return None, typed
    wrong = {name: "must be one word, in quotes" for name, value in found.items() if not _is_word(value)}
    wrong |= {name: "is missing: an access key and its secret key go together" for name in NAMES if name not in found}
    if given.get(NAMED) or overrides.get(NAMED):
        wrong |= {NAMED: f"names other credentials than {ACCESS} and its secret key: remove one of the two"}
    given[NAMED] = PROFILE
    return (None if wrong or typed else Keys(found[ACCESS], found[SECRET])), wrong | typed


def keep(state_dir: str, keys: Keys) -> None:
    """Write the keys as a profile. Raises OSError."""
    text = FILE.format(profile=PROFILE, **keys._asdict())
    files.make_folder(state_dir)
    if files.read_text(path(state_dir)) != text:
        files.write(path(state_dir), text)


def forget(state_dir: str) -> None:
    """Delete the profile when the settings have no keys any more. If this user may not delete it, it stays."""
    with suppress(OSError):
        files.remove(path(state_dir))


def path(state_dir: str) -> str:
    return f"{state_dir}/credentials"


def warning(origin: str, state_dir: str) -> str:
    """The warning for the operator. `origin` is the settings file."""
    open_to = f"; other users can read {origin}: run chmod 600 {origin}" if os.stat(origin).st_mode & READ_BY_OTHERS else ""
    return (
        f"warning: {origin} has AWS access keys ({ACCESS}). zkboot keeps them as profile {PROFILE} in {path(state_dir)}, and uses"
        f" them only for backups. Better: allow the instance role to use the bucket and remove the keys, or move them into a"
        f" profile in /etc/zkboot/credentials and name it in {NAMED}{open_to}"
    )


def _is_word(value: object) -> bool:
    return isinstance(value, str) and value.isprintable() and bool(value) and " " not in value
