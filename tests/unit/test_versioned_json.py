"""A stored document states its schema, and no reader takes a newer schema for one that it knows."""

import pytest

from tests.lab.stream import MemoryBucket, make_repository
from tests.unit.stand_ins import ControlStore
from zkboot import versioned_json
from zkboot.backup import moved_marker
from zkboot.errors import NewerSchema
from zkboot.loop import pause


@pytest.mark.parametrize(
    "body",
    [b"", b"[]", b"\xff", b"[" * 100_000, b'{"schema": true}', b'{"schema": "1"}', b'{"schema": 0}'],
    ids=lambda body: body[:20],
)
def test_what_is_no_document_is_refused(body):
    with pytest.raises(ValueError, match="must be"):
        versioned_json.parse(body, "a.json")
    assert versioned_json.parse_or_empty(body) == {}


def test_a_newer_schema_is_read_only_by_a_reader_that_knows_it():
    text = versioned_json.dump({"a": 1}, 2)
    assert (versioned_json.parse_or_empty(text, 2), versioned_json.parse_or_empty(text)) == ({"a": 1}, {})


def test_a_pause_of_a_newer_schema_is_unknown_and_not_over():
    store = ControlStore()
    store.list = lambda prefix: store.objects
    store.put(pause.pause_key("test"), b'{"schema": 2, "until": 0, "by": "x"}', None)
    with pytest.raises(NewerSchema, match=r"pause\.json has schema 2.*upgrade zkboot on this node"):
        pause.read_pause(store, "test")


def test_a_marker_of_a_newer_schema_counts_as_a_move_to_an_unknown_cluster():
    repository = make_repository(MemoryBucket())
    body = b'{"schema": 2, "zxid": "0x1", "to": "other", "why": "rehearsal"}'
    repository.store.put(repository.object_key("c", moved_marker.MOVED_SUFFIX), body)
    assert moved_marker.read_marker(repository, "c") == moved_marker.MovedMarker("", 0, moved_marker.MoveReason.MOVE)
