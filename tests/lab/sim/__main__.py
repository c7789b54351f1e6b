"""Replay one schedule and print its events: `python -m tests.lab.sim --seed N`.

`--shrink` first leaves out the parts that the schedule does not need. `--bad WORDS` plays a policy that is known to be bad
(`tests.lab.sim.known_bad`), to show what a failure looks like.
"""

import argparse

from tests.lab.sim import schedule, switches
from tests.lab.sim.known_bad import BAD_POLICIES

LEGEND = " seconds  who: [row of the policy's table] what it said"


def main() -> int:
    parser = argparse.ArgumentParser(prog="python -m tests.lab.sim", description="Replay one schedule, and tell its story.")
    parser.add_argument("--seed", type=int, default=0, help="the schedule to replay")
    parser.add_argument("--shrink", action="store_true", help="leave out what its failure does not need")
    parser.add_argument("--bad", metavar="WORDS", help="with the bad policy whose words contain these")
    options = parser.parse_args()
    bad = [b for b in BAD_POLICIES if options.bad and options.bad in b.words]
    if options.bad and not bad:
        parser.error(f"no bad policy's words contain {options.bad!r}; there are: {'; '.join(b.words for b in BAD_POLICIES)}")
    switch, loss = (bad[0].switch, bad[0].loss) if bad else ([], "")
    with switches.switched_off(switch):
        outcome = schedule.run(options.seed, loss=loss)
        if options.shrink and outcome.shown(loss):
            outcome = shrink(options.seed, loss, outcome)
    print(LEGEND, *outcome.story, sep="\n")
    print("\n".join(outcome.found) or f"well after {outcome.seconds:.0f} s of quiet")
    return 1 if outcome.found else 0


def shrink(seed: int, loss: str, outcome: schedule.Outcome) -> schedule.Outcome:
    left_out: frozenset[str] = frozenset()
    for left_out, smaller in schedule.shrink_schedule(seed, loss):
        outcome = smaller
        print(f"{len(schedule.PARTS) - len(left_out)} of {len(schedule.PARTS)} parts are left, and it still fails", flush=True)
    print(f"seed {seed}, with nothing but: {', '.join(p for p in schedule.PARTS if p not in left_out) or 'the plain schedule'}\n")
    return outcome


if __name__ == "__main__":
    raise SystemExit(main())
