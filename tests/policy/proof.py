"""Decide every situation of the space, and check each decision against every invariant."""

import gc
from collections import Counter
from collections.abc import Iterable
from concurrent.futures import ProcessPoolExecutor
from functools import partial
from itertools import islice
from multiprocessing import get_context
from typing import NamedTuple

from tests.policy import progress, progress_alone, quorum_invariants, reasons, rolling
from tests.policy.facts import Facts
from tests.policy.invariants import ALL, breaks, by_action
from tests.policy.scenery import Situation, observe, oddness, story
from tests.policy.space import PIECES, piece
from zkboot.model import Decision
from zkboot.policy import decide_by_table
from zkboot.policy.table import Row

# These imports add their invariants to ALL.
assert quorum_invariants and progress and progress_alone and reasons and rolling
INVARIANTS = tuple(i for i, _ in ALL)
TOTAL = "decide_is_total"


class Break(NamedTuple):
    """The situations that break an invariant: their number, and the smallest counterexample."""

    times: int
    situation: Situation
    decision: Decision | None
    error: str


class Result(NamedTuple):
    situations: int
    rows: Counter[int]
    actions: Counter[tuple[int, str]]
    broken: dict[str, Break]


def check(situations: Iterable[Situation], rows: tuple[Row, ...] | None = None) -> Result:
    """Check each situation's decision against the invariants."""
    asked, count, reached, acts, broken = by_action(), 0, Counter[int](), Counter[tuple[int, str]](), dict[str, Break]()
    for s in situations:
        count += 1
        seen = observe(s)
        try:
            decision = decide_by_table(seen, rows)
        except Exception as e:  # the proof must also show that every situation gets a decision
            note(broken, TOTAL, Break(1, s, None, f"{type(e).__name__}: {e}"))
            continue
        reached[decision.row] += 1
        acts[decision.row, str(decision.action)] += 1
        facts = Facts(seen)
        for invariant in asked[decision.action]:
            if breaks(invariant, facts, decision):
                note(broken, invariant.name, Break(1, s, decision, ""))
    return Result(count, reached, acts, broken)


def note(broken: dict[str, Break], name: str, found: Break) -> None:
    old = broken.get(name)
    if old is None or oddness(found.situation) < oddness(old.situation):
        broken[name] = found._replace(times=found.times + (old.times if old else 0))
    else:
        broken[name] = old._replace(times=old.times + found.times)


def check_piece(number: int, every: int) -> Result:
    return check(islice(piece(number), 0, None, every))


def prove(every: int = 1) -> Result:
    """Check the whole space, or every n-th situation of each piece, on two cores.

    Garbage collection is off, because the discarded objects contain no cycles.
    """
    with ProcessPoolExecutor(2, get_context("fork"), initializer=gc.disable) as pool:
        return merged(pool.map(partial(check_piece, every=every), range(len(PIECES))))


def merged(results: Iterable[Result]) -> Result:
    count, reached, acts, broken = 0, Counter[int](), Counter[tuple[int, str]](), dict[str, Break]()
    for result in results:
        count += result.situations
        reached += result.rows
        acts += result.actions
        for name, found in result.broken.items():
            note(broken, name, found)
    return Result(count, reached, acts, broken)


def told(name: str, found: Break) -> str:
    """Describe a counterexample for a reader."""
    sentence = next((i.sentence for i in INVARIANTS if i.name == name), "decide is total: no observation falls through or fails.")
    what = f"row {found.decision.row}, {found.decision.action}: {found.decision.reason}" if found.decision else found.error
    return f"{name} ({found.times} times)\n  {sentence}\n  {story(found.situation)}\n  -> {what}"


def main() -> None:
    result = prove()
    print(f"{result.situations:,} situations, {len(INVARIANTS)} invariants, rows reached: {sorted(result.rows.items())}")
    for (row, action), count in sorted(result.actions.items()):
        print(f"  row {row:>2} {action:<12} {count:>8,}")
    for name, found in result.broken.items():
        print("\n" + told(name, found))


if __name__ == "__main__":
    main()
