"""This module finds the settings that imported data needs, so that its clients can go on using the data. It does no I/O."""

from collections.abc import Collection, Iterable, Mapping
from typing import NamedTuple

from zkboot.migrate.unusable_acls import AclUsage
from zkboot.settings.keys import Settings, Zookeeper
from zkboot.settings.sasl_properties import JAAS_CONFIG_PROPERTY, SASL_PROVIDER_CLASS
from zkboot.settings.sizing import MIB
from zkboot.zookeeper.config import zoo_cfg
from zkboot.zookeeper.data.ttl_znodes import has_extended_types
from zkboot.zookeeper.file_formats.znode_tree import OPEN_ACL, Znode, is_extended_type_owner, znode_kind_from_owner

SET_DATA_OVERHEAD_BYTES = 20  # the size of a setData request without its path and data


class DataRequirements(NamedTuple):
    """What imported data requires, in sentences.

    `setting_changes` must be made before the import. `warnings` are about ACLs that would lock clients out.
    """

    setting_changes: list[str]
    warnings: list[str]


def find_data_requirements(
    tree: Iterable[tuple[str, Znode]], settings: Settings, sasl_users: Collection[str] | None = None
) -> DataRequirements:
    """Return what the tree needs. `sasl_users` are the names that can log in with SASL, or None if they are not known."""
    ttl_path = ""
    largest = (0, "")  # the size of the largest setData request, and its path
    sasl_path = ""
    acl_usage = AclUsage()
    unloadable_path = ""  # an ephemeral znode that a server with extendedTypesEnabled cannot load
    for path, znode in tree:
        if not ttl_path and znode.kind == "ttl":
            ttl_path = path
        if (
            is_extended_type_owner(znode.stat.ephemeral_owner)
            and znode_kind_from_owner(znode.stat.ephemeral_owner) == "ephemeral"
        ):
            unloadable_path = path
        largest = max(largest, (SET_DATA_OVERHEAD_BYTES + len(path.encode()) + len(znode.data or b""), path))
        if znode.acl != OPEN_ACL:
            acl_usage.add_znode(path, znode.acl)
            if not sasl_path and any(acl.scheme == "sasl" for acl in znode.acl):
                sasl_path = path
    requirements = DataRequirements([], list(acl_usage.describe_unusable_entries(settings, sasl_users)))
    server_properties = effective_server_properties(settings.zookeeper)
    if ttl_path and not has_extended_types(settings):
        requirements.setting_changes.append(
            f"servers would delete znodes with a time to live, such as {ttl_path!r}: set"
            " zookeeper.extra.extendedTypesEnabled = true"
        )
    if unloadable_path and has_extended_types(settings):
        requirements.setting_changes.append(
            f"servers could not load ephemeral znodes whose session begins with 0xff, such as {unloadable_path!r}: remove"
            " zookeeper.extra.extendedTypesEnabled until the data is restored"
        )
    if largest[0] > settings.zookeeper.jute_maxbuffer:
        requirements.setting_changes.append(
            f"{largest[1]!r} is too large to be written again: set zookeeper.jute_maxbuffer to the old servers' jute.maxbuffer,"
            f" or to {(largest[0] // MIB + 1) * MIB}"
        )
    has_sasl = settings.zookeeper.sasl == "on" or (
        JAAS_CONFIG_PROPERTY in server_properties and SASL_PROVIDER_CLASS in server_properties.values()
    )
    if sasl_path and not has_sasl:
        requirements.setting_changes.append(
            f'ACLs, such as that of {sasl_path!r}, need SASL: set zookeeper.sasl = "on", and put the passwords into the SSM'
            f' parameter /zkboot/{settings.cluster}/sasl. For Kerberos, add "-D{JAAS_CONFIG_PROPERTY}=FILE" to'
            " zookeeper.jvm_flags in their place"
        )
    return requirements


def parse_system_properties(flags: Iterable[str]) -> dict[str, str]:
    """Return the properties that a JVM's -D options set."""
    return dict(flag[2:].partition("=")[::2] for flag in flags if flag.startswith("-D"))


def effective_server_properties(zookeeper: Zookeeper) -> Mapping[str, str]:
    """Return the properties that the settings pass to a server, as a JVM flag or in zoo.cfg, by their names in zoo.cfg."""
    from_flags = {name.removeprefix("zookeeper."): value for name, value in parse_system_properties(zookeeper.jvm_flags).items()}
    return from_flags | zoo_cfg.extra_properties_with_defaults(zookeeper)
