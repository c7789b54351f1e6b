"""This module reads the cluster record and the nodes' reports from the bucket, and changes them only by compare-and-set.

A refused write may have succeeded: if its answer was lost, the request is sent again, and then conflicts with its own first
attempt. So the object is read again after a refusal. A record has a nonce that identifies the write. A report or a pause names
the node that wrote it, so its body is compared.
"""

import secrets
from collections.abc import Mapping

from zkboot import parallel
from zkboot.errors import StaleState, UnknownFact
from zkboot.model import ClusterRecord, Report
from zkboot.record import json_format
from zkboot.world import ListingEntry, StateStore, StoredObject

MAX_PARALLEL_READS = 8
MAX_UPLOAD_DELAY_SECONDS = (
    900.0  # a report that reached S3 later than this after it was made is a copy: no upload takes that long
)


def record_key(cluster: str) -> str:
    return f"control/{cluster}/record.json"


def report_key(cluster: str, instance_id: str) -> str:
    return f"control/{cluster}/reports/{instance_id}.json"


def read_record(store: StateStore, cluster: str) -> tuple[ClusterRecord, str] | None:
    """Return the record and its ETag, or None if there is no record. Raises UnknownFact, NewerSchema."""
    dated_record = read_record_with_date(store, cluster)
    return dated_record[:2] if dated_record else None


def read_record_with_date(store: StateStore, cluster: str) -> tuple[ClusterRecord, str, float] | None:
    """Return the record, its ETag and the time of the answer by the store's clock, or None if there is no record."""
    key = record_key(cluster)
    stored = store.get(key)
    return None if stored is None else (json_format.record_from_json(stored.body, key), stored.etag, stored.date)


def record_exists(store: StateStore, cluster: str) -> bool:
    """Whether the cluster has a record. Raises UnknownFact."""
    return read_record_etag(store, cluster) is not None


def read_record_etag(store: StateStore, cluster: str) -> str | None:
    """Return the record's present ETag from a listing, or None if there is no record. Raises UnknownFact."""
    key = record_key(cluster)
    return next((entry.etag for entry in store.list(key) if entry.key == key), None)


def create_record(store: StateStore, cluster: str, record: ClusterRecord) -> tuple[ClusterRecord, str]:
    """Write the first record. If a record exists already, this fails as `replace_record` does."""
    return _write_record(store, cluster, record, None)


def replace_record(store: StateStore, cluster: str, record: ClusterRecord, etag: str) -> tuple[ClusterRecord, str]:
    """Replace the record with that ETag by a new revision, and return the stored record and its ETag.

    Raises StaleState if another node wrote the record first, and UnknownFact if the outcome of the write is unknown.
    """
    return _write_record(store, cluster, record, etag)


def _write_record(store: StateStore, cluster: str, record: ClusterRecord, etag: str | None) -> tuple[ClusterRecord, str]:
    key = record_key(cluster)
    new_record = record._replace(revision=record.revision + 1, nonce=secrets.token_hex(8))
    body = json_format.record_to_json(new_record)
    json_format.record_from_json(body, key)  # never write a document that cannot be read
    try:
        return new_record, store.put(key, body, etag)
    except (StaleState, UnknownFact) as error:
        return _resolve_uncertain_write(error, new_record, etag, read_record(store, cluster), key)


def _resolve_uncertain_write(
    error: StaleState | UnknownFact,
    new_record: ClusterRecord,
    etag: str | None,
    current: tuple[ClusterRecord, str] | None,
    key: str,
) -> tuple[ClusterRecord, str]:
    """Find out from the stored record whether a refused or unanswered write has succeeded."""
    if current is None:
        if isinstance(error, UnknownFact) and etag is None:
            raise error  # the unanswered write may still be under way
        raise StaleState(f"{key} has disappeared; checking again") from error
    record, current_etag = current
    if record.nonce == new_record.nonce:
        return current
    if current_etag == etag:
        raise error  # nothing happened yet; an unanswered write may still be under way
    if record.revision > new_record.revision:
        uncertainty = f"it is unknown whether this node wrote revision {new_record.revision}"
        raise UnknownFact(
            f"other nodes have written {key}, now at revision {record.revision}: {uncertainty}; checking again"
        ) from error
    raise StaleState(f"another node wrote {key} first, now at revision {record.revision}; checking again") from error


def read_report(store: StateStore, cluster: str, instance_id: str, listing_entry: ListingEntry | None = None) -> Report | None:
    """Return the report of one instance, or None if the instance has no report. Raises UnknownFact, NewerSchema."""
    key = report_key(cluster, instance_id)
    stored = store.get(key, listing_entry)
    return None if stored is None else _parse_stored_report(stored, key)


def read_reports(store: StateStore, cluster: str, listing: Mapping[str, ListingEntry] | None = None) -> dict[str, Report]:
    """Return all reports, or those in `listing`, by instance id. Raises UnknownFact or NewerSchema if a report is unreadable."""
    if listing is None:
        listing = list_reports(store, cluster)
    reports = parallel.map_in_threads(
        lambda instance_id: read_report(store, cluster, instance_id, listing[instance_id]), listing, MAX_PARALLEL_READS
    )
    return {report.instance_id: report for report in reports if report is not None}


def list_report_etags(store: StateStore, cluster: str) -> dict[str, str]:
    """Return the ETags of all reports by instance id, from one listing."""
    return {instance_id: entry.etag for instance_id, entry in list_reports(store, cluster).items()}


def list_reports(store: StateStore, cluster: str) -> dict[str, ListingEntry]:
    """Return the listing entries of all reports by instance id."""
    prefix = report_key(cluster, "").removesuffix(".json")
    return {entry.key[len(prefix) : -len(".json")]: entry for entry in store.list(prefix) if entry.key.endswith(".json")}


def write_report(store: StateStore, cluster: str, report: Report) -> Report:
    """Replace the stored report that has `report.etag` ("" for the first report).

    Return the report with its new ETag, and with `modified` as 0. Raises StaleState if the stored report has changed, and
    UnknownFact if the outcome of the write is unknown.
    """
    key = report_key(cluster, report.instance_id)
    body = json_format.report_to_json(report)
    json_format.report_from_json(body, key)  # never write a document that cannot be read
    return report._replace(etag=put_and_confirm(store, key, body, report.etag), modified=0.0)


def put_and_confirm(store: StateStore, key: str, body: bytes, etag: str) -> str:
    """Replace the object with that ETag ("" for a new object), and return the new ETag.

    After a refusal or a lost answer, the object is read back: the same body proves that the write succeeded. So no other node
    may ever write this body. Raises StaleState if the object has changed, and UnknownFact if the outcome is unknown.
    """
    try:
        return store.put(key, body, etag or None)
    except (StaleState, UnknownFact):
        stored = store.get(key)
        # If body and ETag are the same as before, it is unknown whether the object was written again.
        if stored is None or stored.body != body or stored.etag == etag:
            raise
        return stored.etag


def _parse_stored_report(stored: StoredObject, key: str) -> Report:
    report = json_format.report_from_json(stored.body, key)
    if not key.endswith(f"/{report.instance_id}.json"):
        raise UnknownFact(f"{key} is the report of another instance, {report.instance_id}:", "delete the object")
    # A bucket that was copied back may be older than the server's last start. So a copied shutdown report proves nothing.
    was_copied = 0 < report.read < stored.modified - MAX_UPLOAD_DELAY_SECONDS
    return report._replace(
        etag=stored.etag, modified=stored.modified, is_shutdown_report=report.is_shutdown_report and not was_copied
    )
