"""Types the command of a row, and judges by the true transactions what the undo writes and says."""

import re
from itertools import product, takewhile
from random import Random

from tests.tools.lives.life import Answer, Life
from tests.tools.lives.oracle import require
from tests.tools.lives.rows import FIELDS, FIELDS_BY_OP, Change, Row, is_restore, list_states
from tests.tools.lives.tree import CREATES, DELETES, Op, State, Tree, Znode, is_in_subtree, list_children

MISSING = "missing"  # the value of each field of a znode that does not exist
NOTHING_RESTORED = "nothing was restored"
DELETED_AND_UNTOUCHED = re.compile(r"^  delete (.+)\n(?:  .*\n)*  do not touch \1 \(", re.MULTILINE)
WIDER_COMMAND_PATTERN = re.compile("`zkboot (restore [^`]*)`")


def run_command(life: Life, row: Row, flags: str) -> Answer:
    """Type a row's command. Require that it takes back the row's changes and nothing else, or rightly refuses."""
    cluster = life.cluster
    start = cluster.state
    holdings = life.oracle.find_holdings(cluster.primary, cluster.id)
    answer = life.ask(f"{row.command} {flags}")
    if answer.result is None:
        life.counts["refused undos"] += 1
        needed = list_states(row.last, row.changes[0].state.zxid)
        assert needed[0].parent
        is_possible = holdings.can_restore(needed[0].parent) and holdings.streamed >= set(needed) and row.last in start.ancestry()
        require(not is_possible or not cluster.primary.is_reachable, "needless refusal", "the bucket has all of the row")
        require(answer.error and answer.error.next_step, "useless advice", "the refusal names no next step")
        require(cluster.state is start, "wrong undo", "a refused command has written")
        return answer
    life.counts["commands of rows"] += 1
    require(row.last in start.ancestry(), "wrong undo", "the ensemble has never had the changes of the row")
    if not cluster.racing_clients:  # otherwise the difference between the trees is not the undo's alone
        tree = _apply_plan(start.tree, answer) if "--dry-run" in flags else cluster.state.tree
        _judge_undo(life, row, answer, start, tree)
    return answer


def _apply_plan(tree: Tree, answer: Answer) -> Tree:
    plan = answer.result.plan
    planned = dict(tree)
    for path, past, _ in (*plan.creations, *plan.data_changes):
        planned[path] = planned.get(path, Znode(acl=past.acl, version=past.stat.version))._replace(data=past.data_or_none)
    for acls in plan.acl_changes:
        planned[acls.path] = planned[acls.path]._replace(acl=acls.past)
    for deletion in plan.deletions:
        del planned[deletion.path]
    return planned


def _judge_undo(life: Life, row: Row, answer: Answer, start: State, tree: Tree) -> None:
    """Judge the `tree` into which the row's command has turned that of `start`."""
    listed = answer.objects[0]
    first_zxid = row.changes[0].state.zxid
    since = _list_lasting_changes(start, first_zxid)
    # An ephemeral znode that has taken the path since is somebody's work too.
    taken = {write.path for state in list_states(start, first_zxid) for write in state.writes if write.is_ephemeral}
    paths = {change.write.path for change in row.changes if change in since}
    deleted = {write.path for _, write in since if write.op in DELETES}
    parents = {path for path in deleted if any(is_in_subtree(below, path) and below != path for below in paths)}
    written = {*list_differences(tree, start.tree), *listed["change"], *listed["change_acls"], *listed["count_on"]}
    require(written <= paths | parents, "wrong undo", f"it writes {sorted(written - paths - parents)}")
    is_whole = not (listed["conflicts"] or listed["keep"] or listed["missing_ephemerals"])
    require(is_whole or "is back" not in answer.text, "silent conflict", "the last lines say `is back`")
    require(not DELETED_AND_UNTOUCHED.search(answer.text), "wrong undo", "it deletes a znode that it says not to touch")
    has_failed = NOTHING_RESTORED in answer.text
    require(not has_failed or (listed["conflicts"] and not written), "wrong undo", f"it says `{NOTHING_RESTORED}`")
    for path, field in product(sorted(paths), FIELDS):
        own, later = _split_writes([change for change in since if change.sets(path, field)], row)
        now, result = _read(start.tree.get(path), field), _read(tree.get(path), field)
        returns_as_parent = path not in start.tree and list_children(tree, path)
        if not own:
            require(result == now or path in parents, "wrong undo", f"it writes the {field} of {path}")
        elif path in parents and not _is_work(own[0]):
            continue  # the row has created or deleted an empty parent, which may stand for an emptied container
        elif not own[0].found:
            # It may have replaced a container that it emptied. And a client's data in the new znode needs that znode's ACLs.
            may_write = "--delete-newer" in row.command or path in parents or (field == "acl" and now == MISSING)
            require(result == now or may_write, "wrong undo", f"it writes the new {path}")
            is_named = path in listed["keep"] or path in listed["conflicts"] or _was_undone(own[0], later, field)
            is_gone = result == MISSING or (own[-1].write.op is Op.DELETE and result == now)
            require(is_gone or is_named or path in parents, "silent conflict", f"the new {path} stays")
        elif path not in start.tree and (branch := _find_deleted_branch(own[-1], since, row, start.tree)):
            life.counts["deleted branches"] += 1
            is_unseen = listed["stream_warning"] and path in tree
            require(result == MISSING or is_unseen, "wrong undo", f"{path} comes back, although {branch} was deleted since")
            is_named = any(is_in_subtree(path, name) for name in listed["conflicts"]) or _was_undone(own[0], later, field)
            require(is_named or is_unseen, "silent conflict", f"{path} stays deleted")
        elif field == "acl" and result in _list_acls_of_emptied_container(own[0], since, row):
            continue  # without the row, the container would have stayed, and no client would have created a parent there
        elif result != _read(own[0].found, field):
            life.counts["conflicts"] += 1
            has_other_writer = path in taken or any(_is_other_work(change, path, own) for change in since)
            is_blocked = any(is_in_subtree(path, name) and start.tree[name].kind == "ephemeral" for name in start.tree)
            has_unseen_parent = listed["stream_warning"] and any(is_in_subtree(path, name) for name in parents - tree.keys())
            is_kept = (has_other_writer or is_blocked or has_unseen_parent) and (result == now or returns_as_parent)
            require(is_kept, "wrong undo", f"{path} has the wrong {field}")
            names = [name for name in listed["conflicts"] if name == path or (result == MISSING and is_in_subtree(path, name))]
            lines = [f"do not touch {name} " for name in names] + [f"what was below {name} " for name in names if name != path]
            is_named = any(line in answer.text for line in lines) or _was_undone(own[0], later, field)
            require(is_named or returns_as_parent, "silent conflict", f"{path} does not get its {field} back")
        elif result != now and not returns_as_parent:
            left = _read(own[-1].state.tree.get(path), field)
            is_unseen = listed["stream_warning"] and now in (MISSING, left)
            if field == "acl" and left == MISSING != now:  # a client's ACLs have ended with their znode
                later = list(takewhile(lambda change: change.write.op not in DELETES, reversed(later)))[::-1]
            require(_is_as_left(left, now, later) or is_unseen, "wrong undo", f"it overwrites later work in {path}")
            life.counts["ephemeral znodes set back"] += own[0].found.kind == "ephemeral"
            if field == "data" and now == MISSING:
                life.counts["versions brought back"] += bool(version := own[0].found.version)
                require(tree[path].version == version, "wrong version", f"{path} had the version {version}")


def _list_lasting_changes(end: State, first_zxid: int) -> list[Change]:
    """Return the changes of durable znodes, and all writes into the ephemeral znodes that still exist."""

    def lasts(change: Change) -> bool:
        found, now = change.found, end.tree.get(change.write.path)
        if found and found.kind == "ephemeral":
            return now is not None and now.czxid == found.czxid
        return not change.is_ephemeral and "/zkboot" not in change.write.path

    return list(filter(lasts, (Change(state, write) for state in list_states(end, first_zxid) for write in state.writes)))


def _list_acls_of_emptied_container(own: Change, since: list[Change], row: Row) -> list[object]:
    """Return the ACLs of the container that the row has emptied, if `own` has deleted a client's empty parent in its place."""
    path, earlier = own.write.path, since[: since.index(own)]
    writes = [change for change in earlier if change.sets(path, "acl")][-2:]
    if own.write.op is not Op.DELETE or len(writes) < 2 or writes[0].write.op is not Op.DELETE_CONTAINER or _is_work(writes[1]):
        return []
    has_emptied = any(c in row.changes and is_in_subtree(c.write.path, path) for c in earlier[: earlier.index(writes[0])])
    return [_read(writes[0].found, "acl")] if has_emptied else []


def _is_other_work(change: Change, path: str, own: list[Change]) -> bool:
    return change.write.path == path and change not in own and not _repeats_value(change)


def _find_deleted_branch(own: Change, since: list[Change], row: Row, tree: Tree) -> str:
    """Return a parent that another client has deleted after this change of the row; "" if there is none.

    The parent must be missing without the row, or a client must have put a znode with its own data in that place. An empty parent
    that a restore has filled is the former znode.
    """
    path, later = own.write.path, since[since.index(own) :]
    for parent in sorted({write.path for _, write in later if write.path != path and is_in_subtree(path, write.path)}):
        writes = [change for change in later if change.write.path == parent]
        start = max((index for index, change in enumerate(writes) if change.write.op in DELETES), default=len(writes))
        by_others = [change for change in writes[start:] if change not in row.changes and not is_restore(change.state)]
        if not by_others or by_others[0] is not writes[start] or writes[start].write.op is not Op.DELETE:
            continue
        has_own_data = any(write.data for _, write in by_others[1:] if write.op is not Op.SET_ACL)
        is_filled = any(is_restore(c.state) and c.write.data and c.found and not c.found.data for c in writes[start:])
        if _is_missing_without_row(parent, later[later.index(writes[start]) + 1 :], row, tree):
            return parent
        if tree[parent].data and has_own_data and not is_filled and writes[start + 1] in by_others:
            return parent
    return ""


def _is_missing_without_row(parent: str, since_deletion: list[Change], row: Row, tree: Tree) -> bool:
    """Whether only the row has written the znodes that exist in this branch."""
    rows_paths = {change.write.path for change in since_deletion if change in row.changes}
    rows_paths -= {change.write.path for change in since_deletion if change not in row.changes}
    return all(path in rows_paths for path in tree if is_in_subtree(path, parent))


def list_paths_below_replaced_parents(row: Row, end: State, created_in_race: set[str]) -> set[str]:
    """Return the row's znodes that stay deleted, because a client has put a new znode in the place of a parent.

    An empty znode that a client has created during an undo counts as missing, because the undo may have looked earlier.
    """
    since = _list_lasting_changes(end, row.changes[0].state.zxid)
    existing = {path for path, znode in end.tree.items() if znode.data or path not in created_in_race}
    missing = (change for change in row.changes if change.write.path not in existing and change in since)
    return {change.write.path for change in missing if _find_deleted_branch(change, since, row, end.tree) in end.tree}


def _was_undone(first: Change, later: list[Change], field: str) -> bool:
    """Whether a restore has already brought back what the row had found. What clients have written since is no conflict."""
    found = _read(first.found, field)
    return any(is_restore(state) and _read(state.tree.get(write.path), field) == found for state, write in later)


def try_wider_command(life: Life, answer: Answer, random: Random) -> None:
    """Require that the command in a conflict's line works, and leaves that znode to none of its own sessions.

    After a conflict about the ACLs, a later row of the same session may be a conflict about the data, and the other way round.
    """
    offers = [(path, text, match[1]) for path, text in _read_conflicts(answer) if (match := WIDER_COMMAND_PATTERN.search(text))]
    if offers and not answer.objects[0]["stream_warning"]:
        path, advice, command = random.choice(offers)
        life.counts["wider commands"] += 1
        wider = life.ask(f"{command} --dry-run")
        require(wider.result, "useless advice", f"{command} fails")
        facts, _, next_offer = dict(_read_conflicts(wider)).get(path, "").partition(";")
        is_blamed = any(session in command for session in re.findall("0x[0-9a-f]+", facts))
        has_later_row = _read_until(next_offer) > _read_until(command) and _name_change(facts) != _name_change(advice)
        require(not is_blamed or has_later_row, "useless advice", f"{command} does not settle {path}")


def _read_until(text: str) -> int:
    return int(match[1], 16) if (match := re.search(r"--until (\w+)", text)) else 0


def _name_change(advice: str) -> str:
    return advice.partition(" since")[0]


def _read_conflicts(answer: Answer) -> list[tuple[str, str]]:
    return list(answer.objects[0]["conflicts"].items())


def _split_writes(writes: list[Change], row: Row) -> tuple[list[Change], list[Change]]:
    """Return the row's last writes between which nobody else has worked, and the writes after them."""
    own: list[Change] = []
    later: list[Change] = []
    for change in writes:
        if change in row.changes:
            has_expired = own and own[-1].write.op is not Op.DELETE and change.write.op in CREATES
            # The row's own znode has come and gone, so even an empty znode in its place is another client's.
            finds_new_znode = own and not own[0].found and own[-1].write.op is Op.DELETE and later and change.found
            own = [change] if has_expired or finds_new_znode or any(map(_is_work, later)) else [*own, change]
            later = []
        else:
            later.append(change)
    return own, later


def _is_as_left(left: object, now: object, later: list[Change]) -> bool:
    """Whether no client has worked on a znode since a row has left it, or a restore has taken that work back."""
    newest = list(takewhile(lambda change: not is_restore(change.state), reversed(later)))
    # In the place of a deleted znode, a deletion counts only if nothing has followed it.
    has_work = any(_is_work(change) for change in newest if left != MISSING or change.write.op is not Op.DELETE)
    if has_work or (newest and newest[0].write.op is Op.DELETE):
        return False
    has_expired = any(write.op is Op.DELETE_CONTAINER for _, write in later)
    return len(newest) == len(later) or left in (now, MISSING) or has_expired


def _is_work(change: Change) -> bool:
    """Whether a client has meant this change, unlike an empty parent and its expiry."""
    write = change.write
    if write.op is Op.DELETE:
        return change.found is None or bool(change.found.data)
    return not (write.op is Op.DELETE_CONTAINER or (write.op in CREATES and not write.data) or _repeats_value(change))


def _repeats_value(change: Change) -> bool:
    fields = FIELDS_BY_OP.get(change.write.op, ())
    return any(_read(change.found, field) == getattr(change.write, field) for field in fields)


def _read(znode: Znode | None, field: str) -> object:
    return getattr(znode, field) if znode else MISSING


def list_differences(tree: Tree, other: Tree) -> list[str]:
    """Return the paths that only one tree has, or whose data or ACLs differ."""
    paths = sorted(tree.keys() | other.keys())
    return [path for path in paths if any(_read(tree.get(path), field) != _read(other.get(path), field) for field in FIELDS)]
