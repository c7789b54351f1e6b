"""The list of client certificates is lost. No application is locked out, and no revoked certificate gets in."""

import json
import time
from collections.abc import Iterator
from itertools import count
from pathlib import Path
from typing import Any

import pytest
from cryptography import x509

from tests.lab.laptop import StackRegion, open_stack_region
from tests.lab.region import BUCKET, REGION
from tests.servers.tls.node import FakeSsm, TlsNode
from zkboot.aws.s3_store import S3Store
from zkboot.errors import AccessDenied, UnknownFact, UsageError
from zkboot.model import TlsStage
from zkboot.operator import client_certificates as operator
from zkboot.settings.keys import Aws, Settings
from zkboot.tls import client_ledger, client_trust

CLUSTERS = count()


@pytest.fixture(scope="module")
def region() -> Iterator[StackRegion]:
    with open_stack_region() as found:
        yield found


class Cluster:
    """A cluster's bucket and parameters, and members without a server."""

    def __init__(self, region: StackRegion, root: Path, name: str) -> None:
        self.name, self.region, self.root = name, region, root
        self.settings = Settings(name, Aws(BUCKET, region=REGION))
        self.store: Any = S3Store(self.settings)
        self.members = count(1)
        self.first = self.new_member()

    def new_member(self) -> TlsNode:
        member = TlsNode(self.root, self.store, f"10.0.0.{next(self.members)}", self.name)
        member.time = time.time()
        member.tls.prepare_for_stage(TlsStage.TLS_ONLY)
        return member

    def issue(self, name: str) -> str:
        operator.issue_certificate(self.store, self.settings, name)
        return str(self.store.get_secret(client_trust.build_client_parameter_name(self.name, name)))

    def revoke(self, name: str) -> None:
        operator.require_certificate_exists(self.store, self.name, name)
        operator.revoke_certificate(self.store, self.settings, name)

    def lose_list(self) -> None:
        self.store.delete(client_trust.build_trust_list_key(self.name))

    def lose_ledger(self) -> None:
        for page in range(client_ledger.read_ledger(self.store, self.name).page_count):
            self.region.client("ssm").delete_parameter(Name=f"/zkboot/{self.name}/clients/ledger.{page + 1}")

    def in_bucket(self) -> tuple[list[str], bool]:
        """What a member of 0.8.0 reads."""
        found = json.loads(self.store.get(client_trust.build_trust_list_key(self.name)).body)
        assert found["schema"] == 1
        return list(found["cas"]), found["shared"]


def trusted(member: TlsNode) -> list[str]:
    cas = x509.load_pem_x509_certificates(member.file("everybody.pem").encode())
    return sorted(ca.subject.rfc4514_string().split(",")[0].removeprefix("CN=") for ca in cas)


ONLY_KAFKA = ["CA of kafka", "members"]


@pytest.fixture
def zk(region: StackRegion, tmp_path: Path) -> Cluster:
    cluster = Cluster(region, tmp_path, f"orders-{next(CLUSTERS)}")
    for name in ("kafka", "old"):
        cluster.issue(name)
    for name in ("shared", "old"):
        cluster.revoke(name)
    return cluster


def test_a_member_logs_the_names_and_writes_a_lost_list_again(zk: Cluster) -> None:
    assert zk.first.tls.prepare_for_stage(None) == "; client certificates revoked: shared; client certificates accepted: kafka"
    zk.lose_list()
    assert [client.name for client in operator.list_certificates(zk.store, zk.name)] == ["kafka"]
    assert zk.first.tls.prepare_for_stage(None) == f"; WARNING: control/{zk.name}/clients.json was missing, and is written again"
    assert trusted(zk.first) == ONLY_KAFKA and zk.in_bucket() == (["kafka"], False)
    assert zk.first.tls.prepare_for_stage(None) == ""


def test_all_members_are_replaced_before_any_has_seen_the_list(zk: Cluster) -> None:
    zk.lose_list()
    assert trusted(zk.new_member()) == ONLY_KAFKA


def test_a_list_of_0_8_0_is_safe_once_a_new_member_has_read_it(zk: Cluster) -> None:
    zk.lose_ledger()
    zk.new_member()
    zk.lose_list()
    assert trusted(zk.new_member()) == ONLY_KAFKA


def test_a_member_remembers_what_bucket_and_ledger_have_lost(zk: Cluster) -> None:
    zk.first.tls.prepare_for_stage(None)
    zk.lose_ledger()
    zk.lose_list()
    zk.first.tls.prepare_for_stage(None)
    zk.lose_list()
    assert trusted(zk.first) == trusted(zk.new_member()) == ONLY_KAFKA


def test_an_older_list_brings_no_revoked_certificate_back(zk: Cluster) -> None:
    zk.issue("stolen")
    older = client_trust.read_trust_list(zk.store, zk.name)._replace(accepts_shared_certificate=True, etag="")
    zk.revoke("stolen")
    zk.lose_list()
    client_trust.write_trust_list(zk.store, zk.name, older)
    assert "had a revoked certificate" in zk.first.tls.prepare_for_stage(None)
    assert trusted(zk.first) == ONLY_KAFKA and zk.in_bucket() == (["kafka"], False)


def test_a_member_reads_only_the_new_pages(zk: Cluster, monkeypatch: pytest.MonkeyPatch) -> None:
    zk.first.tls.prepare_for_stage(None)
    zk.revoke("kafka")
    asked, secret = [], zk.store.get_secret
    monkeypatch.setattr(zk.store, "get_secret", lambda name: asked.append(name) or secret(name))
    assert zk.first.tls.prepare_for_stage(None) == "; client certificates revoked: kafka"
    assert [name.rpartition(".")[2] for name in asked if "ledger" in name] == ["4", "5", "6"]


@pytest.mark.parametrize("lost", [(1, 2, 3, 4), (3,), (4,)])
def test_a_revocation_in_the_place_of_lost_pages_is_seen_and_they_are_mended(zk: Cluster, lost: tuple[int, ...]) -> None:
    zk.first.tls.prepare_for_stage(None)
    older, words = (
        client_trust.read_trust_list(zk.store, zk.name)._replace(etag=""),
        client_ledger.read_ledger(zk.store, zk.name).entries,
    )
    zk.region.client("ssm").delete_parameters(Names=[f"/zkboot/{zk.name}/clients/ledger.{page}" for page in lost])
    zk.revoke("kafka")
    zk.first.tls.prepare_for_stage(None)
    zk.lose_list()
    client_trust.write_trust_list(zk.store, zk.name, older)
    zk.first.tls.prepare_for_stage(None)
    assert trusted(zk.first) == ["members"] and words < client_ledger.read_ledger(zk.store, zk.name).entries


def test_issue_keeps_a_certificate_unless_it_was_revoked(zk: Cluster) -> None:
    file = zk.issue("kafka")
    zk.lose_list()
    zk.issue("solr")
    assert zk.in_bucket() == (["kafka", "solr"], False)
    zk.lose_list()
    zk.lose_ledger()
    assert zk.issue("kafka") == file
    zk.revoke("kafka")
    # SSM may still answer with what was deleted.
    zk.store.create_secret(client_trust.build_client_parameter_name(zk.name, "kafka"), file)
    assert zk.issue("kafka") != file


def test_without_list_and_ledger_nothing_changes(zk: Cluster, monkeypatch: pytest.MonkeyPatch) -> None:
    def denied(*_: object) -> None:
        raise AccessDenied("AccessDenied")

    zk.first.tls.prepare_for_stage(None)
    zk.lose_list()
    monkeypatch.setattr(client_ledger, "read_ledger", denied)
    assert "stays in use" in zk.first.tls.prepare_for_stage(None) and trusted(zk.first) == ONLY_KAFKA
    for needs_it in (zk.new_member, lambda: operator.list_certificates(zk.store, zk.name), lambda: zk.issue("solr")):
        with pytest.raises(UnknownFact, match="AccessDenied"):
            needs_it()


def test_the_policies_are_enough(region: StackRegion, tmp_path: Path) -> None:
    zk = Cluster(region, tmp_path, "orders")
    with region.signed_in("viewer"):
        assert [client.name for client in operator.list_certificates(S3Store(zk.settings), zk.name)] == ["shared"]
    with region.signed_in("rescuer"):
        zk.store = S3Store(zk.settings)
        zk.issue("kafka")
        zk.revoke("kafka")
        with pytest.raises(UsageError, match="no - at the start"):
            zk.issue("-x")


def test_two_writers_of_the_ledger_lose_no_word() -> None:
    ssm: Any = FakeSsm()
    many = {f"a-long-name-of-an-application-{number}" for number in range(200)}
    for words in (many, {"kafka"}):
        client_ledger.append_entries(ssm, "orders", client_ledger.Ledger(), words)
    assert client_ledger.read_ledger(ssm, "orders")[:2] == (many | {"kafka"}, 3) and max(map(len, ssm.held.values())) <= 4096
