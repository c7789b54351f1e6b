"""`zkboot client`: issues, lists and revokes the certificates of applications, with the operator's own credentials."""

import time
from contextlib import suppress
from typing import NamedTuple

from cryptography import x509

from zkboot.aws.session import asking
from zkboot.aws.session import clients as aws_clients
from zkboot.errors import Stale, UnknownFact, UsageError, ZkbootError
from zkboot.loop.memory import Notes
from zkboot.loop.observe import observe
from zkboot.operator.commands import wake_members
from zkboot.operator.renewal import overwrite
from zkboot.settings.forms import NAME
from zkboot.settings.keys import Settings
from zkboot.tls import authority, clients, parameters
from zkboot.world import Store, World

SHARED = "shared"  # the name for the certificate that every cluster with TLS has
RESERVED = (SHARED, "member", parameters.MEMBERS, parameters.CLIENTS)
MOST = 200  # a server names all its CAs in one message of the handshake, and Java takes 32 KiB


class Client(NamedTuple):
    name: str
    identity: str  # for ACLs of the scheme x509
    parameter: str  # in SSM, with the key
    expires: str  # a date; "" for the shared certificate, which is renewed with the CAs


def listed(store: Store, cluster: str) -> list[Client]:
    accepted = clients.read(store, cluster)
    shared = Client(SHARED, f"CN={parameters.CLIENT},O={cluster}", parameters.names(cluster)[1], "")
    return [shared] * accepted.shared + [_client(cluster, name, ca) for name, ca in sorted(accepted.cas.items())]


def issue(store: Store, settings: Settings, name: str) -> Client:
    """Write the application's file. If it has a certificate, that stays, and the file gets the servers' present CAs."""
    cluster, now = settings.cluster, time.time()
    if not NAME.fits(name) or name in RESERVED:
        raise UsageError(f"{name!r} cannot name a client", f"use {NAME.words}, but not {', '.join(RESERVED)}")
    if (shared := store.secret(parameters.names(cluster)[1])) is None:
        raise ZkbootError(f"cluster {cluster} has no TLS yet", 'set zookeeper.tls = "on" first')
    accepted = clients.read(store, cluster)
    if len({name, *accepted.cas}) > MOST:
        raise ZkbootError(f"cluster {cluster} has {MOST} client certificates, the most possible", "revoke one first")
    ca, present = accepted.cas.get(name), store.secret(_parameter(cluster, name)) or ""
    if ca is None or authority.pem_of(ca) not in present:
        new = authority.make(f"CA of {name}", cluster, now)
        ca, present = new.certificate, authority.sign(new, name, (), now, authority.AUTHORITY_DAYS).pem
    overwrite(settings.aws, _parameter(cluster, name), _parts(present)[0] + _parts(shared)[1])
    _write(store, cluster, accepted._replace(cas={**accepted.cas, name: ca}))
    return _client(cluster, name, ca)


def expect_known(store: Store, cluster: str, name: str) -> None:
    if name not in [client.name for client in listed(store, cluster)]:
        raise UsageError(f"cluster {cluster} has no valid certificate {name!r}", "`zkboot client list` shows the valid ones")


def revoke(store: Store, settings: Settings, name: str) -> None:
    accepted = clients.read(store, settings.cluster)
    others = {other: ca for other, ca in accepted.cas.items() if other != name}
    _write(store, settings.cluster, accepted._replace(cas=others, shared=accepted.shared and name != SHARED))
    if name != SHARED:  # that file also publishes the servers' CAs
        ssm, parameter = aws_clients(settings.aws).client("ssm"), _parameter(settings.cluster, name)
        with asking("ssm:DeleteParameter", f"the revoked {parameter}"), suppress(ssm.exceptions.ParameterNotFound):
            ssm.delete_parameter(Name=parameter)


def reload(world: World, settings: Settings) -> None:
    """Make each member do a full turn."""
    if not wake_members(world, settings, observe(world, settings, Notes(world)).observation):
        raise UnknownFact("the members could not be told", "see `zkboot status`, then run the command again")


def _write(store: Store, cluster: str, accepted: clients.Accepted) -> None:
    try:
        clients.write(store, cluster, accepted)
    except Stale as error:
        raise Stale("somebody else has just changed the client certificates", "run the command again") from error


def _parts(file: str) -> tuple[str, str]:
    """The parts of a client's file: its key, certificate and CA; and the CAs of the servers."""
    blocks = [block.group() for block in parameters.BLOCK.finditer(file)]
    return "".join(blocks[:3]), "".join(blocks[3:])


def _client(cluster: str, name: str, ca: x509.Certificate) -> Client:
    return Client(name, f"CN={name},O={cluster}", _parameter(cluster, name), f"{ca.not_valid_after_utc:%Y-%m-%d}")


def _parameter(cluster: str, name: str) -> str:
    return f"/zkboot/{cluster}/clients/{name}"
