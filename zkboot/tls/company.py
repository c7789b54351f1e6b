"""Lets clients use certificates of an external CA, such as their company's.

An ACL knows only a certificate's subject, and an external CA can sign any subject, also a member's. So servers do not trust that
CA directly: Java ignores the name constraints of a trusted CA. They trust a bridge CA that zkboot creates, whose key has signed
one cross-certificate for the external CA and was then discarded. Clients send the cross-certificate along with their own
certificate. Its name constraints (RFC 5280, 4.2.1.10) exclude each subject that begins with `O=CLUSTER`, as all of zkboot's do.
"""

import os
import re
import shlex

from cryptography import x509
from cryptography.exceptions import UnsupportedAlgorithm
from cryptography.hazmat.primitives.asymmetric import dsa, ec, rsa
from cryptography.x509.oid import ExtendedKeyUsageOID, ExtensionOID, NameOID

from zkboot.errors import UsageError
from zkboot.text import escape_unprintable
from zkboot.tls import authority, containers
from zkboot.tls.clients import File
from zkboot.tls.containers import ADVICE

CURVES = ("secp256r1", "secp384r1", "secp521r1")
FEWEST_BITS = 1024  # Java refuses shorter RSA and DSA keys
FOR_CLIENTS = frozenset({ExtendedKeyUsageOID.CLIENT_AUTH, ExtendedKeyUsageOID.ANY_EXTENDED_KEY_USAGE})
# These are tags of the encoding DER.
SEQUENCE = 0x30
SET = 0x31
EXCLUDED = 0xA1
DIRECTORY_NAME = 0xA4
ORGANIZATION = bytes.fromhex("060355040a")  # the attribute O
# Java prints a name alike in each of these types of strings, but its constraints tell them apart: UTF8 (the same as Printable),
# T61, IA5, General and BMP. Java 17 takes the bytes of a BMP string for UTF-8.
SPELLINGS = ((0x0C, "utf-8"), (0x14, "utf-8"), (0x16, "utf-8"), (0x1B, "utf-8"), (0x1E, "utf-8"), (0x1E, "utf-16-be"))


def read(named: str, cluster: str, now: float) -> x509.Certificate:
    """Read and check the external CA's certificate. Raises `UsageError`.

    `file_argument` is a path, or FILE:N for the Nth certificate in a file.
    """
    numbered = None if os.path.exists(named) else re.fullmatch(r"(.+):([0-9]{1,4})", named)
    path = numbered[1] if numbered else named
    found = dict(enumerate(containers.certificates(path), 1))
    ca = found.get(int(numbered[2]) if numbered else 1)
    try:
        # The operator must choose from a chain, because a root CA admits more clients than an intermediate CA.
        if ca is None or (len(found) > 1 and not numbered):
            listed = "".join(f"\n  {shlex.quote(f'{path}:{number}')}  {_title(one)}" for number, one in found.items())
            noun = "certificates" if len(found) > 1 else "certificate"
            raise UsageError(f"{path} holds {len(found)} {noun}", f"give --ca one of these:{listed}")
        problem = _problem(ca, cluster, now)
    except (ValueError, UnsupportedAlgorithm, x509.DuplicateExtension) as error:
        raise UsageError(f"{path} holds a certificate that zkboot cannot read ({error})", ADVICE) from error
    if problem:
        raise UsageError(f"the certificate in {named} ({_title(ca)}) {problem}", ADVICE)
    return ca


def _problem(ca: x509.Certificate, cluster: str, now: float) -> str:
    """Return why clients of this CA could not connect, or must not be admitted. Returns "" if the CA is usable."""
    key = ca.public_key()
    first = next(iter(ca.subject), None)
    usages = [one.value for one in ca.extensions if isinstance(one.value, x509.ExtendedKeyUsage)]
    if not _signs(ca) or first is None:
        return "is not that of a CA"
    if ca.not_valid_after_utc.timestamp() <= now:
        return f"expired on {ca.not_valid_after_utc:%Y-%m-%d}"
    if first.oid == NameOID.ORGANIZATION_NAME and str(first.value).strip().lower() == cluster:
        return f"has a subject that begins with O={cluster}, which only zkboot may sign"
    if isinstance(key, ec.EllipticCurvePublicKey) and key.curve.name not in CURVES:
        return f"has a key on the curve {key.curve.name}, and Java knows only P-256, P-384 and P-521"
    if isinstance(key, rsa.RSAPublicKey | dsa.DSAPublicKey) and key.key_size < FEWEST_BITS:
        return f"has a key of {key.key_size} bits, and Java needs {FEWEST_BITS}"
    if any(FOR_CLIENTS.isdisjoint(usage) for usage in usages):
        return "may not sign for clients: its extended key usage lacks clientAuth"
    return ""


def _signs(certificate: x509.Certificate) -> bool:
    return any(isinstance(one.value, x509.BasicConstraints) and one.value.ca for one in certificate.extensions)


def _title(certificate: x509.Certificate) -> str:
    if not _signs(certificate):
        kind = "no CA"
    elif certificate.issuer == certificate.subject:
        kind = "root CA"
    else:
        kind = "intermediate CA"
    return f"{kind}, {escape_unprintable(certificate.subject.rfc4514_string())}"


def cross_signed(ca: x509.Certificate, name: str, cluster: str, now: float) -> File:
    """Return the cross-certificate for `ca`, with the new bridge CA that has signed it. Both expire when `ca` does."""
    days = (ca.not_valid_after_utc.timestamp() + 0.5 - int(now)) / 86_400  # certificates drop parts of a second
    own = authority.make(f"CA of {name}", cluster, now, days, below=None)
    kept = [one for one in ca.extensions if one.oid in (ExtensionOID.BASIC_CONSTRAINTS, ExtensionOID.SUBJECT_KEY_IDENTIFIER)]
    limits = x509.UnrecognizedExtension(ExtensionOID.NAME_CONSTRAINTS, _excluding(cluster))
    cross = authority.cross_sign(own, ca, [*kept, x509.Extension(limits.oid, True, limits)], now, days)
    return File(authority.pem_of(cross) + own.pem, own.certificate)


def is_companys(ca: x509.Certificate) -> bool:
    """Whether a CA in the trust list has signed a cross-certificate, and not an application's own certificate."""
    return ca.extensions.get_extension_for_class(x509.BasicConstraints).value.path_length is None


def is_for(file: File, ca: x509.Certificate) -> bool:
    """Whether the bundle has a cross-certificate for `ca`."""
    cross = x509.load_pem_x509_certificate(file.pem.encode())
    return (cross.subject, cross.public_key(), cross.not_valid_after_utc) == (ca.subject, ca.public_key(), ca.not_valid_after_utc)


def _excluding(cluster: str) -> bytes:
    """Return the DER encoding of `NameConstraints` that exclude `O=CLUSTER` in each string type.

    The library `cryptography` cannot write a name in all these string types.
    """
    names = (_der(ORGANIZATION + _der(cluster.encode(codec), tag), SEQUENCE, SET, SEQUENCE) for tag, codec in SPELLINGS)
    return _der(b"".join(_der(name, DIRECTORY_NAME, SEQUENCE) for name in names), EXCLUDED, SEQUENCE)


def _der(content: bytes, *tags: int) -> bytes:
    """Wrap `content` in one DER element for each tag, the innermost first."""
    for tag in tags:
        size = len(content).to_bytes(2).lstrip(b"\0")
        # From 128 bytes on, DER uses the long form, whose first byte counts the bytes of the length.
        length_field = size if len(content) < 0x80 else bytes([0x80 + len(size)]) + size
        content = bytes([tag]) + length_field + content
    return content
