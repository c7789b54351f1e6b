"""`zkboot restore --path`: brings one znode and its descendants back, while the ensemble serves.

The past znodes come from a backup and the stream. They are compared with the live znodes, and only the differences are written.
"""

import json
import secrets
from collections.abc import Callable, Iterable, Iterator
from contextlib import AbstractContextManager, suppress
from itertools import chain
from typing import NamedTuple

from zkboot.backup import progress
from zkboot.backup.repository import BackupRepository
from zkboot.errors import Ended, Stale, UnknownFact, UsageError, ZkbootError
from zkboot.operator.preconditions import Refused
from zkboot.record import store as records
from zkboot.restore import difference, moment, restore_point_parser, subtree
from zkboot.restore.difference import Acls, Change, Count, Plan, Tree
from zkboot.settings.loading import Settings
from zkboot.stream import search
from zkboot.text import for_shell, instant, mib, readable
from zkboot.world import World
from zkboot.zookeeper.file_formats.znode_tree import Znode, parse_znode_path
from zkboot.zookeeper.protocol import client_session
from zkboot.zookeeper.protocol.client_session import IDENTITY_ZNODE, Session

PROTECTED = ("/zookeeper", IDENTITY_ZNODE)  # ZooKeeper's own znodes, and zkboot's
SHOWN = 20  # --json prints all lines
LARGEST = (1 << 20) - 1  # a longer transaction would make the clients wait, even if the servers accept it
AGAIN = "run the command again: it writes what is still missing"
LOGGED = 90  # for each step of a parent's sequence counter, besides twice the parent's path
SPARE = 1024  # the room in a request for everything except its operations


def checked(path: str) -> str:
    """Return the path in ZooKeeper's spelling. Raises UsageError, also for a protected path."""
    whole = parse_znode_path(path)
    top = "/".join(whole.split("/")[:2])
    if top in PROTECTED:
        whose = "zkboot's" if top == IDENTITY_ZNODE else "ZooKeeper's"
        raise UsageError(f"--path {path}: {top} holds {whose} own data, which only a restore of the whole cluster brings back")
    return whole


class Living(NamedTuple):
    """The access to the serving ensemble: through this node's own server, as the super user."""

    open: Callable[[], AbstractContextManager[Session]]
    limit: int
    longest: int = LARGEST  # the servers' jute.maxbuffer

    @classmethod
    def of(cls, world: World, settings: Settings) -> "Living":
        password = world.store.secret(settings.aws.secret)
        if password is None:
            raise ZkbootError(
                f"the parameter {settings.aws.secret} is missing in SSM; without it zkboot cannot write every znode"
            )
        address = world.metadata.me().address
        zookeeper = settings.zookeeper
        return cls(
            lambda: client_session.open_session(
                address, zookeeper.client_port, settings.timing.client_timeout, password, world.tls.to_connect()
            ),
            min(zookeeper.jute_maxbuffer, LARGEST) - SPARE,
            zookeeper.jute_maxbuffer,
        )


class Past(NamedTuple):
    """The znodes of a subtree at a restore point, and the facts about that point."""

    tree: Tree
    last: int  # the last transaction before the restore point
    instant: float  # when that transaction was made, in seconds since 1970
    backup: str  # the backup that ends with that transaction, if the stream does not have the transaction's time; else ""
    gap: str  # why the znodes are older than the requested restore point; "" if they are not


def past_of(world: World, repository: BackupRepository, settings: Settings, before: str) -> Callable[[str], Past]:
    """Return a function that reads a subtree as it was before the typed time or zxid. Raises UsageError, ZkbootError."""
    point = restore_point_parser.point_of(before)
    recorded = records.read(world.store, settings.cluster)
    if recorded is None:
        raise UnknownFact(f"cluster {settings.cluster} has no record: zkboot writes it again as soon as the ensemble serves")
    asked = search.find(repository, point, recorded[0].cluster_id)
    timestamp = asked.entry.started_at if asked.instant is None else asked.instant
    backup_name = asked.manifest.name if asked.instant is None else ""

    def past(top: str) -> Past:
        tree = moment.counted_on(asked, moment.znodes_at(repository, asked, top), top)
        return Past(tree, asked.last, timestamp, backup_name, asked.gap)

    return past


class Found(NamedTuple):
    """The past subtree at `path`, and the plan by which `restore --path` would bring it back."""

    path: str
    past: Past
    plan: Plan


def compare(living: Living, past: Callable[[str], Past], path: str, delete_newer: bool, reuse_numbers: bool = False) -> Found:
    """Compare the live subtree at `path` with its past, which `read_past` gives. Nothing is changed.

    Raises Refused if the znode did not exist at the restore point, or cannot be restored.
    """
    with living.open() as session:
        session.await_result(session.client.sync_async("/"))  # this node's server may be behind
        top = next((above for above in sorted(difference.above([path])) if not exists(session, above)), path)
    then = past(top)
    former = {name: znode for name, znode in then.tree.items() if is_part(name, path) and not is_below(name, PROTECTED)}
    if path not in former:
        later = f"It may have existed later, but {then.gap}. " if then.gap else ""
        when = moment_of(then._replace(gap=""))
        raise Refused(f"{path} did not exist {when}: nothing was done. {later}{history_of(path)} tells when it did")
    with living.open() as session:  # only now: reading the past can take minutes
        session.await_result(session.client.sync_async("/"))
        now = subtree.read(session, path, PROTECTED)
    plan = difference.plan(former, now, delete_newer)
    expect_possible(former, now, plan, living.longest)
    return Found(path, then, plan._replace(counters=()) if reuse_numbers else plan)


def expect_possible(former: Tree, now: Tree, plan: Plan, longest: int) -> None:
    """Raise Refused if it is certain that a znode cannot be restored."""
    for path, znode in now.items():
        if znode.kind == "ephemeral" and path in former and former[path].kind != "ephemeral":
            stop = f"stop the client with session 0x{znode.stat.ephemeral_owner % (1 << 64):x} first"
            raise Refused(f"{readable(path)} is an ephemeral znode now: nothing was done", stop)
    for change in plan.changes:
        if change.size <= longest:  # this upper bound is cheaper than the exact length
            continue
        length = subtree.length(change)
        if length > longest:
            more = f"set zookeeper.jute_maxbuffer = {length} or more on every node"
            raise Refused(f"{readable(change.path)} is larger than the servers accept: nothing was done", more)


def history_of(path: str) -> str:
    """Return the `zkboot history` command for a path, quoted so that an operator can copy it."""
    return f"zkboot history {for_shell(path)}"


def exists(session: Session, path: str) -> bool:
    return session.await_result(session.client.exists_async(path)) is not None


def is_part(name: str, path: str) -> bool:
    """Whether `name` is the znode `path`, one of its descendants, or one of its ancestors."""
    return name == path or is_below(name, [path]) or is_below(path, [name])


def is_below(name: str, tops: Iterable[str]) -> bool:
    """Whether `name` is one of the `roots`, or a descendant of one of them."""
    return any(name == top or name.startswith(f"{top.rstrip('/')}/") for top in tops)


def write(living: Living, plan: Plan, tell: Callable[[str], None]) -> None:
    """Write the plan's changes. If the ensemble refuses a change, or a signal arrives, the error says how much was written."""
    plan, opening = difference.closing(plan)
    total = len(plan.changes)
    done = 0
    begun = False
    changed: list[Acls] = []

    def reached() -> str:
        shut = f", and clients may not create children of {readable(opening[0].path)} yet" if opening else ""
        return f"{done} of {total} znodes are written{shut}"

    try:
        with living.open() as session, progress.show_progress_bar("writing", total + plan.numbers, "changes") as moved:
            try:
                for acls in plan.acls:  # ACLs come first, so that no client reads past data that it could not read then
                    subtree.set_acls(session, acls.path, acls.then, acls.version)
                    changed.append(acls)
                for part in committed(session, plan, living.limit):
                    written = sum(not isinstance(change, Count) for change in part)
                    done += written
                    begun = True
                    moved(len(part))
                    if done < total and progress.output_terminal is None:
                        tell(f"{done} of {total} znodes are written")
                for acls in reversed(opening):
                    subtree.set_acls(session, acls.path, acls.then, acls.version)
            except UnknownFact:
                raise
            except ZkbootError as error:  # the ensemble has refused a change
                if not begun:
                    take_back(session, changed)
                first = "" if isinstance(error, Stale) else f"{error.next_step or 'remove that cause'}, then "
                raise type(error)(f"{error.problem}: {reached() if begun else 'nothing was done'}", first + AGAIN) from error
    except Ended as ended:
        raise Ended(ended.number, f"at least {reached()}; {AGAIN}") from None
    except UnknownFact as error:
        raise UnknownFact(f"{error}; at least {reached()}", AGAIN) from error


def committed(session: Session, plan: Plan, limit: int) -> Iterator[list[Change]]:
    """Commit the plan's transactions, and yield the changes of each transaction once it is committed."""
    counting = difference.counting(plan.counters, f"zkboot-{secrets.token_hex(4)}")
    for part in difference.transactions(chain(plan.changes, counting), limit):
        subtree.expect_same(session, part)
        try:
            subtree.commit(session, part)
            yield part
        except subtree.OverQuota:  # a server does not count the room that the same transaction makes
            freeing = sum(change.frees for change in part)
            if not 0 < freeing < len(part):
                raise
            for half in (part[:freeing], part[freeing:]):
                subtree.commit(session, half)
                yield half


def take_back(session: Session, changed: Iterable[Acls]) -> None:
    """Give these znodes their previous ACLs back, except where a client has changed the ACLs since."""
    for acls in changed:
        with suppress(Stale):
            subtree.set_acls(session, acls.path, acls.now, acls.version + 1)


# --- output


def as_text(found: Found) -> str:
    """Return the planned changes as lists for the operator. Long lists are shortened."""
    plan = found.plan
    lists = {
        "create": [f"{change.path} ({size(change.then)})" for change in plan.create],
        "change": [f"{change.path} ({size(change.now)} now, {size(change.then)} then)" for change in plan.change],
        "change the ACLs of": [acls.path for acls in plan.acls],
        "delete": [change.path for change in plan.delete],
        "count on": [
            f"{counter.path} from {counter.now} to {counter.then}, for new sequential znodes" for counter in plan.counters
        ],
        "keep": list(plan.keep),
    }
    lines = [f"{found.path} {moment_of(found.past)}, compared with now:"]
    for what, paths in lists.items():
        lines += [f"  {what} {readable(path)}" for path in paths[:SHOWN]]
        if len(paths) > SHOWN:
            lines.append(f"  {what} {len(paths) - SHOWN} more (--json shows all)")
    later = f"; {len(plan.keep)} came later and stay (--delete-newer deletes them)" if plan.keep else ""
    counts = f"{len(plan.create)} to create, {len(plan.change) + len(plan.acls)} to change, {len(plan.delete)} to delete"
    return "\n".join([*lines, *consequences(plan), f"{counts}{later}"])


def consequences(plan: Plan) -> Iterator[str]:
    """Yield a sentence about what will not be as it was, and a sentence about the cost of raising the counters."""
    if any(change.then and change.then.stat.version for change in plan.create):
        yield "The versions of created znodes begin again at 0: restart clients that remember a version."
    if plan.counters:
        logged = sum((counter.then - counter.now) * (LOGGED + 2 * len(counter.path)) for counter in plan.counters)
        yield f"Counting on takes {2 * plan.numbers:,} more writes, about {mib(logged)} of log (--reuse-numbers leaves it out)."


def as_json(found: Found) -> str:
    past = found.past
    plan = found.plan
    return json.dumps(
        {
            "path": found.path,
            "transaction": f"0x{past.last:x}",
            "time": instant(past.instant),
            "gap": past.gap or None,
            "create": [change.path for change in plan.create],
            "change": [change.path for change in plan.change],
            "change_acls": [acls.path for acls in plan.acls],
            "delete": [change.path for change in plan.delete],
            "count_on": {counter.path: counter.then for counter in plan.counters},
            "keep": plan.keep,
        }
    )


def moment_of(past: Past) -> str:
    """Return words such as `as of 2026-11-22T07:16:02Z (transaction 0x500000a30)`."""
    when = f"backup {past.backup}" if past.backup else instant(past.instant)
    gap = f", because {past.gap}" if past.gap else ""
    return f"as of {when} (transaction 0x{past.last:x}){gap}"


def size(znode: Znode | None) -> str:
    return "null" if znode is None or znode.data_is_null else f"{len(znode.data)} bytes"
