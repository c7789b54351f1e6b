"""`zkboot client`: the issuing, listing and revocation of applications' certificates, with the operator's own credentials."""

import time
from contextlib import suppress
from typing import NamedTuple

from cryptography import x509

from zkboot.aws.session import asking
from zkboot.aws.session import clients as aws_clients
from zkboot.errors import StaleState, UnknownFact, UsageError, ZkbootError
from zkboot.loop.fact_gathering import observe_cluster
from zkboot.loop.node_state import NodeState
from zkboot.model import SERVING_MODES, Observation, Reconfiguration, Unknown
from zkboot.operator.member_wakeup import wake_members
from zkboot.operator.renewal import overwrite
from zkboot.settings.forms import NAME
from zkboot.settings.keys import Settings
from zkboot.tls import authority, clients, company, ledger, parameters
from zkboot.tls.clients import SHARED
from zkboot.world import StateStore, World

RESERVED = (SHARED, "member", parameters.MEMBERS, parameters.CLIENTS)
THEIR_OWN = "(each certificate's subject)"  # in place of the identity, for a company's CA
MOST = 200  # a server names all its CAs in one message of the handshake, and Java takes 32 KiB


class Client(NamedTuple):
    name: str
    identity: str  # for ACLs of the scheme x509
    parameter: str  # in SSM, with the key
    expires: str  # a date; "" for the shared certificate, which is renewed with the CAs


def listed(store: StateStore, cluster: str) -> list[Client]:
    accepted = clients.read(store, cluster)
    shared = Client(SHARED, f"CN={parameters.CLIENT},O={cluster}", parameters.names(cluster)[1], "")
    certificates = [_client(cluster, name, ca) for name, ca in sorted(accepted.cas.items())]
    return [shared, *certificates] if accepted.shared else certificates


def issue(store: StateStore, settings: Settings, name: str, ca_file: str | None = None) -> Client:
    """Write the application's file to SSM. An existing certificate stays, and its file gets the servers' present CAs.

    With `ca_file`, the file has no key, but admits all certificates of that CA: see `zkboot.tls.company`.
    """
    cluster = settings.cluster
    now = time.time()
    wrong = UsageError(
        f"{name!r} cannot name a client", f"use {NAME.words}, but no - at the start, and not {', '.join(RESERVED)}"
    )
    if not NAME.fits(name) or name in RESERVED:
        raise wrong
    theirs = None if ca_file is None else company.read(ca_file, cluster, now)
    shared = store.get_secret(parameters.names(cluster)[1])
    if shared is None:
        raise ZkbootError(f"cluster {cluster} has no TLS yet", 'set zookeeper.tls = "on" first')
    known = ledger.read(store, cluster)
    accepted = clients.read(store, cluster).without_revoked(known.words)
    if name.startswith("-") and name not in accepted.cas:  # 0.8.0 has issued such names, and they need the servers' new CAs too
        raise wrong
    if len({name, *accepted.cas}) > MOST:
        raise ZkbootError(f"cluster {cluster} has {MOST} client certificates, the most possible", "revoke one first")
    file = clients.file_of(store, cluster, name)
    if file and (clients.revocation(file.ca) in known.words or file.ca.not_valid_after_utc.timestamp() <= now):
        file = None
    if file and theirs and not company.is_for(file, theirs):
        raise UsageError(f"{name} has another certificate or CA: nothing was done", "choose a new name, or revoke this one first")
    if file is None and theirs is not None:
        file = company.cross_signed(theirs, name, cluster, now)
    elif file is None:
        new = authority.make(f"CA of {name}", cluster, now)
        file = clients.File(authority.sign(new, name, (), now, authority.AUTHORITY_DAYS).pem, new.certificate)
    accepted = accepted._replace(cas={**accepted.cas, name: file.ca})
    ledger.add(store, cluster, known, accepted.words)
    overwrite(settings.aws, clients.parameter_of(cluster, name), file.pem + _servers(shared))
    _write(store, cluster, accepted)
    return _client(cluster, name, file.ca)


def has_valid_key(store: StateStore, cluster: str, name: str) -> bool:
    """Whether the servers accept a certificate of this name, which `issue_certificate` would keep."""
    return name in clients.read(store, cluster).without_revoked(ledger.read(store, cluster).words).cas


def expect_known(store: StateStore, cluster: str, name: str) -> None:
    """Raise UsageError unless a certificate of this name exists.

    A name also counts if only its file is left, because `issue_certificate` would bring that certificate back.
    """
    if name in clients.read(store, cluster).marks or (NAME.fits(name) and store.get_secret(clients.parameter_of(cluster, name))):
        return
    raise UsageError(f"cluster {cluster} has no valid certificate {name!r}", "`zkboot client list` shows the valid ones")


def revoke(store: StateStore, settings: Settings, name: str) -> None:
    """Revoke a certificate and delete its file.

    The list of accepted certificates is written last. Until then `client list` shows the name, and the revocation can be
    repeated.
    """
    cluster = settings.cluster
    known = ledger.read(store, cluster)
    accepted = clients.read(store, cluster)
    words = {clients.REVOKED + SHARED} if name == SHARED else set()
    if name in accepted.cas:
        words.add(clients.revocation(accepted.cas[name]))
    ledger.add(store, cluster, known, accepted.words | words)
    if name != SHARED:  # the shared file stays, because it also publishes the servers' CAs
        ssm = aws_clients(settings.aws).client("ssm")
        parameter = clients.parameter_of(cluster, name)
        with asking("ssm:DeleteParameter", f"the revoked {parameter}"), suppress(ssm.exceptions.ParameterNotFound):
            ssm.delete_parameter(Name=parameter)
    _write(store, cluster, accepted.without_revoked(known.words | words))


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


def _write(store: StateStore, cluster: str, accepted: clients.Accepted) -> None:
    try:
        clients.write(store, cluster, accepted)
    except StaleState as error:
        raise StaleState("somebody else has just changed the client certificates", "run the command again") from error


def _servers(shared: str) -> str:
    """Return the servers' CAs from the shared client file, in which they follow the key, the certificate and its CA."""
    return "".join([block.group() for block in parameters.BLOCK.finditer(shared)][3:])


def _client(cluster: str, name: str, ca: x509.Certificate) -> Client:
    identity = THEIR_OWN if company.is_companys(ca) else f"CN={name},O={cluster}"
    return Client(name, identity, clients.parameter_of(cluster, name), f"{ca.not_valid_after_utc:%Y-%m-%d}")
