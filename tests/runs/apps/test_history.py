"""The check of a history finds each fault, and accepts what ZooKeeper's recipes allow."""

import pytest

from tests.tools.apps.history import Connection, Drew, End, Event, Released, Took, unsafe, unsettled

ANN_HOLDS: list[Event] = [Connection("ann", 1), Connection("bob", 2), Took("ann", "job/a", 1), Took("bob", "election/b", 2)]
BOB_TAKES, ANN_IS_AWAY = Took("bob", "job/b", 2), Connection("ann", None)
TWO = "two holders, of whom neither was told: "
WELL = End({"job/a"}, "new", {"ann": "new", "bob": "new"})


@pytest.mark.parametrize(
    ("then", "faults"),
    [
        ([Released("job/a"), BOB_TAKES], []),
        ([ANN_IS_AWAY, BOB_TAKES], []),
        ([ANN_IS_AWAY, BOB_TAKES, Connection("ann", 3)], []),
        ([ANN_IS_AWAY, BOB_TAKES, Connection("ann", 1)], [f"{TWO}job"]),
        ([ANN_IS_AWAY, Connection("ann", 1), BOB_TAKES], [f"{TWO}job"]),
        ([BOB_TAKES, ANN_IS_AWAY], [f"{TWO}job"]),
        ([Took("ann", "election/a", 1)], [f"{TWO}election"]),
        ([Drew(2), Drew(1), Drew(1_000_000)], []),
        ([Drew(1), Drew(2), Drew(3), Drew(2), Drew(3)], ["sequence numbers given out twice: 2, from 2 to 3"]),
    ],
)
def test_what_must_never_happen(then: list[Event], faults: list[str]) -> None:
    assert list(unsafe(ANN_HOLDS + then)) == faults


@pytest.mark.parametrize(
    ("then", "end", "faults"),
    [
        ([], WELL, []),
        ([Released("job/a")], WELL, ["locks without an owner: job"]),
        ([Connection("ann", 3)], WELL, ["locks without an owner: job"]),
        ([Connection("bob", 3)], WELL, ["no leader: the election does not end"]),
        ([], WELL._replace(caches={"ann": "new", "bob": "lost"}), ["stale caches: bob"]),
    ],
)
def test_what_must_settle(then: list[Event], end: End, faults: list[str]) -> None:
    assert list(unsettled(ANN_HOLDS + then, end)) == faults
