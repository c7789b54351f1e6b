"""Derives what a server needs for clients' SASL logins (the setting zookeeper.sasl): zoo.cfg properties, and a JAAS file's path.

The quick check of each minute reads the settings, so this module imports nothing slow.
"""

import re
from collections.abc import Iterator

from zkboot.settings.keys import Settings, Zookeeper
from zkboot.settings.tls_properties import find_manual_tls_properties

SASL_PROVIDER_CLASS = "org.apache.zookeeper.server.auth.SASLAuthenticationProvider"
JAAS_CONFIG_PROPERTY = "java.security.auth.login.config"
DEFAULT_JAAS_SECTION = "Server"  # the section of a JAAS file that ZooKeeper reads by default
# With any other value of these properties, no user of zkboot's JAAS file can log in. terraform/settings.tf has the same table.
PROPERTIES_REQUIRED_FOR_PASSWORD_LOGIN = {"fips-mode": "false", "sasl.serverconfig": DEFAULT_JAAS_SECTION}


def build_users_parameter_name(cluster: str) -> str:
    """Return the name of the SSM parameter with the users and their passwords."""
    return f"/zkboot/{cluster}/sasl"


def find_operator_jaas_path(zookeeper: Zookeeper) -> str | None:
    """Return the path of the JAAS file that the operator names in the JVM's options, or None if no option names a file."""
    return next(
        (flag.partition("=")[2] for flag in reversed(zookeeper.jvm_flags) if flag.startswith(f"-D{JAAS_CONFIG_PROPERTY}=")), None
    )


def get_configured_property(zookeeper: Zookeeper, name: str) -> str:
    """Return the value that the operator has given to a ZooKeeper property, in `extra` or as a JVM flag, or "" if it is unset."""
    flags = dict(flag.partition("=")[::2] for flag in zookeeper.jvm_flags)
    return str(zookeeper.extra.get(name, flags.get(f"-Dzookeeper.{name}", "")))


def get_managed_jaas_path(settings: Settings) -> str:
    """Return the path of the JAAS file that zkboot writes.

    Returns "" if SASL is off, or if the operator names a JAAS file in the JVM's options.
    """
    has_operator_file = find_operator_jaas_path(settings.zookeeper) is not None
    return f"{settings.node.conf_dir}/tls/jaas.conf" if settings.zookeeper.sasl == "on" and not has_operator_file else ""


def find_login_blockers(settings: Settings) -> Iterator[tuple[str, str]]:
    """Yield the setting and the problem for each property with which no user of the SSM parameter could log in."""
    if not get_managed_jaas_path(settings):
        return
    for name, needed in PROPERTIES_REQUIRED_FOR_PASSWORD_LOGIN.items():
        configured = get_configured_property(settings.zookeeper, name)
        if configured and configured.lower() != needed.lower():
            key = f"zookeeper.extra.{name}" if name in settings.zookeeper.extra else "zookeeper.jvm_flags"
            yield key, f'with sasl = "on", no login with a password works unless {name} is {needed}: remove it'


def read_operator_jaas_section(zookeeper: Zookeeper) -> str | None:
    """Return the section for clients in the operator's JAAS file: "" if the file lacks it, and None without a readable file."""
    try:
        with open(find_operator_jaas_path(zookeeper) or "", encoding="utf-8", errors="replace") as file:
            text = file.read()
    except OSError:
        return None
    section = re.search(rf'(?<![\w.-]){re.escape(get_jaas_section_name(zookeeper))}[\s"]*\{{[^}}]*', text)
    return section[0] if section else ""


def get_jaas_section_name(zookeeper: Zookeeper) -> str:
    return get_configured_property(zookeeper, "sasl.serverconfig") or DEFAULT_JAAS_SECTION


def has_operator_passwords(zookeeper: Zookeeper) -> bool:
    """Whether clients log in with the passwords in the operator's JAAS file."""
    section = read_operator_jaas_section(zookeeper) or ""
    return "DigestLoginModule" in section and "Krb5" not in section


def build_properties(settings: Settings) -> dict[str, str]:
    """Return the zoo.cfg properties for SASL. For logins with passwords they turn off FIPS mode, which refuses such logins.

    With the operator's JAAS file, the mode stays if the operator has set it, or has set up TLS, which the mode affects too.
    """
    zookeeper = settings.zookeeper
    if zookeeper.sasl != "on":
        return {}
    turns_fips_off = get_managed_jaas_path(settings) or (
        has_operator_passwords(zookeeper) and not any(find_manual_tls_properties(zookeeper))
    )
    return {"authProvider.sasl": SASL_PROVIDER_CLASS} | ({"fips-mode": "false"} if turns_fips_off else {})
