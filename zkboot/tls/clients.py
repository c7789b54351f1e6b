"""The client certificates that the servers accept: `control/CLUSTER/clients.json` in the bucket. It holds no secret.

Each application has a CA of its own, whose key signed one certificate and was then forgotten. Servers trust the CAs in this
list, and read their trust store again when it changes. So a certificate is revoked by dropping its CA.

A missing list proves nothing. It is rebuilt from SSM: the ledger has the names and the revocations, and each application's file
has its CA. What the ledger calls revoked stays revoked, also if an older list comes back.
"""

import json
import os
from collections.abc import Collection, Mapping
from typing import NamedTuple

from cryptography import x509
from cryptography.hazmat.primitives import hashes

from zkboot import files
from zkboot.errors import NewerSchema, Stale, UnknownFact
from zkboot.record import store as records
from zkboot.tls import ledger, parameters
from zkboot.tls.authority import pem_of
from zkboot.world import Store

SCHEMA = 1
SHARED = "shared"  # the name for the certificate that every cluster with TLS has
REVOKED = "revoked:"  # begins a word of the ledger; the other words are names


class Accepted(NamedTuple):
    cas: Mapping[str, x509.Certificate] = {}  # by the application's name
    shared: bool = True  # the certificate that all clients can share
    etag: str = ""  # "" if the bucket has no list

    @property
    def words(self) -> set[str]:
        """What the ledger must have, so that this list can be rebuilt."""
        return {*self.cas} if self.shared else {*self.cas, REVOKED + SHARED}

    @property
    def marks(self) -> dict[str, str]:
        """A short text for each name, which changes with its certificate."""
        return {name: _mark(ca) for name, ca in self.cas.items()} | ({SHARED: SHARED} if self.shared else {})

    def without_revoked(self, words: Collection[str]) -> "Accepted":
        cas = {name: ca for name, ca in self.cas.items() if revocation(ca) not in words}
        return Accepted(cas, self.shared and REVOKED + SHARED not in words, self.etag)


class File(NamedTuple):
    """An application's file in SSM, without the servers' CAs at its end."""

    pem: str
    ca: x509.Certificate


def key_of(cluster: str) -> str:
    return f"control/{cluster}/clients.json"


def parameter_of(cluster: str, name: str) -> str:
    return f"/zkboot/{cluster}/clients/{name}"


def revocation(ca: x509.Certificate) -> str:
    """The word of the ledger that revokes what this CA has signed."""
    return REVOKED + _mark(ca)


def read(store: Store, cluster: str) -> Accepted:
    """The bucket's list, or else the one that SSM gives. Raises UnknownFact."""
    if (stored := _stored(store, cluster)) is not None:
        return stored
    try:
        return read_from_ssm(store, cluster)
    except UnknownFact as error:
        raise type(error)(f"the bucket has no {key_of(cluster)}, so SSM was asked: {error.problem}", error.next_step) from error


def read_from_ssm(store: Store, cluster: str) -> Accepted:
    """The list that the ledger and the applications' files give, for a caller without the bucket. Raises UnknownFact."""
    return _rebuilt(store, cluster, ledger.read(store, cluster).words)


def write(store: Store, cluster: str, accepted: Accepted) -> str:
    """Returns the new ETag. Raises Stale if the list has changed since it was read, and UnknownFact."""
    body = {"schema": SCHEMA, "shared": accepted.shared, "cas": {name: pem_of(ca) for name, ca in accepted.cas.items()}}
    return records.put_own(store, key_of(cluster), json.dumps(body, indent=1, sort_keys=True).encode(), accepted.etag)


def file_of(store: Store, cluster: str, name: str) -> File | None:
    """None if the parameter does not exist. Raises UnknownFact, also if it holds something else."""
    at = parameter_of(cluster, name)
    if (text := store.secret(at)) is None:
        return None
    for block in parameters.BLOCK.finditer(text):
        try:
            certificate = x509.load_pem_x509_certificate(block.group().encode())
        except ValueError:
            continue  # the key
        if certificate.subject.rfc4514_string() == f"CN=CA of {name},O={cluster}":
            return File(text[: block.end()], certificate)
    raise UnknownFact(f"the parameter {at} does not hold the certificate of {name}", "put its value back, or delete it")


def follow(store: Store, cluster: str, memory: str) -> tuple[Accepted, str]:
    """What a member accepts now, and an addition to its turn's sentence. Raises UnknownFact if that is unknown.

    It also mends the list and the ledger from each other. The file `memory` has what this member saw last, so that it reads the
    ledger only after a change, and only its new pages. Raises OSError.
    """
    last, stored = _remembered(memory), _stored(store, cluster)
    if stored is not None and stored.etag == last.etag:
        return stored, ""
    known = _ledger(store, cluster, last, stored)
    words = known.words.union(last.words)
    accepted = _rebuilt(store, cluster, words) if stored is None else stored.without_revoked(words)
    words, said, etag = words | accepted.words, _changes(last.marks, accepted.marks), accepted.etag
    try:
        if accepted != stored and words:
            etag = write(store, cluster, accepted)
            said += (
                f"; WARNING: {key_of(cluster)} {'had a revoked certificate' if stored else 'was missing'}, and is written again"
            )
        ledger.add(store, cluster, known, words)
    except (Stale, UnknownFact) as error:
        etag, said = "", f"{said}; could not copy the list of client certificates: {error}"
    if words or etag:
        files.make_folder(os.path.dirname(memory))
        files.write(memory, json.dumps(_Seen(etag, sorted(words), accepted.marks, known.pages, known.last)._asdict()))
    return accepted, said


class _Seen(NamedTuple):
    etag: str = ""  # of a list that agrees with the ledger
    words: Collection[str] = ()
    marks: Mapping[str, str] = {SHARED: SHARED}
    pages: int = 0  # of the ledger
    last_page: str = ""


def _ledger(store: Store, cluster: str, last: _Seen, stored: Accepted | None) -> ledger.Ledger:
    """The new pages are enough if the ledger had all words at the last look, and they explain each change of the list.

    Otherwise a page may be lost, or written in the place of a lost one. Then all are read, so that the ledger can be mended.
    """
    if stored is not None and last.etag and last.pages:
        known = ledger.read(store, cluster, ledger.Ledger(frozenset(last.words), last.pages, last.last_page))
        revoked = {REVOKED + mark for _, mark in last.marks.items() - stored.marks.items()}
        if stored.words | revoked <= known.words:
            return known
    return ledger.read(store, cluster)


def _remembered(memory: str) -> _Seen:
    try:
        return _Seen(**json.loads(files.read_text(memory) or "{}"))
    except (ValueError, TypeError):
        return _Seen()  # then the list and the ledger are read whole


def _changes(before: Mapping[str, str], now: Mapping[str, str]) -> str:
    changed = {"revoked": before.items() - now.items(), "accepted": now.items() - before.items()}
    return "".join(f"; client certificates {how}: {', '.join(sorted(dict(which)))}" for how, which in changed.items() if which)


def _stored(store: Store, cluster: str) -> Accepted | None:
    key = key_of(cluster)
    if not store.list(key) or (stored := store.get(key)) is None:  # `get` alone asks S3 twice for a missing object
        return None
    try:
        found = json.loads(stored.body)
        if found["schema"] > SCHEMA:
            raise NewerSchema(f"{key} has schema {found['schema']}, newer than this zkboot", "upgrade it")
        cas = {name: x509.load_pem_x509_certificate(pem.encode()) for name, pem in found["cas"].items()}
        return Accepted(cas, found["shared"] is True, stored.etag)
    except (ValueError, KeyError, TypeError, AttributeError) as error:
        raise UnknownFact(f"{key} cannot be read ({error!r})", "put its previous version back in the bucket") from error


def _rebuilt(store: Store, cluster: str, words: Collection[str]) -> Accepted:
    found = {name: file_of(store, cluster, name) for name in words if not name.startswith(REVOKED)}
    return Accepted({name: file.ca for name, file in sorted(found.items()) if file}).without_revoked(words)


def _mark(ca: x509.Certificate) -> str:
    return ca.fingerprint(hashes.SHA256()).hex()[:32]
