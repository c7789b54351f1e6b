"""Which new instance is the canary: the first with a new image or setting in its group."""

from types import SimpleNamespace
from typing import Any, cast

import pytest

from zkboot.actions.membership_changes import abandon_launch_hook
from zkboot.model import Action, Decision, Group, Instance
from zkboot.policy.canary_choice import is_canary, template_is_superseded

OLD, NEW, OTHER = "lt-1:1", "lt-1:2", "lt-2:1"


def canaries(*instances: tuple[str, str], observers: frozenset[str] = frozenset()) -> list[str]:
    """Return the canaries among i-0, i-1 and so on, which are given by lifecycle state and launch template."""
    known = {f"i-{n}": Instance(f"i-{n}", "", "a", "running", *told) for n, told in enumerate(instances)}
    return [i for i in known if is_canary(Group(3, known, True, 0.0, NEW, observers), i)]


def test_only_the_first_with_another_launch_template_is_a_canary() -> None:
    serving, launched = ("InService", OLD), ("Pending:Wait", NEW)
    assert canaries(serving, serving, serving, launched) == ["i-3"]
    assert canaries(serving, serving, ("InService", NEW), launched) == []


def test_who_replaces_a_failed_instance_without_a_change_is_none() -> None:
    assert canaries(("InService", OLD), ("Terminating:Wait", OLD), ("Pending:Wait", OLD)) == []


def test_a_new_ensemble_has_none() -> None:
    assert canaries(("Pending:Wait", OLD), ("Pending:Wait", OLD), ("Pending:Wait", NEW)) == []


def test_an_unknown_launch_template_makes_none() -> None:
    assert canaries(("InService", ""), ("Pending:Wait", NEW)) == canaries(("InService", OLD), ("Pending:Wait", "")) == []


def test_observers_are_compared_only_with_their_own_group() -> None:
    observers = frozenset({"i-1", "i-2"})
    assert canaries(("InService", OLD), ("Pending:Wait", OTHER), observers=observers) == []
    assert canaries(("InService", NEW), ("InService", OTHER), ("Pending:Wait", "lt-2:2"), observers=observers) == ["i-2"]


def group_with_canary(wanted: str, earlier: list[str], later: list[str]) -> Group:
    """Return a group whose canary `i-canary` has NEW. The members that were launched before and after it have these templates."""
    launches = [*((template, 100.0) for template in earlier), *((template, 300.0) for template in later)]
    members = {
        f"i-{n}": Instance(f"i-{n}", "", "a", "running", "InService", template, started_at=at)
        for n, (template, at) in enumerate(launches)
    }
    canary = Instance("i-canary", "", "a", "running", "Pending:Wait", NEW, started_at=200.0)
    return Group(3, members | {canary.id: canary}, True, 400.0, wanted)


@pytest.mark.parametrize(
    ("wanted", "earlier", "later", "is_superseded"),
    [
        pytest.param(NEW, [OLD], [], False, id="the change stands"),
        pytest.param("", [OLD], [], False, id="the group's launch template is unknown"),
        pytest.param(OLD, [OLD], [], False, id="a refresh with a desired configuration"),
        pytest.param("lt-1:3", ["lt-1:3"], [], False, id="such a refresh to an older version"),
        pytest.param("lt-1:3", [OLD, "lt-1:3"], [], False, id="such a refresh after half a patch"),
        pytest.param("lt-1:3", ["lt-1:3"], [NEW], False, id="such a refresh with a sibling in service"),
        pytest.param("lt-1:3", ["lt-1:3"], ["lt-1:3"], False, id="such a refresh while a member is stopped and started"),
        pytest.param("lt-1:4", ["lt-1:3"], [], True, id="an apply during such a refresh"),
        pytest.param("lt-1:3", [OLD], [], True, id="a rollback"),
        pytest.param("lt-1:10", [], ["lt-1:10"], True, id="an instance of the rollback is in service already"),
        pytest.param("lt-1:4", [OLD], ["lt-1:3"], True, id="two applies"),
        pytest.param(OTHER, [OLD], [], True, id="another launch template"),
        pytest.param(OTHER, [OLD], [OTHER], True, id="an instance of another launch template is in service already"),
    ],
)
def test_a_later_launch_template_supersedes_the_canary(
    wanted: str, earlier: list[str], later: list[str], is_superseded: bool
) -> None:
    assert template_is_superseded(group_with_canary(wanted, earlier, later), "i-canary") is is_superseded


@pytest.mark.parametrize(
    ("instance_id", "fields", "is_superseded"),
    [
        pytest.param("i-0", {"lifecycle": "Terminating:Wait"}, False, id="the last old member is being terminated"),
        pytest.param("i-canary", {"started_at": 0.0}, False, id="EC2 does not list the canary yet"),
        pytest.param("i-0", {"lifecycle": "Pending", "started_at": 0.0}, True, id="EC2 does not list the successor yet"),
    ],
)
def test_which_instance_counts_as_earlier_than_the_canary(instance_id: str, fields: dict[str, Any], is_superseded: bool) -> None:
    group = group_with_canary("lt-1:3", ["lt-1:3"], [])
    instances = {**group.instances, instance_id: group.instances[instance_id]._replace(**fields)}
    assert template_is_superseded(group._replace(instances=instances), "i-canary") is is_superseded


@pytest.mark.parametrize("waits", (True, False))
def test_one_that_is_given_up_says_why_before_it_ends(waits: bool) -> None:
    said = list[str]()
    group = SimpleNamespace(abandon_hook=lambda hook: said.append(f"{hook} ends") or waits, get_hook_timeout=lambda hook: 0.0)
    context = SimpleNamespace(
        decision=Decision(6, Action.ABANDON_LAUNCH, "a third image"),
        log=said.append,
        settings=SimpleNamespace(aws=SimpleNamespace(launch_hook="launch")),
        view=SimpleNamespace(quorum=None),
        world=SimpleNamespace(group=group, server=SimpleNamespace(stop=lambda: said.append("the server stops"))),
    )
    assert ("correct aws.launch_hook" in abandon_launch_hook(cast(Any, context))) is not waits
    assert said == ["the server stops", "a third image", "launch ends"]
