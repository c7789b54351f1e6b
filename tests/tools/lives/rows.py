"""Reads the rows with which `history` ends, and judges each row and what its commands select by the true transactions."""

import re
from collections import Counter
from collections.abc import Sequence
from itertools import pairwise, takewhile
from typing import NamedTuple

from tests.tools.lives.life import Answer, Life
from tests.tools.lives.oracle import require
from tests.tools.lives.tree import CREATES, Op, State, Write, Znode, is_in_subtree
from zkboot.text import format_time_with_ms

HEADING = "Who has changed what:"
ROW_PATTERN = re.compile(r"^(?P<words>\S.*)\n(?P<lines>(?:  .*\n)+)", re.MULTILINE)
OFFER_PATTERN = re.compile(r"  (?P<offer>.*): zkboot (?P<command>restore .* --session .*)")
COMMAND_PATTERN = re.compile(
    r"restore --path '?(?P<path>[^ ']+)'? --before (?P<first>\w+)"
    r" --session (?P<ids>[^ :]+)(?::(?P<kind>\w+))? --until (?P<last>\w+)"
)
COUNT_PATTERN = re.compile(
    r"(created and then deleted|deleted and recreated|deleted|overwrote|changed the ACLs of|created) (?:(\d+) znodes?|'?/)"
)
VERBS = {Op.DELETE: "deleted", Op.SET_DATA: "overwrote", Op.SET_ACL: "changed the ACLs of"}
TRANSIENT = "created and then deleted"
MAX_PAUSE_MS = 60_000
OPS_BY_KIND = {"delete": Op.DELETE, "set": Op.SET_DATA, "setAcl": Op.SET_ACL}
FIELDS_BY_OP = {Op.SET_DATA: ("data",), Op.SET_ACL: ("acl",)}  # all other writes set both fields
FIELDS = ("data", "acl")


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


def list_states(end: State, first_zxid: int) -> list[State]:
    return list(takewhile(lambda state: state.zxid >= first_zxid, end.ancestry()))[::-1]


def list_changes(end: State, first_zxid: int) -> list[Change]:
    """Return the changes from a transaction on, without the lives of ephemeral znodes, zkboot's marks and counting children."""
    states = list_states(end, first_zxid)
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
        last_deletion = max((index for index, change in enumerate(own) if change.write.op is Op.DELETE), default=len(own))
        if own[0].write.op in CREATES:
            effects[TRANSIENT if own[-1].write.op is Op.DELETE else "created"] += 1
        elif own[-1].write.op is Op.DELETE:
            effects["deleted"] += 1
        elif last_deletion < len(own) and own[last_deletion + 1].write.op in CREATES:
            effects["deleted and recreated"] += 1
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
    by_restore = is_restore(row.changes[0].state)
    require(by_restore == ("by zkboot restore" in row.words), "wrong row", f"{row.command} names the wrong writer")
    pauses = (abs(later.state.time_ms - earlier.state.time_ms) for earlier, later in pairwise(row.changes))
    require(by_restore or max(pauses, default=0) <= MAX_PAUSE_MS, "wrong row", f"{row.command} goes back over a pause")


def _judge_offer(row: Row) -> None:
    """Require that a command deletes what it selects of creations, and that the words before it say so."""
    effects = count_effects(row.changes)
    deletes = "--delete-newer" in row.command
    require(deletes == bool(effects["created"]), "wrong row", f"{row.command} selects {effects}")
    if is_restore(row.changes[0].state):
        return
    only_deletes = effects.keys() <= {"created", TRANSIENT}
    is_said = (deletes, only_deletes) == ("delete" in row.offer, "this deletes it" in row.offer)
    require(is_said, "wrong row", f"`{row.offer}` stands before {effects}")
    if extent := re.search(r"\((\d+) znodes?, from (\S+) on\)", row.offer):
        true = effects.total(), format_time_with_ms(row.changes[0].state.time_ms / 1000)
        require((int(extent[1]), extent[2]) == true, "wrong row", f"{row.command} selects {true}")


def _judge_parts(commands: Sequence[Row]) -> None:
    """Require that a row's last command begins with no creation, and goes back over no former version of a znode."""
    whole, last = commands[0], commands[-1]
    if len(commands) > 1:
        is_end = len(last.changes) < len(whole.changes) and whole.changes[-len(last.changes) :] == last.changes
        require(is_end and last.is_last_part, "wrong row", f"{last.command} is not the end of its row")
        require(all(" from " in row.offer for row in commands), "wrong row", f"{last.command} does not say from when")
    if is_restore(whole.changes[0].state):
        return
    overwrites = [change for change in last.changes if change.found and change.write.op not in CREATES]
    require(not overwrites or overwrites[0].state is last.changes[0].state, "wrong row", f"{last.command} begins with creations")
    first_states = {change.write.path: change.state for change in reversed(last.changes)}
    is_single = all(state is first_states[write.path] for state, write in overwrites)
    require(is_single, "wrong row", f"{last.command} goes back over two writes of a znode")


def is_restore(state: State) -> bool:
    """Whether `restore --path` has made this transaction."""
    own = takewhile(lambda earlier: state.session in earlier.sessions, state.ancestry())
    marks = (earlier for earlier in own if earlier.writes and earlier.writes[0].path == "/zkboot/restoring")
    return any(mark.session == state.session for mark in marks)
