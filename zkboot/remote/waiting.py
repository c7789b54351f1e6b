"""`zkboot status --wait`: follows a change until it is done, or cannot end well."""

import time
from collections.abc import Callable

from zkboot.errors import Halted, UnknownFact
from zkboot.remote import verdict
from zkboot.remote.facts import Facts
from zkboot.text import span

AGAIN = 10.0  # seconds between two looks
CONFIRMING = "all seems done, and is checked once more"
APPLY = 120.0  # seconds before the wait in which a failed launch still counts: the apply has caused it
REFUSED = 300.0  # seconds for which AWS may refuse launches: a new instance profile or a lack of capacity takes a minute or two


def wait(look: Callable[[], Facts], tell: Callable[[str], None], timeout: float) -> Facts:
    """The facts once all is done. Raises the obstacle, or UnknownFact after `timeout` seconds.

    Only two looks in a row end the wait. AWS shows a change a moment late, and tries another zone after a failed launch.
    """
    facts, end = look(), time.monotonic() + timeout
    since = (facts.now - APPLY, facts.now, REFUSED)
    while True:
        causes = ["halted" if isinstance(one, Halted) else one.problem for one in verdict.obstacles(facts)][:1]
        awaited = verdict.awaited(facts)
        left = "; ".join([*awaited, *([str(facts.pause)] if facts.pause and awaited else []), *causes]) or CONFIRMING
        if time.monotonic() >= end:
            raise UnknownFact(
                f"cluster {facts.cluster} is not done after {span(timeout)}: {left}", "wait again, or raise --timeout"
            )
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
