"""Builds the zoo.cfg properties that switch TLS on ("Quorum TLS" and "Client TLS" in ZooKeeper's administrator's guide).

The settings are checked against these keys, also in the quick check of each minute, so this module imports nothing slow.
"""

from collections.abc import Iterator, Mapping

from zkboot.model import TlsStage
from zkboot.settings.keys import Zookeeper

X509_PROVIDER_CLASS = "org.apache.zookeeper.server.auth.X509AuthenticationProvider"
NETTY_FACTORY_CLASS = "org.apache.zookeeper.server.NettyServerCnxnFactory"


def build_properties(stage: TlsStage, folder: str, required: bool, sasl: bool = False) -> Mapping[str, str]:
    """Return the zoo.cfg properties for a server at this TLS stage. `folder` has the server's certificate files.

    If `required` is true, the server refuses clients without a certificate. With `sasl`, it refuses only those that have no SASL
    login either. The scheme `digest` must never count as a login, because it accepts any password.
    """
    if stage is TlsStage.PLAIN:
        return {}
    key_store = f"{folder}/node.pem"
    quorum_trust_store = f"{folder}/members.pem"
    client_trust_store = f"{folder}/everybody.pem"
    schemes = "x509,sasl" if sasl else "x509"
    return {
        "sslQuorum": _format_boolean(stage >= TlsStage.USES_TLS),
        "portUnification": _format_boolean(stage < TlsStage.TLS_ONLY),
        "sslQuorumReloadCertFiles": "true",
        "fips-mode": "false",  # in this mode, a server would not verify the names of other members
        **_build_store_properties("ssl.quorum", key_store, quorum_trust_store),
        "ssl.quorum.allowReverseDnsLookup": "false",
        # Closing a TLS connection may take long. A leader that waits for this does not serve meanwhile.
        "leader.closeSocketAsync": "true",
        "learner.closeSocketAsync": "true",
        "serverCnxnFactory": NETTY_FACTORY_CLASS,
        "client.portUnification": "true",
        "client.certReload": "true",
        "authProvider.x509": X509_PROVIDER_CLASS,
        "ssl.authProvider": "x509",
        "ssl.clientAuth": "want",
        "ssl.enabledProtocols": "TLSv1.3,TLSv1.2",
        **_build_store_properties("ssl", key_store, client_trust_store),
        **({"enforce.auth.enabled": "true", "enforce.auth.schemes": schemes} if required and stage is TlsStage.TLS_ONLY else {}),
    }


def _build_store_properties(prefix: str, key_store: str, trust_store: str) -> Mapping[str, str]:
    return {
        f"{prefix}.keyStore.location": key_store,
        f"{prefix}.keyStore.type": "PEM",
        f"{prefix}.trustStore.location": trust_store,
        f"{prefix}.trustStore.type": "PEM",
    }


def _format_boolean(value: bool) -> str:
    return str(value).lower()


MANAGED_PROPERTY_NAMES = frozenset(build_properties(TlsStage.TLS_ONLY, "", required=True))
# Servers without TLS may have these properties too. With zkboot's own value, they are no sign that TLS was set up by hand.
# The names and the values are in lower case.
TLS_NEUTRAL_PROPERTIES = {
    name.lower(): build_properties(TlsStage.TLS_ONLY, "", required=False)[name].lower()
    for name in ("fips-mode", "serverCnxnFactory", "leader.closeSocketAsync", "learner.closeSocketAsync")
}


def find_manual_tls_properties(zookeeper: Zookeeper) -> Iterator[tuple[str, str]]:
    """Yield each TLS property that the operator has set, as the setting that holds the property and the property's name."""
    managed_names = {name.lower(): name for name in MANAGED_PROPERTY_NAMES}
    assignments = [(f"zookeeper.extra.{name}", f"{name}={value}") for name, value in zookeeper.extra.items()]
    assignments += [("zookeeper.jvm_flags", flag.removeprefix("-D")) for flag in zookeeper.jvm_flags]
    for key, assignment in assignments:
        name, _, value = assignment.removeprefix("zookeeper.").lower().partition("=")
        if name in managed_names and TLS_NEUTRAL_PROPERTIES.get(name) != value:
            yield key, managed_names[name]
