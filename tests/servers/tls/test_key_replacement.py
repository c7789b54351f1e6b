"""A stolen key is replaced, wherever the command is interrupted and whichever answer of SSM is late.

The members have their real files, but no server.
"""

import time
from collections.abc import Callable, Iterator
from functools import partial
from itertools import count
from pathlib import Path
from types import SimpleNamespace
from typing import Any
from unittest.mock import create_autospec

import pytest
from botocore.client import BaseClient

from tests.lab.laptop import CliResult, StackRegion, open_stack_region, run_zkboot_cli
from tests.lab.late_ssm import LateSsm
from tests.lab.region import BUCKET, REGION
from tests.lab.sample_cycle import RECORD
from tests.servers.tls.node import TlsNode
from zkboot.actions.seeding import ensure_cluster_id_and_password
from zkboot.aws import s3_store
from zkboot.aws.s3_store import S3Store
from zkboot.cli import maintenance_commands, restart_wait, stolen_keys
from zkboot.errors import EndedBySignal, StaleState, UnknownFact
from zkboot.model import RollingRestart, TlsStage
from zkboot.operator import client_certificates, key_replacement, rolling_restart
from zkboot.record import store as records
from zkboot.remote import rollout_wait
from zkboot.remote.fact_types import ClusterFacts, GroupInstance
from zkboot.settings.keys import Aws, Settings
from zkboot.tls import authority, client_trust, sasl_users
from zkboot.tls.ca_parameters import PEM_BLOCK_PATTERN

NAMES = (f"c{number}" for number in count())


class Cluster:
    """One member. Its server has the trust store and the super password that it has read at its last restart."""

    def __init__(self, root: Path) -> None:
        self.name = next(NAMES)
        self.prefix = prefix = f"/zkboot/{self.name}"
        self.settings = Settings(self.name, Aws(BUCKET, region=REGION, secret=f"{prefix}/super", witness=f"{prefix}/cluster-id"))
        self.store: Any = S3Store(self.settings)
        self.member = TlsNode(root / self.name, self.store, "10.0.0.1", self.name)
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

    def read_keys(self) -> dict[str, str]:
        """Return the CA of each client file in SSM. Each of these files must work: the member and the client trust each other."""
        keys = {}
        *_, signer = PEM_BLOCK_PATTERN.finditer(self.member.file("node.pem"))
        for parameter in ("client", "clients/billing", "clients/solr"):
            if text := self.store.get_secret(f"{self.prefix}/{parameter}"):
                keys[parameter] = [*PEM_BLOCK_PATTERN.finditer(text)][2].group()
                assert keys[parameter] in self.trusted and signer.group() in text, f"the file {parameter} does not connect"
        return keys

    def type(self, line: str, confirm: bool = True) -> CliResult:
        answer = self.name if confirm else "no"
        return run_zkboot_cli(*line.split(), "--set", f"aws.bucket={BUCKET}", "--confirm", answer, cluster=self.name)


@pytest.fixture(scope="module")
def region() -> Iterator[StackRegion]:
    with open_stack_region() as region:
        yield region


@pytest.fixture
def cluster(region: StackRegion, tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Cluster:
    return make_cluster(tmp_path, monkeypatch)


@pytest.fixture
def ssm(region: StackRegion, monkeypatch: pytest.MonkeyPatch) -> LateSsm:
    monkeypatch.setattr(s3_store, "LATE_READ_BACKOFF_SECONDS", [0.0] * len(s3_store.LATE_READ_BACKOFF_SECONDS))
    return LateSsm(monkeypatch)


def make_cluster(root: Path, monkeypatch: pytest.MonkeyPatch) -> Cluster:
    cluster = Cluster(root)
    monkeypatch.setattr(maintenance_commands, "_try_reload_on_member", lambda _: True)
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


def test_a_ca_that_is_only_in_the_list_is_locked_out(cluster: Cluster) -> None:
    forged = authority.create_ca("CA of intruder", cluster.name, time.time())
    listed = client_trust.read_trust_list(cluster.store, cluster.name)
    client_trust.write_trust_list(
        cluster.store, cluster.name, listed._replace(cas={**listed.cas, "intruder": forged.certificate})
    )
    cluster.restart()
    assert forged.certificate_pem in cluster.trusted
    assert cluster.type("authority replace").code == 0 and forged.certificate_pem not in cluster.trusted
    assert cluster.store.get_secret(f"{cluster.prefix}/clients/intruder") is None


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


@pytest.mark.parametrize(("voter_count", "warning"), [(2, "Nobody is served"), (3, ""), (None, "If the cluster has fewer")])
def test_the_question_warns_of_an_outage_only_if_there_may_be_one(
    cluster: Cluster, monkeypatch: pytest.MonkeyPatch, voter_count: int | None, warning: str
) -> None:
    facts = SimpleNamespace(leader_metrics={"Voters": voter_count} if voter_count else {})
    monkeypatch.setattr(restart_wait, "gather_cluster_facts", lambda _: facts)
    monkeypatch.setattr("sys.stdin", SimpleNamespace(isatty=lambda: True, readline=lambda: "no\n"))
    question = run_zkboot_cli("authority", "replace", "--set", f"aws.bucket={BUCKET}", cluster=cluster.name).err
    assert "restarts all servers twice" in question and warning in question and ("served" in question) == bool(warning)


def test_a_member_that_joins_meanwhile_does_not_fail_the_replacement(
    cluster: Cluster, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    def write_after_a_join(*arguments: Any) -> None:
        joiner = TlsNode(tmp_path, cluster.store, "10.0.0.2", cluster.name)
        joiner.time = time.time()
        assert "had a revoked certificate" in joiner.tls.prepare_for_stage(TlsStage.TLS_ONLY)
        write(*arguments)

    write, former = client_certificates.write_client_file, cluster.read_keys()
    monkeypatch.setattr(client_certificates, "write_client_file", write_after_a_join)
    assert cluster.type("authority replace").code == 0
    assert cluster.read_keys().keys() == former.keys() and not any(ca in cluster.trusted for ca in former.values())


def test_each_further_application_adds_the_same_number_of_calls(cluster: Cluster, monkeypatch: pytest.MonkeyPatch) -> None:
    def count_calls(new_name: str) -> int:
        client_certificates.issue_certificate(cluster.store, cluster.settings, new_name)
        with monkeypatch.context() as patch:
            patch.setattr(BaseClient, "_make_api_call", call := create_autospec(make_call, side_effect=make_call))
            key_replacement.replace_all_keys(cluster.store, cluster.settings)
        return call.call_count

    make_call = BaseClient._make_api_call
    two, three, four = map(count_calls, ("kafka", "solr", "hbase"))
    assert four - three == three - two


# --- late answers of SSM

EVERYTHING = {"client", "clients/billing"}
# The command that has just ended, the command whose reads are late, the keys that it ends, and the files that exist afterwards.
COMMAND_PAIRS = [
    ("", "client replace billing", {"clients/billing"}, EVERYTHING),
    ("", "authority replace", EVERYTHING, EVERYTHING),
    ("authority replace", "client replace shared", {"client"}, EVERYTHING),
    ("authority replace", "client issue solr", set(), {*EVERYTHING, "clients/solr"}),
    ("client replace billing", "client issue billing", set(), EVERYTHING),
    ("client replace billing", "client replace billing", {"clients/billing"}, EVERYTHING),
    ("client issue solr", "client revoke solr", {"clients/solr"}, EVERYTHING),
    ("client revoke billing", "client issue billing", set(), EVERYTHING),
    ("client revoke billing", "authority replace", {"client"}, {"client"}),
    ("", "authority renew", set(), EVERYTHING),
    ("authority renew", "authority renew", set(), EVERYTHING),
]


def play_pair(cluster: Cluster, pair: tuple[str, str, set[str], set[str]], make_late: Callable[[], None], ssm: LateSsm) -> None:
    earlier, line, ended, files = pair
    original = cluster.read_keys()
    assert not earlier or cluster.type(earlier).code == 0
    cluster.restart()
    former, former_cas = cluster.read_keys(), cluster.store.get_secret(f"{cluster.prefix}/ca")
    dead = [former[name] for name in ended] + [ca for ca in original.values() if ca not in cluster.trusted]
    make_late()
    done = cluster.type(line)
    if "replace" not in line:
        cluster.restart()
    ssm.catch_up()
    assert done.code == 0, done.err
    assert not any(ca in cluster.trusted for ca in dead), "a former key is accepted"
    keys = cluster.read_keys()
    assert keys.keys() == files and all(keys[name] == former[name] for name in former.keys() - ended)
    assert cluster.password == cluster.store.get_secret(cluster.settings.aws.secret)
    trusted = cluster.trusted
    cluster.restart()
    assert cluster.trusted == trusted, "the member has restarted with outdated CAs"
    if earlier == line == "authority renew":
        assert cluster.store.get_secret(f"{cluster.prefix}/ca") == former_cas


def sweep_late_read(ssm: LateSsm, play: Callable[[Callable[[], None]], None]) -> None:
    """Play once for each read that can be late. `play` calls its argument before the reads that count."""
    for late_read in count():
        ssm.begin()
        play(partial(ssm.begin, late_read))
        if not ssm.late_answers:
            break
    assert late_read > 0


@pytest.mark.parametrize(
    "pair",
    [pytest.param(pair, marks=pytest.mark.slow if pair in COMMAND_PAIRS[:1] else pytest.mark.long) for pair in COMMAND_PAIRS],
    ids=lambda pair: f"{pair[0]}, {pair[1]}",
)
def test_any_one_read_of_a_command_and_its_member_may_be_late(
    ssm: LateSsm, tmp_path: Path, monkeypatch: pytest.MonkeyPatch, pair: Any
) -> None:
    sweep_late_read(ssm, lambda make_late: play_pair(make_cluster(tmp_path, monkeypatch), pair, make_late, ssm))


@pytest.mark.parametrize(
    "pair",
    [
        COMMAND_PAIRS[0],
        *(pytest.param(pair, marks=pytest.mark.slow) for pair in COMMAND_PAIRS[1:4]),
        *(pytest.param(pair, marks=pytest.mark.long) for pair in COMMAND_PAIRS[4:]),
    ],
    ids=lambda pair: f"{pair[0]}, {pair[1]}",
)
def test_several_reads_after_each_write_may_be_late(
    ssm: LateSsm, tmp_path: Path, monkeypatch: pytest.MonkeyPatch, pair: Any
) -> None:
    """The operator may not read the super password back, so a member's reads of it bear only one late answer."""
    ssm.begin(lag=1 if "authority replace" in pair else 4)
    play_pair(make_cluster(tmp_path, monkeypatch), pair, lambda: None, ssm)


def test_a_write_that_ssm_never_shows_is_no_success(ssm: LateSsm, cluster: Cluster) -> None:
    ssm.catch_up()
    ssm.begin(lag=1000)
    failed = cluster.type("client replace billing")
    assert failed.code == 3 and "the thief may still have access" in failed.err and "does not show it yet" in failed.err
    with pytest.raises(UnknownFact, match="does not show it yet"):
        cluster.store.delete_secret(f"{cluster.prefix}/clients/billing")


def test_two_seeds_agree_on_the_marker_and_the_password_whichever_read_is_late(ssm: LateSsm) -> None:
    def play(make_late: Callable[[], None]) -> None:
        name = next(NAMES)
        settings = Settings(
            name, Aws(BUCKET, region=REGION, secret=f"/zkboot/{name}/super", witness=f"/zkboot/{name}/cluster-id")
        )
        world: Any = SimpleNamespace(store=S3Store(settings))
        make_late()
        passwords = set()
        for _ in range(2):
            ensure_cluster_id_and_password(world, settings, RECORD)
            passwords.add(world.store.get_secret(settings.aws.secret))
        assert len(passwords) == 1 and None not in passwords

    sweep_late_read(ssm, play)


def test_a_member_reads_the_present_users_and_passwords_whichever_read_is_late(ssm: LateSsm, region: StackRegion) -> None:
    def play(make_late: Callable[[], None]) -> None:
        name = next(NAMES)
        settings = Settings(name, Aws(BUCKET, region=REGION, secret=f"/zkboot/{name}/super"))
        store, admin = S3Store(settings), region.client("ssm")
        for users in ("kafka=1\nformer=2", "kafka=1"):
            admin.put_parameter(Name=f"/zkboot/{name}/sasl", Value=users, Type="SecureString", Overwrite=True)
        store.create_secret(settings.aws.secret, "former")
        rolling_restart.replace_super_password(settings)
        make_late()
        assert sasl_users.read_user_passwords(store, name) == {"kafka": "1"}
        assert store.get_secret(settings.aws.secret) != "former" == store.read_previous_secret_version(settings.aws.secret)

    sweep_late_read(ssm, play)


@pytest.mark.slow
def test_the_first_members_share_their_cas_whichever_read_is_late(ssm: LateSsm, tmp_path: Path) -> None:
    def play(make_late: Callable[[], None]) -> None:
        name = next(NAMES)
        store: Any = S3Store(Settings(name, Aws(BUCKET, region=REGION)))
        members = [TlsNode(tmp_path / name, store, f"10.0.0.{number}", name) for number in (1, 2)]
        make_late()
        assert [member.tls.prepare_for_stage(TlsStage.TLS_ONLY) for member in members] == ["", ""]
        assert members[0].file("members.pem") == members[1].file("members.pem") in store.get_secret(f"/zkboot/{name}/client")

    sweep_late_read(ssm, play)


@pytest.mark.slow
def test_a_cleanup_that_succeeds_has_left_nothing_whichever_listing_is_late(ssm: LateSsm) -> None:
    def play(make_late: Callable[[], None]) -> None:
        name = next(NAMES)
        store = S3Store(Settings(name, Aws(BUCKET, region=REGION)))
        parameters = [f"/zkboot/{name}/{parameter}" for parameter in ("cluster-id", "ca")]
        for parameter in parameters:
            store.create_secret(parameter, "value")
        make_late()
        done = run_zkboot_cli("cleanup", "--confirm", name, cluster=name)
        ssm.catch_up()
        assert done.code in (0, 3) and {store.get_secret(parameter) for parameter in parameters} == {
            "value" if done.code else None
        }

    sweep_late_read(ssm, play)
