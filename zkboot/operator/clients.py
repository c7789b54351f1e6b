"""`zkboot client`: the issuing, listing and revocation of applications' certificates, with the operator's own credentials."""

import time
from contextlib import suppress
from typing import NamedTuple

from cryptography import x509

from zkboot.aws.session import get_shared_clients as aws_clients
from zkboot.aws.session import translate_aws_errors
from zkboot.errors import StaleState, UnknownFact, UsageError, ZkbootError
from zkboot.loop.fact_gathering import observe_cluster
from zkboot.loop.node_state import NodeState
from zkboot.model import SERVING_MODES, Observation, Reconfiguration, Unknown
from zkboot.operator.member_wakeup import wake_members
from zkboot.operator.renewal import overwrite
from zkboot.settings.keys import Settings
from zkboot.settings.string_formats import CLUSTER_NAME
from zkboot.tls import authority, ca_parameters, client_ledger, client_trust, external_ca
from zkboot.tls.client_trust import SHARED_CERTIFICATE_NAME
from zkboot.world import StateStore, World

RESERVED = (SHARED_CERTIFICATE_NAME, "member", ca_parameters.MEMBER_CA_PURPOSE, ca_parameters.CLIENT_CA_PURPOSE)
THEIR_OWN = "(each certificate's subject)"  # in place of the identity, for a company's CA
MOST = 200  # a server names all its CAs in one message of the handshake, and Java takes 32 KiB


class Client(NamedTuple):
    name: str
    identity: str  # for ACLs of the scheme x509
    parameter: str  # in SSM, with the key
    expires: str  # a date; "" for the shared certificate, which is renewed with the CAs


def listed(store: StateStore, cluster: str) -> list[Client]:
    accepted = client_trust.read_trust_list(store, cluster)
    shared = Client(
        SHARED_CERTIFICATE_NAME,
        f"CN={ca_parameters.CLIENT_COMMON_NAME},O={cluster}",
        ca_parameters.build_parameter_names(cluster)[1],
        "",
    )
    certificates = [_client(cluster, name, ca) for name, ca in sorted(accepted.cas.items())]
    return [shared, *certificates] if accepted.accepts_shared_certificate else certificates


def issue(store: StateStore, settings: Settings, name: str, ca_file: str | None = None) -> Client:
    """Write the application's file to SSM. An existing certificate stays, and its file gets the servers' present CAs.

    With `ca_file`, the file has no key, but admits all certificates of that CA: see `zkboot.tls.external_ca`.
    """
    cluster = settings.cluster
    now = time.time()
    wrong = UsageError(
        f"{name!r} cannot name a client", f"use {CLUSTER_NAME.description}, but no - at the start, and not {', '.join(RESERVED)}"
    )
    if not CLUSTER_NAME.matches(name) or name in RESERVED:
        raise wrong
    theirs = None if ca_file is None else external_ca.read_ca_certificate(ca_file, cluster, now)
    shared = store.get_secret(ca_parameters.build_parameter_names(cluster)[1])
    if shared is None:
        raise ZkbootError(f"cluster {cluster} has no TLS yet", 'set zookeeper.tls = "on" first')
    known = client_ledger.read_ledger(store, cluster)
    accepted = client_trust.read_trust_list(store, cluster).without_revoked(known.entries)
    if name.startswith("-") and name not in accepted.cas:  # 0.8.0 has issued such names, and they need the servers' new CAs too
        raise wrong
    if len({name, *accepted.cas}) > MOST:
        raise ZkbootError(f"cluster {cluster} has {MOST} client certificates, the most possible", "revoke one first")
    file = client_trust.read_client_bundle(store, cluster, name)
    if file and (client_trust.build_revocation_entry(file.ca) in known.entries or file.ca.not_valid_after_utc.timestamp() <= now):
        file = None
    if file and theirs and not external_ca.has_cross_certificate_for(file, theirs):
        raise UsageError(f"{name} has another certificate or CA: nothing was done", "choose a new name, or revoke this one first")
    if file is None and theirs is not None:
        file = external_ca.create_cross_certificate(theirs, name, cluster, now)
    elif file is None:
        new = authority.create_ca(f"CA of {name}", cluster, now)
        file = client_trust.ClientCertificateBundle(
            authority.issue_certificate(new, name, (), now, authority.CA_VALIDITY_DAYS).pem, new.certificate
        )
    accepted = accepted._replace(cas={**accepted.cas, name: file.ca})
    client_ledger.append_entries(store, cluster, known, accepted.required_ledger_entries)
    overwrite(settings.aws, client_trust.build_client_parameter_name(cluster, name), file.pem + _servers(shared))
    _write(store, cluster, accepted)
    return _client(cluster, name, file.ca)


def has_valid_key(store: StateStore, cluster: str, name: str) -> bool:
    """Whether the servers accept a certificate of this name, which `issue_certificate` would keep."""
    return (
        name
        in client_trust.read_trust_list(store, cluster).without_revoked(client_ledger.read_ledger(store, cluster).entries).cas
    )


def expect_known(store: StateStore, cluster: str, name: str) -> None:
    """Raise UsageError unless a certificate of this name exists.

    A name also counts if only its file is left, because `issue_certificate` would bring that certificate back.
    """
    if name in client_trust.read_trust_list(store, cluster).fingerprints or (
        CLUSTER_NAME.matches(name) and store.get_secret(client_trust.build_client_parameter_name(cluster, name))
    ):
        return
    raise UsageError(f"cluster {cluster} has no valid certificate {name!r}", "`zkboot client list` shows the valid ones")


def revoke(store: StateStore, settings: Settings, name: str) -> None:
    """Revoke a certificate and delete its file.

    The list of accepted certificates is written last. Until then `client list` shows the name, and the revocation can be
    repeated.
    """
    cluster = settings.cluster
    known = client_ledger.read_ledger(store, cluster)
    accepted = client_trust.read_trust_list(store, cluster)
    words = {client_trust.REVOKED_ENTRY_PREFIX + SHARED_CERTIFICATE_NAME} if name == SHARED_CERTIFICATE_NAME else set()
    if name in accepted.cas:
        words.add(client_trust.build_revocation_entry(accepted.cas[name]))
    client_ledger.append_entries(store, cluster, known, accepted.required_ledger_entries | words)
    if name != SHARED_CERTIFICATE_NAME:  # the shared file stays, because it also publishes the servers' CAs
        ssm = aws_clients(settings.aws).get_client("ssm")
        parameter = client_trust.build_client_parameter_name(cluster, name)
        with translate_aws_errors("ssm:DeleteParameter", f"the revoked {parameter}"), suppress(ssm.exceptions.ParameterNotFound):
            ssm.delete_parameter(Name=parameter)
    _write(store, cluster, accepted.without_revoked(known.entries | words))


def reload(world: World, settings: Settings) -> None:
    """Make each member run a full check. Raises UnknownFact if the members cannot be woken, or cannot use their secrets."""
    seen = observe_cluster(world, settings, NodeState(world)).observation
    woken = wake_members(world, settings, seen) or _wake_through_own_server(world, settings, seen)
    try:
        world.tls.check_secrets()
    except UnknownFact as error:
        raise UnknownFact(f"the members cannot use all their secrets: {error.problem}", error.next_step) from error
    if not woken:
        raise UnknownFact("the members could not be told", "see `zkboot status`, then run the command again")


def _wake_through_own_server(world: World, settings: Settings, seen: Observation) -> bool:
    """Write the configuration again, unchanged, without a new connection to the leader. Return whether that worked.

    After the CAs were replaced, this member and the leader refuse each other's new connections until both have the new CAs. The
    servers keep their open connection, and this member's server forwards the request over that connection.
    """
    if not isinstance(seen.quorum, Unknown) or seen.server.mode not in SERVING_MODES or seen.disk.identity is None:
        return False
    with suppress(StaleState, UnknownFact):
        if password := world.store.get_secret(settings.aws.secret):
            members = world.server.read_configuration_and_identity(seen.me.address).configuration
            world.server.reconfigure(seen.me.address, password, Reconfiguration(members.voters[:1], (), members.version))
            return True
    return False


def _write(store: StateStore, cluster: str, accepted: client_trust.ClientTrustList) -> None:
    try:
        client_trust.write_trust_list(store, cluster, accepted)
    except StaleState as error:
        raise StaleState("somebody else has just changed the client certificates", "run the command again") from error


def _servers(shared: str) -> str:
    """Return the servers' CAs from the shared client file, in which they follow the key, the certificate and its CA."""
    return "".join([block.group() for block in ca_parameters.PEM_BLOCK_PATTERN.finditer(shared)][3:])


def _client(cluster: str, name: str, ca: x509.Certificate) -> Client:
    identity = THEIR_OWN if external_ca.is_bridge_to_external_ca(ca) else f"CN={name},O={cluster}"
    return Client(name, identity, client_trust.build_client_parameter_name(cluster, name), f"{ca.not_valid_after_utc:%Y-%m-%d}")
