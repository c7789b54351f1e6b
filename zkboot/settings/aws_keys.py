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

ACCESS_KEY_SETTING = "backup.aws_access_key"
SECRET_KEY_SETTING = "backup.aws_secret_key"
KEY_SETTINGS = (ACCESS_KEY_SETTING, SECRET_KEY_SETTING)
GENERATED_PROFILE_NAME = "keys-of-the-settings"
PROFILE_SETTING = "backup.profile"
GROUP_AND_OTHER_MODE_BITS = 0o077
CREDENTIALS_FILE_TEMPLATE = """\
# Written by zkboot from backup.aws_access_key and backup.aws_secret_key of its settings; removed when they are.
[{profile}]
aws_access_key_id = {access}
aws_secret_access_key = {secret}
"""


class AccessKeyPair(NamedTuple):
    access: str
    secret: str

    def __repr__(self) -> str:
        return "Keys(...)"


def extract_access_keys(file_values: dict[str, Any], overrides: Mapping[str, Any]) -> tuple[AccessKeyPair | None, dict[str, str]]:
    """Remove the access keys from `file_values` (values by dotted key), and put the generated profile's name in their place.

    Returns the access keys, and the problems by setting. No problem quotes a value. `overrides` come from the command line, where
    access keys are not allowed.
    """
    command_line_problems = {
        name: "everyone on this machine can see a command line: write the key into the settings file"
        for name in KEY_SETTINGS
        if name in overrides
    }
    key_values = {name: file_values.pop(name) for name in KEY_SETTINGS if name in file_values}
    if not key_values:
        return None, command_line_problems
    file_problems = {name: "must be one word, in quotes" for name, value in key_values.items() if not _is_single_word(value)}
    file_problems |= {
        name: "is missing: an access key and its secret key go together" for name in KEY_SETTINGS if name not in key_values
    }
    if file_values.get(PROFILE_SETTING) or overrides.get(PROFILE_SETTING):
        file_problems |= {
            PROFILE_SETTING: f"names other credentials than {ACCESS_KEY_SETTING} and its secret key: remove one of the two"
        }
    file_values[PROFILE_SETTING] = GENERATED_PROFILE_NAME
    problems = file_problems | command_line_problems
    if problems:
        return None, problems
    return AccessKeyPair(key_values[ACCESS_KEY_SETTING], key_values[SECRET_KEY_SETTING]), problems


def write_credentials_file(state_dir: str, keys: AccessKeyPair) -> None:
    """Write the access keys as a profile into the credentials file in `state_dir`. Raises OSError."""
    text = CREDENTIALS_FILE_TEMPLATE.format(profile=GENERATED_PROFILE_NAME, **keys._asdict())
    files.make_folder(state_dir)
    if files.read_text(build_credentials_path(state_dir)) != text:
        files.write_atomically(build_credentials_path(state_dir), text)


def delete_credentials_file(state_dir: str) -> None:
    """Delete the credentials file, once the settings have no access keys. The file stays if this user may not delete it."""
    with suppress(OSError):
        files.remove_if_exists(build_credentials_path(state_dir))


def build_credentials_path(state_dir: str) -> str:
    return f"{state_dir}/credentials"


def format_access_key_warning(settings_file: str, state_dir: str) -> str:
    """Return the warning that the settings file has access keys, with better alternatives."""
    permission_warning = (
        f"; other users can read {settings_file}: run chmod 600 {settings_file}"
        if os.stat(settings_file).st_mode & GROUP_AND_OTHER_MODE_BITS
        else ""
    )
    return (
        f"warning: {settings_file} has AWS access keys ({ACCESS_KEY_SETTING}). zkboot keeps them as profile "
        f"{GENERATED_PROFILE_NAME} in {build_credentials_path(state_dir)}, and uses them only for backups. Better: "
        "allow the instance role to use the bucket and remove the keys, or move them into a"
        f" profile in /etc/zkboot/credentials and name it in {PROFILE_SETTING}{permission_warning}"
    )


def _is_single_word(value: object) -> bool:
    return isinstance(value, str) and value.isprintable() and bool(value) and " " not in value
