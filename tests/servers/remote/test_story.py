"""An operator runs an ensemble of real servers without opening a shell."""

from collections.abc import Iterator
from pathlib import Path
from typing import Any

import pytest

from tests.lab import ensemble
from tests.lab.faults import Fault, deny, zone_disruption
from tests.lab.group import Group
from tests.lab.laptop import (
    CLUSTER,
    LOG_GROUP,
    CliResult,
    SsmAgents,
    open_stack_region,
    run_zkboot_cli,
    ship_metrics_to_log_group,
)
from tests.lab.schema import parse_and_validate
from tests.lab.settings import NO_AUTO_RESTORE
from zkboot.aws.session import get_shared_clients
from zkboot.cli import request_sender
from zkboot.remote.request import decode_request

pytestmark = pytest.mark.slow
CONFIRM = ("--confirm", CLUSTER)
ODD = """/it's "a" $(touch b) `c`; {{ d }} é"""


@pytest.fixture(scope="module")
def zk() -> Iterator[Group]:
    settings = {"aws": {"log_group": LOG_GROUP}, "timing": {"recover_interval": 3}, **NO_AUTO_RESTORE}
    with open_stack_region() as region, ship_metrics_to_log_group(region) as journal:
        zk = region.cluster(3, settings=settings, environment=lambda index: {"ZKBOOT_LAB_JOURNAL": journal})
        waited = done("status", "--wait", "--timeout", "5m").out
        assert "launch" in waited and "healthy: 3 of 3 instances are known to serve; 1 more may fail" in waited
        assert zk.serving(3)
        with region.signed_in("rescuer"):
            yield zk


@pytest.fixture(autouse=True)
def agents(zk: Group, monkeypatch: pytest.MonkeyPatch) -> SsmAgents:
    return SsmAgents(zk.region, monkeypatch)


def done(*argv: str) -> CliResult:
    typed = run_zkboot_cli(*argv)
    print(f"$ zkboot {' '.join(argv)}\n{typed.out}{typed.err}")
    assert typed.code == 0
    return typed


def client(zk: Group) -> Any:
    return ensemble.client(zk.leader().address, **zk.client_options)


@pytest.mark.long
def test_a_voter_that_is_down_fails_the_check(zk: Group, agents: SsmAgents) -> None:
    (told,) = parse_and_validate(done("status", "--check", "--json").out, "overview")
    leader = zk.leader().instance_id
    assert [one["instance"] for one in told["members"] if one["server"] == "leads"] == [leader]
    done("pause", "--for", "10m")
    zk.followers()[0].kill_server()
    zk.wait_until(lambda: "degraded: 2 of 3" in run_zkboot_cli("status").out, "the metrics tell of the dead server")
    assert run_zkboot_cli("status", "--check").code == 3 and agents.sent == []
    live = run_zkboot_cli("status", "--check", "--json", "--instance", leader)
    assert (live.code, parse_and_validate(live.out, "status")[0]["tolerance"]) == (3, 0)
    done("resume")
    done("status", "--wait", "--timeout", "5m")


@pytest.mark.parametrize(
    ("role", "allowed", "denied"),
    [
        ("operator", ["backup", "plan", "pause", "resume"], ["restore --dry-run", "show /zookeeper"]),
        ("viewer", ["status --wait", "backups", "logs"], ["pause", "plan", "backup", "history /zookeeper"]),
    ],
)
def test_what_a_policy_allows(zk: Group, role: str, allowed: list[str], denied: list[str]) -> None:
    with zk.region.signed_in(role):
        zk.region.gateway.refused.clear()
        for line in allowed:
            done(*line.split())
        assert run_zkboot_cli("clusters", cluster="").code == 0 and zk.region.gateway.refused == []
        for line in denied:
            policy = "rescuer" if line.startswith(("restore", "show", "history")) else "operator"
            refusal = run_zkboot_cli(*line.split()).err
            assert f"your credentials need this permission: this command needs the module's policy `{policy}`" in refusal, line


def test_commands_work_while_a_zone_and_the_logs_are_away(zk: Group, agents: SsmAgents, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr("zkboot.aws.session.MAX_ATTEMPTS", 1)
    get_shared_clients.cache_clear()
    away = min(machine.instance_id for machine in zk.living)
    with zk.region.gateway.add(Fault(zone_disruption([away]), calls="ec2:DescribeInstances")):
        assert "healthy: 3 of 3" in done("status").out
        assert "some versions are unknown" in run_zkboot_cli("clusters", cluster="").err
        with zk.region.throttle(calls="logs:FilterLogEvents"):
            assert "some facts are missing: logs:FilterLogEvents" in run_zkboot_cli("status").out
            done("config")
            assert agents.sent[-1][0] != away
            assert done("config", "--instance", away).err.count("unknown") == 0, "a named member needs neither"
    get_shared_clients.cache_clear()


def test_without_the_agent_it_says_what_to_type(agents: SsmAgents) -> None:
    agents.running = False
    typed = run_zkboot_cli("restore", "--path", "/a b", "--before", "0x5")
    assert typed.code == 1 and typed.err.endswith("and type: sudo zkboot restore --path '/a b' --before 0x5\n")


def test_a_znode_comes_back_only_as_it_was_confirmed(zk: Group, tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    with client(zk) as session:
        session.create(f"{ODD}/limit", b"100", makepath=True)
        assert parse_and_validate(done("backup", "--json").out, "message")
        after = hex(session.create("/mark", include_data=True)[1].czxid)
        session.delete(f"{ODD}/limit")
        assert parse_and_validate(done("backups", "--json").out, "backup")
        assert parse_and_validate(done("prune", "--dry-run", "--json").out, "retention")
        assert parse_and_validate(done("history", ODD, "--since", "1h ago", "--json").out, "event")
        assert parse_and_validate(done("show", ODD, "--before", after, "--json").out, "znode")[0]["children"] == ["limit"]
        assert parse_and_validate(done("top", "--since", "1h ago", "--json").out, "top")[0]["largest"]
        done("restore", "--before", after, "--to", f"{tmp_path}/data")
        assert any(tmp_path.glob("data/version-2/snapshot.*"))
        back = ("restore", "--path", ODD, "--before", after, "--delete-newer")
        unconfirmed = run_zkboot_cli(*back, "--json")
        assert (unconfirmed.code, parse_and_validate(unconfirmed.out, "difference")[0]["create"]) == (2, [f"{ODD}/limit"])
        with monkeypatch.context() as meanwhile:
            meanwhile.setattr(request_sender, "confirm_with_cluster_name", lambda *_: session.create(f"{ODD}/new"))
            assert "the effect is no longer the one that you have confirmed" in run_zkboot_cli(*back).err
        assert session.get_children(ODD) == ["new"]
        done(*back, *CONFIRM)
        assert session.get_children(ODD) == ["limit"]


@pytest.mark.long
def test_a_restore_goes_to_the_transaction_that_was_shown(zk: Group, monkeypatch: pytest.MonkeyPatch) -> None:
    def write_and_back_up(path: str) -> None:
        with client(zk) as session:
            session.create(path)
        assert zk.leader().zkboot("backup").returncode == 0

    write_and_back_up("/shown")
    first = run_zkboot_cli("backups", "--json").out
    write_and_back_up("/too")
    name = max(one["name"] for one in parse_and_validate(first, "backup"))
    assert (
        "At least " in (said := done("restore", name, "--dry-run").out) and "until now may be lost, and all sessions end" in said
    )
    monkeypatch.setattr(request_sender, "confirm_with_cluster_name", lambda *_: pytest.fail("it asks, and refuses afterwards"))
    for command in ("restore", "reseed"):
        assert "add --replace-live" in run_zkboot_cli(command).err
    monkeypatch.setattr(request_sender, "confirm_with_cluster_name", lambda *_: write_and_back_up("/later"))
    done("restore", "--replace-live")
    done("status", "--wait", "--timeout", "5m")
    with client(zk) as session:
        assert session.exists("/shown") and not session.exists("/later")


def test_a_halt_ends_the_wait_and_is_answered_once(zk: Group, agents: SsmAgents, monkeypatch: pytest.MonkeyPatch) -> None:
    """The last write is only in what the members send when they shut down."""
    assert zk.leader().zkboot("backup").returncode == 0
    old = zk.living
    no_segments = Fault(
        deny, tuple(one.instance_id for one in old), "s3:PutObject", only=lambda e: e["PATH_INFO"].endswith(".gz")
    )
    zk.region.gateway.add(no_segments)
    with client(zk) as session:
        session.create("/kept")
    for machine in old:
        zk.region.terminate(machine)
    assert run_zkboot_cli("status").code != 0, "their last metrics are still fresh"
    halted = run_zkboot_cli("status", "--wait", "--timeout", "5m")
    assert halted.code == 4 and "loses no write" in halted.err, "\n".join([halted.err, *(one.log_excerpt() for one in old)])
    assert f"`zkboot restore --cluster {CLUSTER}" in halted.err
    monkeypatch.setattr(request_sender, "confirm_with_cluster_name", lambda *_: zk.region.lose_answer("ssm:SendCommand"))
    assert "No write is lost" in done("restore", *CONFIRM).err
    # If the restore is slow, the command also checks that the agent lives, with the document `look`.
    *_, first_copy, second_copy = (sent for sent in agents.sent if sent[1] == "rescue")
    assert first_copy == second_copy
    assert "nothing was lost in this recovery" in done("status", "--wait", "--timeout", "5m").out
    instance, document, request = second_copy
    in_time = decode_request(request)._replace(expires=decode_request(request).expires + 3600)
    assert agents.deliver(instance, document, in_time.encode()).code == 0, "the outcome of the first copy"
    assert (
        "nothing was done, because generation" in agents.deliver(instance, document, in_time._replace(id="0" * 32).encode()).err
    )
    with client(zk) as session:
        assert session.exists("/kept")
