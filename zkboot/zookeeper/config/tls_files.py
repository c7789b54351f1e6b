"""Reads and writes a node's TLS files, in the folder `tls/` beside zoo.cfg. The server reloads the files when they change.

The quick check of each minute reads how long the certificates are valid, so this module imports nothing slow. Each function may
raise OSError.
"""

import errno
import math
import os
from typing import NamedTuple

from zkboot import files, versioned_json
from zkboot.errors import NewerSchema
from zkboot.model import TlsStage

SCHEMA = 1
RELOAD_SECONDS = 5.0  # even a busy server has loaded a changed file after this time


class TlsState(NamedTuple):
    """The facts about the TLS files that are known without reading a certificate. The field names are the keys of `held.json`."""

    level: TlsStage | None  # the TLS stage for which the server was last prepared; None before the first time
    ends: float = 0.0  # seconds since 1970: when the node's certificate expires; 0 without a certificate
    made_for: str = ""  # a hash of the CA and the names in the certificate: if it changes, a new certificate is made
    renew_by: float = math.inf  # seconds since 1970: when an operator must have renewed the CAs


class PemFiles(NamedTuple):
    """The PEM texts of the TLS files.

    The server trusts `member_cas` for connections of members, and `all_cas` for all connections.
    """

    node_key_and_certificate: str
    member_cas: str
    all_cas: str


def folder_path(conf_dir: str) -> str:
    return f"{conf_dir}/tls"


def read_state(conf_dir: str) -> TlsState | None:
    """Return the facts about this node's TLS files; None if the node never had such files."""
    path = f"{folder_path(conf_dir)}/held.json"
    if (text := files.read_text(path)) is None:
        return None
    try:
        fields = versioned_json.parse(text, path, SCHEMA)
        level = fields["level"]
        return TlsState(
            None if level is None else TlsStage(level), fields["ends"], fields["made_for"], fields.get("renew_by", math.inf)
        )
    except (NewerSchema, ValueError, KeyError, TypeError) as error:
        raise OSError(errno.EINVAL, "this version of zkboot did not write this content: replace this instance", path) from error


def days_until_expiry(conf_dir: str, now: float) -> float | None:
    """Return the days until the certificate expires or the CAs must be renewed; None if the server does not use TLS."""
    tls_state = read_state(conf_dir)
    return round((min(tls_state.ends, tls_state.renew_by) - now) / 86_400, 1) if tls_state and tls_state.level else None


def write_files(conf_dir: str, tls_state: TlsState, pem_files: PemFiles | None = None) -> None:
    """Write the TLS files. Each PEM file is written atomically, and only if it changes, because the server watches the files.

    The trusted CAs are written before the node's certificate, because a new CA must be trusted before its certificates are used.
    `held.json` is written last, because it says that the other files are complete.
    """
    folder = folder_path(conf_dir)
    files.make_folder(folder)
    if pem_files is not None:
        for name, text in (
            ("everybody.pem", pem_files.all_cas),
            ("members.pem", pem_files.member_cas),
            ("node.pem", pem_files.node_key_and_certificate),
        ):
            if files.read_text(f"{folder}/{name}") != text:
                files.write_atomically(f"{folder}/{name}", text)
            elif name == "node.pem":
                # A new modification time makes the server load all files again, in case it has missed a change.
                os.utime(f"{folder}/{name}")
    files.write_atomically(f"{folder}/held.json", versioned_json.dump(tls_state._asdict(), SCHEMA, multiline=True))


def reload_if_written_together(conf_dir: str) -> None:
    """Make the server load its TLS files again, if the certificate and a trust store were last written at about the same time.

    The server watches each file in its own thread. Each thread loads both files, and the result of the slower thread stays. So
    the server may be left with the former certificate, or with the former key and the new certificate, and then no member can
    connect to it. A new modification time of the certificate alone makes a single thread load the files.
    """
    folder = folder_path(conf_dir)
    trust_written_at = max(os.path.getmtime(f"{folder}/{name}") for name in ("everybody.pem", "members.pem"))
    if os.path.getmtime(f"{folder}/node.pem") < trust_written_at + RELOAD_SECONDS:
        os.utime(f"{folder}/node.pem")
