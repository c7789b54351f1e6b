"""A stolen key is replaced, wherever the command is interrupted. The members have their real files, but no server."""

import time
from collections.abc import Iterator
from itertools import count
from pathlib import Path
from types import SimpleNamespace
from typing import Any

import pytest
from botocore.client import BaseClient

from tests.lab.laptop import CliResult, StackRegion, open_stack_region, run_zkboot_cli
from tests.lab.region import BUCKET, REGION
from tests.lab.sample_cycle import RECORD
from tests.servers.tls.node import TlsNode
from zkboot.aws.s3_store import S3Store
from zkboot.cli import restart_wait, stolen_keys
from zkboot.errors import EndedBySignal, StaleState
from zkboot.model import RollingRestart, TlsStage
from zkboot.operator import client_certificates, rolling_restart
from zkboot.record import store as records
from zkboot.remote import rollout_wait
from zkboot.remote.cluster_facts import ClusterFacts, GroupInstance
from zkboot.settings.keys import Aws, Settings
from zkboot.tls import authority, client_trust
from zkboot.tls.ca_parameters import PEM_BLOCK_PATTERN

NAMES = (f"c{number}" for number in count())


class Cluster:
    """One member. Its server has the trust store and the super password that it has read at its last restart."""

    def __init__(self, root: Path) -> None:
        self.name = next(NAMES)
        self.settings = Settings(self.name, Aws(BUCKET, region=REGION))
        self.store: Any = S3Store(self.settings)
        self.member = TlsNode(root, self.store, "10.0.0.1", self.name)
        self.member.time = time.time()
        self.member.tls.prepare_for_stage(TlsStage.TLS_ONLY)
        client_certificates.issue_certificate(self.store, self.settings, "billing")
        self.polls_until_earlier_restart_ends = 0
        self.refusals = 0
        self.restart()

    def restart(self) -> None:
        self.member.tls.prepare_for_stage(None)
        self.trusted = self.member.file("everybody.pem")
        self.password = self.store.get_secret(f"/zkboot/{self.name}/super")

    def gather_facts(self, settings: Settings) -> ClusterFacts:
        self.polls_until_earlier_restart_ends = max(self.polls_until_earlier_restart_ends - 1, 0)
        record = RECORD._replace(restart=RollingRestart(("i-1",) if self.polls_until_earlier_restart_ends else ()))
        return ClusterFacts(self.name, 0, 1, (GroupInstance("i-1", "a", "InService"),), record)

    def answer(self, *_: object) -> None:
        if self.refusals:
            self.refusals -= 1
            raise StaleState("nothing was done: server 2 does not serve")
        if not self.polls_until_earlier_restart_ends:
            self.restart()

    def read_ca_of(self, parameter: str) -> str:
        return [*PEM_BLOCK_PATTERN.finditer(self.store.get_secret(f"/zkboot/{self.name}/{parameter}"))][2].group()

    def type(self, line: str, confirm: bool = True) -> CliResult:
        answer = self.name if confirm else "no"
        return run_zkboot_cli(*line.split(), "--set", f"aws.bucket={BUCKET}", "--confirm", answer, cluster=self.name)


@pytest.fixture(scope="module")
def region() -> Iterator[StackRegion]:
    with open_stack_region() as region:
        yield region


@pytest.fixture
def cluster(region: StackRegion, tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Cluster:
    cluster = Cluster(tmp_path)
    monkeypatch.setattr(stolen_keys, "call_member", lambda *_: [])
    monkeypatch.setattr(restart_wait, "call_member", cluster.answer)
    monkeypatch.setattr(restart_wait, "gather_cluster_facts", cluster.gather_facts)
    monkeypatch.setattr(rollout_wait, "wait_until_settled", lambda *_: None)
    monkeypatch.setattr(rollout_wait, "POLL_INTERVAL_SECONDS", 0)
    return cluster


def type_and_interrupt(cluster: Cluster, line: str, last_write: int) -> CliResult:
    make_call = BaseClient._make_api_call
    writes = count()

    def call_and_interrupt(client: Any, operation: str, parameters: Any) -> Any:
        answer = make_call(client, operation, parameters)
        if operation.startswith("Put") and next(writes) == last_write:
            raise EndedBySignal(2)
        return answer

    with pytest.MonkeyPatch.context() as patch:
        patch.setattr(BaseClient, "_make_api_call", call_and_interrupt)
        return cluster.type(line)


@pytest.mark.parametrize(
    ("line", "replaced"),
    [
        ("client replace billing", {"clients/billing"}),
        ("client replace shared", {"client"}),
        pytest.param("authority replace", {"client", "clients/billing"}, marks=pytest.mark.slow),
    ],
)
def test_a_repetition_locks_the_thief_out_after_an_interruption_at_any_write(
    cluster: Cluster, line: str, replaced: set[str]
) -> None:
    for last_write in count():
        former = {parameter: cluster.read_ca_of(parameter) for parameter in ("client", "clients/billing")}
        interrupted = type_and_interrupt(cluster, line, last_write)
        if not interrupted.code:
            break
        assert interrupted.code == 130 and "the thief may still have access" in interrupted.err
        in_between = [cluster.read_ca_of(parameter) for parameter in replaced]
        assert cluster.type(line).code == 0
        assert {parameter for parameter, ca in former.items() if ca not in cluster.trusted} == replaced
        assert not any(ca in cluster.trusted for ca in in_between)
        assert all(cluster.read_ca_of(parameter) in cluster.trusted for parameter in former)
    assert last_write >= 2


def test_a_restart_that_began_before_the_replacement_does_not_count(cluster: Cluster) -> None:
    stolen = cluster.read_ca_of("clients/billing")
    cluster.polls_until_earlier_restart_ends = 3
    cluster.refusals = 2
    assert cluster.type("client replace billing").code == 0 and stolen not in cluster.trusted


def test_restart_with_wait_follows_an_earlier_restart_by_its_own(cluster: Cluster) -> None:
    cluster.polls_until_earlier_restart_ends = 3
    cluster.trusted = ""
    assert cluster.type("restart --wait").code == 0 and cluster.trusted


def test_a_cancelled_restart_is_no_success(cluster: Cluster, monkeypatch: pytest.MonkeyPatch) -> None:
    records.create_record(cluster.store, cluster.name, RECORD._replace(restart=RollingRestart(("i-1",))))
    world: Any = SimpleNamespace(store=cluster.store)
    monkeypatch.setattr(
        rollout_wait, "wait_until_settled", lambda *_: rolling_restart.abort_rolling_restart(world, cluster.settings)
    )
    cancelled = cluster.type("client replace billing")
    assert cancelled.code == 1 and "the thief may still have access" in cancelled.err and "cancelled" in cancelled.err


def test_the_super_password_stays_until_the_servers_have_restarted(cluster: Cluster, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(restart_wait, "REFUSAL_GRACE_SECONDS", 0)
    cluster.refusals = 1
    refused = cluster.type("authority replace")
    assert refused.code == 3 and "server 2 does not serve" in refused.err and "nothing was done" not in refused.err
    assert cluster.store.get_secret(f"/zkboot/{cluster.name}/super") == cluster.password


def test_the_entries_that_an_intruder_has_listed_are_locked_out(cluster: Cluster) -> None:
    forged = authority.create_ca("CA of billing", cluster.name, time.time())
    listed = client_trust.read_trust_list(cluster.store, cluster.name)
    cas = dict.fromkeys(("billing", "shared", "Odd!"), forged.certificate)
    client_trust.write_trust_list(cluster.store, cluster.name, listed._replace(cas=cas))
    assert cluster.type("authority replace").code == 0 and forged.certificate_pem not in cluster.trusted


def test_a_renewal_of_lost_cas_warns_that_the_applications_keep_their_keys(cluster: Cluster, region: StackRegion) -> None:
    region.client("ssm").delete_parameter(Name=f"/zkboot/{cluster.name}/ca")
    assert "the keys of billing stay valid" in cluster.type("authority renew").out


def test_a_company_ca_is_kept_and_named(cluster: Cluster, tmp_path: Path) -> None:
    (tmp_path / "corp.pem").write_text(authority.create_ca("root", "corp", time.time()).certificate_pem)
    issued = client_certificates.issue_certificate(cluster.store, cluster.settings, "corp", f"{tmp_path}/corp.pem")
    assert "zkboot client revoke corp" in cluster.type("client replace corp").err
    assert "the certificates of the CA corp stay valid" in cluster.type("authority replace").out
    assert issued in client_certificates.list_certificates(cluster.store, cluster.name)


@pytest.mark.parametrize(
    ("line", "confirm"), [("client replace biling", True), ("client replace billing", False), ("authority replace", False)]
)
def test_a_wrong_name_or_answer_changes_nothing(cluster: Cluster, line: str, confirm: bool) -> None:
    trusted = cluster.trusted
    assert cluster.type(line, confirm).code == 2
    cluster.restart()
    assert cluster.trusted == trusted
