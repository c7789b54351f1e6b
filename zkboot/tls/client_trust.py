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

from zkboot import files, versioned_json
from zkboot.errors import StaleState, UnknownFact
from zkboot.record import store as records
from zkboot.tls import ca_parameters, client_ledger
from zkboot.tls.authority import certificate_to_pem
from zkboot.world import StateStore

SCHEMA = 1
SHARED_CERTIFICATE_NAME = "shared"  # every cluster with TLS has this client certificate
REVOKED_ENTRY_PREFIX = "revoked:"  # a ledger entry without this prefix is an application's name


class ClientTrustList(NamedTuple):
    """The client certificates that the servers accept."""

    cas: Mapping[str, x509.Certificate] = {}  # by the application's name
    accepts_shared_certificate: bool = True  # the certificate that all clients can share
    etag: str = ""  # "" if the bucket has no list

    @property
    def required_ledger_entries(self) -> set[str]:
        """The entries that the ledger must have, so that this list can be rebuilt."""
        return {*self.cas} if self.accepts_shared_certificate else {*self.cas, REVOKED_ENTRY_PREFIX + SHARED_CERTIFICATE_NAME}

    @property
    def fingerprints(self) -> dict[str, str]:
        """The fingerprint of each application's CA, by name. A fingerprint changes when the certificate is issued again."""
        return {name: _compute_fingerprint(ca) for name, ca in self.cas.items()} | (
            {SHARED_CERTIFICATE_NAME: SHARED_CERTIFICATE_NAME} if self.accepts_shared_certificate else {}
        )

    def without_revoked(self, ledger_entries: Collection[str]) -> "ClientTrustList":
        cas = {name: ca for name, ca in self.cas.items() if build_revocation_entry(ca) not in ledger_entries}
        return ClientTrustList(
            cas,
            self.accepts_shared_certificate and REVOKED_ENTRY_PREFIX + SHARED_CERTIFICATE_NAME not in ledger_entries,
            self.etag,
        )


class ClientCertificateBundle(NamedTuple):
    """An application's PEM bundle in SSM, without the servers' CAs at its end."""

    pem: str
    ca: x509.Certificate


def build_trust_list_key(cluster: str) -> str:
    return f"control/{cluster}/clients.json"


def build_client_parameter_name(cluster: str, name: str) -> str:
    return f"/zkboot/{cluster}/clients/{name}"


def build_revocation_entry(ca: x509.Certificate) -> str:
    """Return the ledger entry that revokes the certificate that `ca` has signed."""
    return REVOKED_ENTRY_PREFIX + _compute_fingerprint(ca)


def read_trust_list(store: StateStore, cluster: str) -> ClientTrustList:
    """Return the trust list in the bucket, or rebuild it from SSM if the bucket has none. Raises `UnknownFact`."""
    if (stored := _read_trust_list_from_bucket(store, cluster)) is not None:
        return stored
    try:
        return read_trust_list_from_ssm(store, cluster)
    except UnknownFact as error:
        raise type(error)(
            f"the bucket has no {build_trust_list_key(cluster)}, so SSM was asked: {error.problem}", error.next_step
        ) from error


def read_trust_list_from_ssm(store: StateStore, cluster: str) -> ClientTrustList:
    """Rebuild the trust list from the ledger and the applications' bundles, without using the bucket. Raises `UnknownFact`."""
    return _rebuild_from_ledger(store, cluster, client_ledger.read_ledger(store, cluster).entries)


def write_trust_list(store: StateStore, cluster: str, trust_list: ClientTrustList) -> str:
    """Write the trust list by compare-and-set, and return the new ETag.

    Raises `StaleState` if the list has changed since it was read, and `UnknownFact` if the write fails.
    """
    body = {
        "shared": trust_list.accepts_shared_certificate,
        "cas": {name: certificate_to_pem(ca) for name, ca in trust_list.cas.items()},
    }
    return records.put_and_confirm(
        store, build_trust_list_key(cluster), versioned_json.dump(body, SCHEMA, multiline=True).encode(), trust_list.etag
    )


def read_client_bundle(store: StateStore, cluster: str, name: str) -> ClientCertificateBundle | None:
    """Return an application's bundle, or None if its SSM parameter does not exist.

    Raises `UnknownFact` if the parameter cannot be read, or does not hold that application's certificate.
    """
    parameter = build_client_parameter_name(cluster, name)
    if (text := store.get_secret(parameter)) is None:
        return None
    for block in ca_parameters.PEM_BLOCK_PATTERN.finditer(text):
        try:
            certificate = x509.load_pem_x509_certificate(block.group().encode())
        except ValueError:
            continue  # this block is the private key
        if certificate.subject.rfc4514_string() == f"CN=CA of {name},O={cluster}":
            return ClientCertificateBundle(text[: block.end()], certificate)
    raise UnknownFact(f"the parameter {parameter} does not hold the certificate of {name}", "put its value back, or delete it")


def sync_trust_list(store: StateStore, cluster: str, cache_path: str) -> tuple[ClientTrustList, str]:
    """Return the current trust list, and a suffix for the cycle's log message. Repair the list and the ledger from each other.

    The file at `cache_path` has the state of this member's last sync. So the ledger is read only after a change of the list, and
    then only its new pages. Raises `UnknownFact` if the list is unknown, and OSError if the cache file cannot be used.
    """
    last_sync = _load_sync_state(cache_path)
    stored = _read_trust_list_from_bucket(store, cluster)
    if stored is not None and stored.etag == last_sync.etag:
        return stored, ""
    current_ledger = _read_ledger_since_last_sync(store, cluster, last_sync, stored)
    ledger_entries = current_ledger.entries.union(last_sync.words)
    trust_list = (
        _rebuild_from_ledger(store, cluster, ledger_entries) if stored is None else stored.without_revoked(ledger_entries)
    )
    ledger_entries = ledger_entries | trust_list.required_ledger_entries
    log_suffix = _describe_changes(last_sync.marks, trust_list.fingerprints)
    etag = trust_list.etag
    try:
        if trust_list != stored and ledger_entries:
            etag = write_trust_list(store, cluster, trust_list)
            problem = "had a revoked certificate" if stored else "was missing"
            log_suffix += f"; WARNING: {build_trust_list_key(cluster)} {problem}, and is written again"
        client_ledger.append_entries(store, cluster, current_ledger, ledger_entries)
    except (StaleState, UnknownFact) as error:
        etag = ""  # no list matches this ETag, so the next sync tries again
        log_suffix += f"; could not copy the list of client certificates: {error}"
    if ledger_entries or etag:
        files.make_folder(os.path.dirname(cache_path))
        sync_state = _SyncState(
            etag, sorted(ledger_entries), trust_list.fingerprints, current_ledger.page_count, current_ledger.last_page
        )
        files.write_atomically(cache_path, json.dumps(sync_state._asdict()))
    return trust_list, log_suffix


class _SyncState(NamedTuple):
    """What a member saw at its last sync of the trust list. The fields' names are the keys of the cache file."""

    etag: str = ""  # the ETag of a trust list that agrees with the ledger
    words: Collection[str] = ()  # the ledger's entries
    marks: Mapping[str, str] = {SHARED_CERTIFICATE_NAME: SHARED_CERTIFICATE_NAME}  # the fingerprints, by the application's name
    pages: int = 0  # the number of the ledger's pages
    last_page: str = ""


def _read_ledger_since_last_sync(
    store: StateStore, cluster: str, last_sync: _SyncState, stored: ClientTrustList | None
) -> client_ledger.Ledger:
    """Read the ledger, if possible only the pages that were added since the last sync.

    The new pages are enough if the ledger had all entries at the last sync, and the new pages explain each change of the list.
    Otherwise a page may be lost, or written in the place of a lost page. Then all pages are read, so that the ledger can be
    repaired.
    """
    if stored is not None and last_sync.etag and last_sync.pages:
        current_ledger = client_ledger.read_ledger(
            store, cluster, client_ledger.Ledger(frozenset(last_sync.words), last_sync.pages, last_sync.last_page)
        )
        revoked = {REVOKED_ENTRY_PREFIX + fingerprint for _, fingerprint in last_sync.marks.items() - stored.fingerprints.items()}
        if stored.required_ledger_entries | revoked <= current_ledger.entries:
            return current_ledger
    return client_ledger.read_ledger(store, cluster)


def _load_sync_state(cache_path: str) -> _SyncState:
    try:
        return _SyncState(**json.loads(files.read_text(cache_path) or "{}"))
    except (ValueError, TypeError):
        return _SyncState()  # the list and the whole ledger are then read again


def _describe_changes(before: Mapping[str, str], after: Mapping[str, str]) -> str:
    changed = {"revoked": before.items() - after.items(), "accepted": after.items() - before.items()}
    return "".join(
        f"; client certificates {verb}: {', '.join(sorted(dict(entries)))}" for verb, entries in changed.items() if entries
    )


def _read_trust_list_from_bucket(store: StateStore, cluster: str) -> ClientTrustList | None:
    key = build_trust_list_key(cluster)
    if not store.list(key):  # without this listing, a missing object would cost two requests to S3
        return None
    stored = store.get(key)
    if stored is None:
        return None
    try:
        document = versioned_json.parse(stored.body, key, SCHEMA)
        cas = {name: x509.load_pem_x509_certificate(pem.encode()) for name, pem in document["cas"].items()}
        return ClientTrustList(cas, document["shared"] is True, stored.etag)
    except (ValueError, KeyError, TypeError, AttributeError) as error:
        raise UnknownFact(f"{key} cannot be read ({error!r})", "put its previous version back in the bucket") from error


def _rebuild_from_ledger(store: StateStore, cluster: str, ledger_entries: Collection[str]) -> ClientTrustList:
    bundles = {
        name: read_client_bundle(store, cluster, name) for name in ledger_entries if not name.startswith(REVOKED_ENTRY_PREFIX)
    }
    return ClientTrustList({name: bundle.ca for name, bundle in sorted(bundles.items()) if bundle}).without_revoked(
        ledger_entries
    )


def _compute_fingerprint(ca: x509.Certificate) -> str:
    return ca.fingerprint(hashes.SHA256()).hex()[:32]
