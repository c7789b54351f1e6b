"""Lets clients use certificates of a CA that zkboot did not make, such as their company's.

An ACL knows only a certificate's subject, and such a CA can sign any subject, also a member's. So servers do not trust it
directly: Java ignores the name constraints of a trusted CA. They trust a CA of zkboot's, whose key has signed one
cross-certificate for the company's CA and was then forgotten. Clients send that along with their own certificate. Its name
constraints (RFC 5280, 4.2.1.10) exclude each subject that begins with `O=CLUSTER`, as all of zkboot's do.
"""

from cryptography import x509
from cryptography.exceptions import UnsupportedAlgorithm
from cryptography.x509.oid import ExtensionOID, NameOID

from zkboot.errors import UsageError
from zkboot.tls import authority
from zkboot.tls.clients import File

LONGEST = 1 << 20  # bytes of a file that are read
SEQUENCE, SET, EXCLUDED, DIRECTORY_NAME = 0x30, 0x31, 0xA1, 0xA4  # tags of DER
ORGANIZATION = bytes.fromhex("060355040a")  # the attribute O
# Java prints a name alike in each of these types of strings, but its constraints tell them apart: UTF8 (the same as Printable),
# T61, IA5, General and BMP. Java 17 takes the bytes of a BMP string for UTF-8.
SPELLINGS = ((0x0C, "utf-8"), (0x14, "utf-8"), (0x16, "utf-8"), (0x1B, "utf-8"), (0x1E, "utf-8"), (0x1E, "utf-16-be"))


def read(path: str, cluster: str, now: float) -> x509.Certificate:
    """The CA's certificate in a file, as PEM or DER. Raises UsageError."""
    advice = "name a file with the one certificate of the CA that signs the clients' certificates"
    try:
        with open(path, "rb") as file:
            content = file.read(LONGEST)
        pem = b"-----BEGIN" in content
        ca, *more = x509.load_pem_x509_certificates(content) if pem else [x509.load_der_x509_certificate(content)]
        ca.public_key()
        signs = any(isinstance(one.value, x509.BasicConstraints) and one.value.ca for one in ca.extensions)
        first = next(iter(ca.subject), None)
    except OSError as error:
        raise UsageError(f"{path} cannot be read: {error.strerror}", advice) from error
    except (ValueError, UnsupportedAlgorithm, x509.DuplicateExtension, x509.InvalidVersion) as error:
        raise UsageError(f"{path} holds no certificate that zkboot can read", advice) from error
    if more:
        raise UsageError(f"{path} holds {1 + len(more)} certificates", advice)
    if not signs or first is None:
        raise UsageError(f"the certificate in {path} is not that of a CA", advice)
    if ca.not_valid_after_utc.timestamp() <= now:
        raise UsageError(f"the CA in {path} expired on {ca.not_valid_after_utc:%Y-%m-%d}", advice)
    if first.oid == NameOID.ORGANIZATION_NAME and str(first.value).strip().lower() == cluster:
        raise UsageError(f"the subject of the CA in {path} begins with O={cluster}, which only zkboot may sign", "use another CA")
    return ca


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
