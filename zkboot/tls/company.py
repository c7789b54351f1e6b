"""Lets clients use certificates of a CA that zkboot did not make, such as their company's.

An ACL knows only a certificate's subject, and such a CA can sign any subject, also a member's. So servers do not trust it
directly: Java ignores the name constraints of a trusted CA. They trust a CA of zkboot's, whose key has signed one
cross-certificate for the company's CA and was then forgotten. Clients send that along with their own certificate. Its name
constraints (RFC 5280, 4.2.1.10) exclude each subject that begins with `O=CLUSTER`, as all of zkboot's do.
"""

import os
import re
import shlex

from cryptography import x509
from cryptography.exceptions import UnsupportedAlgorithm
from cryptography.hazmat.primitives.asymmetric import dsa, ec, rsa
from cryptography.x509.oid import ExtendedKeyUsageOID, ExtensionOID, NameOID

from zkboot.errors import UsageError
from zkboot.text import readable
from zkboot.tls import authority, containers
from zkboot.tls.clients import File
from zkboot.tls.containers import ADVICE

CURVES, FEWEST_BITS = ("secp256r1", "secp384r1", "secp521r1"), 1024  # of the keys that Java takes
FOR_CLIENTS = frozenset({ExtendedKeyUsageOID.CLIENT_AUTH, ExtendedKeyUsageOID.ANY_EXTENDED_KEY_USAGE})
SEQUENCE, SET, EXCLUDED, DIRECTORY_NAME = 0x30, 0x31, 0xA1, 0xA4  # tags of DER
ORGANIZATION = bytes.fromhex("060355040a")  # the attribute O
# Java prints a name alike in each of these types of strings, but its constraints tell them apart: UTF8 (the same as Printable),
# T61, IA5, General and BMP. Java 17 takes the bytes of a BMP string for UTF-8.
SPELLINGS = ((0x0C, "utf-8"), (0x14, "utf-8"), (0x16, "utf-8"), (0x1B, "utf-8"), (0x1E, "utf-8"), (0x1E, "utf-16-be"))


def read(named: str, cluster: str, now: float) -> x509.Certificate:
    """The CA's certificate in a file, or with FILE:2 the second one there. Raises UsageError."""
    numbered = None if os.path.exists(named) else re.fullmatch(r"(.+):([0-9]{1,4})", named)
    path = numbered[1] if numbered else named
    found = dict(enumerate(containers.certificates(path), 1))
    ca = found.get(int(numbered[2]) if numbered else 1)
    try:
        if ca is None or (len(found) > 1 and not numbered):  # a root lets more clients in than the CA below it
            listed = "".join(f"\n  {shlex.quote(f'{path}:{number}')}  {_title(one)}" for number, one in found.items())
            raise UsageError(f"{path} holds {len(found)} certificate{'s' * (len(found) > 1)}", f"give --ca one of these:{listed}")
        problem = _problem(ca, cluster, now)
    except (ValueError, UnsupportedAlgorithm, x509.DuplicateExtension) as error:
        raise UsageError(f"{path} holds a certificate that zkboot cannot read ({error})", ADVICE) from error
    if problem:
        raise UsageError(f"the certificate in {named} ({_title(ca)}) {problem}", ADVICE)
    return ca


def _problem(ca: x509.Certificate, cluster: str, now: float) -> str:
    """Why no client could get in by this CA, or why none may; "" if all is well."""
    key, first = ca.public_key(), next(iter(ca.subject), None)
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
    kind = "no CA" if not _signs(certificate) else "root CA" if certificate.issuer == certificate.subject else "intermediate CA"
    return f"{kind}, {readable(certificate.subject.rfc4514_string())}"


def cross_signed(ca: x509.Certificate, name: str, cluster: str, now: float) -> File:
    """The cross-certificate for `ca`, and the new CA that has signed it. Both end when `ca` does."""
    days = (ca.not_valid_after_utc.timestamp() + 0.5 - int(now)) / 86_400  # certificates drop parts of a second
    own = authority.make(f"CA of {name}", cluster, now, days, below=None)
    kept = [one for one in ca.extensions if one.oid in (ExtensionOID.BASIC_CONSTRAINTS, ExtensionOID.SUBJECT_KEY_IDENTIFIER)]
    limits = x509.UnrecognizedExtension(ExtensionOID.NAME_CONSTRAINTS, _excluding(cluster))
    cross = authority.cross_sign(own, ca, [*kept, x509.Extension(limits.oid, True, limits)], now, days)
    return File(authority.pem_of(cross) + own.pem, own.certificate)


def is_companys(ca: x509.Certificate) -> bool:
    """Whether a CA of the list has signed a cross-certificate, and not an application's own."""
    return ca.extensions.get_extension_for_class(x509.BasicConstraints).value.path_length is None


def is_for(file: File, ca: x509.Certificate) -> bool:
    """Whether the file has a cross-certificate for this CA."""
    cross = x509.load_pem_x509_certificate(file.pem.encode())
    return (cross.subject, cross.public_key(), cross.not_valid_after_utc) == (ca.subject, ca.public_key(), ca.not_valid_after_utc)


def _excluding(cluster: str) -> bytes:
    """`NameConstraints` in DER. The library cannot write a name in another type of string."""
    names = (_der(ORGANIZATION + _der(cluster.encode(codec), tag), SEQUENCE, SET, SEQUENCE) for tag, codec in SPELLINGS)
    return _der(b"".join(_der(name, DIRECTORY_NAME, SEQUENCE) for name in names), EXCLUDED, SEQUENCE)


def _der(content: bytes, *tags: int) -> bytes:
    """The content inside each of the tags, the innermost first."""
    for tag in tags:
        size = len(content).to_bytes(2).lstrip(b"\0")
        content = bytes([tag]) + (size if len(content) < 0x80 else bytes([0x80 + len(size)]) + size) + content
    return content
