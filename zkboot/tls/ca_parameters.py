"""Parses and builds the values of two SSM parameters: the CAs with their keys, and the PEM bundle that all clients can share.

Clients may not read the parameter with the CAs. It contains PEM blocks: each key is followed by its certificate, the oldest CA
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
from zkboot.tls.authority import CertificateAuthority

MEMBER_CA_PURPOSE = "members"
CLIENT_CA_PURPOSE = "clients"
CLIENT_COMMON_NAME = "client"  # ACLs of the scheme x509 contain this name
MEMBER_CERTIFICATE_VALIDITY_SECONDS = 30 * 86_400.0
CA_SIGNING_DELAY_SECONDS = 30 * 86_400.0  # a new CA signs for members only after this time; the first CA signs at once
PEM_BLOCK_PATTERN = re.compile("-----BEGIN ([A-Z ]+)-----.*?-----END \\1-----\n?", re.DOTALL)


class ClusterCas(NamedTuple):
    """All CAs of a cluster, the oldest first."""

    cas: tuple[CertificateAuthority, ...]

    def filter_by_purpose(self, purpose: str) -> tuple[CertificateAuthority, ...]:
        return tuple(ca for ca in self.cas if ca.purpose == purpose)

    def choose_signing_ca(self, purpose: str, now: float) -> CertificateAuthority:
        """Return the CA that signs now: the newest CA that all members and clients trust by now."""
        oldest, *newer = self.filter_by_purpose(purpose)
        return next((ca for ca in reversed(newer) if ca.valid_from + CA_SIGNING_DELAY_SECONDS <= now), oldest)

    @property
    def renewal_deadline(self) -> float:
        """The time by which the newest CAs need successors, in seconds since 1970.

        The successors must have reached all members and clients before the newest CAs expire.
        """
        return (
            min(self.filter_by_purpose(purpose)[-1].expires_at for purpose in (MEMBER_CA_PURPOSE, CLIENT_CA_PURPOSE))
            - CA_SIGNING_DELAY_SECONDS
            - MEMBER_CERTIFICATE_VALIDITY_SECONDS
        )

    def list_trusted_cas(self, purpose: str, now: float) -> tuple[CertificateAuthority, ...]:
        """Return the CAs that are trusted now. A CA is dropped once all certificates that it has signed have expired."""
        cas = self.filter_by_purpose(purpose)
        successors = (*cas[1:], None)
        return tuple(
            ca
            for ca, successor in zip(cas, successors, strict=True)
            if successor is None or now < successor.valid_from + CA_SIGNING_DELAY_SECONDS + MEMBER_CERTIFICATE_VALIDITY_SECONDS
        )


def build_parameter_names(cluster: str) -> tuple[str, str]:
    """Return the name of the SSM parameter with the CAs, and the name of the parameter with the clients' bundle."""
    return f"/zkboot/{cluster}/ca", f"/zkboot/{cluster}/client"


def create_cluster_cas(cluster: str, now: float) -> ClusterCas:
    return ClusterCas(
        (authority.create_ca(MEMBER_CA_PURPOSE, cluster, now), authority.create_ca(CLIENT_CA_PURPOSE, cluster, now))
    )


def serialize_cas(authorities: ClusterCas) -> str:
    return "".join(authority.private_key_to_pem(ca.key) + ca.certificate_pem for ca in authorities.cas)


def parse_cas(text: str, cluster: str, parameter: str) -> ClusterCas:
    """Parse the parameter with the CAs. Raises `UnknownFact` if the text is not valid, or belongs to another cluster."""
    advice = "put the right value back; or run `zkboot authority replace`, after which every client needs a new file"
    try:
        cas = tuple(_parse_key_certificate_pairs(text))
    except ValueError as error:
        raise UnknownFact(f"the parameter {parameter} does not hold zkboot's CAs: {error}", advice) from error
    if missing_purposes := [
        purpose for purpose in (MEMBER_CA_PURPOSE, CLIENT_CA_PURPOSE) if purpose not in {ca.purpose for ca in cas}
    ]:
        raise UnknownFact(f"the parameter {parameter} holds no CA for {' and '.join(missing_purposes)}", advice)
    if other_clusters := {ca.cluster for ca in cas} - {cluster}:
        raise UnknownFact(
            f"the parameter {parameter} holds the CAs of cluster {', '.join(sorted(other_clusters))}, not of {cluster}", advice
        )
    return ClusterCas(cas)


def issue_client_bundle(authorities: ClusterCas, now: float, issuer: CertificateAuthority | None = None) -> str:
    """Return a PEM bundle for clients: a new key, its certificate, and the members' CAs that the client must trust.

    The certificate is valid as long as its CA.
    """
    signing_ca = issuer or authorities.choose_signing_ca(CLIENT_CA_PURPOSE, now)
    issued = authority.issue_certificate(signing_ca, CLIENT_COMMON_NAME, (), now, (signing_ca.expires_at - now) / 86_400)
    return issued.pem + concatenate_ca_certificates(authorities.list_trusted_cas(MEMBER_CA_PURPOSE, now))


def concatenate_ca_certificates(cas: Iterable[CertificateAuthority]) -> str:
    return "".join(ca.certificate_pem for ca in cas)


def _parse_key_certificate_pairs(text: str) -> Iterable[CertificateAuthority]:
    """Yield the CAs in a PEM text. Raises ValueError if the text is not valid."""
    blocks = [match.group().encode() for match in PEM_BLOCK_PATTERN.finditer(text)]
    if not blocks or len(blocks) % 2:
        raise ValueError(f"it has {len(blocks)} PEM blocks, and each key must be followed by its certificate")
    for key_pem, certificate_pem in zip(blocks[::2], blocks[1::2], strict=True):
        key = serialization.load_pem_private_key(key_pem, None)
        certificate = x509.load_pem_x509_certificate(certificate_pem)
        if not isinstance(key, ec.EllipticCurvePrivateKey) or certificate.public_key() != key.public_key():
            raise ValueError("a certificate does not belong to the key before it")
        yield CertificateAuthority(
            _get_subject_attribute(certificate, NameOID.COMMON_NAME),
            _get_subject_attribute(certificate, NameOID.ORGANIZATION_NAME),
            key,
            certificate,
        )


def _get_subject_attribute(certificate: x509.Certificate, oid: x509.ObjectIdentifier) -> str:
    attributes = certificate.subject.get_attributes_for_oid(oid)
    return str(attributes[0].value) if attributes else ""
