"""A person damages znodes while applications work beside them. The operator then runs that person's rows of `history`."""

import re
from collections import Counter
from collections.abc import Sequence
from itertools import pairwise, permutations, product, starmap
from random import Random

from tests.lab.stream import STREAMS_PREFIX
from tests.tools.lives import judge, questions, rows, undos
from tests.tools.lives.applications import LOCKS, PARENT, QUEUE, TENANTS, Applications, draw_write
from tests.tools.lives.clients import close_session, delete_recursively
from tests.tools.lives.cluster import CLUSTER_NAME
from tests.tools.lives.life import Answer, Life
from tests.tools.lives.oracle import require
from tests.tools.lives.rows import Change, Row
from tests.tools.lives.stores import HOUR, MINUTE
from tests.tools.lives.tree import DELETES, Op, Request, State, Tree, Write, is_in_subtree, list_children, parent_of

CONFIRM = f"--confirm {CLUSTER_NAME}"
SERVER_IDS = (1, 2, 200)  # the sessions of server 200 have negative ids in the logs
EXPIRY_SECONDS = 30
MAX_LOOP_PAUSE_SECONDS = 10
MIN_LOOP_STEPS = 3
OPS_OF_MISTAKES = (*[[Op.DELETE]] * 3, [Op.SET_DATA], [Op.SET_ACL], list(rows.VERBS), [Op.SET_DATA, Op.CREATE])
FINISH_PATTERN = re.compile("To finish the undo, run `zkboot (.*)`")
UNKNOWN_WRITER = "a client that the stream does not show yet"
UNDO_PATTERN = re.compile("(?:To put the mistake back|To take this restore back): `zkboot (.*)`")


class Mistake:
    """One person's wrong commands. Each attempt is one session, or a shell loop with a session for each step."""

    def __init__(self, life: Life, random: Random, applications: Applications) -> None:
        self._life = life
        self._cluster = life.cluster
        self._random = random
        self._applications = applications
        self._expiries: dict[int, float] = {}  # by session
        self._folder = random.choice((TENANTS, TENANTS, TENANTS, PARENT, PARENT, QUEUE, LOCKS))
        self._ops = random.choice(OPS_OF_MISTAKES)
        self._uses_multis = random.random() < 0.3
        self._closes = random.random() < 0.5  # `zkCli.sh` leaves its session to expire
        self._seed_of_values = random.choice((None, random.random()))  # a second attempt may write the same values
        self.attempts: list[list[Change]] = []

    def attempt(self) -> None:
        random, cluster = self._random, self._cluster
        is_loop, pause = random.random() < 0.5, random.choice((0, 0, 2, 2, 2, 90))
        servers = random.sample(SERVER_IDS, random.choice((1, 3)))
        steps = self._draw_steps()
        interruption = random.choice((None, None, None, self._elect_leader, self._make_backup))
        session = cluster.open_session(servers[0])
        if steps and not self.attempts and random.random() < 0.4:
            self._write_rightly(session, *steps[0])
            if is_loop and len(self._ops) > 1:  # that write may look like a step of the loop's overwrites
                self._applications.job_sessions.add(session)
        wrong: list[State] = []
        first_zxid = cluster.state.zxid + 1
        for number, (op, victim) in enumerate(steps):
            if is_loop:
                self._leave(session)
                session = cluster.open_session(random.choice(servers))
            wrong += self._damage(session, op, victim)
            self.wait(pause)
            if interruption and number == len(steps) // 2:
                interruption()
        self._leave(session)
        if changes := [change for change in rows.list_changes(cluster.state, first_zxid) if change.state in wrong]:
            self.attempts.append(changes)
        self._life.tell(f"{'a loop' if is_loop else 'a session'} has made the wrong transactions {wrong}")

    def wait(self, seconds: float) -> None:
        """Let the time pass, in which the applications work and the abandoned sessions expire."""
        cluster = self._cluster
        self._applications.work(self._random.choice((0, 1, 1, 2)))
        end = cluster.clock.time + seconds
        for session, expiry in list(self._expiries.items()):
            if expiry <= end:
                cluster.clock.sleep(max(expiry - cluster.clock.time, 0))
                cluster.commit(close_session(cluster.state, session))
                del self._expiries[session]
        cluster.clock.sleep(max(end - cluster.clock.time, 0))

    def _draw_steps(self) -> list[tuple[Op, str]]:
        random, tree = self._random, self._cluster.state.tree
        victims = sorted(list_children(tree, self._folder))
        if self._ops == [Op.DELETE] and random.random() < 0.3:  # a script deletes each znode by itself
            victims = sorted((path for path in tree if is_in_subtree(path, self._folder)), reverse=True)
        elif random.random() < 0.5:
            victims.append(self._folder)
        if victims and random.random() < 0.3:  # it is broken off
            victims = victims[: random.randint(1, len(victims))]
        return [(random.choice(self._ops), victim) for victim in victims]

    def _write_rightly(self, session: int, op: Op, victim: str) -> None:
        """Make a right write of the znode that the first wrong write will hit."""
        tree = self._cluster.state.tree
        hits_other_znode = op is Op.CREATE or (op is Op.DELETE and list_children(tree, victim))
        if victim in tree and tree[victim].kind != "ephemeral" and not hits_other_znode:
            self._applications.commit(session, draw_write(self._random, op if op is Op.SET_ACL else Op.SET_DATA, victim))
            self._life.counts["right writes before wrong ones"] += 1

    def _damage(self, session: int, op: Op, victim: str) -> list[State]:
        """Do one step, and return its transactions. A deletion is recursive, and skips what has got a new child meanwhile."""
        cluster = self._cluster
        values = Random(f"{self._seed_of_values} {victim}") if self._seed_of_values else self._random
        writes = [draw_write(values, op, victim)] if victim in cluster.state.tree else []
        if op is Op.DELETE:
            writes = [request.writes[0] for request in delete_recursively(cluster.state, session, victim)]
        elif writes and op is Op.CREATE and cluster.state.tree[victim].kind == "ephemeral":
            return []
        elif writes and op is Op.CREATE:  # an upload has a new file, which some clients create empty and then write
            new = draw_write(self._random, op, f"{victim}/file{cluster.state.zxid:x}")
            writes = self._random.choice(([new], [Write(op, new.path), new._replace(op=Op.SET_DATA)]))
        if writes and self._uses_multis and op is not Op.SET_ACL:
            cluster.commit(Request(session, Op.MULTI, writes))
            return [cluster.state]
        states = []
        for write in writes:
            if states:
                self._applications.work(self._random.choice((0, 0, 1)))
            if _is_possible(cluster.state.tree, write):
                cluster.clock.sleep(0.01)
                cluster.commit(Request(session, write.op, [write]))
                states.append(cluster.state)
        return states

    def _leave(self, session: int) -> None:
        if self._closes:
            self._cluster.commit(close_session(self._cluster.state, session))
        else:
            self._expiries[session] = self._cluster.clock.time + EXPIRY_SECONDS

    def _elect_leader(self) -> None:
        cluster = self._cluster
        cluster.members.append(cluster.members.pop(0))
        cluster.members[-1].restart()
        cluster.epoch += 1
        self._life.tell(f"an election after {cluster.state}")

    def _make_backup(self) -> None:
        self._life.type("backup")


def _is_possible(tree: Tree, write: Write) -> bool:
    if write.op is Op.CREATE:
        return parent_of(write.path) in tree
    return write.path in tree and not (write.op is Op.DELETE and list_children(tree, write.path))


def undo_by_rows(life: Life, random: Random) -> None:
    cluster = life.cluster
    if not cluster.primary.is_reachable or life.type("backup").error:
        return
    cleaner = cluster.open_session(1)
    cluster.serve(random, delete_recursively(cluster.state, cleaner, PARENT))
    applications = Applications(cluster, random)
    applications.install()
    life.clock.sleep(HOUR)
    start = cluster.state
    applications.work(random.randrange(4))
    mistake = Mistake(life, random, applications)
    for _ in range(random.choice((1, 1, 2))):
        mistake.attempt()
        mistake.wait(random.choice((15, 3 * MINUTE)))
    applications.work(random.randrange(4))
    mistake.wait(3 * MINUTE)  # only now does the stream show which sessions were no steps of a loop
    cluster.probe_health()
    cluster.ship()
    _tell_changes(life, start)
    answer = life.ask(f"history {PARENT} --below{random.choice(('', ' --since 50m', ' --since 50m'))}")
    holdings = judge.ask_for_latest(cluster, cluster.primary).holdings
    # Other questions judge what damage and gaps allow.
    if mistake.attempts and not answer.error and holdings.can_restore(start) and holdings.can_restore(cluster.state):
        chosen = _choose_rows(life, answer, mistake.attempts, applications)
        if random.random() < 0.1:
            _run_beside_gap(life, random, random.choice(chosen))
        elif random.random() < 0.4:
            _run_rows_in_a_race(life, random, chosen, applications)
        else:
            _run_rows(life, random, chosen, applications)
    applications.stop()
    life.clock.sleep(HOUR)


def _choose_rows(life: Life, answer: Answer, attempts: Sequence[list[Change]], applications: Applications) -> list[Row]:
    """Return the mistake's rows, oldest first. If `history` need not have exact rows, the operator types the commands."""
    end = life.cluster.state
    wrong = [change for attempt in attempts for change in attempt]
    printed = rows.read_rows(life, answer, end)
    whole = [change for row in printed if not row.is_last_part for change in set(row.changes)]  # versions repeat a write
    require(len(set(whole)) == len(whole), "wrong row", "two rows have the same change")
    hidden = set(wrong).difference(*(row.changes for row in printed))
    require(not hidden or rows.TRANSIENT in answer.text, "wrong row", "no row has the whole mistake")
    chosen = _choose_commands([row for row in printed if any(change in wrong for change in row.changes)], wrong)
    selected = [change for row in chosen for change in row.changes]
    for row in chosen:
        if good := [change for change in row.changes if change not in wrong]:
            is_guess = all(state.session in applications.job_sessions for state, _ in good) and _looks_like_loop(row)
            has_other_part = any(other is not row and other.words == row.words for other in printed)
            require(is_guess or has_other_part, "wrong row", f"{row.command} also takes back {good[0].write.path}")
    if set(selected) != set(wrong):
        life.counts["typed undos"] += 1
        return [_type_row(attempt, end) for attempt in attempts]
    for attempt in attempts:
        own = [row for row in chosen if any(change in attempt for change in row.changes)]
        require(sum(len(row.changes) for row in own) == len(attempt), "wrong row", "a row has two attempts")
        require(len(own) == 1 or not _is_one_piece(attempt, end, applications), "wrong row", f"one attempt has {len(own)} rows")
    life.counts["rows of loops"] += sum("shell loop" in row.words for row in chosen)
    life.counts["chosen last parts"] += sum(row.is_last_part for row in chosen)
    return sorted(chosen, key=lambda row: row.changes[0].state.zxid)


def _choose_commands(commands: Sequence[Row], wrong: Sequence[Change]) -> list[Row]:
    """Return one command of each row: that for its last part, if the part has all the row's wrong changes."""
    chosen: list[Row] = []
    for row in commands:
        if not (row.is_last_part and chosen and row.changes[0] in chosen[-1].changes):
            chosen.append(row)
        elif all(change in row.changes for change in chosen[-1].changes if change in wrong):
            chosen[-1] = row
    return chosen


def _looks_like_loop(row: Row) -> bool:
    """Whether the row goes through three names below its path, or deletes that path too."""
    names = {write.path.removeprefix(row.path).lstrip("/").partition("/")[0] for _, write in row.changes}
    return len(names) >= MIN_LOOP_STEPS or ("" in names and row.changes[0].write.op is Op.DELETE)


def _is_one_piece(attempt: Sequence[Change], end: State, applications: Applications) -> bool:
    """Whether nothing excuses several rows: no pause, and in a loop nothing but like steps on siblings."""
    times = [state.time_ms / 1000 for state, _ in attempt]
    paths = {write.path for _, write in attempt}
    if any(later - earlier > MAX_LOOP_PAUSE_SECONDS for earlier, later in pairwise(times)):
        return False
    sessions = {state.session for state, _ in attempt}
    if len(sessions) == 1:
        return True
    if len(paths) < len(attempt):
        return False
    tenants = {path.split("/")[3] for path in paths if path.startswith(f"{TENANTS}/")}
    is_regular = len({write.op for _, write in attempt}) == 1 and all(path.startswith(f"{TENANTS}/") for path in paths)
    return is_regular and len(sessions) == len(tenants) >= MIN_LOOP_STEPS and not applications.job_sessions


def _type_row(attempt: Sequence[Change], end: State) -> Row:
    sessions = ",".join(dict.fromkeys(hex(state.unsigned_session) for state, _ in attempt))
    first, last = attempt[0].state, attempt[-1].state
    deletion = " --delete-newer" * any(write.op is Op.CREATE for _, write in attempt)
    return rows.make_row(f"restore --path {PARENT} --before {first} --session {sessions} --until {last}{deletion}", end)


def _run_beside_gap(life: Life, random: Random, row: Row) -> None:
    """Delete the segments with one of the row's transactions, and require that the command then writes nothing."""
    bucket, lost = life.cluster.primary, random.choice(row.changes).state
    for key in [key for key in bucket.objects if key.startswith(STREAMS_PREFIX) and key.endswith(".gz")]:
        if lost in life.oracle.read_segment(bucket.originals.get(key, bucket.objects[key])):
            life.tell(f"{bucket.name}/{key} is deleted")
            bucket.delete(key)
    life.counts["mistakes in gaps"] += 1
    require(undos.run_command(life, row, CONFIRM).result is None, "wrong undo", f"the stream lacks {lost}, and it goes on")


def _run_rows(life: Life, random: Random, chosen: list[Row], applications: Applications) -> None:
    """Run each row's command: some twice, and some again after their printed undo. Then judge the tree."""
    cluster = life.cluster
    applications.work(random.choice((0, 0, 1)))
    if random.random() < 0.7:  # otherwise only the live znodes show that work
        cluster.ship()
    for row in _order_rows(random, chosen):
        damaged = cluster.state
        answer = _run_row(life, row)
        if random.random() < 0.3 and (reversals := UNDO_PATTERN.findall(answer.text)):
            cluster.ship()
            life.counts["undone restores"] += 1
            error = life.ask(f"{random.choice(reversals)} {CONFIRM}").error
            differences = undos.list_differences(cluster.state.tree, damaged.tree)
            require(not error and not differences, "wrong undo", f"the undo of the restore leaves {differences}")
            cluster.ship()
            _run_row(life, row)
        restored = cluster.state
        if random.random() < 0.8:
            cluster.ship()
        if random.random() < 0.5:
            _run_row(life, row)
            require(cluster.state is restored or UNKNOWN_WRITER in answer.text, "wrong undo", "the second run writes")
        cluster.ship()
        undos.try_wider_command(life, answer, random)
    life.counts["undone mistakes"] += 1
    _judge_tree(cluster.state, chosen, applications)
    if random.random() < 0.2:  # the restores have rows too
        question = judge.ask_for_latest(cluster, cluster.primary)
        questions.history_since(life, question, judge.ask_for_time(question, life.clock.time - 50 * MINUTE), PARENT)


def _order_rows(random: Random, chosen: list[Row]) -> list[Row]:
    """The order matters only if a row has damaged a znode of another row, or a parent of that znode."""
    paths = [{write.path for _, write in row.changes} for row in chosen]
    pairs = (pair for earlier, later in permutations(paths, 2) for pair in product(earlier, later))
    return chosen[::-1] if any(starmap(is_in_subtree, pairs)) else random.sample(chosen, len(chosen))


def _run_rows_in_a_race(life: Life, random: Random, chosen: list[Row], applications: Applications) -> None:
    """Run each row's command while the applications write before any of its requests. The stream lags, or keeps up."""
    cluster = life.cluster
    work_share, upload_share = random.choice((0.1, 0.3, 1)), random.choice((0.3, 1, 1))

    def race() -> None:
        if random.random() < work_share:
            applications.work(1)
        if random.random() < upload_share:
            cluster.ship()

    for row in _order_rows(random, chosen):
        start = cluster.state
        cluster.racing_clients = race
        answer = _run_row(life, row)
        cluster.racing_clients = None
        cluster.ship()
        _tell_changes(life, start)
        life.counts["raced undos"] += 1
        life.counts["undos that compare again"] += "comparing again" in answer.text
        if finish := FINISH_PATTERN.search(answer.text):
            life.counts["unfinished undos"] += 1
            _run_row(life, row._replace(command=finish[1]))
        elif UNKNOWN_WRITER in answer.text.rpartition(" to delete")[2]:
            _run_row(life, row)
        cluster.ship()
    life.counts["undone mistakes"] += 1
    _judge_tree(cluster.state, chosen, applications)


def _run_row(life: Life, row: Row) -> Answer:
    answer = undos.run_command(life, row, CONFIRM)
    # A container that an application has put in the place of a deleted znode makes the command fail after its writes.
    is_excused = "the server will delete" in answer.text or undos.NOTHING_RESTORED in answer.text
    require(not answer.error or is_excused, "wrong undo", "the command fails")
    return answer


def _tell_changes(life: Life, start: State) -> None:
    for state, write in rows.list_changes(life.cluster.state, start.zxid + 1):
        life.story.append(
            f"    {state} by {state.unsigned_session:#x}: {write.op.name} {write.path}{'' if write.data else ', no data'}"
        )


def _judge_tree(end: State, chosen: list[Row], applications: Applications) -> None:
    """Require the tree that the applications alone would have made, and a queue that repeats no number."""
    tree, alone = end.tree, applications.list_wanted_znodes()
    writes = [write for _, write in rows.list_changes(end, chosen[0].changes[0].state.zxid)]
    deletions = Counter(write.path for write in writes if write.op in DELETES)
    # After the mistake, an application has deleted such a parent too. Then it was created empty, or deleted a third time.
    undecided = {
        path: alone[path]
        for path in applications.deleted_paths & alone.keys()
        if deletions[path] > (2 if alone[path].data else 1)
    }
    # If the mistake has written a container that has expired since, no version is the only right one.
    damaged = {write.path for row in chosen for _, write in row.changes}
    for path in {write.path for write in writes if write.op is Op.DELETE_CONTAINER} & alone.keys() & tree.keys() & damaged:
        undecided[path] = alone[path]
    for row in chosen:
        for path in undos.list_paths_below_replaced_parents(row, end, applications.created_again_in_race) & alone.keys():
            if path in tree:
                undecided[path] = alone[path]
            else:
                del alone[path]
    # Both trees get the open results of a race, because these decide whether their containers are empty.
    raced = {path: tree[path] for path in applications.undecided_paths & tree.keys()}
    raced |= {path: alone[path] for path in applications.undecided_paths & alone.keys()}
    differences = undos.list_differences(_select_lasting(tree | undecided | raced, alone), _select_lasting(alone | raced, alone))
    require(not differences, "wrong undo", f"without the mistake, {differences} would be otherwise")
    if QUEUE in tree and QUEUE not in applications.undecided_paths and applications.drawn_numbers:
        counter = tree[QUEUE].counter
        require(counter > max(applications.drawn_numbers), "number drawn twice", f"{QUEUE} gives out {counter} again")


def _select_lasting(tree: Tree, alone: Tree) -> Tree:
    """Return the applications' znodes, without ephemeral ones, and without the empty containers that the server may delete."""
    lasting: Tree = {}
    for path in sorted((path for path in tree if is_in_subtree(path, PARENT)), reverse=True):
        kind = alone.get(path, tree[path]).kind
        if kind == "persistent" or list_children(lasting, path):
            lasting[path] = tree[path]
    return lasting
