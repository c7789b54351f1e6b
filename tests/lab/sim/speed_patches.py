"""Changes that make the real code faster in the simulation, or watch it, without changing its behaviour."""

import json
from collections.abc import Callable, Iterable, Iterator
from contextlib import contextmanager
from functools import lru_cache, partial
from typing import Any

from tests.lab.patching import make_properties_lock_free
from tests.lab.sim import plan_check
from zkboot import parallel, policy
from zkboot.loop import cycle, cycle_commands, fact_gathering
from zkboot.model import ClusterRecord, Configuration, DiskData, Report
from zkboot.policy.cluster_view import ClusterView
from zkboot.record import json_format
from zkboot.record import store as records
from zkboot.settings.loading import Settings
from zkboot.world import ListingEntry, StateStore, StoredObject

CACHE_SIZE = 1_000
VERIFY_ONE_IN = 64  # one in so many written documents is read as zkboot reads it, and compared with the remembered content


def read_sequentially(function: Callable[[Any], Any], items: Iterable[Any], at_once: int) -> list[Any]:
    """A replacement for `parallel.map_in_threads` that reads one after the other, in the calling thread."""
    return list(map(function, items))


# --- documents: a second reader gets the content that was written or read before


class DocumentCache:
    """The content of each document by its bytes, with the schema in which it was written."""

    def __init__(self) -> None:
        self._said: dict[bytes, tuple[int, Any]] = {}
        self._count = 0

    def keep(self, body: bytes, content: Any, read: Callable[[bytes, str], Any]) -> bytes:
        """Remember `content`, which is the result of parsing the body with `read`. Return the body."""
        self._count += 1
        if self._count % VERIFY_ONE_IN == 1:
            assert read(body, "a document just written") == content
        if len(self._said) > CACHE_SIZE:
            self._said.clear()
        self._said[body] = json_format.SCHEMA, content
        return body

    def says(self, body: bytes, key: str, read: Callable[[bytes, str], Any]) -> Any:
        schema, content = self._said.get(body, (0, None))
        return content if 0 < schema <= json_format.SCHEMA else read(body, key)


DOCUMENT_CACHE = DocumentCache()
WRITE_RECORD, READ_RECORD = json_format.record_to_json, json_format.record_from_json
WRITE_REPORT, READ_REPORT = json_format.report_to_json, json_format.report_from_json


def write_record(record: ClusterRecord) -> bytes:
    members = dict(sorted(record.members.items(), key=lambda member: str(member[0])))
    return DOCUMENT_CACHE.keep(WRITE_RECORD(record), record._replace(members=members), READ_RECORD)


def read_record(body: bytes, key: str) -> Any:
    return DOCUMENT_CACHE.says(body, key, READ_RECORD)


def write_report(report: Report) -> bytes:
    content = report._replace(etag="", modified=0.0, data=with_sorted_servers(report.data) if report.data else None)
    return DOCUMENT_CACHE.keep(WRITE_REPORT(report), content, READ_REPORT)


def read_report(body: bytes, key: str) -> Any:
    return DOCUMENT_CACHE.says(body, key, READ_REPORT)


def with_sorted_servers(data: DiskData) -> DiskData:
    return data._replace(
        committed=sorted_by_id(data.committed) if data.committed else None,
        pending=sorted_by_id(data.pending) if data.pending else None,
    )


@lru_cache(CACHE_SIZE)
def sorted_by_id(configuration: Configuration) -> Configuration:
    return configuration._replace(servers=tuple(sorted(configuration.servers)))


@lru_cache(CACHE_SIZE)
def parse_report_cached(body: bytes, etag: str, modified: float, key: str, schema: int) -> Report:
    return STORED_REPORT(StoredObject(body, etag, modified, 0.0), key)


def stored_report(stored: StoredObject, key: str) -> Report:
    return parse_report_cached(stored.body, stored.etag, stored.modified, key, json_format.SCHEMA)


def encode_compactly(document: dict[str, Any], schema: int) -> bytes:
    """Encode a document without line breaks and spaces."""
    return ENCODE({"schema": schema, **document}).encode()


def etags_by_instance(listed: tuple[ListingEntry, ...]) -> dict[str, str]:
    return {entry.key.rpartition("/")[2].removesuffix(".json"): entry.etag for entry in listed}


def report_etags(store: StateStore, cluster: str) -> dict[str, str]:
    """Return the ETags of the reports by instance id. The same listing gives the same object."""
    return CACHED_ETAGS(store.list(f"control/{cluster}/reports/"))


ENCODE = json.JSONEncoder(sort_keys=True, check_circular=False, separators=(",", ":")).encode
STORED_REPORT = records._parse_stored_report


class LastCallCache:
    """A function that remembers its last argument and result."""

    def __init__(self, make: Callable[[Any], Any]) -> None:
        self._make, self._of, self._made = make, None, None

    def __call__(self, of: Any) -> Any:
        if self._of is not of:
            self._of, self._made = of, self._make(of)
        return self._made

    def __get__(self, instance: Any, owner: Any) -> Any:
        return partial(self, instance)


CACHED_VIEW, CACHED_ETAGS = LastCallCache(ClusterView), LastCallCache(etags_by_instance)
PATCHES: tuple[tuple[object, str, Any], ...] = (
    (cycle, "observe_and_decide", plan_check.observe_and_record_plan),
    (parallel, "map_in_threads", read_sequentially),
    (parallel, "call_with_timeout", lambda task, seconds, description: task()),
    (records, "_parse_stored_report", stored_report),
    (records, "list_report_etags", report_etags),
    (Settings, "build_policy_limits", LastCallCache(Settings.build_policy_limits)),
    (fact_gathering, "ClusterView", CACHED_VIEW),
    (policy, "ClusterView", CACHED_VIEW),
    (cycle, "ClusterView", CACHED_VIEW),
    (cycle_commands, "ClusterView", CACHED_VIEW),
    (json_format, "_dump_document", encode_compactly),
    (json_format, "record_to_json", write_record),
    (json_format, "record_from_json", read_record),
    (json_format, "report_to_json", write_report),
    (json_format, "report_from_json", read_report),
)
make_properties_lock_free(ClusterView)


class Patches:
    """The changes above. They are applied once, for all simulations that run at the same time."""

    def __init__(self) -> None:
        self._users = 0
        self._before: list[tuple[object, str, Any]] = []

    def acquire_patches(self) -> None:
        self._users += 1
        for target, name, new in PATCHES if self._users == 1 else ():
            self._before.append((target, name, vars(target)[name]))
            setattr(target, name, new)

    def release_patches(self) -> None:
        self._users -= 1
        while self._before and not self._users:
            setattr(*self._before.pop())


patches = Patches()


@contextmanager
def with_speed_patches() -> Iterator[None]:
    """Apply the changes once for many simulations, one after the other."""
    patches.acquire_patches()
    try:
        yield
    finally:
        patches.release_patches()
