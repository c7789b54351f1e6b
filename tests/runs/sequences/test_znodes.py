"""The judge of sequences finds each way in which a znode can differ from what the client has written."""

import pytest
from kazoo.protocol.states import ZnodeStat

from tests.tools.sequences.model import Generation, History, Sight, wrongs
from tests.tools.sequences.znodes import ExpectedZnodes, Znode, acl_named, first_acl

STAT = ZnodeStat(
    czxid=5, mzxid=5, ctime=9, mtime=9, version=0, cversion=0, aversion=0, ephemeralOwner=0, dataLength=3, numChildren=0, pzxid=5
)
PARENT = Znode(b"a", first_acl("a"), STAT._replace(dataLength=1, cversion=1, numChildren=1))
CHILD = Znode(b"a/b", first_acl("a/b"), STAT)


def changed(znode: Znode, acl_of: str = "", **stat: int) -> Znode:
    return Znode(znode.data, acl_named(acl_of) if acl_of else znode.acl, znode.stat._replace(**stat))


@pytest.fixture
def expected() -> ExpectedZnodes:
    """The client has created /a with its child /a/b, and has changed the child's ACL twice."""
    expected = ExpectedZnodes()
    expected.remember_stats({"a": PARENT, "a/b": CHILD})
    expected.expect_acl("first", "a/b", CHILD.acl, acl_named("x"))
    expected.expect_acl("second", "a/b", acl_named("x"), acl_named("y"))
    return expected


@pytest.mark.parametrize(
    ("parent", "child", "fault"),
    [
        (PARENT, changed(CHILD, "y", aversion=2), ""),
        (changed(PARENT, cversion=200_001, pzxid=70), CHILD, ""),
        (PARENT, None, "cannot be read, such as /a/b"),
        (PARENT, CHILD._replace(data=b"a/c"), "have other data, such as /a/b"),
        (changed(PARENT, "x"), CHILD, "have an ACL that the client never gave them, such as /a"),
        (PARENT, changed(CHILD, "x", aversion=2), "have an ACL of another version than their stat says, such as /a/b"),
        (PARENT, changed(CHILD, ctime=10), "have another ctime in their stat, such as /a/b"),
        (PARENT, changed(CHILD, cversion=2), "have another cversion in their stat, such as /a/b"),
        (changed(PARENT, cversion=0), CHILD, "have another cversion in their stat, such as /a"),
        (changed(PARENT, numChildren=0), CHILD, "have another numChildren in their stat, such as /a"),
    ],
)
def test_each_part_of_a_znode_is_compared(expected: ExpectedZnodes, parent: Znode, child: Znode | None, fault: str) -> None:
    assert expected.faults_of({"a": parent, "a/b": child}) == ([f"1 znodes {fault}"] if fault else [])


def test_an_older_acl_shows_that_the_later_write_is_missing(expected: ExpectedZnodes) -> None:
    assert expected.writes_in({"a": PARENT, "a/b": changed(CHILD, "y", aversion=2)}) == {"a", "first", "second"}
    assert expected.writes_in({"a": PARENT, "a/b": changed(CHILD, "x", aversion=1)}) == {"a", "first"}


def test_a_wrong_znode_counts_although_a_later_tree_is_right() -> None:
    right = Sight(1, frozenset("a"), False, [])
    history = History([right, right._replace(faults=["/a cannot be read"]), right], [Generation(1, 0)])
    assert list(wrongs(history)) == ["in generation 1, /a cannot be read"]
