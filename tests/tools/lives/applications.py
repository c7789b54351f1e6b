"""Applications that work below one parent, and the tree that they would have made without a mistake.

That tree gets each write that the cluster has acknowledged to an application, and no write of the mistake. It knows nothing of
rows, of zxids, or of the rules by which zkboot takes a change back.
"""

from collections.abc import Sequence
from random import Random

from tests.tools.lives.clients import SERVER_SESSION, close_session
from tests.tools.lives.cluster import Cluster
from tests.tools.lives.oracle import require
from tests.tools.lives.tree import (
    CREATES,
    DELETES,
    OPEN_ACL,
    Acl,
    Op,
    Request,
    Tree,
    Write,
    Znode,
    apply_write,
    is_in_subtree,
    list_children,
    parent_of,
)

PARENT = "/app"
TENANTS = f"{PARENT}/tenants"
QUEUE = f"{PARENT}/queue"
LOCKS = f"{PARENT}/locks"
CHECKPOINT = f"{PARENT}/checkpoint"
SERVER_IDS = (1, 2, 3)
CREATE_PERMISSION = 4


def draw_write(random: Random, op: Op, path: str) -> Write:
    """Return a write whose data and ACLs no other write has."""
    acl: Acl = (*OPEN_ACL, (1, "digest", f"user{random.getrandbits(32)}:hash"))
    return Write(op, path, random.randbytes(8), acl)


class Applications:
    def __init__(self, cluster: Cluster, random: Random) -> None:
        self._cluster = cluster
        self._random = random
        self.tree_alone: Tree = {"/": Znode()}  # without ephemeral znodes, which no restore brings back
        self.drawn_numbers: list[int] = []  # of the queue
        self.job_sessions: set[int] = set()  # each was opened for one piece of work, like a step of a shell loop
        self.deleted_paths: set[str] = set()  # since their last creation with data
        self._given_up: set[str] = set()  # deleted, which was possible only because the mistake had taken their children
        self.created_again_in_race: set[str] = set()
        self._written_in_race: set[str] = set()
        self.undecided_paths: set[str] = set()  # whether these come back depends on the moment at which an undo has looked
        self._sessions = [cluster.open_session(random.choice(SERVER_IDS))]
        self._tenants = [f"{TENANTS}/t{number}" for number in range(5)]
        self._tenants += [f"{tenant}/leaf" for tenant in self._tenants if random.random() < 0.3]
        self._parent_op = random.choice((Op.CREATE, Op.CREATE, Op.CREATE_CONTAINER))  # Curator makes parents as containers
        self._job_share = random.choice((0, 0, 0.3, 1))
        habits = (self._write_checkpoint, self._enqueue, self._dequeue, self._lock, self._add_tenant, self._ensure_tenant)
        self._habits = random.sample([*habits, *[self._change_tenant] * 3], random.choice((0, 1, 3, 9)))

    def install(self) -> None:
        random, session = self._random, self._sessions[0]
        for path in (PARENT, TENANTS, QUEUE, CHECKPOINT, *self._tenants):
            is_container = is_in_subtree(path, TENANTS) and random.random() < 0.25 and path in map(parent_of, self._tenants)
            self.commit(session, draw_write(random, Op.CREATE_CONTAINER if is_container else Op.CREATE, path))
        for _ in range(random.randrange(4)):
            self._enqueue(session)
        for _ in range(random.randrange(3)):
            self._dequeue(session)

    def work(self, count: int) -> None:
        """Do some pieces of work, each in a lasting session or in one of its own. The server may delete empty containers."""
        random, cluster = self._random, self._cluster
        if any(not any(perms & CREATE_PERMISSION for perms, _, _ in znode.acl) for znode in cluster.state.tree.values()):
            return  # a restore is raising a counter, and they would get `NoAuth`
        for _ in range(count if self._habits else 0):
            habit = random.choice(self._habits)
            if random.random() < self._job_share:
                session = cluster.open_session(random.choice(SERVER_IDS))
                self.job_sessions.add(session)
                habit(session)
                cluster.commit(close_session(cluster.state, session))
                continue
            if random.random() < 0.25:
                self._sessions.append(cluster.open_session(random.choice(SERVER_IDS)))
            habit(random.choice(self._sessions[-2:]))
        if count and random.random() < 0.3:
            tree = cluster.state.tree
            for path in [path for path in tree if is_in_subtree(path, PARENT) and tree[path].kind == "container"]:
                if tree[path].counter and not list_children(tree, path):
                    self.commit(SERVER_SESSION, Write(Op.DELETE_CONTAINER, path))

    def list_wanted_znodes(self) -> Tree:
        """Return the tree without a mistake. Whoever has deleted a parent for good wants none of its children back."""
        return {
            path: znode for path, znode in self.tree_alone.items() if not any(is_in_subtree(path, top) for top in self._given_up)
        }

    def stop(self) -> None:
        for session in self._sessions:
            self._cluster.commit(close_session(self._cluster.state, session))

    def commit(self, session: int, write: Write) -> None:
        """Commit a write that is no mistake, and repeat it in the tree that has no mistake."""
        self._cluster.clock.sleep(0.01)
        self._cluster.commit(Request(session, write.op, [write]))
        if write.op is Op.DELETE:
            self.deleted_paths.add(write.path)
        elif write.op in CREATES and write.data:
            self.deleted_paths.discard(write.path)
        if self._cluster.racing_clients:
            self._note_race(write)
        alone = self.tree_alone
        znode = alone.get(write.path)
        if write.op in CREATES and znode:
            # A missing parent is created only if it is missing. Any other creation says what the znode is to hold.
            if write.data or write.path in self._given_up:
                alone[write.path] = znode._replace(data=write.data, acl=write.acl)
                self._given_up.discard(write.path)
        elif write.op in DELETES:
            if znode and not list_children(alone, write.path) and (write.op is Op.DELETE or znode.kind == "container"):
                del alone[write.path]
            elif write.op is Op.DELETE:
                self._given_up.add(write.path)
        elif not write.is_ephemeral:
            needed = parent_of(write.path) if write.op in CREATES else write.path
            require(needed in alone or needed in self.undecided_paths, "wrong undo", f"the deleted {needed} is back")
            alone.setdefault(needed, Znode())
            apply_write(alone, write, session, 0, 0)

    def _note_race(self, write: Write) -> None:
        path, alone = write.path, self.tree_alone
        if write.op in CREATES and path in alone:
            self.created_again_in_race.add(path)
            if path in self._given_up:
                self.undecided_paths.update(below for below in alone if below.startswith(f"{path}/"))
        has_come_and_gone = write.op is Op.DELETE and path in self.created_again_in_race
        if has_come_and_gone:
            self.undecided_paths.update(below for below in alone if is_in_subtree(below, path))
        if write.op in (Op.SET_DATA, Op.SET_ACL):
            self._written_in_race.add(path)
        is_expiry = write.op is Op.DELETE_CONTAINER and path in alone
        if has_come_and_gone or (is_expiry and (alone[path].kind != "container" or path in self._written_in_race)):
            self.undecided_paths.add(path)

    def _ensure_path(self, session: int, path: str, op: Op | None = None) -> None:
        if path not in self._cluster.state.tree:
            self._ensure_path(session, parent_of(path))
            self.commit(session, Write(op or self._parent_op, path))

    def _put(self, session: int, path: str) -> None:
        self._ensure_path(session, parent_of(path))
        self.commit(session, draw_write(self._random, Op.SET_DATA if path in self._cluster.state.tree else Op.CREATE, path))

    def _delete_one_of(self, session: int, paths: Sequence[str]) -> None:
        if leaves := [path for path in paths if not list_children(self._cluster.state.tree, path)]:
            self.commit(session, Write(Op.DELETE, leaves[0]))

    def _write_checkpoint(self, session: int) -> None:
        self._put(session, CHECKPOINT)

    def _enqueue(self, session: int) -> None:
        self._ensure_path(session, QUEUE)
        self.drawn_numbers.append(self._cluster.state.tree[QUEUE].counter)
        self._put(session, f"{QUEUE}/n{self.drawn_numbers[-1]:010}")

    def _dequeue(self, session: int) -> None:
        self._delete_one_of(session, sorted(list_children(self._cluster.state.tree, QUEUE)))

    def _lock(self, session: int) -> None:
        """Release the session's lock, or else take one."""
        self._ensure_path(session, LOCKS, Op.CREATE_CONTAINER)
        tree = self._cluster.state.tree
        if held := [path for path in list_children(tree, LOCKS) if tree[path].owner == session]:
            self._delete_one_of(session, held)
        else:
            self.commit(session, Write(Op.CREATE, f"{LOCKS}/lock{tree[LOCKS].counter:010}", is_ephemeral=True))

    def _add_tenant(self, session: int) -> None:
        self._tenants.append(f"{TENANTS}/t{len(self._tenants)}")
        self._put(session, self._tenants[-1])

    def _ensure_tenant(self, session: int) -> None:
        self._ensure_path(session, self._random.choice(self._tenants))

    def _change_tenant(self, session: int) -> None:
        path = self._random.choice(self._tenants)
        op = self._random.choice((Op.SET_DATA, Op.SET_DATA, Op.SET_ACL, Op.DELETE))
        if op is Op.SET_DATA or path not in self._cluster.state.tree:
            self._put(session, path)
        elif op is Op.SET_ACL:
            self.commit(session, draw_write(self._random, op, path))
        elif self._cluster.state.tree[path].data:  # nobody can tell what the deletion of an empty parent means
            self._delete_one_of(session, [path])
