"""A run of many sequences, which continues after a stop, and its summary."""

from collections import Counter

from tests.lab.isolation import isolate
from tests.tools.report import played
from tests.tools.report.code import digest
from tests.tools.sequences.draw import Sequence
from tests.tools.sequences.events import COPY, EVENTS
from tests.tools.sequences.play import Outcome, play

RESULTS = played.Results(played.kept_in("sequences"), lambda fields: Outcome(**fields))


def play_all(sequences: list[Sequence]) -> int:
    isolate()
    try:
        played.play_all(played.console(), RESULTS, sequences, play)
    except played.Stopped:
        return 130
    return 0


def report(sequences: list[Sequence]) -> int:
    kept, code = RESULTS.kept(), digest()
    done = [one for one in sequences if one.name in kept and kept[one.name].code == code]
    outcomes = [kept[one.name] for one in done]
    verdicts = "".join(f", {count} {verdict}" for verdict, count in Counter(one.verdict for one in outcomes).items())
    print(f"{len(done)} of {len(sequences)} sequences are played with this code{verdicts}")
    if of_copy := Counter(step.event for one in done for step in one.steps if COPY in EVENTS[step.event].needs):
        counts = ", ".join(f"{name} {count}" for name, count in of_copy.most_common())
        print(f"{sum(COPY in one.needs for one in done)} of them have events of the copy: {counts}")
    wrong = [one for one in outcomes if one.bad]
    for one in wrong:
        print(f"  {one.again}\n    {one.why.splitlines()[0]}")
    return 1 if wrong else 0
