"""The plan that brings a part of the tree back: from any tree to any other, and never through a broken one."""

from hypothesis import given
from hypothesis import strategies as st

from zkboot.history import znode_paths
from zkboot.subtree import diff
from zkboot.subtree.diff import PlannedChange, SubtreePlan
from zkboot.zookeeper.data.session_reset import SEQUENCE_SKIP_PER_GENERATION
from zkboot.zookeeper.file_formats.transactions import CONTAINER_OWNER, Acl
from zkboot.zookeeper.file_formats.znode_tree import Stat, Znode

EPHEMERAL = 0x100000000000001
EVERYBODY, NOBODY = (Acl(31, "world", "anyone"),), (Acl(1, "digest", "nobody:x"),)

znodes = st.builds(
    lambda data, acl, owner: Znode(data or b"", acl, Stat(0, 0, 0, 0, 0, 0, 0, owner, 0), data is None),
    st.sampled_from([None, b"", b"one", b"two"]),
    st.sampled_from([EVERYBODY, NOBODY, EVERYBODY + NOBODY]),
    st.sampled_from([0, 0, 0, EPHEMERAL]),
)


def parent(path: str) -> str:
    return path.rpartition("/")[0]


def whole(drawn: dict[str, Znode]) -> dict[str, Znode]:
    """A tree as a server can have it: each znode has a parent, which is not ephemeral."""
    tree: dict[str, Znode] = {}
    for path in sorted(drawn):
        above = tree.get(parent(path))
        if path == "/a" or (above is not None and above.kind != "ephemeral"):
            tree[path] = drawn[path]
    return tree


paths = st.lists(st.sampled_from("abc"), max_size=3).map(lambda names: "/".join(["/a", *names]))
trees = st.dictionaries(paths, znodes, max_size=15).map(whole)


def carried_out(plan: SubtreePlan, now: dict[str, Znode], limit: int) -> dict[str, Znode]:
    """The tree after all transactions. Each is possible for a server when its turn comes."""
    tree = dict(now)
    for acls in plan.acl_changes:
        tree[acls.path] = tree[acls.path]._replace(acl=acls.past)
    for transaction in diff.batch_into_transactions(plan.ordered_changes, limit):
        for change in transaction:
            if change.past is None:
                assert not any(parent(path) == change.path for path in tree), f"{change.path} has children"
                del tree[change.path]
            elif change.current is None:
                assert change.path not in tree
                assert change.path == "/a" or tree[parent(change.path)].kind != "ephemeral"
                tree[change.path] = change.past
            else:
                tree[change.path] = tree[change.path]._replace(data=change.past.data, data_is_null=change.past.data_is_null)
    return tree


def facts(tree: dict[str, Znode]) -> dict[str, tuple[bytes | None, frozenset[Acl]]]:
    return {path: (znode.data_or_none, frozenset(znode.acl)) for path, znode in tree.items()}


@given(then=trees, now=trees, delete_newer=st.booleans(), limit=st.integers(1, 1000))
def test_the_plan_leads_back(then: dict[str, Znode], now: dict[str, Znode], delete_newer: bool, limit: int) -> None:
    """It leads to the former tree, and to nothing else but what is kept. Doing it again finds nothing to do."""
    lasting = {path: znode for path, znode in then.items() if znode.kind != "ephemeral"}
    living = {path: znode for path, znode in now.items() if znode.kind == "ephemeral"}
    if any(parent(path) in living for path in lasting):
        return  # the server refuses this, as an ephemeral znode has no children
    plan = diff.plan_subtree_restore(then, now, delete_newer)
    after = carried_out(plan, now, limit)
    kept = {path: now[path] for path in plan.kept_paths}
    assert facts(after) == facts(lasting | living | kept)
    assert diff.plan_subtree_restore(then, after, delete_newer).ordered_changes == ()
    if delete_newer:
        assert all(any(path.startswith(f"{one}/") for path in living) for one in kept), "only what living sessions use is kept"


@given(changes=st.lists(st.builds(PlannedChange, paths, znodes, st.none())), limit=st.integers(1, 1000))
def test_transactions_keep_the_order_and_the_limit(changes: list[PlannedChange], limit: int) -> None:
    parts = list(diff.batch_into_transactions(changes, limit))
    assert [change for part in parts for change in part] == changes
    assert all(len(part) == 1 or sum(change.max_bytes for change in part) <= limit for part in parts)


def counted(created: int, owner: int = 0) -> Znode:
    return Znode(b"", EVERYBODY, Stat(0, 0, 0, 0, 0, created, 0, owner, 0))


def test_each_parent_counts_on_to_its_former_counter() -> None:
    then = {"/a": counted(9), "/a/drawn": counted(25), "/a/container": counted(5, CONTAINER_OWNER)}
    assert diff.plan_subtree_restore(then, {}, False).counter_advances == (("/a", 9, 2), ("/a/drawn", 25, 0))
    assert not diff.plan_subtree_restore(then, {"/a": counted(8), "/a/drawn": counted(30)}, False).counter_advances


def test_a_plain_folder_does_not_count_what_a_generation_skipped() -> None:
    then = {
        "/a": counted(SEQUENCE_SKIP_PER_GENERATION + 2),
        "/a/ids": counted(SEQUENCE_SKIP_PER_GENERATION),
        "/a/jobs": counted(SEQUENCE_SKIP_PER_GENERATION + 1),
    }
    then[f"/a/jobs/{SEQUENCE_SKIP_PER_GENERATION:010}"] = counted(0)
    assert [counter.path for counter in diff.plan_subtree_restore(then, {}, False).counter_advances] == [
        "/a/ids",
        "/a/jobs",
    ]


def test_a_transaction_is_filled_to_its_limit_and_data_and_acls_count() -> None:
    large = PlannedChange("/a", Znode(bytes(1000), NOBODY, Stat(0, 0, 0, 0, 0, 0, 0, 0, 0)), None)
    assert large.max_bytes > 1000 + len("digest" + "nobody:x")
    assert [len(part) for part in diff.batch_into_transactions([large] * 5, 2 * large.max_bytes)] == [2, 2, 1]


def test_each_znode_above_is_named_once() -> None:
    assert sorted(znode_paths.list_ancestors(["/a/b/c", "/a/b/d", "/a/e"])) == ["/a", "/a/b"]


def test_no_client_can_draw_a_number_below_a_new_parent_until_it_has_counted_on() -> None:
    queue = Znode(b"", EVERYBODY, Stat(0, 0, 0, 0, 0, 7, 0, 0, 0))
    plan, (opening,) = diff.block_creates_while_counting(diff.plan_subtree_restore({"/queue": queue}, {}, delete_newer=False))
    assert [acl.perms & diff.CREATE_PERMISSION for acl in plan.creations[0].past.acl] == [0]
    assert (opening.path, opening.past) == ("/queue", EVERYBODY)
