"""Reads the rows with which `history` ends, and judges each row and its command by the true transactions."""

import re
from collections import Counter
from itertools import product, takewhile
from typing import NamedTuple

from tests.tools.lives.life import Answer, Life
from tests.tools.lives.oracle import require
from tests.tools.lives.tree import CREATES, DELETES, Op, State, Tree, Write, Znode, is_in_subtree, list_children

HEADING = "Who has changed what:"
ROW_PATTERN = re.compile(r"^(?P<words>\S.*)\n(?:  .*\n)*?  .*: zkboot (?P<command>restore .* --session .*)$", re.MULTILINE)
COMMAND_PATTERN = re.compile(
    r"restore --path '?(?P<path>[^ ']+)'? --before (?P<first>\w+)"
    r" --session (?P<ids>[^ :]+)(?::(?P<kind>\w+))? --until (?P<last>\w+)"
)
COUNT_PATTERN = re.compile(r"(deleted|overwrote|changed the ACLs of|created) (?:(\d+) znodes?|'?/)")
VERBS = {Op.DELETE: "deleted", Op.SET_DATA: "overwrote", Op.SET_ACL: "changed the ACLs of"}
OPS_BY_KIND = {"delete": Op.DELETE, "set": Op.SET_DATA, "setAcl": Op.SET_ACL}
FIELDS_BY_OP = {Op.SET_DATA: ("data",), Op.SET_ACL: ("acl",)}  # all other writes set both fields
FIELDS = ("data", "acl")
MISSING = "missing"  # the value of each field of a znode that does not exist


class Change(NamedTuple):
    state: State
    write: Write

    @property
    def found(self) -> Znode | None:
        """The znode before the transaction."""
        assert self.state.parent
        return self.state.parent.tree.get(self.write.path)

    @property
    def is_ephemeral(self) -> bool:
        if self.found:
            return self.found.kind == "ephemeral"
        return any(write.is_ephemeral and write.path == self.write.path for write in self.state.writes)

    def sets(self, path: str, field: str) -> bool:
        return self.write.path == path and field in FIELDS_BY_OP.get(self.write.op, FIELDS)


class Row(NamedTuple):
    words: str
    command: str
    path: str
    changes: list[Change]  # those that the command's flags select, oldest first
    last: State  # the transaction of `--until`


def _list_states(end: State, first_zxid: int) -> list[State]:
    return list(takewhile(lambda state: state.zxid >= first_zxid, end.ancestry()))[::-1]


def list_changes(end: State, first_zxid: int) -> list[Change]:
    """Return the changes of durable znodes from a transaction on, without zkboot's marks and its counting children."""
    states = _list_states(end, first_zxid)
    changes = (Change(state, write) for state in states for write in state.writes if "/zkboot" not in write.path)
    return [change for change in changes if not change.is_ephemeral]


def make_row(command: str, end: State, words: str = "") -> Row:
    """Return the row with the changes that a command selects in the past of `end`."""
    flags = COMMAND_PATTERN.match(command)
    require(flags, "useless advice", f"{command} lacks a flag")
    assert flags
    ranges = [[int(number, 16) for number in ids.split("-")] for ids in flags["ids"].split(",")]
    last = next(state for state in end.ancestry() if state.zxid <= int(flags["last"], 16))
    changes = [
        change
        for change in list_changes(last, int(flags["first"], 16))
        if any(ids[0] <= change.state.unsigned_session <= ids[-1] for ids in ranges)
        if is_in_subtree(change.write.path, flags["path"])
        if not flags["kind"] or (change.found and change.write.op is OPS_BY_KIND[flags["kind"]])
    ]
    require(changes and repr(changes[0].state) == flags["first"], "wrong row", f"{command} begins at no change of its own")
    return Row(words, command, flags["path"], changes, last)


def read_rows(life: Life, answer: Answer, end: State) -> list[Row]:
    """Return the rows that name sessions. Require that they say what their commands select, and that the last line is safe."""
    text = answer.text.partition(f"{HEADING}\n")[2]
    rows = [make_row(match["command"], end, match["words"]) for match in ROW_PATTERN.finditer(text)]
    require(len(rows) == text.count(" --session "), "wrong row", "a command belongs to no row")
    for row in rows:
        _judge_words(row)
    lines = text.splitlines()
    row_count = sum(not line.startswith((" ", "Choose the row")) for line in lines)
    if row_count > 1 or "by zkboot restore" in text:
        require("zkboot " not in lines[-1], "wrong row", "the last line is a command, although the operator has to choose")
    elif rows:
        life.counts["only rows"] += 1
        require(lines[-1].endswith(rows[0].command), "wrong row", "the command of the only row is not the last line")
    return rows


def _judge_words(row: Row) -> None:
    verbs: dict[str, str] = {}
    for change in row.changes:
        if verbs.get(change.write.path) != "created":
            verbs[change.write.path] = VERBS.get(change.write.op, "created") if change.found else "created"
    counts = {verb: int(number or 1) for verb, number in COUNT_PATTERN.findall(row.words)}
    require(counts == Counter(verbs.values()), "wrong row", f"{row.command} selects {verbs}")
    sessions = list(dict.fromkeys(change.state.unsigned_session for change in row.changes))
    more = re.search(r"and (\d+) more", row.words)
    is_true = f"session {sessions[0]:#x} " in row.words and len(sessions) == 1 + int(more[1] if more else 0)
    require(is_true, "wrong row", f"{row.command} selects the sessions {list(map(hex, sessions))}")
    is_restore = _is_restore(row.changes[0].state)
    require(is_restore == ("by zkboot restore" in row.words), "wrong row", f"{row.command} names the wrong writer")
    writes = {(change.state, change.write.path) for change in row.changes}
    require(is_restore or len(writes) == len(verbs), "wrong row", f"{row.command} goes back over two writes of a znode")


def _is_restore(state: State) -> bool:
    """Whether `restore --path` has made this transaction. In a life, nobody else writes between its mark and its end."""
    own = takewhile(lambda earlier: earlier.payload and earlier.session == state.session, state.ancestry())
    return any(write.path == "/zkboot/restoring" for earlier in own for write in earlier.writes)


def run_command(life: Life, row: Row, flags: str) -> Answer:
    """Type a row's command. Require that it takes back the row's changes and nothing else, or rightly refuses."""
    cluster = life.cluster
    start = cluster.state
    holdings = life.oracle.find_holdings(cluster.primary, cluster.id)
    answer = life.ask(f"{row.command} {flags}")
    if answer.result is None:
        life.counts["refused undos"] += 1
        needed = _list_states(row.last, row.changes[0].state.zxid)
        assert needed[0].parent
        is_possible = holdings.can_restore(needed[0].parent) and holdings.streamed >= set(needed) and row.last in start.ancestry()
        require(not is_possible or not cluster.primary.is_reachable, "needless refusal", "the bucket has all of the row")
        require(answer.error and answer.error.next_step, "useless advice", "the refusal names no next step")
        require(cluster.state is start, "wrong undo", "a refused command has written")
        return answer
    life.counts["commands of rows"] += 1
    require(row.last in start.ancestry(), "wrong undo", "the ensemble has never had the changes of the row")
    tree = _apply_plan(start.tree, answer) if "--dry-run" in flags else cluster.state.tree
    _judge_undo(life, row, answer, start, tree)
    return answer


def _apply_plan(tree: Tree, answer: Answer) -> Tree:
    plan = answer.result.plan
    planned = dict(tree)
    for path, past, _ in (*plan.creations, *plan.data_changes):
        planned[path] = planned.get(path, Znode(acl=past.acl))._replace(data=past.data_or_none)
    for acls in plan.acl_changes:
        planned[acls.path] = planned[acls.path]._replace(acl=acls.past)
    for deletion in plan.deletions:
        del planned[deletion.path]
    return planned


def _judge_undo(life: Life, row: Row, answer: Answer, start: State, tree: Tree) -> None:
    """Judge the `tree` into which the row's command has turned that of `start`."""
    (listed,) = answer.objects
    first_zxid = row.changes[0].state.zxid
    since = list_changes(start, first_zxid)
    # An ephemeral znode that has taken the path since is somebody's work too.
    taken = {write.path for state in _list_states(start, first_zxid) for write in state.writes if write.is_ephemeral}
    paths = {change.write.path for change in row.changes}
    deleted = {write.path for _, write in since if write.op in DELETES}
    parents = {path for path in deleted if any(is_in_subtree(below, path) and below != path for below in paths)}
    written = {*list_differences(tree, start.tree), *listed["change"], *listed["change_acls"], *listed["count_on"]}
    require(written <= paths | parents, "wrong undo", f"it writes {sorted(written - paths - parents)}")
    require(not (listed["conflicts"] and "is back" in answer.text), "silent conflict", "the last line says `is back`")
    for path, field in product(sorted(paths), FIELDS):
        own, later = _split_writes([change for change in since if change.sets(path, field)], row)
        now, result = _read(start.tree.get(path), field), _read(tree.get(path), field)
        returns_as_parent = path not in start.tree and list_children(tree, path)
        if not own:
            require(result == now or path in parents, "wrong undo", f"it writes the {field} of {path}")
        elif path in parents and not _is_work(own[0]):
            continue  # the row has created or deleted an empty parent, which may stand for an emptied container
        elif not own[0].found:
            may_write = "--delete-newer" in row.command or path in parents  # it may have replaced a container that it emptied
            require(result == now or may_write, "wrong undo", f"it writes the new {path}")
        elif result != _read(own[0].found, field):
            life.counts["conflicts"] += 1
            has_other_writer = path in taken or any(change.write.path == path and change not in own for change in since)
            require(has_other_writer and (result == now or returns_as_parent), "wrong undo", f"{path} has the wrong {field}")
            is_named = path in listed["conflicts"] and f"do not touch {path} " in answer.text
            require(is_named or returns_as_parent, "silent conflict", f"{path} does not get its {field} back")
        elif result != now and not returns_as_parent:
            is_unseen = listed["stream_warning"] and path not in start.tree
            is_as_left = _is_as_left(_read(own[-1].state.tree.get(path), field), now, later)
            require(is_as_left or is_unseen, "wrong undo", f"it overwrites later work in {path}")


def _split_writes(writes: list[Change], row: Row) -> tuple[list[Change], list[Change]]:
    """Return the row's last writes between which nobody else has worked, and the writes after them."""
    own: list[Change] = []
    later: list[Change] = []
    for change in writes:
        if change in row.changes:
            own = [change] if any(map(_is_work, later)) else [*own, change]
            later = []
        else:
            later.append(change)
    return own, later


def _is_as_left(left: object, now: object, later: list[Change]) -> bool:
    """Whether no client has worked on a znode since a row has left it, or a restore has taken that work back."""
    newest = list(takewhile(lambda change: not _is_restore(change.state), reversed(later)))
    # In the place of a deleted znode, a deletion counts only if nothing has followed it.
    has_work = any(_is_work(change) for change in newest if left != MISSING or change.write.op is not Op.DELETE)
    if has_work or (newest and newest[0].write.op is Op.DELETE):
        return False
    return len(newest) == len(later) or left in (now, MISSING)


def _is_work(change: Change) -> bool:
    """Whether a client has meant this change, unlike an empty parent and its expiry."""
    write = change.write
    if write.op is Op.DELETE:
        return change.found is None or bool(change.found.data)
    return not (write.op is Op.DELETE_CONTAINER or (write.op in CREATES and not write.data))


def _read(znode: Znode | None, field: str) -> object:
    return getattr(znode, field) if znode else MISSING


def list_differences(tree: Tree, other: Tree) -> list[str]:
    """Return the paths that only one tree has, or whose data or ACLs differ."""
    paths = sorted(tree.keys() | other.keys())
    return [path for path in paths if any(_read(tree.get(path), field) != _read(other.get(path), field) for field in FIELDS)]
