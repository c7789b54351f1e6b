"""`zkboot restore --path`: brings one znode and everything below it back, while the ensemble serves.

The former znodes come from a backup and the stream. They are compared with the living ones, and only the differences are written.
"""

import json
import shlex
from collections.abc import Callable, Iterable
from contextlib import AbstractContextManager, suppress
from typing import NamedTuple

from zkboot.backup.store import Store
from zkboot.errors import Ended, Stale, UnknownFact, UsageError, ZkbootError
from zkboot.operator.commands import Refused
from zkboot.record import store as records
from zkboot.restore import difference, subtree
from zkboot.restore.difference import Acls, Plan, Tree
from zkboot.settings.loading import Settings
from zkboot.text import instant, readable
from zkboot.world import World
from zkboot.zookeeper import membership
from zkboot.zookeeper.membership import IDENTITY_NODE, Session
from zkboot.zookeeper.znodes import Znode, path_of

PROTECTED = ("/zookeeper", IDENTITY_NODE)  # ZooKeeper's own znodes, and zkboot's
SHOWN = 20  # lines of each list; --json prints all
LARGEST = (1 << 20) - 1  # bytes of a transaction: a longer one would make the clients wait, even if the servers accept it
SPARE = 1024  # bytes of a request that are not its operations


def checked(path: str) -> str:
    """The path as the ensemble names the znode. Raises UsageError."""
    found = path_of(path)
    top = "/".join(found.split("/")[:2])
    if top in PROTECTED:
        whose = "zkboot's" if top == IDENTITY_NODE else "ZooKeeper's"
        raise UsageError(f"--path {path}: {top} holds {whose} own data, which only a restore of the whole cluster brings back")
    return found


class Living(NamedTuple):
    """The way to the ensemble: through this node's own server, as the super user."""

    open: Callable[[], AbstractContextManager[Session]]
    limit: int  # bytes of a transaction

    @classmethod
    def of(cls, world: World, settings: Settings) -> "Living":
        password = world.store.secret(settings.aws.secret)
        if password is None:
            raise ZkbootError(
                f"the parameter {settings.aws.secret} is missing in SSM; without it zkboot cannot write every znode"
            )
        address, zookeeper = world.metadata.me().address, settings.zookeeper
        return cls(
            lambda: membership.session(
                address, zookeeper.client_port, settings.timing.client_timeout, password, world.tls.to_connect()
            ),
            min(zookeeper.jute_maxbuffer, LARGEST) - SPARE,
        )


class Past(NamedTuple):
    """The former znodes, and the moment that they are from."""

    tree: Tree
    last: int  # the last transaction before that moment
    instant: float  # when it was made, in seconds since 1970
    backup: str  # the backup that ends there, if the stream does not tell when the transaction was made
    gap: str  # why this is not the moment that was asked for, or ""


def past_of(world: World, store: Store, settings: Settings, before: str) -> Callable[[str], Past]:
    """How to read the former znodes: as they were before the typed time or zxid. Raises UsageError, ZkbootError."""
    from zkboot.restore import moment

    point = moment.point_of(before)
    found = records.read(world.store, settings.cluster)
    if found is None:
        raise UnknownFact(f"cluster {settings.cluster} has no record: zkboot writes it again as soon as the ensemble serves")
    asked = moment.find(store, settings, point, found[0].cluster_id)
    when, backup = (asked.entry.began, asked.manifest.name) if asked.instant is None else (asked.instant, "")
    return lambda top: Past(moment.znodes_at(store, settings, asked, top), asked.last, when, backup, asked.gap)


class Found(NamedTuple):
    """What `restore --path` is about to do."""

    path: str
    past: Past
    plan: Plan


def compare(living: Living, past: Callable[[str], Past], path: str, delete_newer: bool) -> Found:
    """Compare the znode `path` with what it was. `past` gives the former znodes from a path on. Changes nothing.

    Raises Refused if the znode did not exist then.
    """
    with living.open() as session:
        session.wait(session.client.sync_async("/"))  # this node's server may be behind
        top = next((above for above in sorted(difference.above([path])) if not exists(session, above)), path)
        now = subtree.read(session, path, PROTECTED)
    then = past(top)
    former = {name: znode for name, znode in then.tree.items() if is_part(name, path) and not is_below(name, PROTECTED)}
    if path not in former:
        later = f"It may have existed later, but {then.gap}. " if then.gap else ""
        moment = moment_of(then._replace(gap=""))
        raise Refused(f"{path} did not exist {moment}: nothing was done. {later}{history_of(path)} tells when it did")
    return Found(path, then, difference.plan(former, now, delete_newer))


def history_of(path: str) -> str:
    """The command that an operator can copy."""
    return f"zkboot history {shlex.quote(readable(path))}"


def exists(session: Session, path: str) -> bool:
    return session.wait(session.client.exists_async(path)) is not None


def is_part(name: str, path: str) -> bool:
    """Whether this is the znode `path`, or one below it or above it."""
    return name == path or is_below(name, [path]) or is_below(path, [name])


def is_below(name: str, tops: Iterable[str]) -> bool:
    """Whether this is one of the znodes `tops`, or below one of them."""
    return any(name == top or name.startswith(f"{top.rstrip('/')}/") for top in tops)


def write(living: Living, plan: Plan, tell: Callable[[str], None]) -> None:
    """Carry the plan out. If a client was faster, or a signal ends it, the message says what is done by then."""
    total, done = len(plan.changes), 0
    changed: list[Acls] = []
    try:
        with living.open() as session:
            try:
                for acls in plan.acls:  # first, so that nobody reads former data who might not read them then
                    subtree.set_acls(session, acls.path, acls.then, acls.version)
                    changed.append(acls)
                for part in difference.transactions(plan.changes, living.limit):
                    subtree.expect_same(session, part)
                    subtree.commit(session, part)
                    done += len(part)
                    if done < total:
                        tell(f"{done} of {total} znodes are written")
                for counter in plan.counters:
                    subtree.count_on(session, counter.path, counter.then - counter.now)
            except UnknownFact:
                raise
            except ZkbootError as error:  # the ensemble has refused a change
                if done:
                    raise type(error)(f"{error}; {left(done, total)}") from error
                take_back(session, changed)
                raise type(error)(f"{error}: nothing was done. Run the command again") from error
    except Ended as ended:
        raise Ended(ended.number, f"at least {left(done, total)}") from None
    except UnknownFact as error:
        raise UnknownFact(f"{error}; at least {left(done, total)}") from error


def take_back(session: Session, changed: Iterable[Acls]) -> None:
    """Give these znodes the ACLs again that they had, except where a client has changed them since."""
    for acls in changed:
        with suppress(Stale):
            subtree.set_acls(session, acls.path, acls.now, acls.version + 1)


def left(done: int, total: int) -> str:
    return f"{done} of {total} znodes are written. Run the command again: it goes on from there"


# --- output


def as_text(found: Found) -> str:
    """What will be done, as lists. Long ones are shortened."""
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
    return "\n".join([*lines, f"{counts}{later}"])


def as_json(found: Found) -> str:
    past, plan = found.past, found.plan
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
    """`as of 2026-11-22T07:16:02Z (transaction 0x500000a30)`"""
    when = f"backup {past.backup}" if past.backup else instant(past.instant)
    gap = f", because {past.gap}" if past.gap else ""
    return f"as of {when} (transaction 0x{past.last:x}){gap}"


def size(znode: Znode | None) -> str:
    return f"{len(znode.data) if znode else 0} bytes"
