"""This module finds the ACL entries in imported data that no client of the new cluster could satisfy. It does no I/O."""

import re
from collections import Counter
from collections.abc import Collection, Iterator

from zkboot.settings.keys import Settings
from zkboot.settings.sasl_properties import build_users_parameter_name
from zkboot.settings.tls_properties import find_manual_tls_properties
from zkboot.tls.sasl_users import USER_LINE_PATTERN
from zkboot.zookeeper.file_formats.transactions import Acl

# The id of a digest entry is a name and the SHA-1 hash in base64. zkboot's servers use no other algorithm.
DIGEST_ID_PATTERN = re.compile(r"[^:]*:[A-Za-z0-9+/]{27}=")
LOOPBACK_PATTERN = re.compile(r"127\..*|(::|(0+:){7})0*1(/128)?")
MAX_WARNINGS = 50


class AclUsage:
    """A count of the znodes on which each identity has a permission that not everybody has."""

    def __init__(self) -> None:
        self._counts = Counter[tuple[str, str]]()
        self._example_paths: dict[tuple[str, str], str] = {}

    def add_znode(self, path: str, acls: Collection[Acl]) -> None:
        public_permissions = 0
        for acl in acls:
            public_permissions |= acl.perms if acl.scheme == "world" else 0
        for identity in {(acl.scheme, acl.id) for acl in acls if acl.perms & ~public_permissions}:
            self._counts[identity] += 1
            self._example_paths.setdefault(identity, path)

    def describe_unusable_entries(self, settings: Settings, sasl_users: Collection[str] | None) -> Iterator[str]:
        """Yield a warning for each identity, the most used first. `sasl_users` is None if zkboot does not know the users."""
        unusable = [
            (identity, count, obstacle)
            for identity, count in self._counts.most_common()
            if (obstacle := _find_login_obstacle(*identity, settings, sasl_users))
        ]
        for (scheme, name), count, obstacle in unusable[:MAX_WARNINGS]:
            path = self._example_paths[scheme, name]
            znodes = repr(path) if count == 1 else f"{count:,} znodes, such as {path!r},"
            # A wrong digest may be a password, and an unknown scheme may have one too.
            shown = name if scheme in ("sasl", "x509", "ip") else name.partition(":")[0]
            yield f"the ACL of {znodes} names {shown!r} of the scheme {scheme!r}, {obstacle}"
        if len(unusable) > MAX_WARNINGS:
            yield f"ACLs name {len(unusable) - MAX_WARNINGS:,} more identities that no client may be able to have"


def _find_login_obstacle(scheme: str, name: str, settings: Settings, sasl_users: Collection[str] | None) -> str:
    """Return why no client can have this identity, and what to do, or "" if a client can."""
    change_acl = "change the ACL after the restore (docs/acls.md)"
    has_own_tls = any(find_manual_tls_properties(settings.zookeeper))
    match scheme:
        case "digest" if not DIGEST_ID_PATTERN.fullmatch(name):
            return f"with a hash that is not SHA-1, so that no password matches: {change_acl}"
        case "ip" if LOOPBACK_PATTERN.fullmatch(name):
            return f"which admits no client on another machine: {change_acl}"
        case "sasl" if sasl_users is not None and not USER_LINE_PATTERN.fullmatch(f"{name}=password"):
            return f"who cannot log in with a password from SSM: set up Kerberos (docs/kerberos.md), or {change_acl}"
        case "sasl" if sasl_users is not None and name not in sasl_users:
            return f"who is not in the parameter {build_users_parameter_name(settings.cluster)}: add this user, or {change_acl}"
        case "x509" if settings.zookeeper.tls == "off" and not has_own_tls:
            return f'but zookeeper.tls is "off": switch TLS on, or {change_acl}'
        case "x509" if not has_own_tls and not re.fullmatch(f"CN=[^,]+,O={settings.cluster}", name):
            return f"whom this cluster does not certify: accept the old CA (docs/company-ca.md), or {change_acl}"
        case "digest" | "ip" | "sasl" | "x509":
            return ""
    return f"which needs the old servers' authProvider: set that in zookeeper.extra, or {change_acl}"
