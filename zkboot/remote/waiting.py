"""`zkboot status --wait`: the wait until a change of the cluster is done, or cannot succeed."""

import time
from collections.abc import Callable

from zkboot.errors import Halted, UnknownFact
from zkboot.remote import verdict
from zkboot.remote.facts import Facts
from zkboot.remote.holdups import other_holdups
from zkboot.text import format_duration

AGAIN = 10.0
CONFIRMING = "all seems done, and is checked once more"
APPLY = 120.0  # a launch that failed this shortly before the wait counts: the apply has caused it
REFUSED = 300.0  # a new instance profile or a lack of capacity takes a minute or two
MOST_HOLDUPS = 3  # in one line; `zkboot status` shows all


def wait(look: Callable[[], Facts], tell: Callable[[str], None], timeout: float) -> Facts:
    """Return the facts once all changes are done. Raises the blocker's error, or UnknownFact after `timeout` seconds.

    Only two polls in a row with the same outcome end the wait. AWS shows a change a moment late, and tries another zone after a
    failed launch.
    """
    facts = look()
    end = time.monotonic() + timeout
    since = (facts.now - APPLY, facts.now, REFUSED)
    while True:
        shown = list(verdict.obstacles(facts))[:1]
        causes = ["halted" if isinstance(one, Halted) else one.problem for one in shown]
        causes += [holdup.problem for holdup in other_holdups(facts, shown)[:MOST_HOLDUPS]]
        awaited = verdict.awaited(facts)
        pause_note = [str(facts.pause)] if facts.pause and awaited else []
        left = "; ".join([*awaited, *pause_note, *causes]) or CONFIRMING
        if time.monotonic() >= end:
            launching = [member.id for member in facts.members if member.is_launching][:MOST_HOLDUPS]
            logs = [f"`zkboot logs --instance {instance}` shows what {instance} does" for instance in launching]
            next_step = "; ".join([*logs, "wait again, or raise --timeout"])
            raise UnknownFact(f"cluster {facts.cluster} is not done after {format_duration(timeout)}: {left}", next_step)
        tell(f"waiting: {left}")
        time.sleep(AGAIN)
        try:
            before = facts
            facts = look()
        except UnknownFact as error:
            if error.is_permanent:
                raise
            tell(f"waiting: {error}")
            continue
        if not verdict.awaited(before) and not verdict.awaited(facts):
            return facts
        if any(verdict.obstacles(before, *since)):
            obstacle = next(verdict.obstacles(facts, *since), None)
            if obstacle:
                raise obstacle
