"""Finds what `restore --path` cannot bring back: an ephemeral znode, a znode's kind, and an ACL that the backup lacks."""

from collections.abc import Callable, Iterator
from contextlib import suppress
from typing import NamedTuple

from zkboot.backup.repository import BackupRepository
from zkboot.errors import DamagedData
from zkboot.history import past_znodes
from zkboot.history.session_selection import format_session_id
from zkboot.history.znode_paths import is_in_any_subtree
from zkboot.operator.preconditions import CommandRefused
from zkboot.stream.point_in_time import LATEST
from zkboot.subtree.diff import ZnodesByPath
from zkboot.subtree.stream_wait import list_until_uploaded
from zkboot.text import escape_unprintable
from zkboot.zookeeper.data.acl_repair import LOST_ACL_PLACEHOLDER
from zkboot.zookeeper.file_formats.transactions import TTL_OWNER_FLAG
from zkboot.zookeeper.file_formats.znode_tree import Znode

LOST_ACLS = ((), LOST_ACL_PLACEHOLDER)
# A function that takes a path and a zxid, and returns the bucket's newest state of that subtree, which should have that zxid.
NewestSubtreeReader = Callable[[str, int], ZnodesByPath]


class KindChange(NamedTuple):
    """A znode that was created again as another kind. `current` is None if the bucket does not show that creation."""

    path: str
    past: Znode
    current: Znode | None

    @property
    def may_expire(self) -> bool:
        """Whether the server will delete the znode by itself, under other conditions than before."""
        return self.current is not None and self.current.kind != "persistent"

    def describe(self) -> str:
        if self.current is None:
            return f"{self.path} (unknown now, because the bucket lacks its creation; {describe_kind(self.past)} then)"
        return f"{self.path} ({describe_kind(self.current)} now, {describe_kind(self.past)} then)"


class MissingEphemeral(NamedTuple):
    path: str
    session: str  # the owner at the restore point, such as 0x100002b3c4d0003


def find_missing_ephemerals(past: ZnodesByPath, current: ZnodesByPath) -> Iterator[MissingEphemeral]:
    """Yield the past ephemeral znodes that their sessions no longer have. Another session may have taken the path since."""
    for path in sorted(path for path, znode in past.items() if znode.kind == "ephemeral"):
        owner = past[path].stat.ephemeral_owner
        if path not in current or current[path].stat.ephemeral_owner != owner:
            yield MissingEphemeral(path, format_session_id(owner))


def describe_kind(znode: Znode) -> str:
    if znode.kind == "ttl":
        return f"a znode with a TTL of {znode.stat.ephemeral_owner - TTL_OWNER_FLAG:,} ms"
    return "a container" if znode.kind == "container" else znode.kind


def find_kind_changes(
    past: ZnodesByPath, current: ZnodesByPath, top: str, read_newest: NewestSubtreeReader
) -> Iterator[KindChange]:
    """Yield the live znodes whose kind has changed, or may have. A server hides the kind, but the bucket has it."""
    recreated = {
        path: znode.stat.czxid
        for path, znode in current.items()
        if path in past and past[path].kind != "ephemeral" and past[path].stat.czxid != znode.stat.czxid
        if is_in_any_subtree(path, [top])
    }
    newest = read_newest(top, max(recreated.values())) if recreated else {}
    for path, czxid in sorted(recreated.items()):
        if path not in newest or newest[path].stat.czxid != czxid:
            yield KindChange(path, past[path], None)
        elif newest[path].stat.ephemeral_owner != past[path].stat.ephemeral_owner:
            yield KindChange(path, past[path], newest[path])


def read_newest_subtree(repository: BackupRepository, cluster_id: str, top: str, awaited_zxid: int) -> ZnodesByPath:
    """Return the bucket's newest state of a subtree, after a short wait for a transaction; {} if that state is damaged."""
    with suppress(DamagedData):
        for chain in list_until_uploaded(repository, cluster_id, LATEST, awaited_zxid):
            if chain.last_zxid >= awaited_zxid:
                break
        return past_znodes.read_znodes_at(repository, chain, top)
    return {}


def find_untrusted_acls(past: ZnodesByPath, current: ZnodesByPath) -> tuple[str, ...]:
    """Return the live znodes that must keep their ACLs, because the backup's ACLs are lost or may be wrong.

    Raises CommandRefused if a znode would have to be created with a lost ACL.
    """
    durable = {path: znode for path, znode in past.items() if znode.kind != "ephemeral"}
    if missing := sorted(path for path, znode in durable.items() if znode.acl in LOST_ACLS and path not in current):
        others = f" and of {len(missing) - 1:,} more" if len(missing) > 1 else ""
        raise CommandRefused(
            f"the backup has lost the ACLs of {escape_unprintable(missing[0])}{others}: nothing was done",
            "choose a restore point before that backup, or create each such znode with its right ACLs and run the command again"
            " (docs/damaged-acls.md)",
        )
    return tuple(sorted(path for path in durable.keys() & current.keys() if _is_acl_untrusted(past[path], current[path])))


def _is_acl_untrusted(past: Znode, current: Znode) -> bool:
    if past.acl in LOST_ACLS:
        return True
    # If the ACLs differ although nobody has set them, one side has the ACLs of another znode. Nothing tells which side.
    was_never_set = (past.stat.czxid, past.stat.aversion) == (current.stat.czxid, current.stat.aversion)
    return was_never_set and current.acl not in LOST_ACLS and set(past.acl) != set(current.acl)
