"""The rest between two turns. It ends early if what the turn waited for has changed."""

from collections.abc import Callable, Mapping
from functools import partial

from zkboot.loop.observe import learn, rewritten
from zkboot.loop.turn import IDLE, Turn
from zkboot.model import Action, Group, Mode, Observation, Quorum, Report, Unknown
from zkboot.policy import majority_lost
from zkboot.policy.cluster_view import ClusterView
from zkboot.policy.table import Awaits, awaiting
from zkboot.policy.terms import majority
from zkboot.record import store as records
from zkboot.settings.loading import Settings
from zkboot.world import Peer, World

WATCHED_ROWS = awaiting(Awaits.SERVERS, Awaits.SEED)  # the servers are watched during the pause
(WAITS_FOR_SEED,) = awaiting(Awaits.SEED)
(WAITS_FOR_INSTANCES,) = awaiting(Awaits.INSTANCES)
(WAITS_FOR_REPORTS,) = awaiting(Awaits.REPORTS)
STARTS = (Action.START, Action.RESTART, Action.JOIN, Action.REJOIN, Action.SEED)  # after these too
GLANCE, LONGEST_GLANCE = 0.05, 0.2  # seconds until they are looked at again; grows with each time
LISTING = 0.15  # the same for what is in the bucket: a listing costs ten times as much
OFTEN = 3  # after so many times the same decision, a change no longer ends the pause at once: clients may write all the time


def pause_of(settings: Settings, times: int) -> float:
    """The pause after a decision that was made so many times. What a node waits for often happens soon, so the first is short."""
    return settings.timing.turn_pause * 2.0 ** min(times, 4) / 16


def grace(latest: Turn) -> float:
    """Seconds until the time has passed for which too few voters must be found; infinite if the turn did not wait for that."""
    if latest.observation is None or latest.decision.row != WAITS_FOR_REPORTS:
        return float("inf")
    return majority_lost.grace(ClusterView(latest.observation)) or float("inf")


def waits(latest: Turn) -> bool:
    """Whether the next turn can do something only after something else has changed."""
    seen, action = latest.observation, latest.decision.action
    if seen is not None and action is Action.PROVE:  # a seed that leads alone waits for the others
        view = ClusterView(seen)
        return view.group is not None and len(view.voters_serving) < majority(view.target)
    return action in (*IDLE, Action.OBEY) or started(latest)


def started(latest: Turn) -> bool:
    """Whether the turn has started this node's server. The node that creates the cluster does that in the same turn."""
    seen, action = latest.observation, latest.decision.action
    return action in STARTS or (action is Action.CREATE and seen is not None and seen.record is None)


def rest(world: World, settings: Settings, latest: Turn, times: int) -> None:
    """Pause between two turns. The pause ends early if what the turn waited for has changed."""
    changed = watch(world, settings, latest)
    if changed is None:
        world.clock.sleep(min(pause_of(settings, times), grace(latest)))
        return
    if times > OFTEN and changed():
        world.clock.sleep(min(times * GLANCE, settings.timing.turn_pause))
        return
    in_bucket = latest.decision.action is Action.OBEY or latest.decision.row == WAITS_FOR_INSTANCES
    wait_until(world, changed, settings.timing.turn_pause, LISTING if in_bucket else GLANCE)


def wait_until(world: World, changed: Callable[[], bool], seconds: float, pause: float) -> None:
    """Wait until `changed`, but no longer than so many seconds. `pause` is the first pause between two looks."""
    end = world.clock.monotonic() + seconds
    while world.clock.monotonic() < end and not changed():
        world.clock.sleep(pause)
        pause = min(pause * 1.1, LONGEST_GLANCE)


def watch(world: World, settings: Settings, latest: Turn) -> Callable[[], bool] | None:
    """A function that tells whether the servers or the reports that a turn waited for have changed. It asks less than a turn.

    None if the turn waited for something else.
    """
    seen, row, action = latest.observation, latest.decision.row, latest.decision.action
    if seen is None or latest.nothing_done:
        return None
    if action is Action.OBEY:
        return partial(is_rewritten, world, settings, latest.etag)
    if started(latest) or action is Action.PROVE or (action is Action.WAIT and row in WATCHED_ROWS):
        watched = watch_addresses(seen, action)
        before = glance(latest, {address: latest.peers.get(address) for address in watched})
        return lambda: glance(latest, world.server.ask(watched)) != before
    if action is Action.WAIT and row == WAITS_FOR_INSTANCES and not isinstance(seen.reports, Unknown):
        return partial(may_go_on, world, settings, seen, seen.reports)
    return None


def is_rewritten(world: World, settings: Settings, etag: str) -> bool:
    """Whether the record has another ETag now."""
    now = learn(lambda: records.etag_of(world.store, settings.cluster))
    return isinstance(now, str) and now != etag


def may_go_on(world: World, settings: Settings, seen: Observation, known: Mapping[str, Report]) -> bool:
    """Whether the cluster can be created, or is created by now, as far as a node without a record can tell.

    Several nodes could create it at the same moment, and all but one in vain. So only the group's first instance looks for new
    reports, until as many have reported as the group wants. The others look for the record. If there is none after the longest
    pause, they try too.
    """
    assert isinstance(seen.group, Group)
    there = (i for i, instance in seen.group.instances.items() if instance.lifecycle and i not in seen.group.observers)
    if seen.me.instance_id != min(there, default=""):
        return learn(lambda: records.exists(world.store, settings.cluster)) is True
    etags = learn(lambda: records.report_etags(world.store, settings.cluster))
    return not isinstance(etags, Unknown) and len(etags) >= seen.group.desired and bool(rewritten(known, etags, seen.me))


def watch_addresses(seen: Observation, action: Action) -> frozenset[str]:
    """This node, and the members that may still answer.

    If its server joins or leads alone, this node's address is enough: the server's own role tells when the next turn can go on.
    """
    view = ClusterView(seen)
    claims = view.record.members.values() if view.record and action not in (Action.JOIN, Action.PROVE) else ()
    return frozenset({seen.me.address, *(c.address for c in claims if not view.terminated(c.instance_id))})


def glance(latest: Turn, answers: Mapping[str, Peer | None]) -> dict[str, tuple[Mode, int, int]]:
    """Each serving server's mode, and of a leader the number of voters: a server that becomes a voter keeps its mode.

    Until the quorum is proved, each server's last transaction too, because the proof is a write. A node that waits for the seed's
    proof ignores servers without a write since the election.
    """
    assert latest.observation is not None
    proved, of_seed = isinstance(latest.observation.quorum, Quorum), latest.decision.row == WAITS_FOR_SEED
    return {
        address: (peer.mode, peer.quorum_size, 0 if proved else peer.zxid)
        for address, peer in answers.items()
        if peer is not None and peer.mode is not Mode.NONE and (peer.has_written or not of_seed)
    }
