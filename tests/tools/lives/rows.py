"""Reads the rows with which `history` ends, and judges each row and its command by the true transactions."""

import re
from collections import Counter
from collections.abc import Sequence
from itertools import pairwise, product, takewhile
from typing import NamedTuple

from tests.tools.lives.life import Answer, Life
from tests.tools.lives.oracle import require
from tests.tools.lives.tree import CREATES, DELETES, Op, State, Tree, Write, Znode, is_in_subtree, list_children
from zkboot.text import format_time_with_ms

HEADING = "Who has changed what:"
ROW_PATTERN = re.compile(r"^(?P<words>\S.*)\n(?P<lines>(?:  .*\n)+)", re.MULTILINE)
OFFER_PATTERN = re.compile(r"  (?P<offer>.*): zkboot (?P<command>restore .* --session .*)")
COMMAND_PATTERN = re.compile(
    r"restore --path '?(?P<path>[^ ']+)'? --before (?P<first>\w+)"
    r" --session (?P<ids>[^ :]+)(?::(?P<kind>\w+))? --until (?P<last>\w+)"
)
COUNT_PATTERN = re.compile(r"(created and then deleted|deleted|overwrote|changed the ACLs of|created) (?:(\d+) znodes?|'?/)")
VERBS = {Op.DELETE: "deleted", Op.SET_DATA: "overwrote", Op.SET_ACL: "changed the ACLs of"}
TRANSIENT = "created and then deleted"
MAX_PAUSE_MS = 60_000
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
        """Whether it belongs to the life of an ephemeral znode, unlike another session's write into that znode."""
        if self.found and self.found.kind == "ephemeral":
            return self.write.op not in FIELDS_BY_OP or self.found.owner == self.state.session
        return any(write.is_ephemeral and write.path == self.write.path for write in self.state.writes)

    def sets(self, path: str, field: str) -> bool:
        return self.write.path == path and field in FIELDS_BY_OP.get(self.write.op, FIELDS)


class Row(NamedTuple):
    """One command of a row."""

    words: str
    command: str
    path: str
    changes: list[Change]  # those that the command's flags select, oldest first
    last: State  # the transaction of `--until`
    offer: str = ""  # the words before the command

    @property
    def is_last_part(self) -> bool:
        return "only its last part" in self.offer


def _list_states(end: State, first_zxid: int) -> list[State]:
    return list(takewhile(lambda state: state.zxid >= first_zxid, end.ancestry()))[::-1]


def list_changes(end: State, first_zxid: int) -> list[Change]:
    """Return the changes from a transaction on, without the lives of ephemeral znodes, zkboot's marks and counting children."""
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
    """Return the commands that name sessions. Require that they select what their rows say, and that the last line is safe."""
    text = answer.text.partition(f"{HEADING}\n")[2]
    rows: list[Row] = []
    offered: list[Row] = []  # the commands of the choices
    choices: list[bool] = []  # for each row, whether it has done more than create
    for words, lines in ROW_PATTERN.findall(text):
        own = [make_row(command, end, words)._replace(offer=offer) for offer, command in OFFER_PATTERN.findall(lines)]
        for row in own:
            _judge_offer(row)
            if not row.is_last_part:
                _judge_words(row)
        is_complete = "No readable backup" not in lines
        if own and is_complete:
            _judge_parts(own)
        only_creates = set(_read_counts(words)) <= {"created", TRANSIENT} and "by zkboot" not in words
        choices.append(not only_creates or "last part" in lines)
        life.counts["rows of creations"] += not choices[-1]
        life.counts["last parts"] += len(own) > 1
        rows += own
        offered += own * choices[-1]
    require(len(rows) == text.count(" --session "), "wrong row", "a command belongs to no row")
    require(choices == sorted(choices), "wrong row", "a row of creations does not stand first")
    last_line = text.rstrip().rpartition("\n")[2]
    if sum(choices) != 1 or len(offered) > 1 or "by zkboot restore" in text:
        require("zkboot " not in last_line, "wrong row", "the last line is a command, although the operator has to choose")
    elif offered and "No readable backup" not in text:
        life.counts["only rows"] += 1
        require(last_line.endswith(offered[0].command), "wrong row", "the command of the only row is not the last line")
    require("this deletes it" not in last_line, "wrong row", "the last line only deletes")
    return rows


def _read_counts(words: str) -> dict[str, int]:
    return {verb: int(number or 1) for verb, number in COUNT_PATTERN.findall(words)}


def count_effects(changes: Sequence[Change]) -> Counter[str]:
    """Count the znodes by what these changes amount to."""
    effects = Counter[str]()
    for path in {change.write.path for change in changes}:
        own = [change for change in changes if change.write.path == path]
        ops = {change.write.op for change in own}
        if own[0].write.op in CREATES:
            effects[TRANSIENT if own[-1].write.op is Op.DELETE else "created"] += 1
        elif own[-1].write.op is Op.DELETE:
            effects["deleted"] += 1
        else:
            effects[VERBS[Op.SET_ACL if ops == {Op.SET_ACL} else Op.SET_DATA]] += 1
    return effects


def _judge_words(row: Row) -> None:
    effects = count_effects(row.changes)
    require(_read_counts(row.words) == effects, "wrong row", f"{row.command} selects {effects}")
    sessions = list(dict.fromkeys(change.state.unsigned_session for change in row.changes))
    more = re.search(r"and (\d+) more", row.words)
    is_true = f"session {sessions[0]:#x} " in row.words and len(sessions) == 1 + int(more[1] if more else 0)
    require(is_true, "wrong row", f"{row.command} selects the sessions {list(map(hex, sessions))}")
    is_restore = _is_restore(row.changes[0].state)
    require(is_restore == ("by zkboot restore" in row.words), "wrong row", f"{row.command} names the wrong writer")
    pauses = (abs(later.state.time_ms - earlier.state.time_ms) for earlier, later in pairwise(row.changes))
    require(is_restore or max(pauses, default=0) <= MAX_PAUSE_MS, "wrong row", f"{row.command} goes back over a pause")


def _judge_offer(row: Row) -> None:
    """Require that a command deletes what it selects of creations, and that the words before it say so."""
    effects = count_effects(row.changes)
    deletes = "--delete-newer" in row.command
    require(deletes == bool(effects["created"]), "wrong row", f"{row.command} selects {effects}")
    if _is_restore(row.changes[0].state):
        return
    only_deletes = effects.keys() <= {"created", TRANSIENT}
    is_said = (deletes, only_deletes) == ("delete" in row.offer, "this deletes it" in row.offer)
    require(is_said, "wrong row", f"`{row.offer}` stands before {effects}")
    if extent := re.search(r"\((\d+) znodes?, from (\S+) on\)", row.offer):
        true = effects.total() - effects[TRANSIENT], format_time_with_ms(row.changes[0].state.time_ms / 1000)
        require((int(extent[1]), extent[2]) == true, "wrong row", f"{row.command} selects {true}")


def _judge_parts(commands: Sequence[Row]) -> None:
    """Require that a row's last command begins with no creation, and goes back over no former version of a znode."""
    whole, last = commands[0], commands[-1]
    if len(commands) > 1:
        is_end = len(last.changes) < len(whole.changes) and whole.changes[-len(last.changes) :] == last.changes
        require(is_end and last.is_last_part, "wrong row", f"{last.command} is not the end of its row")
        require(all(" from " in row.offer for row in commands), "wrong row", f"{last.command} does not say from when")
    if _is_restore(whole.changes[0].state):
        return
    overwrites = [change for change in last.changes if change.found and change.write.op not in CREATES]
    require(not overwrites or overwrites[0].state is last.changes[0].state, "wrong row", f"{last.command} begins with creations")
    first_states = {change.write.path: change.state for change in reversed(last.changes)}
    is_single = all(state is first_states[write.path] for state, write in overwrites)
    require(is_single, "wrong row", f"{last.command} goes back over two writes of a znode")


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
    since = [change for change in list_changes(start, first_zxid) if not (change.found and change.found.kind == "ephemeral")]
    # An ephemeral znode that has taken the path since is somebody's work too.
    taken = {write.path for state in _list_states(start, first_zxid) for write in state.writes if write.is_ephemeral}
    paths = {change.write.path for change in row.changes if change in since}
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
