"""`zkboot restore --path` against answers that a real server gives only by chance. `tests/servers/` has the usual ones."""

from collections.abc import Iterable
from contextlib import nullcontext
from types import SimpleNamespace
from typing import Any

import pytest
from kazoo import exceptions
from kazoo.protocol.states import ZnodeStat

from zkboot.errors import StaleState
from zkboot.restore import live_subtree, subtree_diff, subtree_restore
from zkboot.restore.subtree_diff import THROWAWAY_CHILD, CounterIncrement, ZnodeChange
from zkboot.restore.subtree_restore import LiveEnsemble, PastSubtree
from zkboot.zookeeper.file_formats.transactions import CREATE, DELETE, INT, SET_DATA
from zkboot.zookeeper.file_formats.znode_tree import OPEN_ACL, parent_path
from zkboot.zookeeper.protocol.client_session import Session

EMPTY = THROWAWAY_CHILD
ROLLED_BACK, NOT_TRIED = exceptions.RolledBackError.code, exceptions.RuntimeInconsistency.code


class Answer:
    """Like kazoo's, it is never there at once."""

    def __init__(self, value: Any = None) -> None:
        self.value = value

    def get(self, timeout: float) -> Any:
        if not timeout:
            raise TimeoutError
        if isinstance(self.value, Exception):
            raise self.value
        return self.value


class Client:
    """A client of a server with these empty znodes. The `vanishing` ones are deleted right after their parent has listed them."""

    handler = SimpleNamespace(async_result=Answer, timeout_exception=TimeoutError)

    def __init__(self, *paths: str, vanishing: Iterable[str] = (), refusals: Iterable[list[int]] = ()) -> None:
        self.paths, self.vanishing, self.refusals = paths, set(vanishing), iter(refusals)
        self.committed: list[bytes] = []
        self.acls: dict[str, list[Any]] = {}

    def answer(self, path: str, value: Any) -> Answer:
        return Answer(value if path in self.paths and path not in self.vanishing else exceptions.NoNodeError())

    def sync_async(self, path: str) -> Answer:
        return Answer()

    def exists_async(self, path: str) -> Answer:
        return Answer(ZnodeStat(*[0] * 11) if path in self.paths else None)

    def get_async(self, path: str) -> Answer:
        return self.answer(path, (b"", ZnodeStat(*[0] * 11)))

    def get_acls_async(self, path: str) -> Answer:
        return self.answer(path, ([], ZnodeStat(*[0] * 11)))

    def get_children_async(self, path: str) -> Answer:
        return self.answer(path, [child.rpartition("/")[2] for child in self.paths if parent_path(child) == path])

    def set_acls_async(self, path: str, acls: list[Any], version: int) -> Answer:
        self.acls[path] = acls
        return Answer()

    def _call(self, request: live_subtree.MultiRequest, answer: Answer) -> None:
        codes = next(self.refusals, [])
        results = b"".join(
            live_subtree.MULTI_HEADER.pack(live_subtree.ERROR_RESULT_TYPE, False, code) + INT.pack(code) for code in codes
        )
        answer.value = request.deserialize(results + live_subtree.MULTI_TERMINATOR, 0)
        if not codes:
            self.committed.append(request.serialize())


def session_of(client: Any, deadline: float = 0.0) -> Session:
    """Return a session whose time is used up, as after a long restore."""
    return Session(client, "10.0.0.1", 2181, deadline, 3600)


def test_a_znode_that_is_deleted_while_the_tree_is_read_hides_no_other() -> None:
    client = Client("/a", "/a/gone", "/a/kept", vanishing=["/a/gone"])
    assert list(live_subtree.read_live_subtree(session_of(client), "/a")) == ["/a", "/a/kept"]


def test_acls_are_set_also_at_the_end_of_a_long_restore() -> None:
    client = Client("/a")
    live_subtree.set_acls(session_of(client), "/a", OPEN_ACL, 0)
    assert [acl.id.id for acl in client.acls["/a"]] == ["anyone"]


def test_a_refused_transaction_names_the_znode_that_it_failed_for() -> None:
    changes = [
        CounterIncrement("/a/count", EMPTY, None),
        ZnodeChange("/b", EMPTY, None),
        ZnodeChange("/c", EMPTY, None),
        ZnodeChange("/d", EMPTY, None),
    ]
    client = Client(refusals=[[ROLLED_BACK] * 3 + [exceptions.NodeExistsError.code, NOT_TRIED]])
    with pytest.raises(StaleState, match=r"^/c was created by a client meanwhile"):
        live_subtree.commit_transaction(session_of(client), changes)


def test_room_under_a_quota_is_made_first_in_a_transaction_of_its_own() -> None:
    now = {"/a": EMPTY, "/a/new": EMPTY}
    client = Client(*now, refusals=[[ROLLED_BACK, ROLLED_BACK, exceptions.QuotaExceededError.code]])
    plan = subtree_diff.plan_subtree_restore({"/a": EMPTY._replace(data=b"more"), "/a/old": EMPTY}, now, delete_newer=True)
    parts = list(subtree_restore.commit_in_batches(session_of(client), plan, 1 << 20))
    assert [[change.path for change in part] for part in parts] == [["/a/new"], ["/a", "/a/old"]]
    assert [INT.unpack_from(request)[0] for request in client.committed] == [DELETE, SET_DATA]
    assert live_subtree.MULTI_HEADER.pack(CREATE, False, -1) in client.committed[1]


def test_missing_znodes_above_the_path_come_back_too() -> None:
    then = dict.fromkeys(["/a", "/a/b", "/a/b/c", "/a/b/other"], EMPTY)

    def past(top: str) -> PastSubtree:
        return PastSubtree({path: znode for path, znode in then.items() if path.startswith(top)}, 7, 0.0, "", "")

    living = LiveEnsemble(lambda: nullcontext(session_of(Client("/a"), deadline=float("inf"))), 1 << 20)
    plan = subtree_restore.compare_with_past(living, past, "/a/b/c", delete_newer=False).plan
    assert [change.path for change in plan.creations] == ["/a/b", "/a/b/c"]
