"""A script damages the children of a znode, right after good work. The operator then runs the last line of `history`."""

import re
from collections.abc import Iterator
from random import Random

from tests.tools.lives import judge, questions
from tests.tools.lives.clients import close_session, delete_recursively
from tests.tools.lives.life import Life
from tests.tools.lives.oracle import require
from tests.tools.lives.stores import HOUR, MINUTE
from tests.tools.lives.tree import OPEN_ACL, Op, Request, State, Tree, Write, is_in_subtree

PARENT = "/topics"
CHILDREN = [f"{PARENT}/t{number}" for number in range(5)]
BYSTANDER = f"{PARENT}/idle"  # no mistake touches it
LAST_LINE_PATTERN = re.compile(r"To bring (?P<claim>.*): zkboot restore --path (?P<path>\S+) --before (?P<zxid>\w+)")


def undo_by_last_line(life: Life, random: Random) -> None:
    cluster = life.cluster
    if not cluster.primary.is_reachable or life.type("backup").error:
        return
    op = random.choice((Op.DELETE, Op.SET_DATA, Op.SET_ACL))
    is_loop = random.random() < 0.5
    victims = CHILDREN[: random.choice((1, 2, 3, 4, 5, 5))]  # with fewer than all, the script is broken off
    creator = _do_good_work(life, random, op)
    session = creator if not is_loop and random.random() < 0.5 else None
    if session:
        cluster.serve(random, [Request(session, Op.CREATE, [Write(Op.CREATE, f"{PARENT}/n{cluster.state.zxid:x}")])])
    before = cluster.state
    pause = random.choice((0, 2, 2, MINUTE))
    closes = random.random() < 0.5  # `zkCli.sh` leaves its session to expire
    for step in [[victim] for victim in victims] if is_loop else [victims]:
        own = session or _open_session(life, random)
        for victim in step:
            before_last = cluster.state
            cluster.serve(random, list(_draw_changes(random, cluster.state, own, op, victim)))
            life.clock.sleep(pause)
        if closes:
            cluster.serve(random, [close_session(cluster.state, own)])
    life.tell(f"{'a loop' if is_loop else 'a session'} has done {op.name} to {victims} after {before}, with pauses of {pause} s")
    cluster.ship()
    is_clear = len(victims) == 1 or (pause < MINUTE and (len(victims) > 2 or not is_loop))
    _run_last_line(life, random, before, None if is_clear else before_last)
    life.clock.sleep(HOUR)


def _open_session(life: Life, random: Random) -> int:
    session = 2 << 56 | random.getrandbits(40)
    life.cluster.serve(random, [Request(session, Op.CREATE_SESSION)])
    return session


def _do_good_work(life: Life, random: Random, op: Op) -> int:
    """Create the children anew, and let two applications write. Returns the session that has created the children."""
    cluster = life.cluster
    creator, application = _open_session(life, random), _open_session(life, random)
    cluster.serve(random, delete_recursively(cluster.state, creator, PARENT))
    life.clock.sleep(HOUR)
    paths = [PARENT, BYSTANDER, *CHILDREN, *(f"{child}/leaf" for child in CHILDREN if random.random() < 0.3)]
    cluster.serve(random, [Request(creator, Op.CREATE, [Write(Op.CREATE, path, random.randbytes(4))]) for path in paths])
    for path in random.sample(CHILDREN, random.choice((0, 2, 5))):
        cluster.serve(random, list(_draw_changes(random, cluster.state, creator, Op.SET_DATA, path)))
    if random.random() < 0.7:  # only the age of its session tells this write from a step of a loop
        cluster.serve(random, list(_draw_changes(random, cluster.state, application, op, BYSTANDER)))
    return creator


def _draw_changes(random: Random, state: State, session: int, op: Op, path: str) -> Iterator[Request]:
    if op is Op.DELETE:
        yield from delete_recursively(state, session, path)
    else:
        acl = (*OPEN_ACL, (1, "digest", f"user{random.getrandbits(32)}:hash"))
        yield Request(session, op, [Write(op, path, random.randbytes(8), acl)])


def _run_last_line(life: Life, random: Random, before: State, before_last: State | None) -> None:
    """Require the tree `before` the mistake. Only if the beginning is unclear, the tree `before_last` command will do."""
    cluster = life.cluster
    answer = life.ask(f"history {PARENT} --below{random.choice(('', ' --since 30m'))}")
    latest = judge.ask_for_latest(cluster, cluster.primary)
    if answer.error or not latest.holdings.can_restore(before) or not latest.holdings.can_restore(cluster.state):
        return  # other questions judge what damage and gaps allow
    line = LAST_LINE_PATTERN.fullmatch(answer.text.splitlines()[-1])
    require(line, "wrong undo", "the last line has no restore")
    assert line
    path, zxid = line["path"], int(line["zxid"], 16)
    point = next(state for state in cluster.state.ancestry() if state.zxid < zxid)
    questions.plan_path_restore_at(life, latest._replace(expected=point, point=line["zxid"]), path)
    restored = cluster.state.tree | {name: znode for name, znode in point.tree.items() if is_in_subtree(name, path)}
    if before_last and "only that one znode" in line["claim"]:
        life.counts["doubtful mistakes"] += 1
        require(f"--path {PARENT} --before ZXID" in answer.text, "wrong undo", "no line says how to restore the parent")
        before = before_last
    else:
        life.counts["undone mistakes"] += 1
    require(not _list_differences(restored, before.tree), "wrong undo", f"the tree differs from that of {before}")
    if number := re.search(r"\d+", line["claim"]):
        damaged = _list_differences(cluster.state.tree, before.tree)
        require(int(number[0]) == len(damaged), "wrong undo", f"the mistake has touched {damaged}")


def _list_differences(tree: Tree, other: Tree) -> list[str]:
    """Return the paths that only one tree has, or whose data or ACLs differ."""
    one, two = ({path: (znode.data, znode.acl) for path, znode in each.items()} for each in (tree, other))
    return sorted(path for path in one.keys() | two.keys() if one.get(path) != two.get(path))
