"""Handles AWS access keys in the settings, as an older tool had them: `backup.aws_access_key` and `backup.aws_secret_key`.

The keys become an AWS profile in `<state_dir>/credentials`, which only the owner of the settings can read. The rest of zkboot
sees only the profile's name in `backup.profile`, so nothing can print the keys.

The quick check reads the settings every minute, so no slow module may be imported here.
"""

import os
from collections.abc import Mapping
from contextlib import suppress
from typing import Any, NamedTuple

from zkboot import files

ACCESS = "backup.aws_access_key"
SECRET = "backup.aws_secret_key"
NAMES = (ACCESS, SECRET)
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
    """Remove the access keys from `file_values` (values by dotted key), and put the generated profile's name in their place.

    Returns the access keys, and the problems by setting. No problem quotes a value. `overrides` come from the command line, where
    access keys are not allowed.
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
    problems = wrong | typed
    if problems:
        return None, problems
    return Keys(found[ACCESS], found[SECRET]), problems


def keep(state_dir: str, keys: Keys) -> None:
    """Write the access keys as a profile into the credentials file in `state_dir`. Raises OSError."""
    text = FILE.format(profile=PROFILE, **keys._asdict())
    files.make_folder(state_dir)
    if files.read_text(path(state_dir)) != text:
        files.write_atomically(path(state_dir), text)


def forget(state_dir: str) -> None:
    """Delete the credentials file, once the settings have no access keys. The file stays if this user may not delete it."""
    with suppress(OSError):
        files.remove_if_exists(path(state_dir))


def path(state_dir: str) -> str:
    return f"{state_dir}/credentials"


def warning(origin: str, state_dir: str) -> str:
    """Return the warning that the settings file has access keys, with better alternatives."""
    open_to = f"; other users can read {origin}: run chmod 600 {origin}" if os.stat(origin).st_mode & READ_BY_OTHERS else ""
    return (
        f"warning: {origin} has AWS access keys ({ACCESS}). zkboot keeps them as profile {PROFILE} in {path(state_dir)}, and uses"
        f" them only for backups. Better: allow the instance role to use the bucket and remove the keys, or move them into a"
        f" profile in /etc/zkboot/credentials and name it in {NAMED}{open_to}"
    )


def _is_word(value: object) -> bool:
    return isinstance(value, str) and value.isprintable() and bool(value) and " " not in value
