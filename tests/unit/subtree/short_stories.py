"""Enumerates the short stories of a person and an application, and judges the undo of the person's writes. It needs no server.

Each value names its writer, so the invariants of `zkboot.subtree.session_changes` need no second model of the undo.
"""

from collections.abc import Iterator
from typing import NamedTuple

from zkboot.history.session_selection import select_session
from zkboot.history.znode_paths import list_ancestors
from zkboot.subtree.diff import plan_subtree_restore
from zkboot.subtree.session_changes import SessionChanges
from zkboot.subtree.undo_target import LiveZnodes, choose_target
from zkboot.zookeeper.file_formats import transactions
from zkboot.zookeeper.file_formats.transactions import CONTAINER_OWNER, TTL_OWNER_FLAG, Acl, TransactionHeader, ZnodeChange
from zkboot.zookeeper.file_formats.znode_tree import OPEN_ACL, Stat, Znode, parent_path

WRITERS = ("server", "setup", "person", "app", "operator", "undo", "reversal")
SERVER, SETUP, PERSON, APP, EARLIER_UNDO, UNDO, REVERSAL = WRITERS
SESSIONS = {writer: number for number, writer in enumerate(WRITERS)}
OWNERS = {"persistent": 0, "container": CONTAINER_OWNER, "ttl": TTL_OWNER_FLAG + 1000, "ephemeral": SESSIONS[APP]}
KIND_BY_VERB = {
    "create": transactions.CREATE,
    "set": transactions.SET_DATA,
    "setAcl": transactions.SET_ACL,
    "delete": transactions.DELETE,
    "expire": transactions.DELETE_CONTAINER,
}


class Refused(Exception):
    """A server would refuse this write."""


class World:
    """A tree, and the transactions that have led to it."""

    def __init__(self, tree=(), log=()):
        self.tree, self.log = dict(tree), list(log)

    def copy(self):
        return World(self.tree, self.log)

    def has_children(self, path):
        return any(name.startswith(f"{path}/") for name in self.tree)

    def commit(self, writer, verb, path, data=b"", acl=OPEN_ACL, owner=0, version=0):
        """Raises Refused where a server would refuse."""
        zxid, old, new = len(self.log) + 1, self.tree.get(path), None
        parent = self.tree.get(parent_path(path))
        if verb == "create":
            if old or (parent.kind == "ephemeral" if parent else parent_path(path) != "/"):
                raise Refused
            new = Znode(data, acl, Stat(zxid, zxid, 0, 0, version, 0, 0, owner, zxid))
            if parent:
                stat = parent.stat._replace(children_ever_created=parent.stat.children_ever_created + 1)
                self.tree[parent_path(path)] = parent._replace(stat=stat)
        elif verb == "set":
            new = old._replace(data=data, stat=old.stat._replace(mzxid=zxid, version=old.stat.version + 1))
        elif verb == "setAcl":
            new = old._replace(acl=acl, stat=old.stat._replace(aversion=old.stat.aversion + 1))
        elif self.has_children(path):
            raise Refused
        if new:
            self.tree[path] = new
        else:
            del self.tree[path]
        kind = KIND_BY_VERB[verb]
        self.log.append((TransactionHeader(SESSIONS[writer], 0, zxid, 0, kind), ZnodeChange(kind, path), old, new))

    def undo(self, writer, start, as_writer=UNDO, path="/", streamed=None):
        """Take back the writes after the world `start`, with --delete-newer. The stream ends with the world `streamed`.

        Return the undo's target, and the ephemeral znodes that it names as missing.
        """
        streamed = streamed or self
        changes = SessionChanges(path, select_session(SESSIONS[writer]), ())
        changes.restore_sessions |= {SESSIONS[EARLIER_UNDO], SESSIONS[UNDO], SESSIONS[REVERSAL]}
        for entry in streamed.log[len(start.log) :]:
            changes.observe(*entry)
        paths = changes.paths
        past, live = ({name: tree[name] for name in paths if name in tree} for tree in (streamed.tree, self.tree))
        target = choose_target(changes, LiveZnodes(past, live, set(map(parent_path, self.tree.keys() - paths))), True)
        compared = {name: znode for name, znode in live.items() if name in target.znodes or name in target.deleted_paths}
        plan = plan_subtree_restore(target.znodes, compared, delete_newer=True, with_ephemerals=True)
        for acls in plan.acl_changes:
            self.commit(as_writer, "setAcl", acls.path, acl=acls.past)
        for name, found, now in plan.ordered_changes:
            values = (found.data, found.acl, found.stat.ephemeral_owner, found.stat.version) if found else ()
            self.commit(as_writer, "delete" if not found else "set" if now else "create", name, *values)
        return target, set(changes.deleted_ephemerals)


class Step(NamedTuple):
    writer: str
    verb: str
    path: str

    def __str__(self):
        return " ".join(self)


class Story(NamedTuple):
    start: World
    world: World
    # By path and part: the last value that anybody but the person has written, unless the application has deleted its znode.
    rightful: dict[tuple[str, str], str]
    # By path: the same for the data alone. An ephemeral znode or an empty parent that comes and goes there does not count.
    lasting: dict[str, str]
    steps: tuple[Step, ...] = ()
    previous: World | None = None  # the world before the last step

    def after(self, step, kind="persistent"):
        writer, verb, path = step
        world, mark = self.world.copy(), f"{writer}{len(self.world.log)}"
        if verb == "undo":
            world.undo(PERSON, self.start, EARLIER_UNDO)
        elif verb == "ensure":  # as a client creates a missing parent
            world.commit(writer, "create", path)
        elif verb == "repeat":
            world.commit(writer, "set", path, world.tree[path].data)
        else:
            verb, kind = ("create", "ephemeral") if verb == "register" else (verb, kind)
            world.commit(writer, verb, path, mark.encode(), (*OPEN_ACL, Acl(1, "digest", mark)), OWNERS[kind])
        story = self._replace(world=world, steps=(*self.steps, step), previous=self.world)
        return story if writer in (PERSON, EARLIER_UNDO) else story._with_rightful_write(mark)

    def _with_rightful_write(self, mark):
        _, verb, path = self.steps[-1]
        *_, old, new = self.world.log[-1]
        rightful = self.rightful | {key: value for key, value in read_values(self.world.tree).items() if value == mark}
        lasting = dict(self.lasting)
        # A container may have expired only because the person has deleted its children.
        if new is None and not (verb == "expire" and path in list_ancestors(lasting)):
            rightful = {key: value for key, value in rightful.items() if key[0] != path}
        is_emptied = verb == "expire" and path in list_ancestors(self.list_deleted(PERSON))
        if (old or new).kind != "ephemeral":
            if new is None and old.data and not is_emptied:
                lasting.pop(path, None)
            elif new and new.data == mark.encode():
                lasting[path] = mark
        return self._replace(rightful=rightful, lasting=lasting)

    def list_deleted(self, writer):
        return [step.path for step in self.steps if (step.writer, step.verb) == (writer, "delete")]

    def list_steps(self, paths):
        tree = self.world.tree
        if self.steps and EARLIER_UNDO not in (step.writer for step in self.steps):
            yield Step(EARLIER_UNDO, "undo", "/")
        for path in paths:
            if znode := tree.get(path):
                is_leaf = not self.world.has_children(path)
                verbs = ["set", "setAcl", *["delete"] * is_leaf]
                own_verbs = ["repeat"] * znode.data.startswith(PERSON.encode())
                if is_leaf and (znode.kind == "ttl" or (znode.kind == "container" and znode.stat.children_ever_created)):
                    yield Step(SERVER, "expire", path)
            elif parent_path(path) == "/" or (parent_path(path) in tree and tree[parent_path(path)].kind != "ephemeral"):
                verbs, own_verbs = ["create"], ["ensure", "register"]
            else:
                continue
            yield from (Step(PERSON, verb, path) for verb in verbs)
            yield from (Step(APP, verb, path) for verb in (*verbs, *own_verbs))


def begin_story(kind_by_path):
    """Return a story without steps. A path without a kind does not exist yet."""
    story = Story(World(), World(), {}, {})
    for path, kind in kind_by_path.items():
        if kind:
            story = story.after(Step(SETUP, "create", path), kind)
    return story._replace(start=story.world, steps=())


def list_stories(story, paths, length) -> Iterator[Story]:
    """Yield each continuation of up to `length` steps. The first step is the person's."""
    for step in story.list_steps(paths):
        if story.steps or step.writer == PERSON:
            yield (longer := story.after(step))
            if length > 1:
                yield from list_stories(longer, paths, length - 1)


def read_values(tree):
    values = {(path, "data"): znode.data.decode() for path, znode in tree.items()}
    return values | {(path, "acl"): znode.acl[-1].id for path, znode in tree.items()}


def list_broken_invariants(story):
    try:
        return list(_judge_undo(story))
    except Refused:
        return ["1: a server would refuse the plan"]


def _judge_undo(story) -> Iterator[str]:
    after = story.world.copy()
    target, ephemeral_paths = after.undo(PERSON, story.start)
    damaged, result = read_values(story.world.tree), read_values(after.tree)
    conflicts = {conflict.path for conflict in target.conflicts}
    named = conflicts.union(target.kept_paths, ephemeral_paths)

    if _has_lost_work(story, damaged, result):
        yield "2: it overwrites or deletes a value of another client"
    written = {path: value for (path, part), value in result.items() if part == "data" and damaged.get((path, part)) != value}
    if any(data not in ("", story.rightful.get((path, "data")), story.lasting.get(path)) for path, data in written.items()):
        yield "3: it writes data of the mistake, or data that a client has replaced or deleted"
    if any(value.startswith(PERSON) and path not in named for (path, _), value in result.items()):
        yield "4: a value of the mistake stays, and is not named"
    lost = {path for (path, part), value in story.rightful.items() if result.get((path, part)) != value}
    lost -= set(list_ancestors(named)) - after.tree.keys()  # a parent is needed only for a znode that comes back
    if any(path not in named and conflicts.isdisjoint(list_ancestors([path])) for path in lost):
        yield "4: a value that the mistake has replaced does not come back, and is not named"
    if not all(_has_work_of_others(story, path) for path in conflicts):
        yield "5: it names a conflict where no work of another client is in the way"
    if len(after.log) > len(story.world.log):
        second = after.copy()
        second.undo(PERSON, story.start, REVERSAL)
        if len(second.log) > len(after.log):
            yield "6: a second run writes"
        after.undo(UNDO, story.world, REVERSAL)
        if read_values(after.tree) != damaged:
            yield "7: the undo of its own session does not take it back"
    if story.steps[-1].writer in (APP, SERVER):
        early = story.world.copy()
        early.undo(PERSON, story.start, streamed=story.previous)
        if _has_lost_work(story, damaged, read_values(early.tree)):
            yield "2: it overwrites or deletes a value that the stream does not have yet"


def _has_lost_work(story, damaged, result):
    return any(value == story.rightful.get(key) != result.get(key) for key, value in damaged.items())


def _has_work_of_others(story, path):
    """Whether the application has a value in the znode, or anybody but the person has deleted it.

    The deletion of an ephemeral znode or of an empty parent counts only until the next creation, unless the person wrote there.
    """
    if any(story.rightful.get((path, part), "").startswith(APP) for part in ("data", "acl")):
        return True
    changes = [
        (header.session == SESSIONS[PERSON], old, new) for header, change, old, new in story.world.log if change.path == path
    ]
    written_czxids = {new.stat.czxid for is_person, _, new in changes if is_person and new}
    deleted = [old for is_person, old, new in changes if not (is_person or new) and old.kind != "ephemeral"]
    verbs = [step.verb for step in story.steps if step.path == path and step.writer != PERSON and step.verb != "repeat"]
    return verbs[-1:] in (["delete"], ["expire"]) or any(old.data or old.stat.czxid in written_czxids for old in deleted)
