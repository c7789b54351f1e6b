"""This module reads the cluster record and the nodes' reports from the bucket, and changes them only by compare-and-set.

A refused write may have succeeded: if its answer was lost, the request is sent again, and then conflicts with its own first
attempt. So the object is read again after a refusal. A record has a nonce that identifies the write. A report or a pause names
the node that wrote it, so its body is compared.
"""

import secrets
from collections.abc import Mapping

from zkboot import parallel
from zkboot.errors import Stale, UnknownFact
from zkboot.model import ClusterRecord, Report
from zkboot.record import documents
from zkboot.world import Listed, Store, Stored

READERS = 8
COPIED = 900.0  # a report that reached S3 later than this after it was made is a copy: no upload takes that long


def record_key(cluster: str) -> str:
    return f"control/{cluster}/record.json"


def report_key(cluster: str, instance_id: str) -> str:
    return f"control/{cluster}/reports/{instance_id}.json"


def read(store: Store, cluster: str) -> tuple[ClusterRecord, str] | None:
    """Return the record and its ETag, or None if there is no record. Raises UnknownFact, NewerSchema."""
    found = read_dated(store, cluster)
    return found[:2] if found else None


def read_dated(store: Store, cluster: str) -> tuple[ClusterRecord, str, float] | None:
    """Return the record, its ETag and the time of the answer by the store's clock, or None if there is no record."""
    key = record_key(cluster)
    stored = store.get(key)
    return None if stored is None else (documents.record_of_json(stored.body, key), stored.etag, stored.date)


def exists(store: Store, cluster: str) -> bool:
    """Whether the cluster has a record. Raises UnknownFact."""
    return etag_of(store, cluster) is not None


def etag_of(store: Store, cluster: str) -> str | None:
    """Return the record's present ETag from a listing, or None if there is no record. Raises UnknownFact."""
    key = record_key(cluster)
    return next((entry.etag for entry in store.list(key) if entry.key == key), None)


def create(store: Store, cluster: str, record: ClusterRecord) -> tuple[ClusterRecord, str]:
    """Write the first record. If a record exists already, this fails as `replace_record` does."""
    return _write(store, cluster, record, None)


def replace(store: Store, cluster: str, record: ClusterRecord, etag: str) -> tuple[ClusterRecord, str]:
    """Replace the record with that ETag by a new revision, and return the stored record and its ETag.

    Raises StaleState if another node wrote the record first, and UnknownFact if the outcome of the write is unknown.
    """
    return _write(store, cluster, record, etag)


def _write(store: Store, cluster: str, record: ClusterRecord, etag: str | None) -> tuple[ClusterRecord, str]:
    key = record_key(cluster)
    new = record._replace(revision=record.revision + 1, nonce=secrets.token_hex(8))
    body = documents.record_to_json(new)
    documents.record_of_json(body, key)  # never write a document that cannot be read
    try:
        return new, store.put(key, body, etag)
    except (Stale, UnknownFact) as error:
        return _resolve(error, new, etag, read(store, cluster), key)


def _resolve(
    error: Stale | UnknownFact, new: ClusterRecord, etag: str | None, found: tuple[ClusterRecord, str] | None, key: str
) -> tuple[ClusterRecord, str]:
    """Find out from the stored record whether a refused or unanswered write has succeeded."""
    if found is None:
        if isinstance(error, UnknownFact) and etag is None:
            raise error  # the unanswered write may still be under way
        raise Stale(f"{key} has disappeared; checking again") from error
    record, found_etag = found
    if record.nonce == new.nonce:
        return found
    if found_etag == etag:
        raise error  # nothing happened yet; an unanswered write may still be under way
    if record.revision > new.revision:
        was = f"it is unknown whether this node wrote revision {new.revision}"
        raise UnknownFact(f"other nodes have written {key}, now at revision {record.revision}: {was}; checking again") from error
    raise Stale(f"another node wrote {key} first, now at revision {record.revision}; checking again") from error


def read_report(store: Store, cluster: str, instance_id: str, listed: Listed | None = None) -> Report | None:
    """Return the report of one instance, or None if the instance has no report. Raises UnknownFact, NewerSchema."""
    key = report_key(cluster, instance_id)
    stored = store.get(key, listed)
    return None if stored is None else _report(stored, key)


def read_reports(store: Store, cluster: str, listed: Mapping[str, Listed] | None = None) -> dict[str, Report]:
    """Return all reports, or those in `listing`, by instance id. Raises UnknownFact or NewerSchema if a report is unreadable."""
    if listed is None:
        listed = list_reports(store, cluster)
    reports = parallel.read(lambda instance_id: read_report(store, cluster, instance_id, listed[instance_id]), listed, READERS)
    return {report.instance_id: report for report in reports if report is not None}


def report_etags(store: Store, cluster: str) -> dict[str, str]:
    """Return the ETags of all reports by instance id, from one listing."""
    return {instance_id: entry.etag for instance_id, entry in list_reports(store, cluster).items()}


def list_reports(store: Store, cluster: str) -> dict[str, Listed]:
    """Return the listing entries of all reports by instance id."""
    prefix = report_key(cluster, "").removesuffix(".json")
    return {entry.key[len(prefix) : -len(".json")]: entry for entry in store.list(prefix) if entry.key.endswith(".json")}


def write_report(store: Store, cluster: str, report: Report) -> Report:
    """Replace the stored report that has `report.etag` ("" for the first report).

    Return the report with its new ETag, and with `modified` as 0. Raises StaleState if the stored report has changed, and
    UnknownFact if the outcome of the write is unknown.
    """
    key = report_key(cluster, report.instance_id)
    body = documents.report_to_json(report)
    documents.report_of_json(body, key)  # never write a document that cannot be read
    return report._replace(etag=put_own(store, key, body, report.etag), modified=0.0)


def put_own(store: Store, key: str, body: bytes, etag: str) -> str:
    """Replace the object with that ETag ("" for a new object), and return the new ETag.

    After a refusal or a lost answer, the object is read back: the same body proves that the write succeeded. So no other node
    may ever write this body. Raises StaleState if the object has changed, and UnknownFact if the outcome is unknown.
    """
    try:
        return store.put(key, body, etag or None)
    except (Stale, UnknownFact):
        stored = store.get(key)
        # If body and ETag are the same as before, it is unknown whether the object was written again.
        if stored is None or stored.body != body or stored.etag == etag:
            raise
        return stored.etag


def _report(stored: Stored, key: str) -> Report:
    report = documents.report_of_json(stored.body, key)
    if not key.endswith(f"/{report.instance_id}.json"):
        raise UnknownFact(f"{key} is the report of another instance, {report.instance_id}:", "delete the object")
    # A bucket that was copied back may be older than the server's last start. So a copied shutdown report proves nothing.
    copied = 0 < report.read < stored.modified - COPIED
    return report._replace(
        etag=stored.etag, modified=stored.modified, is_shutdown_report=report.is_shutdown_report and not copied
    )
