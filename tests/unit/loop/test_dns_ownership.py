"""Which cluster writes the DNS records that two stacks share."""

from pathlib import Path
from types import SimpleNamespace
from typing import Any

import pytest

from tests.lab.sample_cycle import RECORD
from tests.lab.stream import MemoryBucket, make_repository
from tests.unit.regions import Away, Site, deny, voters
from zkboot.backup import moved_marker
from zkboot.errors import UnknownFact
from zkboot.loop import housekeeping_tasks
from zkboot.model import ClusterIdentity
from zkboot.policy.dns_ownership import SHARED_NAME_PAGE, AddressHolder
from zkboot.world import ForeignDnsRecords, IncompleteSearch, World

MEMBER, FORMER_MEMBER, STRANGER = "10.0.0.1", "10.0.0.2", "10.1.0.1"
STRANGERS = {STRANGER, "10.1.0.2", "10.1.0.3"}
HERE, THERE = "eu-west-1", "eu-central-1"
WRITTEN, LEFT, TAKEN, DOUBTED = "written", "stay as they are", "a member of another cluster", "they lead elsewhere"
FOREIGN = "zkboot has not written them"


class Leader(Site):
    """The leader of the cluster `c`, which was created empty."""

    def __init__(self, folder: Path, patch: pytest.MonkeyPatch, marker: str = "none") -> None:
        self.copies: Any = Away() if marker == "unknown" else MemoryBucket()
        super().__init__("c", self.copies, folder)
        if marker == "moved":
            moved_marker.write_marker(make_repository(self.copies), "c", moved_marker.MovedMarker("new", 1))
        self.me = SimpleNamespace(scope=self.record.scope, address=MEMBER)
        self.has_foreign_records = False
        self.unexplained: frozenset[str] = frozenset()  # the addresses of records whose names do not show their origin
        self.node_state: Any = SimpleNamespace(fields={}, set_timestamp=lambda _: None, save=lambda: None)
        self.record = RECORD._replace(cluster_id="c", generation=1, created=(1,), source="")
        self.disk = SimpleNamespace(identity=ClusterIdentity("c", 1))
        patch.setattr("zkboot.record.store.read_reports", lambda *_: {"i-2": SimpleNamespace(address=FORMER_MEMBER)})
        patch.setattr(housekeeping_tasks, "members_to_publish_in_dns", lambda view: view.quorum.configuration.servers)
        patch.setattr(housekeeping_tasks, "find_servers_to_keep_in_dns", lambda view: view.quorum.serving)
        patch.setattr(housekeeping_tasks, "decide_name_lending", lambda _: None)

    def update(self, addresses: set[str], holders: list[AddressHolder] | None, is_complete: bool = True) -> str:
        """Return the task's message. Without `holders`, the search cannot begin."""

        def search(*_: object) -> Any:
            if holders is None:
                return deny()
            if not is_complete:
                raise IncompleteSearch({"us-east-1": UnknownFact("no answer")}, tuple(holders))
            return tuple(holders)

        def write(*arguments: Any) -> str:
            select_former_addresses = arguments[-1]
            if self.has_foreign_records or (self.unexplained and select_former_addresses(self.unexplained) != self.unexplained):
                raise ForeignDnsRecords(FOREIGN)
            return WRITTEN

        self.world.dns = SimpleNamespace(
            follow_stack=lambda: self.world.dns,
            list_addresses=lambda: addresses,
            update_records=write,
            find_address_holders=search,
        )
        world = World(**dict.fromkeys(World._fields) | vars(self.world))
        quorum = SimpleNamespace(configuration=voters(1, 1), serving={1})
        observation = SimpleNamespace(cluster="test", me=self.me, disk=self.disk)
        view: Any = SimpleNamespace(quorum=quorum, is_leader=True, record=self.record, observation=observation)
        try:
            return housekeeping_tasks.update_dns_records(world, view)
        except UnknownFact as error:
            housekeeping_tasks.record_dns_failure(self.node_state, view, error)
            return str(error)


def hold(count: int, region: str, cluster: str) -> list[AddressHolder]:
    return [AddressHolder(address, "i-9", region, cluster) for address in sorted(STRANGERS)[:count]]


@pytest.mark.parametrize("has_record", [True, False])
@pytest.mark.parametrize(
    ("marker", "addresses", "outcome"),
    [
        ("none", {STRANGER}, WRITTEN),
        ("moved", {STRANGER}, LEFT),
        ("moved", {MEMBER, STRANGER}, LEFT),  # both VPCs may have the same address range
        ("moved", {FORMER_MEMBER}, WRITTEN),
        ("moved", set(), WRITTEN),
        ("unknown", {FORMER_MEMBER}, WRITTEN),
        ("unknown", {MEMBER, FORMER_MEMBER, STRANGER}, WRITTEN),
        ("unknown", {MEMBER, STRANGER}, DOUBTED),
        ("unknown", {STRANGER}, "it is unknown whether another cluster is active"),
    ],
)
def test_whether_the_leader_writes(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, marker: str, addresses: set[str], outcome: str, has_record: bool
) -> None:
    leader = Leader(tmp_path, monkeypatch, marker)
    if not has_record:
        leader.record = None
    assert outcome in leader.update(addresses, [])


@pytest.mark.parametrize("past", ["created empty", "reseeded", "restored", "without a record"])
@pytest.mark.parametrize(
    ("holders", "if_all_regions_answer", "if_one_is_silent"),
    [
        pytest.param([], WRITTEN, DOUBTED, id="stale records"),
        pytest.param(hold(1, THERE, "test"), TAKEN, TAKEN, id="production"),
        pytest.param(hold(2, HERE, "other"), TAKEN, TAKEN, id="another name"),
        pytest.param(hold(2, THERE, ""), DOUBTED, DOUBTED, id="no tag"),
        pytest.param(None, DOUBTED, DOUBTED, id="no answer"),
        pytest.param(hold(1, HERE, ""), WRITTEN, DOUBTED, id="a neighbour has got one address"),
        pytest.param(hold(1, HERE, "other"), WRITTEN, DOUBTED, id="another cluster has got one address"),
        pytest.param(hold(3, HERE, "test"), WRITTEN, DOUBTED, id="its own instances"),
    ],
)
def test_a_cluster_without_a_marker_takes_only_records_that_nobody_uses(
    tmp_path: Path,
    monkeypatch: pytest.MonkeyPatch,
    holders: list[AddressHolder] | None,
    if_all_regions_answer: str,
    if_one_is_silent: str,
    past: str,
) -> None:
    leader = Leader(tmp_path, monkeypatch)
    leader.record = {
        "created empty": leader.record,
        "reseeded": leader.record._replace(generation=2, created=(1, 2)),
        "restored": leader.record._replace(source="backups/test/20260101T000000Z"),
    }.get(past)
    assert if_all_regions_answer in leader.update(STRANGERS, holders)
    assert if_one_is_silent in leader.update(STRANGERS, holders, is_complete=False)


@pytest.mark.parametrize(("holders", "outcome"), [(hold(1, THERE, "test"), TAKEN), (None, DOUBTED)])
def test_a_cluster_that_shares_one_address_with_production_leaves_its_records(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, holders: list[AddressHolder] | None, outcome: str
) -> None:
    assert outcome in Leader(tmp_path, monkeypatch).update({MEMBER, STRANGER}, holders)


@pytest.mark.parametrize(("marker", "outcome"), [("none", FOREIGN), ("unknown", FOREIGN), ("moved", LEFT)])
def test_only_an_inactive_cluster_does_not_report_foreign_records(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, marker: str, outcome: str
) -> None:
    leader = Leader(tmp_path, monkeypatch, marker)
    leader.has_foreign_records = True
    assert outcome in leader.update(set(), [])


def test_one_update_reads_the_marker_once(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    leader = Leader(tmp_path, monkeypatch)
    leader.has_foreign_records = True
    answers = [False, True]
    monkeypatch.setattr(leader.world.backups, "has_moved_marker", lambda _: answers.pop(0))
    assert leader.update({STRANGER}, []) == FOREIGN


@pytest.mark.parametrize("holders", [hold(1, THERE, "test"), None], ids=["another cluster", "a doubt"])
def test_disputed_records_are_a_conflict_also_for_the_cli_of_0_17_0(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, holders: list[AddressHolder] | None
) -> None:
    leader = Leader(tmp_path, monkeypatch)
    assert leader.update(STRANGERS, holders).endswith(f"; see {SHARED_NAME_PAGE}")
    assert leader.node_state.fields["dns_conflict"]


def test_foreign_records_are_a_conflict_and_a_refusal_is_none(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    leader = Leader(tmp_path, monkeypatch)
    leader.has_foreign_records = True
    leader.update(set(), [])
    assert leader.node_state.fields["dns_conflict"]
    monkeypatch.setattr(housekeeping_tasks, "decide_name_lending", lambda _: deny())
    leader.update(set(), [])
    assert not leader.node_state.fields["dns_conflict"]


@pytest.mark.parametrize(
    ("address", "holders", "outcome"),
    [
        pytest.param(FORMER_MEMBER, [], WRITTEN, id="a former member"),
        pytest.param(FORMER_MEMBER, [AddressHolder(FORMER_MEMBER, "i-2", HERE, "test")], WRITTEN, id="one that shuts down"),
        pytest.param(FORMER_MEMBER, [AddressHolder(FORMER_MEMBER, "i-9", HERE, "")], FOREIGN, id="its address is reused"),
        pytest.param(FORMER_MEMBER, [AddressHolder(FORMER_MEMBER, "i-9", THERE, "test")], FOREIGN, id="the same range"),
        pytest.param(STRANGER, [], FOREIGN, id="never a member"),
    ],
)
@pytest.mark.parametrize("is_complete", [True, False], ids=["all regions answer", "another region is silent"])
def test_the_last_names_are_the_clusters_if_they_lead_to_former_members(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, address: str, holders: list[AddressHolder], outcome: str, is_complete: bool
) -> None:
    leader = Leader(tmp_path, monkeypatch)
    leader.unexplained = frozenset({address})
    assert leader.update(set(), holders, is_complete) == outcome


def test_the_origin_of_the_last_names_is_unknown_without_an_answer(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    leader = Leader(tmp_path, monkeypatch)
    leader.unexplained = frozenset({FORMER_MEMBER})
    leader.me.scope = leader.me.scope._replace(region="us-east-1")
    assert leader.update({FORMER_MEMBER}, [], is_complete=False) == "no answer"
    monkeypatch.setattr("zkboot.record.store.read_reports", lambda *_: deny())
    assert "it is unknown whether they lead to former members" in leader.update(set(), [])


def test_a_cluster_heals_its_own_records_while_a_region_is_down(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    assert Leader(tmp_path, monkeypatch).update({MEMBER, FORMER_MEMBER, STRANGER}, None) == WRITTEN


def test_a_recovery_gets_the_name_while_the_old_region_is_down(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    leader = Leader(tmp_path, monkeypatch)
    assert "or its region is lost, delete them" in leader.update(STRANGERS, [], is_complete=False)
    assert leader.update(set(), [], is_complete=False) == WRITTEN
    moved_marker.write_marker(make_repository(leader.copies), "old", moved_marker.MovedMarker("c", 1))
    assert leader.update(STRANGERS, [], is_complete=False) == WRITTEN


@pytest.mark.parametrize(("successor", "outcome"), [("c", WRITTEN), ("third", TAKEN)])
def test_the_active_cluster_takes_the_records_from_a_marked_cluster_that_serves(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, successor: str, outcome: str
) -> None:
    leader = Leader(tmp_path, monkeypatch)
    moved_marker.write_marker(make_repository(leader.copies), "old", moved_marker.MovedMarker(successor, 1))
    assert outcome in leader.update(STRANGERS, hold(3, THERE, "test"))
