"""Copies the clients' SASL passwords from SSM into the server's JAAS file. The server reads that file only at its start.

The parameter has a line `NAME=PASSWORD` for each user. It is not a JAAS file itself, because no server starts with a JAAS file
that has a mistake: one wrong character could stop all members at their next reboot.
"""

import os
import re
from collections.abc import Mapping

from zkboot import files
from zkboot.errors import UnknownFact
from zkboot.settings.sasl_properties import DEFAULT_JAAS_SECTION, build_users_parameter_name
from zkboot.world import StateStore

USER_LINE_PATTERN = re.compile(r"([A-Za-z0-9._-]+) *= *([!-~]+)")
JAAS_SPECIAL_CHARACTERS = re.compile(r'["\\]|\$\{')  # these are special in the client's JAAS file too
# Such a password is valid, but its line was probably meant otherwise: kafka='secret', or kafka=one,solr=two.
SUSPICIOUS_PASSWORD_PATTERN = re.compile(r"'.*'|.*,[A-Za-z0-9._-]+=.+")
DIGEST_LOGIN_MODULE = "org.apache.zookeeper.server.auth.DigestLoginModule"


def write_jaas_file(path: str, users: Mapping[str, str]) -> str:
    """Write the JAAS file if the users have changed. Returns a suffix for the cycle's log message. Raises OSError."""
    options = "".join(f'\n    user_{name}="{password}"' for name, password in sorted(users.items()))
    text = f"{DEFAULT_JAAS_SECTION} {{\n  {DIGEST_LOGIN_MODULE} required{options};\n}};\n"
    if text == files.read_text(path):
        return ""
    files.make_folder(os.path.dirname(path))
    files.write_atomically(path, text)
    message = f"; SASL users from the server's next start on: {', '.join(sorted(users))}"
    if suspicious := sorted(name for name, password in users.items() if SUSPICIOUS_PASSWORD_PATTERN.fullmatch(password)):
        message += f"; WARNING: the password of {', '.join(suspicious)} is the whole rest of the line, with any quotes and commas"
    return message


def read_user_passwords(store: StateStore, cluster: str) -> dict[str, str]:
    """Return the passwords by user name. Raises `UnknownFact`, whose message never quotes the parameter's value."""
    parameter = build_users_parameter_name(cluster)
    advice = 'put a line NAME=PASSWORD for each user into it; to remove the last user, set zookeeper.sasl = "off"'
    users: dict[str, str] = {}
    text = (store.get_secret(parameter) or "").removeprefix("\ufeff")
    for number, line in enumerate(map(str.strip, text.splitlines()), 1):
        where = f"line {number} of the parameter {parameter}"
        if not line or line.startswith("#"):
            continue
        match = USER_LINE_PATTERN.fullmatch(line)
        if not match or JAAS_SPECIAL_CHARACTERS.search(line):
            rules = 'a name has letters, digits, ".", "_" and "-"; a password is ASCII without spaces, ", \\ and ${'
            raise UnknownFact(f"{where} is not NAME=PASSWORD", f"correct it: {rules}")
        user, password = match.groups()
        if user == "super":
            raise UnknownFact(f"{where} names the user super, for whom ZooKeeper checks no ACL", "choose another name")
        if user in users:
            raise UnknownFact(f"{where} names a user for the second time", "keep one of the two lines")
        users[user] = password
    if not users:
        raise UnknownFact(f'zookeeper.sasl is "on", but the parameter {parameter} is missing or has no user', advice)
    return users
