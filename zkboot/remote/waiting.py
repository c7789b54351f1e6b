"""`zkboot status --wait`: follows a change until it is done, or cannot end well."""

import time
from collections.abc import Callable

from zkboot.errors import Halted, UnknownFact
from zkboot.remote import verdict
from zkboot.remote.facts import Facts
from zkboot.remote.holdups import other_holdups
from zkboot.text import span

AGAIN = 10.0  # seconds between two looks
CONFIRMING = "all seems done, and is checked once more"
APPLY = 120.0  # seconds before the wait in which a failed launch still counts: the apply has caused it
REFUSED = 300.0  # seconds for which AWS may refuse launches: a new instance profile or a lack of capacity takes a minute or two
MOST_HOLDUPS = 3  # in one line; `zkboot status` shows all


def wait(look: Callable[[], Facts], tell: Callable[[str], None], timeout: float) -> Facts:
    """The facts once all is done. Raises the obstacle, or UnknownFact after `timeout` seconds.

    Only two looks in a row end the wait. AWS shows a change a moment late, and tries another zone after a failed launch.
    """
    facts, end = look(), time.monotonic() + timeout
    since = (facts.now - APPLY, facts.now, REFUSED)
    while True:
        shown = list(verdict.obstacles(facts))[:1]
        causes = ["halted" if isinstance(one, Halted) else one.problem for one in shown]
        causes += [holdup.problem for holdup in other_holdups(facts, shown)[:MOST_HOLDUPS]]
        awaited = verdict.awaited(facts)
        left = "; ".join([*awaited, *([str(facts.pause)] if facts.pause and awaited else []), *causes]) or CONFIRMING
        if time.monotonic() >= end:
            launching = [member.id for member in facts.members if member.is_launching][:MOST_HOLDUPS]
            logs = [f"`zkboot logs --instance {instance}` shows what {instance} does" for instance in launching]
            next_step = "; ".join([*logs, "wait again, or raise --timeout"])
            raise UnknownFact(f"cluster {facts.cluster} is not done after {span(timeout)}: {left}", next_step)
        tell(f"waiting: {left}")
        time.sleep(AGAIN)
        try:
            before, facts = facts, look()
        except UnknownFact as error:
            if error.lasts:
                raise
            tell(f"waiting: {error}")
            continue
        if not verdict.awaited(before) and not verdict.awaited(facts):
            return facts
        if any(verdict.obstacles(before, *since)) and (obstacle := next(verdict.obstacles(facts, *since), None)):
            raise obstacle
