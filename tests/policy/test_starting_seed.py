"""The first seed's server has deleted its `initialize` marker, and has no complete snapshot yet."""

from itertools import product

from tests.policy.scenery import Alone, observe
from zkboot.model import Action, DiskState
from zkboot.policy import plan_cycle

JOINING = ("runs", "joining")
SEED = Alone("creating, seed me, started", disk="empty, built by me, fenced", own="joining", other=JOINING, third=JOINING)


def test_its_disk_counts_as_lost_only_if_the_server_has_ended_or_hangs() -> None:
    for state, server, waited in product((DiskState.EMPTY, DiskState.DAMAGED), ("young", "old", "stopped"), ("short", "long")):
        seen = observe(SEED._replace(server=server, no_quorum=waited))
        decision = plan_cycle(seen._replace(disk=seen.disk._replace(state=state, marked=False, logged=False)))
        expected = ("await_election", Action.WAIT) if server == "young" else ("correct_report", Action.REPORT)
        assert (decision.name, decision.action) == expected, (state, server, waited)
