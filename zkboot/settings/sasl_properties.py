"""What a server needs for clients' SASL logins: its lines of zoo.cfg, and its JAAS file (the setting zookeeper.sasl).

The quick check of each minute reads the settings, so this module imports nothing slow.
"""

from zkboot.settings.keys import Settings

SASL = "org.apache.zookeeper.server.auth.SASLAuthenticationProvider"
JAAS = "java.security.auth.login.config"


def jaas_file(settings: Settings) -> str:
    """The path of the JAAS file that zkboot writes; "" without SASL, or if the operator names a file in the JVM's options."""
    own = any(flag.startswith(f"-D{JAAS}=") for flag in settings.zookeeper.jvm_flags)
    return f"{settings.node.conf_dir}/tls/jaas.conf" if settings.zookeeper.sasl == "on" and not own else ""


def lines(settings: Settings) -> dict[str, str]:
    """In its FIPS mode, ZooKeeper refuses logins with a password."""
    if settings.zookeeper.sasl != "on":
        return {}
    return {"authProvider.sasl": SASL} | ({"fips-mode": "false"} if jaas_file(settings) else {})
