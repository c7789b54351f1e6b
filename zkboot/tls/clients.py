"""Maintains the trust list: the client certificates that the servers accept, in the bucket's `control/CLUSTER/clients.json`.

The list holds no secret. Each application has a CA of its own, whose key signed one certificate and was then discarded. Servers
trust the CAs in this list, and reload their trust store when it changes. So a certificate is revoked by removing its CA.

A missing list does not mean an empty list. It is rebuilt from SSM: the ledger has the names and the revocations, and each
application's bundle has its CA. A revocation in the ledger stays in force, even if an older version of the list comes back.
"""

import json
import os
from collections.abc import Collection, Mapping
from typing import NamedTuple

from cryptography import x509
from cryptography.hazmat.primitives import hashes

from zkboot import files
from zkboot.errors import NewerSchema, StaleState, UnknownFact
from zkboot.record import store as records
from zkboot.tls import ledger, parameters
from zkboot.tls.authority import pem_of
from zkboot.world import StateStore

SCHEMA = 1
SHARED = "shared"  # every cluster with TLS has this client certificate
REVOKED = "revoked:"  # a ledger entry without this prefix is an application's name


class Accepted(NamedTuple):
    """The client certificates that the servers accept."""

    cas: Mapping[str, x509.Certificate] = {}  # by the application's name
    shared: bool = True  # the certificate that all clients can share
    etag: str = ""  # "" if the bucket has no list

    @property
    def words(self) -> set[str]:
        """The entries that the ledger must have, so that this list can be rebuilt."""
        return {*self.cas} if self.shared else {*self.cas, REVOKED + SHARED}

    @property
    def marks(self) -> dict[str, str]:
        """The fingerprint of each application's CA, by name. A fingerprint changes when the certificate is issued again."""
        return {name: _mark(ca) for name, ca in self.cas.items()} | ({SHARED: SHARED} if self.shared else {})

    def without_revoked(self, words: Collection[str]) -> "Accepted":
        cas = {name: ca for name, ca in self.cas.items() if revocation(ca) not in words}
        return Accepted(cas, self.shared and REVOKED + SHARED not in words, self.etag)


class File(NamedTuple):
    """An application's PEM bundle in SSM, without the servers' CAs at its end."""

    pem: str
    ca: x509.Certificate


def key_of(cluster: str) -> str:
    return f"control/{cluster}/clients.json"


def parameter_of(cluster: str, name: str) -> str:
    return f"/zkboot/{cluster}/clients/{name}"


def revocation(ca: x509.Certificate) -> str:
    """Return the ledger entry that revokes the certificate that `ca` has signed."""
    return REVOKED + _mark(ca)


def read(store: StateStore, cluster: str) -> Accepted:
    """Return the trust list in the bucket, or rebuild it from SSM if the bucket has none. Raises `UnknownFact`."""
    if (stored := _stored(store, cluster)) is not None:
        return stored
    try:
        return read_from_ssm(store, cluster)
    except UnknownFact as error:
        raise type(error)(f"the bucket has no {key_of(cluster)}, so SSM was asked: {error.problem}", error.next_step) from error


def read_from_ssm(store: StateStore, cluster: str) -> Accepted:
    """Rebuild the trust list from the ledger and the applications' bundles, without using the bucket. Raises `UnknownFact`."""
    return _rebuilt(store, cluster, ledger.read(store, cluster).words)


def write(store: StateStore, cluster: str, accepted: Accepted) -> str:
    """Write the trust list by compare-and-set, and return the new ETag.

    Raises `StaleState` if the list has changed since it was read, and `UnknownFact` if the write fails.
    """
    body = {"schema": SCHEMA, "shared": accepted.shared, "cas": {name: pem_of(ca) for name, ca in accepted.cas.items()}}
    return records.put_and_confirm(store, key_of(cluster), json.dumps(body, indent=1, sort_keys=True).encode(), accepted.etag)


def file_of(store: StateStore, cluster: str, name: str) -> File | None:
    """Return an application's bundle, or None if its SSM parameter does not exist.

    Raises `UnknownFact` if the parameter cannot be read, or does not hold that application's certificate.
    """
    at = parameter_of(cluster, name)
    if (text := store.get_secret(at)) is None:
        return None
    for block in parameters.BLOCK.finditer(text):
        try:
            certificate = x509.load_pem_x509_certificate(block.group().encode())
        except ValueError:
            continue  # this block is the private key
        if certificate.subject.rfc4514_string() == f"CN=CA of {name},O={cluster}":
            return File(text[: block.end()], certificate)
    raise UnknownFact(f"the parameter {at} does not hold the certificate of {name}", "put its value back, or delete it")


def follow(store: StateStore, cluster: str, memory: str) -> tuple[Accepted, str]:
    """Return the current trust list, and a suffix for the cycle's log message. Repair the list and the ledger from each other.

    The file at `cache_path` has the state of this member's last sync. So the ledger is read only after a change of the list, and
    then only its new pages. Raises `UnknownFact` if the list is unknown, and OSError if the cache file cannot be used.
    """
    last = _remembered(memory)
    stored = _stored(store, cluster)
    if stored is not None and stored.etag == last.etag:
        return stored, ""
    known = _ledger(store, cluster, last, stored)
    words = known.words.union(last.words)
    accepted = _rebuilt(store, cluster, words) if stored is None else stored.without_revoked(words)
    words = words | accepted.words
    said = _changes(last.marks, accepted.marks)
    etag = accepted.etag
    try:
        if accepted != stored and words:
            etag = write(store, cluster, accepted)
            problem = "had a revoked certificate" if stored else "was missing"
            said += f"; WARNING: {key_of(cluster)} {problem}, and is written again"
        ledger.add(store, cluster, known, words)
    except (StaleState, UnknownFact) as error:
        etag = ""  # no list matches this ETag, so the next sync tries again
        said += f"; could not copy the list of client certificates: {error}"
    if words or etag:
        files.make_folder(os.path.dirname(memory))
        sync_state = _Seen(etag, sorted(words), accepted.marks, known.pages, known.last)
        files.write_atomically(memory, json.dumps(sync_state._asdict()))
    return accepted, said


class _Seen(NamedTuple):
    """What a member saw at its last sync of the trust list. The fields' names are the keys of the cache file."""

    etag: str = ""  # the ETag of a trust list that agrees with the ledger
    words: Collection[str] = ()  # the ledger's entries
    marks: Mapping[str, str] = {SHARED: SHARED}  # the fingerprints, by the application's name
    pages: int = 0  # the number of the ledger's pages
    last_page: str = ""


def _ledger(store: StateStore, cluster: str, last: _Seen, stored: Accepted | None) -> ledger.Ledger:
    """Read the ledger, if possible only the pages that were added since the last sync.

    The new pages are enough if the ledger had all entries at the last sync, and the new pages explain each change of the list.
    Otherwise a page may be lost, or written in the place of a lost page. Then all pages are read, so that the ledger can be
    repaired.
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
        return _Seen()  # the list and the whole ledger are then read again


def _changes(before: Mapping[str, str], now: Mapping[str, str]) -> str:
    changed = {"revoked": before.items() - now.items(), "accepted": now.items() - before.items()}
    return "".join(f"; client certificates {how}: {', '.join(sorted(dict(which)))}" for how, which in changed.items() if which)


def _stored(store: StateStore, cluster: str) -> Accepted | None:
    key = key_of(cluster)
    if not store.list(key):  # without this listing, a missing object would cost two requests to S3
        return None
    stored = store.get(key)
    if stored is None:
        return None
    try:
        found = json.loads(stored.body)
        if found["schema"] > SCHEMA:
            raise NewerSchema(f"{key} has schema {found['schema']}, newer than this zkboot", "upgrade it")
        cas = {name: x509.load_pem_x509_certificate(pem.encode()) for name, pem in found["cas"].items()}
        return Accepted(cas, found["shared"] is True, stored.etag)
    except (ValueError, KeyError, TypeError, AttributeError) as error:
        raise UnknownFact(f"{key} cannot be read ({error!r})", "put its previous version back in the bucket") from error


def _rebuilt(store: StateStore, cluster: str, words: Collection[str]) -> Accepted:
    found = {name: file_of(store, cluster, name) for name in words if not name.startswith(REVOKED)}
    return Accepted({name: file.ca for name, file in sorted(found.items()) if file}).without_revoked(words)


def _mark(ca: x509.Certificate) -> str:
    return ca.fingerprint(hashes.SHA256()).hex()[:32]
