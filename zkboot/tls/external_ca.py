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
from cryptography.hazmat.primitives.asymmetric import ec
from cryptography.x509.oid import ExtendedKeyUsageOID, ExtensionOID, NameOID

from zkboot.errors import UsageError
from zkboot.text import escape_unprintable
from zkboot.tls import authority, certificate_files
from zkboot.tls.certificate_files import CA_FILE_ADVICE
from zkboot.tls.client_trust import ClientCertificateBundle

JAVA_SUPPORTED_CURVES = ("secp256r1", "secp384r1", "secp521r1")
MIN_KEY_BITS = 1024  # Java refuses shorter RSA and DSA keys
CLIENT_AUTH_USAGES = frozenset({ExtendedKeyUsageOID.CLIENT_AUTH, ExtendedKeyUsageOID.ANY_EXTENDED_KEY_USAGE})
# These are tags of the encoding DER.
SEQUENCE_TAG = 0x30
SET_TAG = 0x31
EXCLUDED_SUBTREES_TAG = 0xA1
DIRECTORY_NAME_TAG = 0xA4
ORGANIZATION_OID_DER = bytes.fromhex("060355040a")  # the attribute O
# Java prints a name alike in each of these types of strings, but its constraints tell them apart: UTF8 (the same as Printable),
# T61, IA5, General and BMP. Java 17 takes the bytes of a BMP string for UTF-8.
STRING_TAGS_AND_ENCODINGS = (
    (0x0C, "utf-8"),
    (0x14, "utf-8"),
    (0x16, "utf-8"),
    (0x1B, "utf-8"),
    (0x1E, "utf-8"),
    (0x1E, "utf-16-be"),
)


def read_ca_certificate(file_argument: str, cluster: str, now: float) -> x509.Certificate:
    """Read and check the external CA's certificate. Raises `UsageError`.

    `file_argument` is a path, or FILE:N for the Nth certificate in a file.
    """
    numbered = None if os.path.exists(file_argument) else re.fullmatch(r"(.+):([0-9]{1,4})", file_argument)
    path = numbered[1] if numbered else file_argument
    certificate_by_number = dict(enumerate(certificate_files.read_certificates(path), 1))
    ca = certificate_by_number.get(int(numbered[2]) if numbered else 1)
    try:
        # The operator must choose from a chain, because a root CA admits more clients than an intermediate CA.
        if ca is None or (len(certificate_by_number) > 1 and not numbered):
            choices = "".join(
                f"\n  {shlex.quote(f'{path}:{number}')}  {_describe_certificate(certificate)}"
                for number, certificate in certificate_by_number.items()
            )
            noun = "certificates" if len(certificate_by_number) > 1 else "certificate"
            raise UsageError(f"{path} holds {len(certificate_by_number)} {noun}", f"give --ca one of these:{choices}")
        problem = _find_ca_problem(ca, cluster, now)
    except (ValueError, UnsupportedAlgorithm, x509.DuplicateExtension) as error:
        raise UsageError(f"{path} holds a certificate that zkboot cannot read ({error})", CA_FILE_ADVICE) from error
    if problem:
        raise UsageError(f"the certificate in {file_argument} ({_describe_certificate(ca)}) {problem}", CA_FILE_ADVICE)
    return ca


def _find_ca_problem(ca: x509.Certificate, cluster: str, now: float) -> str:
    """Return why clients of this CA could not connect, or must not be admitted. Returns "" if the CA is usable."""
    key = ca.public_key()
    first_attribute = next(iter(ca.subject), None)
    usages = [extension.value for extension in ca.extensions if isinstance(extension.value, x509.ExtendedKeyUsage)]
    if not _is_ca(ca) or first_attribute is None:
        return "is not that of a CA"
    if ca.not_valid_after_utc.timestamp() <= now:
        return f"expired on {ca.not_valid_after_utc:%Y-%m-%d}"
    if first_attribute.oid == NameOID.ORGANIZATION_NAME and str(first_attribute.value).strip().lower() == cluster:
        return f"has a subject that begins with O={cluster}, which only zkboot may sign"
    if isinstance(key, ec.EllipticCurvePublicKey) and key.curve.name not in JAVA_SUPPORTED_CURVES:
        return f"has a key on the curve {key.curve.name}, and Java knows only P-256, P-384 and P-521"
    # This means RSA and DSA. The package cryptography warns whenever a class of DSA is named.
    if not isinstance(key, ec.EllipticCurvePublicKey) and hasattr(key, "key_size") and key.key_size < MIN_KEY_BITS:
        return f"has a key of {key.key_size} bits, and Java needs {MIN_KEY_BITS}"
    if any(CLIENT_AUTH_USAGES.isdisjoint(usage) for usage in usages):
        return "may not sign for clients: its extended key usage lacks clientAuth"
    return ""


def _is_ca(certificate: x509.Certificate) -> bool:
    return any(isinstance(extension.value, x509.BasicConstraints) and extension.value.ca for extension in certificate.extensions)


def _describe_certificate(certificate: x509.Certificate) -> str:
    if not _is_ca(certificate):
        kind = "no CA"
    elif certificate.issuer == certificate.subject:
        kind = "root CA"
    else:
        kind = "intermediate CA"
    return f"{kind}, {escape_unprintable(certificate.subject.rfc4514_string())}"


def create_cross_certificate(ca: x509.Certificate, name: str, cluster: str, now: float) -> ClientCertificateBundle:
    """Return the cross-certificate for `ca`, with the new bridge CA that has signed it. Both expire when `ca` does."""
    days = (ca.not_valid_after_utc.timestamp() + 0.5 - int(now)) / 86_400  # certificates drop parts of a second
    bridge_ca = authority.create_ca(f"CA of {name}", cluster, now, days, path_length=None)
    copied_extensions = [
        extension
        for extension in ca.extensions
        if extension.oid in (ExtensionOID.BASIC_CONSTRAINTS, ExtensionOID.SUBJECT_KEY_IDENTIFIER)
    ]
    name_constraints = x509.UnrecognizedExtension(ExtensionOID.NAME_CONSTRAINTS, _encode_name_constraints(cluster))
    cross_certificate = authority.cross_sign_ca(
        bridge_ca, ca, [*copied_extensions, x509.Extension(name_constraints.oid, True, name_constraints)], now, days
    )
    return ClientCertificateBundle(
        authority.certificate_to_pem(cross_certificate) + bridge_ca.certificate_pem, bridge_ca.certificate
    )


def is_bridge_to_external_ca(ca: x509.Certificate) -> bool:
    """Whether a CA in the trust list has signed a cross-certificate, and not an application's own certificate."""
    return ca.extensions.get_extension_for_class(x509.BasicConstraints).value.path_length is None


def has_cross_certificate_for(bundle: ClientCertificateBundle, ca: x509.Certificate) -> bool:
    """Whether the bundle has a cross-certificate for `ca`."""
    cross = x509.load_pem_x509_certificate(bundle.pem.encode())
    return (cross.subject, cross.public_key(), cross.not_valid_after_utc) == (ca.subject, ca.public_key(), ca.not_valid_after_utc)


def _encode_name_constraints(cluster: str) -> bytes:
    """Return the DER encoding of `NameConstraints` that exclude `O=CLUSTER` in each string type.

    The library `cryptography` cannot write a name in all these string types.
    """
    names = (
        _wrap_in_der_tags(
            ORGANIZATION_OID_DER + _wrap_in_der_tags(cluster.encode(codec), tag), SEQUENCE_TAG, SET_TAG, SEQUENCE_TAG
        )
        for tag, codec in STRING_TAGS_AND_ENCODINGS
    )
    return _wrap_in_der_tags(
        b"".join(_wrap_in_der_tags(name, DIRECTORY_NAME_TAG, SEQUENCE_TAG) for name in names), EXCLUDED_SUBTREES_TAG, SEQUENCE_TAG
    )


def _wrap_in_der_tags(content: bytes, *tags: int) -> bytes:
    """Wrap `content` in one DER element for each tag, the innermost first."""
    for tag in tags:
        size = len(content).to_bytes(2).lstrip(b"\0")
        # From 128 bytes on, DER uses the long form, whose first byte counts the bytes of the length.
        length_field = size if len(content) < 0x80 else bytes([0x80 + len(size)]) + size
        content = bytes([tag]) + length_field + content
    return content
