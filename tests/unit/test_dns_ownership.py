"""A marked cluster leaves the DNS records of the active cluster alone, and still maintains its own."""

from pathlib import Path
from types import SimpleNamespace
from typing import Any

import pytest

from tests.lab.stream import MemoryBucket, make_repository
from tests.unit.regions import Away, Site, voters
from zkboot.backup import moved_marker
from zkboot.errors import UnknownFact
from zkboot.loop import housekeeping_tasks

MEMBER, FORMER_MEMBER, STRANGER = "10.0.0.1", "10.0.0.2", "10.1.0.1"


@pytest.mark.parametrize(
    ("marker", "addresses", "outcome"),
    [
        ("none", {STRANGER}, "written"),
        ("moved", {STRANGER}, "stay as they are"),
        ("moved", {MEMBER, STRANGER}, "stay as they are"),  # both VPCs may have the same address range
        ("moved", {FORMER_MEMBER}, "written"),
        ("moved", set(), "written"),
        ("unknown", {FORMER_MEMBER}, "written"),
        ("unknown", {MEMBER, STRANGER}, "written"),
        ("unknown", {STRANGER}, "it is unknown whether another cluster is active"),
    ],
)
def test_whether_the_leader_writes(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, marker: str, addresses: set[str], outcome: str
) -> None:
    copies = Away() if marker == "unknown" else MemoryBucket()
    site = Site("c", copies, tmp_path)
    if marker == "moved":
        moved_marker.write_marker(make_repository(copies), "c", moved_marker.MovedMarker("new", 1))
    site.world.dns = SimpleNamespace(list_addresses=lambda: addresses, update_records=lambda *_: "written")
    monkeypatch.setattr("zkboot.record.store.read_reports", lambda *_: {"i-2": SimpleNamespace(address=FORMER_MEMBER)})
    monkeypatch.setattr(housekeeping_tasks, "members_to_publish_in_dns", lambda view: view.quorum.configuration.servers)
    quorum = SimpleNamespace(configuration=voters(1, 1), serving={1})
    view: Any = SimpleNamespace(quorum=quorum, is_leader=True, record=site.record, observation=SimpleNamespace(cluster="test"))
    try:
        message = housekeeping_tasks.update_dns_records(site.world, view)
    except UnknownFact as error:
        message = str(error)
    assert outcome in message
