"""`zkboot prune --of`: two clusters of one name, in two regions, have shared a copy bucket."""

from collections.abc import Callable, Iterator
from itertools import count
from typing import Any

import pytest

from tests.lab.laptop import CLUSTER, CliResult, SsmAgents, StackRegion, open_stack_region, run_zkboot_cli
from tests.lab.region import BUCKET, REGION
from tests.lab.sample_cycle import RECORD
from tests.lab.scenario_helpers import read_cluster_record
from tests.lab.schema import parse_and_validate
from tests.lab.tls import CONFIRM, run_zkboot_ok
from tests.lab.vault import grant_to_role, node_role_arn, write_statements
from zkboot.aws.backup_locations import open_cluster_buckets
from zkboot.aws.s3_store import S3Store
from zkboot.backup import moved_marker
from zkboot.backup.manifest import Manifest, TarballFile, serialize_manifest
from zkboot.backup.moved_marker import MovedMarker, MoveReason
from zkboot.cli import former_cluster_prune
from zkboot.model import GenerationState
from zkboot.record import store as records
from zkboot.remote import discovery
from zkboot.remote.request import Request
from zkboot.upkeep import former_cluster

COPIES = "copies"
OTHER_REGION = "eu-central-1"
FORMER = "former"
FORMER_BACKUP, OWN_BACKUP = "20200101T000000Z", "20200102T000000Z"
NAMES = (f"c{number}" for number in count())


class Shared:
    """The copy bucket after a rehearsal whose stack is destroyed. Commands are typed on a node of production."""

    def __init__(self, region: StackRegion, name: str) -> None:
        self.region = region
        self.name = name
        self.overrides = {"cluster": name, "aws.region": REGION, "aws.bucket": BUCKET, "backup.copy_bucket": COPIES}
        self.settings = discovery.load_cluster_settings(name, None, self.overrides)
        self.copy: Any = open_cluster_buckets(self.settings).copy
        self.segment = f"streams/{name}/{FORMER}/00000001/segment"
        self.add_backup(FORMER_BACKUP, FORMER, OTHER_REGION)
        self.copy.store.put(self.segment, b"")
        self.mark(FORMER)

    def add_backup(self, name: str, cluster_id: str, region: str, generation: int = RECORD.generation) -> None:
        checksum = "0" * 64
        contents = (checksum, (checksum,), (TarballFile("version-2/snapshot.1", 1, checksum),))
        origin = (name, self.name, cluster_id, generation, 1, "i-1", "hot", True)
        manifest = Manifest(*origin, 1, 1, 1, 1.0, 1, 1, False, *contents, "1", "3.9.7", region=region)
        for suffix in (".tar.gz", ".manifest.json", ".verified.json"):
            self.copy.store.put(self.copy.object_key(name, suffix), serialize_manifest(manifest))

    def mark(self, cluster_id: str) -> None:
        moved_marker.write_marker(self.copy, cluster_id, MovedMarker("other", 1, MoveReason.REHEARSAL))

    def delete(self, name: str) -> None:
        self.copy.store.delete(self.copy.prefix + name)

    def begin_restore(self) -> None:
        store = S3Store(self.settings)
        etag = records.read_record_etag(store, self.name) or ""
        records.replace_record(store, self.name, RECORD._replace(state=GenerationState.RESTORING), etag)

    def apply_in_other_region(self, cluster_id: str = FORMER) -> None:
        self.region.group(0, name=self.name, aws_region=OTHER_REGION)
        tag = {"ResourceId": self.name, "ResourceType": "auto-scaling-group", "Key": "zkboot:cluster", "Value": self.name}
        self.region.client("autoscaling", OTHER_REGION).create_or_update_tags(Tags=[tag | {"PropagateAtLaunch": False}])
        ssm = self.region.client("ssm", OTHER_REGION)
        ssm.put_parameter(Name=f"/zkboot/{self.name}/cluster-id", Value=cluster_id, Type="String")

    def list_keys(self) -> set[str]:
        return {*self.copy.store.list(self.copy.prefix).objects, *self.copy.store.list(self.copy.stream_prefix).objects}

    def type(self, *words: str) -> CliResult:
        return run_zkboot_cli(*words, *(f"--set={key}={value}" for key, value in self.overrides.items()), cluster="")

    def prune(self, *more: str) -> CliResult:
        return self.type("prune", "--of", FORMER, "--copies", "--confirm", self.name, *more)


@pytest.fixture(scope="module")
def region() -> Iterator[StackRegion]:
    with open_stack_region() as region:
        region.client("s3").create_bucket(Bucket=COPIES, CreateBucketConfiguration={"LocationConstraint": REGION})
        yield region


@pytest.fixture
def shared(region: StackRegion, monkeypatch: pytest.MonkeyPatch) -> Shared:
    monkeypatch.setattr(former_cluster, "MIN_SILENCE_SECONDS", 0)
    shared = Shared(region, next(NAMES))
    records.create_record(S3Store(shared.settings), shared.name, RECORD)
    shared.add_backup(OWN_BACKUP, RECORD.cluster_id, REGION)
    shared.copy.store.put(shared.segment.replace(FORMER, f"{FORMER}2"), b"")
    return shared


def test_it_lists_and_asks_and_deletes_only_the_former_clusters_data(shared: Shared) -> None:
    before = shared.list_keys()
    unconfirmed = shared.prune("--confirm", "no")
    assert unconfirmed.code == 2 and all(word in unconfirmed.out for word in (FORMER_BACKUP, OTHER_REGION, RECORD.scope.account))
    assert parse_and_validate(shared.prune("--dry-run", "--json").out, "message") and shared.list_keys() == before
    assert shared.prune().code == 0
    assert before - shared.list_keys() == {shared.segment, *(key for key in before if FORMER_BACKUP in key)}
    assert "has nothing of cluster" in shared.prune().err


OBSTACLES: list[tuple[str, Callable[[Shared], None]]] = [
    ("is not the active one", lambda shared: shared.mark(RECORD.cluster_id)),
    ("is marked neither", lambda shared: shared.delete(f"{FORMER}.moved.json")),
    ("no verified backup", lambda shared: shared.delete(f"{OWN_BACKUP}.verified.json")),
    ("no verified backup", lambda shared: shared.add_backup(OWN_BACKUP, RECORD.cluster_id, REGION, generation=1)),
    ("cannot be read", lambda shared: shared.copy.store.put(f"{shared.copy.prefix}20200103T000000Z.manifest.json", b"?")),
    ("is not restored yet", Shared.begin_restore),
    ("still has the Auto Scaling group", Shared.apply_in_other_region),
    ("the list has changed", lambda shared: shared.add_backup("20200104T000000Z", FORMER, OTHER_REGION)),
]


@pytest.mark.parametrize(("reason", "arise"), OBSTACLES)
def test_it_refuses_even_after_the_question(
    shared: Shared, monkeypatch: pytest.MonkeyPatch, reason: str, arise: Callable[[Shared], None]
) -> None:
    former_keys = {shared.segment, *(key for key in shared.list_keys() if FORMER_BACKUP in key)}
    monkeypatch.setattr(former_cluster_prune, "confirm_with_cluster_name", lambda *_: arise(shared))
    assert reason in shared.prune().err and former_keys <= shared.list_keys()


def test_a_cluster_that_has_just_written_may_run(shared: Shared, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.undo()
    assert "15 min after its last write" in shared.prune().err
    shared.copy.store.delete(shared.segment)
    shared.copy.write_marker(FORMER_BACKUP, ".current.json")
    assert "2 d after its last write" in shared.prune().err


def test_the_own_id_is_refused(shared: Shared) -> None:
    assert "is the cluster that runs in account" in shared.prune("--of", RECORD.cluster_id).err


def test_a_later_rehearsal_in_the_same_region_is_no_obstacle(shared: Shared) -> None:
    shared.apply_in_other_region("later")
    assert shared.prune().code == 0


@pytest.mark.parametrize("words", [["--of", FORMER], [f"--of={FORMER}"]])
def test_a_member_refuses_it_under_the_policy_operator(shared: Shared, words: list[str]) -> None:
    request = Request("0" * 32, 0, 0, ["prune", *words])
    assert "the document operate does not run" in shared.type("answer", "operate", request.encode()).err


@pytest.mark.slow
def test_a_rescuer_types_the_manuals_command(region: StackRegion, monkeypatch: pytest.MonkeyPatch) -> None:
    SsmAgents(region, monkeypatch)
    zk = region.cluster(0, settings={"backup": {"copy_bucket": COPIES}})
    grant_to_role(region, node_role_arn(REGION, CLUSTER), write_statements(COPIES, CLUSTER))
    zk.scale(1)
    zk.wait_until(lambda: zk.in_service(1), "production serves")
    shared = Shared(region, CLUSTER)
    shared.copy.store.delete(shared.segment)
    shared.apply_in_other_region()
    prune = ("prune", "--of", FORMER, "--copies", *CONFIRM)
    with region.signed_in("rescuer"):
        run_zkboot_ok("backup")
        assert f"{OTHER_REGION} still has" in run_zkboot_cli(*prune).err
        region.client("autoscaling", OTHER_REGION).delete_auto_scaling_group(AutoScalingGroupName=CLUSTER)
        print(run_zkboot_ok(*prune))
    assert shared.copy.manifests_by_cluster_id().keys() == {read_cluster_record(zk)["cluster_id"]}
