"""Copies the clients' SASL passwords from SSM into the server's JAAS file. The server reads that file only at its start.

The parameter has a line `NAME=PASSWORD` for each user. It is not a JAAS file itself, because no server starts with a JAAS file
that has a mistake: one wrong character could stop all members at their next reboot.
"""

import os
import re

from zkboot import files
from zkboot.errors import UnknownFact
from zkboot.world import Store

LINE = re.compile(r"([A-Za-z0-9._-]+) *= *([!-~]+)")
SPECIAL = re.compile(r'["\\]|\$\{')  # in a JAAS file, also in the client's
MODULE = "org.apache.zookeeper.server.auth.DigestLoginModule"


def follow(store: Store, cluster: str, path: str) -> str:
    """Write the JAAS file. Returns an addition to the turn's sentence. Raises OSError.

    If the parameter cannot be used, the present file stays. Without a file this raises UnknownFact, so that no server starts and
    then refuses the applications.
    """
    present = files.read_text(path)
    try:
        users = _users(store, f"/zkboot/{cluster}/sasl")
    except UnknownFact as error:
        if present is None:
            raise
        return f"; WARNING: the present SASL passwords stay in use, because of this error: {error}"
    options = "".join(f'\n    user_{name}="{password}"' for name, password in sorted(users.items()))
    if (text := f"Server {{\n  {MODULE} required{options};\n}};\n") == present:
        return ""
    files.make_folder(os.path.dirname(path))
    files.write(path, text)
    return f"; SASL users from the server's next start on: {', '.join(sorted(users))}" if present else ""


def _users(store: Store, parameter: str) -> dict[str, str]:
    """The passwords by name. Raises UnknownFact, whose message never quotes the parameter."""
    advice = "put a line NAME=PASSWORD for each user into it"
    users: dict[str, str] = {}
    for number, line in enumerate((store.secret(parameter) or "").removeprefix("\ufeff").splitlines(), 1):
        where = f"line {number} of the parameter {parameter}"
        if not (line := line.strip()) or line.startswith("#"):
            continue
        if not (found := LINE.fullmatch(line)) or SPECIAL.search(line):
            rules = 'a name has letters, digits, ".", "_" and "-"; a password is ASCII without spaces, ", \\ and ${'
            raise UnknownFact(f"{where} is not NAME=PASSWORD", f"correct it: {rules}")
        if found[1] == "super":
            raise UnknownFact(f"{where} names the user super, for whom ZooKeeper checks no ACL", "choose another name")
        if found[1] in users:
            raise UnknownFact(f"{where} names a user for the second time", "keep one of the two lines")
        users[found[1]] = found[2]
    if not users:
        raise UnknownFact(f'zookeeper.sasl is "on", but the parameter {parameter} is missing or has no user', advice)
    return users
