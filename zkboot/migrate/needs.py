"""The settings that the data of another ZooKeeper needs, so that its clients can go on using it. Pure."""

from collections.abc import Iterable, Mapping
from typing import NamedTuple

from zkboot.backup.sequence import extended_types
from zkboot.settings.keys import Settings, Zookeeper
from zkboot.settings.sasl_properties import JAAS, SASL
from zkboot.settings.sizing import MIB
from zkboot.zookeeper import zoo_cfg
from zkboot.zookeeper.znodes import Znode, is_extended, kind_of

BUILT_IN = ("world", "digest", "ip")  # schemes of ACLs that every server knows
REQUEST = 20  # bytes of a setData request beside its path and data


class Needs(NamedTuple):
    """`settings` must be changed first. `warnings` are about what zkboot cannot check. Both are sentences."""

    settings: list[str]
    warnings: list[str]


def of(tree: Iterable[tuple[str, Znode]], settings: Settings) -> Needs:
    ttl, largest, schemes = "", (0, ""), dict[str, str]()
    unloadable = ""  # an ephemeral znode that ends a server with extendedTypesEnabled
    for path, znode in tree:
        ttl = ttl or (path if znode.kind == "ttl" else "")
        if is_extended(znode.stat.owner) and kind_of(znode.stat.owner) == "ephemeral":
            unloadable = path
        largest = max(largest, (REQUEST + len(path.encode()) + len(znode.data or b""), path))
        for acl in znode.acl:
            if acl.scheme not in BUILT_IN:
                schemes.setdefault(acl.scheme, path)
    found, own = Needs([], []), java_properties(settings.zookeeper)
    if ttl and not extended_types(settings):
        found.settings.append(
            f"servers would delete znodes with a time to live, such as {ttl!r}: set zookeeper.extra.extendedTypesEnabled = true"
        )
    if unloadable and extended_types(settings):
        found.settings.append(
            f"servers could not load ephemeral znodes whose session begins with 0xff, such as {unloadable!r}: remove"
            " zookeeper.extra.extendedTypesEnabled until the data is restored"
        )
    if largest[0] > settings.zookeeper.jute_maxbuffer:
        found.settings.append(
            f"{largest[1]!r} is too large to be written again: set zookeeper.jute_maxbuffer to the old servers' jute.maxbuffer,"
            f" or to {(largest[0] // MIB + 1) * MIB}"
        )
    if (path := schemes.pop("sasl", "")) and settings.zookeeper.sasl != "on" and not (JAAS in own and SASL in own.values()):
        found.settings.append(
            f'ACLs, such as that of {path!r}, need SASL: set zookeeper.sasl = "on", and put the passwords into the SSM parameter'
            f' /zkboot/{settings.cluster}/sasl. For Kerberos, add "-D{JAAS}=FILE" to zookeeper.jvm_flags in their place'
        )
    for scheme, path in schemes.items():
        needed = "certificates with the old subjects" if scheme == "x509" else "the old servers' authProvider in zookeeper.extra"
        found.warnings.append(f"ACLs of the scheme {scheme!r}, such as that of {path!r}, need {needed}; or change these ACLs")
    return found


def defined(flags: Iterable[str]) -> dict[str, str]:
    """The properties that a JVM's -D options set."""
    return dict(flag[2:].partition("=")[::2] for flag in flags if flag.startswith("-D"))


def java_properties(zookeeper: Zookeeper) -> Mapping[str, str]:
    """What the settings pass on to a server, as a flag or in zoo.cfg, by the names in zoo.cfg."""
    return {name.removeprefix("zookeeper."): value for name, value in defined(zookeeper.jvm_flags).items()} | zoo_cfg.passed_on(
        zookeeper
    )
