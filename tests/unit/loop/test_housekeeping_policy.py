"""Which nodes refresh their secrets, which housekeeping keeps the full checks going, and what a task's error does."""

from types import SimpleNamespace
from typing import Any

import pytest

from zkboot.errors import StaleState, UnknownFact
from zkboot.loop import housekeeping_tasks
from zkboot.loop.dns_ownership import DNS_LEFT_ALONE_SUFFIX
from zkboot.loop.housekeeping_tasks import DNS_TASK_NAME, HOUSEKEEPING_TASKS, HousekeepingTask
from zkboot.model import Action, Decision, TlsStage, Unknown
from zkboot.settings.keys import Aws, Settings
from zkboot.world import DnsRecords, World

UNREADABLE_LEADER = Unknown("the leader answers, but its configuration could not be read")


def run_task(name: str, monkeypatch: pytest.MonkeyPatch, action: Action, **facts: Any) -> housekeeping_tasks.HousekeepingResult:
    monkeypatch.setattr(housekeeping_tasks, "HOUSEKEEPING_TASKS", {name: HOUSEKEEPING_TASKS[name]})
    context: Any = SimpleNamespace(decision=Decision(1, action, ""), settings=Settings("orders", Aws("bucket")), **facts)
    node_state: Any = None
    return housekeeping_tasks.run_housekeeping(context, node_state)


@pytest.mark.parametrize(
    ("action", "quorum", "stage", "refreshes"),
    [
        (Action.HEALTHY, "serves", TlsStage.PLAIN, True),
        (Action.WAIT, UNREADABLE_LEADER, TlsStage.TLS_ONLY, True),
        (Action.WAIT, UNREADABLE_LEADER, TlsStage.PLAIN, False),
        (Action.WAIT, None, TlsStage.TLS_ONLY, False),
        (Action.WAIT, "serves", TlsStage.TLS_ONLY, False),
        (Action.STOP_FOR_INTENT, UNREADABLE_LEADER, TlsStage.TLS_ONLY, False),
    ],
)
def test_a_node_that_may_lack_new_cas_fetches_them_although_it_does_not_serve(
    monkeypatch: pytest.MonkeyPatch, action: Action, quorum: object, stage: TlsStage, refreshes: bool
) -> None:
    world = SimpleNamespace(tls=SimpleNamespace(current_stage=lambda: stage, refresh_secrets=lambda: "; refreshed"))
    facts = {"world": world, "observation": SimpleNamespace(quorum=quorum), "view": SimpleNamespace(is_serving=False)}
    assert bool(run_task("renew the certificate", monkeypatch, action, **facts).message_suffix) == refreshes


@pytest.mark.parametrize(("owner", "is_settled"), [("this cluster", True), ("another cluster", False), ("unknown", False)])
def test_full_checks_go_on_until_the_leader_has_written_the_dns_records(
    monkeypatch: pytest.MonkeyPatch, owner: str, is_settled: bool
) -> None:
    def belong_to_other_cluster(*_: object) -> bool:
        if owner == "unknown":
            raise UnknownFact("no answer")
        return owner == "another cluster"

    monkeypatch.setattr(housekeeping_tasks, "records_belong_to_other_cluster", belong_to_other_cluster)
    monkeypatch.setattr(housekeeping_tasks, "members_to_publish_in_dns", lambda _: ())
    monkeypatch.setattr(housekeeping_tasks, "find_servers_to_keep_in_dns", lambda _: ())
    monkeypatch.setattr(housekeeping_tasks, "decide_name_lending", lambda _: None)
    monkeypatch.setattr(DnsRecords, "update_records", lambda *_: DNS_LEFT_ALONE_SUFFIX)  # the words decide nothing
    world = World(**dict.fromkeys(World._fields) | {"dns": DnsRecords()})
    quorum = SimpleNamespace(serving=(), configuration=SimpleNamespace(servers=()))
    view = SimpleNamespace(quorum=quorum, is_leader=True, observation=SimpleNamespace(me=SimpleNamespace(address="10.0.0.1")))
    assert run_task(DNS_TASK_NAME, monkeypatch, Action.HEALTHY, world=world, view=view).urgent_tasks_succeeded == is_settled


@pytest.mark.parametrize("fails", [False, True])
def test_the_old_reports_stay_while_the_dns_records_fail(monkeypatch: pytest.MonkeyPatch, fails: bool) -> None:
    reports = ["of a former member"]

    def update_dns_records(*_: object) -> None:
        if fails:
            raise UnknownFact("no answer")

    monkeypatch.setattr(housekeeping_tasks, "update_dns_records", update_dns_records)
    monkeypatch.setattr(housekeeping_tasks, "delete_old_reports", lambda *_: reports.clear())
    tasks = {name: task for name, task in HOUSEKEEPING_TASKS.items() if name in (DNS_TASK_NAME, "delete old reports")}
    monkeypatch.setattr(housekeeping_tasks, "HOUSEKEEPING_TASKS", tasks)
    settings = Settings("orders", Aws("bucket"))
    context: Any = SimpleNamespace(decision=Decision(1, Action.HEALTHY, ""), settings=settings, world=None, view=None)
    node_state: Any = None
    housekeeping_tasks.run_housekeeping(context, node_state)
    assert bool(reports) == fails


@pytest.mark.parametrize("first_error", [UnknownFact("no answer"), StaleState("another node was first")])
def test_a_bug_in_one_task_is_raised_after_the_other_tasks(monkeypatch: pytest.MonkeyPatch, first_error: Exception) -> None:
    def failing(error: Exception) -> HousekeepingTask:
        def run(_: object) -> None:
            raise error

        return HousekeepingTask("", run)

    done = []
    tasks = {
        "ask": failing(first_error),
        "watch": failing(AttributeError("the first bug")),
        "renew": failing(KeyError("the second bug")),
        "clean up": HousekeepingTask("", lambda _: done.append("clean up")),
    }
    monkeypatch.setattr(housekeeping_tasks, "HOUSEKEEPING_TASKS", tasks)
    context: Any = SimpleNamespace(
        view=None, decision=Decision(1, Action.HEALTHY, ""), settings=Settings("orders", Aws("bucket"))
    )
    node_state: Any = None
    with pytest.raises(AttributeError, match="the first bug") as raised:
        housekeeping_tasks.run_housekeeping(context, node_state)
    assert done == ["clean up"]
    assert "could not renew: 'the second bug'" in raised.value.__notes__[0]
