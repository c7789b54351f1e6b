"""The undo keeps the invariants of `zkboot.subtree.session_changes` in every short story."""

import itertools

import pytest

from tests.unit.subtree.short_stories import (
    APP,
    PERSON,
    REVERSAL,
    SETUP,
    UNDO,
    Step,
    World,
    begin_story,
    list_broken_invariants,
    list_stories,
)

PARENT, CHILD, GRANDCHILD, SIBLING = "/p", "/p/c", "/p/c/g", "/p/s"
# The znodes that a story may write, with their kinds at its beginning, and the most steps in `make test`.
TREES = {
    "one znode": ({PARENT: "persistent"}, 5),
    "nothing": ({PARENT: "", CHILD: ""}, 4),
    "a parent": ({PARENT: "persistent", CHILD: ""}, 4),
    "a parent and its child": ({PARENT: "persistent", CHILD: "persistent"}, 4),
    "a container and its child": ({PARENT: "container", CHILD: "persistent"}, 4),
    "a container and a lock": ({PARENT: "container", CHILD: "ephemeral"}, 4),
    "a parent and a lock": ({PARENT: "persistent", CHILD: "ephemeral"}, 3),
    "a parent with a TTL": ({PARENT: "ttl", CHILD: "persistent"}, 3),
    "two containers": ({PARENT: "container", CHILD: "container", GRANDCHILD: "persistent"}, 3),
    "two children": ({PARENT: "container", CHILD: "persistent", SIBLING: "persistent"}, 3),
}


@pytest.mark.parametrize("more_steps", [0, pytest.param(1, marks=pytest.mark.long)])
@pytest.mark.parametrize("tree", TREES)
def test_each_story_keeps_the_invariants(tree, more_steps):
    kind_by_path, length = TREES[tree]
    stories = list_stories(begin_story(kind_by_path), kind_by_path, length + more_steps)
    broken = [(story.steps, words) for story in stories for words in list_broken_invariants(story)]
    shortest = sorted(broken, key=lambda pair: len(pair[0]))[:5]
    assert not broken, "\n".join(f"{'; '.join(map(str, steps))}\n    {words}" for steps, words in shortest)


def test_a_parent_that_only_the_mistake_has_created_again_brings_no_branch_back():
    story = begin_story({PARENT: "persistent", CHILD: "persistent"})
    for step in ((PERSON, "delete", CHILD), (APP, "delete", PARENT), (PERSON, "create", PARENT)):
        story = story.after(Step(*step))
    target, _ = story.world.undo(PERSON, story.start)
    assert not story.world.tree and [conflict.path for conflict in target.conflicts] == [PARENT]


EPOCH = "/controller_epoch"
NUMBERS = (b"3", b"7", b"9")
COUNTER_STEPS = [*itertools.product((PERSON, APP), NUMBERS), (PERSON, b"junk"), (PERSON, None)]  # None deletes the counter


def read_epoch(world):
    return int(world.tree[EPOCH].data) if EPOCH in world.tree and world.tree[EPOCH].data.isdigit() else None


@pytest.mark.parametrize("length", [1, 2, 3, 4, pytest.param(5, marks=pytest.mark.long)])
def test_no_story_lowers_a_counter_or_leaves_it_wrong_in_silence(length):
    start = World()
    start.commit(SETUP, "create", EPOCH, b"7")
    for steps in itertools.product(COUNTER_STEPS, repeat=length):
        world = start.copy()
        for writer, data in steps:
            if data or EPOCH in world.tree:
                world.commit(writer, "delete" if not data else "set" if EPOCH in world.tree else "create", EPOCH, data)
        after = world.copy()
        target, _ = after.undo(PERSON, start)
        doubtful_writes, fallen_paths = target.kept_znodes
        before, result = read_epoch(world), read_epoch(after)
        assert EPOCH in after.tree, steps
        assert before is None or (result is not None and result >= before), steps
        assert result is not None or doubtful_writes, steps
        if steps[0] in ((PERSON, None), (PERSON, b"3")):
            assert result is None or result >= 7 or fallen_paths, steps
        if steps[:2] == ((PERSON, None), (APP, b"3")):  # numbers have repeated, however far the application counts afterwards
            assert fallen_paths, steps
        if all(writer == PERSON and data != b"junk" for writer, data in steps):
            assert result == max(7, *(int(data or 0) for _, data in steps)) and not doubtful_writes and not fallen_paths, steps
        if len(after.log) > len(world.log):
            after.undo(UNDO, world, REVERSAL)
            assert read_epoch(after) == before, steps
