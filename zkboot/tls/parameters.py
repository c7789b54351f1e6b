"""Parses and builds the values of two SSM parameters: the CAs with their keys, and the PEM bundle that all clients can share.

Only nodes may read the parameter with the CAs. It contains PEM blocks: each key is followed by its certificate, the oldest CA
first. A new CA is trusted at once. It signs certificates for members only after every client had enough time to learn of it. The
old CA is trusted until the last certificate that it signed has expired.
"""

import re
from collections.abc import Iterable
from typing import NamedTuple

from cryptography import x509
from cryptography.hazmat.primitives import serialization
from cryptography.hazmat.primitives.asymmetric import ec
from cryptography.x509.oid import NameOID

from zkboot.errors import UnknownFact
from zkboot.tls import authority
from zkboot.tls.authority import Authority

MEMBERS = "members"
CLIENTS = "clients"
CLIENT = "client"  # ACLs of the scheme x509 contain this name
LIFE = 30 * 86_400.0
SPREAD = 30 * 86_400.0  # a new CA signs for members only after this time; the first CA signs at once
BLOCK = re.compile("-----BEGIN ([A-Z ]+)-----.*?-----END \\1-----\n?", re.DOTALL)


class Authorities(NamedTuple):
    """All CAs of a cluster, the oldest first."""

    known: tuple[Authority, ...]

    def of(self, whose: str) -> tuple[Authority, ...]:
        return tuple(one for one in self.known if one.of == whose)

    def signing(self, whose: str, now: float) -> Authority:
        """Return the CA that signs now: the newest CA that all members and clients trust by now."""
        first, *more = self.of(whose)
        return next((one for one in reversed(more) if one.begins + SPREAD <= now), first)

    @property
    def renew_by(self) -> float:
        """The time by which the newest CAs need successors, in seconds since 1970.

        The successors must have reached all members and clients before the newest CAs expire.
        """
        return min(self.of(whose)[-1].ends for whose in (MEMBERS, CLIENTS)) - SPREAD - LIFE

    def trusted(self, whose: str, now: float) -> tuple[Authority, ...]:
        """Return the CAs that are trusted now. A CA is dropped once all certificates that it has signed have expired."""
        known = self.of(whose)
        successors = (*known[1:], None)
        return tuple(
            one
            for one, successor in zip(known, successors, strict=True)
            if successor is None or now < successor.begins + SPREAD + LIFE
        )


def names(cluster: str) -> tuple[str, str]:
    """Return the name of the SSM parameter with the CAs, and the name of the parameter with the clients' bundle."""
    return f"/zkboot/{cluster}/ca", f"/zkboot/{cluster}/client"


def new(cluster: str, now: float) -> Authorities:
    return Authorities((authority.make(MEMBERS, cluster, now), authority.make(CLIENTS, cluster, now)))


def to_text(authorities: Authorities) -> str:
    return "".join(authority.pem_of_key(one.key) + one.pem for one in authorities.known)


def of_text(text: str, cluster: str, parameter: str) -> Authorities:
    """Parse the parameter with the CAs. Raises `UnknownFact` if the text is not valid, or belongs to another cluster."""
    advice = "put the right value back, or delete the parameter and run `zkboot authority renew`"
    try:
        known = tuple(_pairs(text))
    except ValueError as error:
        raise UnknownFact(f"the parameter {parameter} does not hold zkboot's CAs: {error}", advice) from error
    if missing := [whose for whose in (MEMBERS, CLIENTS) if whose not in {one.of for one in known}]:
        raise UnknownFact(f"the parameter {parameter} holds no CA for {' and '.join(missing)}", advice)
    if others := {one.cluster for one in known} - {cluster}:
        raise UnknownFact(
            f"the parameter {parameter} holds the CAs of cluster {', '.join(sorted(others))}, not of {cluster}", advice
        )
    return Authorities(known)


def client_file(authorities: Authorities, now: float, by: Authority | None = None) -> str:
    """Return a PEM bundle for clients: a new key, its certificate, and the members' CAs that the client must trust.

    The certificate is valid as long as its CA.
    """
    signing = by or authorities.signing(CLIENTS, now)
    signed = authority.sign(signing, CLIENT, (), now, (signing.ends - now) / 86_400)
    return signed.pem + bundle(authorities.trusted(MEMBERS, now))


def bundle(trusted: Iterable[Authority]) -> str:
    return "".join(one.pem for one in trusted)


def _pairs(text: str) -> Iterable[Authority]:
    """Yield the CAs in a PEM text. Raises ValueError if the text is not valid."""
    blocks = [match.group().encode() for match in BLOCK.finditer(text)]
    if not blocks or len(blocks) % 2:
        raise ValueError(f"it has {len(blocks)} PEM blocks, and each key must be followed by its certificate")
    for private, public in zip(blocks[::2], blocks[1::2], strict=True):
        key = serialization.load_pem_private_key(private, None)
        certificate = x509.load_pem_x509_certificate(public)
        if not isinstance(key, ec.EllipticCurvePrivateKey) or certificate.public_key() != key.public_key():
            raise ValueError("a certificate does not belong to the key before it")
        yield Authority(_part(certificate, NameOID.COMMON_NAME), _part(certificate, NameOID.ORGANIZATION_NAME), key, certificate)


def _part(certificate: x509.Certificate, of: x509.ObjectIdentifier) -> str:
    found = certificate.subject.get_attributes_for_oid(of)
    return str(found[0].value) if found else ""
