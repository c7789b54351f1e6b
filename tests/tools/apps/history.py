"""What clients experienced, and whether an application could live with it. Nothing here does I/O.

A client trusts a lock while it is connected in the session that owns the lock's znode. A lost connection tells it to pause.
If the same session comes back, it trusts the lock again, as ZooKeeper's recipes allow.
"""

from collections import Counter
from collections.abc import Iterator, Mapping, Sequence, Set
from posixpath import dirname
from typing import NamedTuple

ELECTION = "election"  # the lock whose holder leads


class Connection(NamedTuple):
    """A client was told that it is connected in this session, or with None that it is not connected."""

    client: str
    session: int | None


class Took(NamedTuple):
    """A client got a lock. `znode` is LOCK/CHILD, and `session` owns it."""

    client: str
    znode: str
    session: int


class Released(NamedTuple):
    """A client stopped trusting a lock. It deletes the znode afterwards."""

    znode: str


class Drew(NamedTuple):
    """The ensemble gave a client this sequence number."""

    number: int


Event = Connection | Took | Released | Drew


class End(NamedTuple):
    """How things are after the clients have stopped writing."""

    locks: Set[str]  # the znodes of all locks in the ensemble, but for the election, in which candidates wait
    watched: object  # what the ensemble has at the watched paths
    caches: Mapping[str, object]  # what each client believes to be there


def trusted(history: Sequence[Event]) -> Iterator[list[Took]]:
    """Yield the locks that clients trust: at the beginning, and after each event."""
    sessions: dict[str, int | None] = {}
    held: dict[str, Took] = {}
    yield []
    for event in history:
        if isinstance(event, Connection):
            sessions[event.client] = event.session
        elif isinstance(event, Took):
            held[event.znode] = event
        elif isinstance(event, Released):
            del held[event.znode]
        yield [took for took in held.values() if sessions.get(took.client) == took.session]


def unsafe(history: Sequence[Event]) -> Iterator[str]:
    """Yield what must never happen, and did."""
    shared = {lock for now in trusted(history) for lock, count in Counter(dirname(one.znode) for one in now).items() if count > 1}
    if shared:
        yield f"two holders, of whom neither was told: {', '.join(sorted(shared))}"
    drawn = Counter(event.number for event in history if isinstance(event, Drew))
    if twice := sorted(number for number, count in drawn.items() if count > 1):
        yield f"sequence numbers given out twice: {len(twice)}, from {twice[0]} to {twice[-1]}"


def unsettled(history: Sequence[Event], end: End) -> Iterator[str]:
    """Yield what may be wrong for a moment, and still is."""
    *_, last = trusted(history)
    znodes = {took.znode for took in last}
    if orphans := end.locks - znodes:
        yield f"locks without an owner: {', '.join(sorted(map(dirname, orphans)))}"
    if ELECTION not in map(dirname, znodes):
        yield "no leader: the election does not end"
    if stale := [client for client, cache in end.caches.items() if cache != end.watched]:
        yield f"stale caches: {', '.join(stale)}"
