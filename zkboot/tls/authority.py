"""Creates CAs, and issues certificates with them. This module never writes to a disk.

The keys are P-256, which is so small that two CAs and their successors fit into one SSM parameter. Each certificate is valid from
one hour before it was issued, because another member's clock may be behind.
"""

import ipaddress
from collections.abc import Iterable
from datetime import UTC, datetime, timedelta
from typing import NamedTuple

from cryptography import x509
from cryptography.hazmat.primitives import hashes, serialization
from cryptography.hazmat.primitives.asymmetric import ec
from cryptography.hazmat.primitives.asymmetric.types import CertificatePublicKeyTypes
from cryptography.x509.oid import ExtendedKeyUsageOID, NameOID

CA_VALIDITY_DAYS = 3650
CLOCK_SKEW_ALLOWANCE = timedelta(hours=1)


class CertificateAuthority(NamedTuple):
    """A CA with its private key and certificate. `purpose` is its common name, `members` or `clients`: whom the CA signs for."""

    purpose: str
    cluster: str
    key: ec.EllipticCurvePrivateKey
    certificate: x509.Certificate

    @property
    def valid_from(self) -> float:
        return self.certificate.not_valid_before_utc.timestamp()

    @property
    def expires_at(self) -> float:
        return self.certificate.not_valid_after_utc.timestamp()

    @property
    def certificate_pem(self) -> str:
        """The certificate without the key, for a list of trusted CAs."""
        return certificate_to_pem(self.certificate)


class IssuedCertificate(NamedTuple):
    """A newly issued certificate. `pem` has the private key, the certificate, and the certificate of the issuing CA."""

    pem: str
    expires_at: float  # seconds since 1970


def create_ca(
    purpose: str, cluster: str, now: float, days: float = CA_VALIDITY_DAYS, path_length: int | None = 0
) -> CertificateAuthority:
    """Create a self-signed CA.

    `path_length` is the number of intermediate CAs that may stand between this CA and a certificate. None allows any number.
    """
    key = ec.generate_private_key(ec.SECP256R1())
    usage = x509.KeyUsage(
        digital_signature=False,
        content_commitment=False,
        key_encipherment=False,
        data_encipherment=False,
        key_agreement=False,
        key_cert_sign=True,
        crl_sign=True,
        encipher_only=False,
        decipher_only=False,
    )
    subject = _build_distinguished_name(purpose, cluster)
    builder = _create_certificate_builder(subject, subject, key.public_key(), now, days)
    builder = builder.add_extension(x509.BasicConstraints(ca=True, path_length=path_length), critical=True)
    builder = builder.add_extension(usage, critical=True)
    builder = builder.add_extension(x509.SubjectKeyIdentifier.from_public_key(key.public_key()), critical=False)
    return CertificateAuthority(purpose, cluster, key, builder.sign(key, hashes.SHA256()))


def issue_certificate(
    authority: CertificateAuthority, common_name: str, alternative_names: Iterable[str], now: float, days: float
) -> IssuedCertificate:
    """Issue a certificate with a new key, which both a server and a client can use.

    `alternative_names` are the IP addresses and host names in the certificate. The certificate never expires later than its CA.
    """
    key = ec.generate_private_key(ec.SECP256R1())
    days = min(days, (authority.expires_at - now) / 86_400)
    builder = _create_certificate_builder(
        _build_distinguished_name(common_name, authority.cluster), authority.certificate.subject, key.public_key(), now, days
    )
    builder = builder.add_extension(x509.BasicConstraints(ca=False, path_length=None), critical=True)
    usage = x509.ExtendedKeyUsage([ExtendedKeyUsageOID.SERVER_AUTH, ExtendedKeyUsageOID.CLIENT_AUTH])
    builder = builder.add_extension(usage, critical=False)
    issuer = x509.AuthorityKeyIdentifier.from_issuer_public_key(authority.key.public_key())
    builder = builder.add_extension(issuer, critical=False)
    if general_names := [_to_general_name(alternative_name) for alternative_name in dict.fromkeys(alternative_names)]:
        builder = builder.add_extension(x509.SubjectAlternativeName(general_names), critical=False)
    certificate = builder.sign(authority.key, hashes.SHA256())
    pem = private_key_to_pem(key) + certificate_to_pem(certificate) + authority.certificate_pem
    return IssuedCertificate(pem, certificate.not_valid_after_utc.timestamp())


def cross_sign_ca(
    authority: CertificateAuthority,
    other_ca: x509.Certificate,
    extensions: Iterable[x509.Extension[x509.ExtensionType]],
    now: float,
    days: float,
) -> x509.Certificate:
    """Return a cross-certificate, in which `authority` signs the subject and the public key of `other_ca`."""
    builder = _create_certificate_builder(other_ca.subject, authority.certificate.subject, other_ca.public_key(), now, days)
    for extension in extensions:
        builder = builder.add_extension(extension.value, extension.critical)
    issuer = x509.AuthorityKeyIdentifier.from_issuer_public_key(authority.key.public_key())
    return builder.add_extension(issuer, critical=False).sign(authority.key, hashes.SHA256())


def certificate_to_pem(certificate: x509.Certificate) -> str:
    return certificate.public_bytes(serialization.Encoding.PEM).decode()


def private_key_to_pem(key: ec.EllipticCurvePrivateKey) -> str:
    """Return the key as PEM text in the format PKCS 8, which ZooKeeper can read."""
    no_encryption = serialization.NoEncryption()
    return key.private_bytes(serialization.Encoding.PEM, serialization.PrivateFormat.PKCS8, no_encryption).decode()


def _create_certificate_builder(
    subject: x509.Name, issuer: x509.Name, key: CertificatePublicKeyTypes, now: float, days: float
) -> x509.CertificateBuilder:
    issued_at = datetime.fromtimestamp(int(now), UTC)
    return (
        x509.CertificateBuilder()
        .subject_name(subject)
        .issuer_name(issuer)
        .public_key(key)
        .serial_number(x509.random_serial_number())
        .not_valid_before(issued_at - CLOCK_SKEW_ALLOWANCE)
        .not_valid_after(issued_at + timedelta(days=days))
    )


def _build_distinguished_name(common_name: str, cluster: str) -> x509.Name:
    return x509.Name(
        [x509.NameAttribute(NameOID.ORGANIZATION_NAME, cluster), x509.NameAttribute(NameOID.COMMON_NAME, common_name)]
    )


def _to_general_name(name: str) -> x509.GeneralName:
    try:
        return x509.IPAddress(ipaddress.ip_address(name))
    except ValueError:
        return x509.DNSName(name)
