"""Reads certificate files in the formats that companies hand out.

These are PEM, DER or bare base64, alone or in PKCS 7, also in the text encodings that Windows saves.
"""

import base64
import codecs
import re
import shlex
import warnings
from contextlib import suppress

from cryptography import x509
from cryptography.exceptions import UnsupportedAlgorithm
from cryptography.hazmat.primitives.serialization import pkcs7

from zkboot.errors import UsageError

MAX_FILE_BYTES = 1 << 20  # the rest of a longer file is ignored
PEM_BLOCK_PATTERN = re.compile(r"-----BEGIN ([A-Z0-9 #]+)-----(.*?)(?:-----END|\Z)", re.DOTALL)
CERTIFICATE_LABEL_PATTERN = re.compile(r"(X509 )?CERTIFICATE|PKCS ?#?7.*|CMS")  # Windows labels PKCS 7 as CERTIFICATE
# A sequence that begins with the version, 3.
PKCS12_HEADER_PATTERN = re.compile(rb"\x30(\x80|\x82..|\x83...)\x02\x01\x03\x30", re.DOTALL)
JAVA_KEY_STORE_MAGICS = (bytes.fromhex("feedfeed"), bytes.fromhex("cececece"))  # JKS and JCEKS
CA_FILE_ADVICE = "name a file with the certificate of the CA that signs the clients' certificates"


def read_certificates(path: str) -> list[x509.Certificate]:
    """Return the file's certificates in their order, without duplicates. Raises `UsageError` if the file has no certificate."""
    try:
        with open(path, "rb") as file:
            content = file.read(MAX_FILE_BYTES)
            source = f"the first MiB of {path}, which is all that zkboot reads," if file.read(1) else path
    except OSError as error:
        raise UsageError(f"{path} cannot be read: {error.strerror}", CA_FILE_ADVICE) from error
    is_utf16 = content.startswith((codecs.BOM_UTF16_LE, codecs.BOM_UTF16_BE))
    decoded = content.decode("utf-16" if is_utf16 else "utf-8-sig", errors="replace")
    text = decoded.replace("\\r", "").replace("\\n", "\n")  # PEM that was copied from JSON has escaped line breaks
    blocks = PEM_BLOCK_PATTERN.findall(text)
    with suppress(ValueError):
        content = base64.b64decode("".join(text.split()), validate=True)
    _reject_key_store(path, content)
    if any(label == "TRUSTED CERTIFICATE" for label, _ in blocks):
        convert = f"openssl storeutl -certs {shlex.quote(path)} > ca.pem"
        raise UsageError(f"{path} has OpenSSL's form TRUSTED CERTIFICATE", f"convert it: {convert}")
    try:
        encoded = [base64.b64decode(body) for label, body in blocks if CERTIFICATE_LABEL_PATTERN.fullmatch(label)]
        parsed = [certificate for der in (encoded if blocks else [content]) for certificate in _parse_der_certificates(der)]
    except (ValueError, UnsupportedAlgorithm, x509.InvalidVersion) as error:
        raise UsageError(f"{source} holds no certificate that zkboot can read, or a damaged one", CA_FILE_ADVICE) from error
    if not parsed:
        other_content = f", but a {blocks[0][0].lower()}" if blocks else ""
        raise UsageError(f"{source} holds no certificate{other_content}", CA_FILE_ADVICE)
    return list(dict.fromkeys(parsed))


def _reject_key_store(path: str, content: bytes) -> None:
    """Raise `UsageError`, with a command that converts the file, if `content` is a Java or PKCS 12 key store.

    A key store needs a password, and may hold private keys. The command has -legacy, because OpenSSL 3 otherwise refuses the
    ciphers of older Windows and Java.
    """
    quoted_path = shlex.quote(path)
    if content.startswith(JAVA_KEY_STORE_MAGICS):
        raise UsageError(f"{path} is a Java key store (JKS)", f"convert it: keytool -list -rfc -keystore {quoted_path} > ca.pem")
    if PKCS12_HEADER_PATTERN.match(content):
        openssl = f"openssl pkcs12 -legacy -nokeys -in {quoted_path} -out ca.pem"
        raise UsageError(f"{path} is a PKCS 12 store (.p12, .pfx)", f"convert it: {openssl}")


def _parse_der_certificates(der: bytes) -> list[x509.Certificate]:
    """Parse a PKCS 7 container or a single certificate in DER. Raises ValueError."""
    # The library warns of outdated practices, such as the serial number 0, or PKCS 7 in BER.
    with warnings.catch_warnings(action="ignore"):
        with suppress(ValueError):
            return pkcs7.load_der_pkcs7_certificates(der)
        return [x509.load_der_x509_certificate(der)]
