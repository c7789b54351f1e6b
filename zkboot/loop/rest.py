"""This module sleeps between two cycles. The sleep ends early if what the last cycle waited for has changed."""

from collections.abc import Callable, Mapping
from functools import partial

from zkboot.loop.report_reading import rewritten
from zkboot.loop.turn import IDLE, Turn
from zkboot.loop.unknown_facts import learn
from zkboot.model import Action, Group, Mode, Observation, Quorum, Report, Unknown
from zkboot.node_protocols import Peer
from zkboot.policy import majority_lost
from zkboot.policy.cluster_view import ClusterView
from zkboot.policy.table import AwaitedEvent, row_numbers_awaiting
from zkboot.policy.terms import majority_of
from zkboot.record import store as records
from zkboot.settings.loading import Settings
from zkboot.world import World

WATCHED_ROWS = row_numbers_awaiting(
    AwaitedEvent.SERVERS, AwaitedEvent.SEED
)  # after these rows, the servers are polled during the sleep
(WAITS_FOR_SEED,) = row_numbers_awaiting(AwaitedEvent.SEED)
(WAITS_FOR_INSTANCES,) = row_numbers_awaiting(AwaitedEvent.INSTANCES)
(WAITS_FOR_REPORTS,) = row_numbers_awaiting(AwaitedEvent.REPORTS)
STARTS = (Action.START, Action.RESTART, Action.JOIN, Action.REJOIN, Action.BUILD_SEED)  # the servers are polled after these too
GLANCE = 0.05  # the first interval between two polls of the servers; it grows with each poll
LONGEST_GLANCE = 0.2
LISTING = 0.15  # the first interval for the bucket, where a listing costs ten times as much
# After the same decision was made this often, a change no longer ends the sleep at once: clients may write all the time.
OFTEN = 3


def pause_of(settings: Settings, times: int) -> float:
    """Return the sleep after a decision that was made `repeat_count` times.

    What a node waits for often happens soon, so the first sleep is short.
    """
    return settings.timing.turn_pause * 2.0 ** min(times, 4) / 16


def grace(latest: Turn) -> float:
    """Return the seconds for which too few voters must still be observed, or infinity if the cycle did not wait for that."""
    if latest.observation is None or latest.decision.row != WAITS_FOR_REPORTS:
        return float("inf")
    return majority_lost.remaining_grace_seconds(ClusterView(latest.observation)) or float("inf")


def waits(latest: Turn) -> bool:
    """Whether the next cycle can act only after something outside this node has changed."""
    seen = latest.observation
    action = latest.decision.action
    if seen is not None and action is Action.PROVE_QUORUM:  # a seed that leads alone waits for the others
        view = ClusterView(seen)
        return view.group is not None and len(view.serving_voters) < majority_of(view.target_voter_count)
    return action in (*IDLE, Action.STOP_FOR_INTENT) or started(latest)


def started(latest: Turn) -> bool:
    """Whether the cycle has started this node's server. The node that creates the cluster starts it in the same cycle."""
    seen = latest.observation
    action = latest.decision.action
    return action in STARTS or (action is Action.CREATE and seen is not None and seen.record is None)


def rest(world: World, settings: Settings, latest: Turn, times: int) -> None:
    """Sleep between two cycles. The sleep ends early if what the last cycle waited for has changed."""
    changed = watch(world, settings, latest)
    if changed is None:
        world.clock.sleep(min(pause_of(settings, times), grace(latest)))
        return
    if times > OFTEN and changed():
        world.clock.sleep(min(times * GLANCE, settings.timing.turn_pause))
        return
    in_bucket = latest.decision.action is Action.STOP_FOR_INTENT or latest.decision.row == WAITS_FOR_INSTANCES
    wait_until(world, changed, settings.timing.turn_pause, LISTING if in_bucket else GLANCE)


def wait_until(world: World, changed: Callable[[], bool], seconds: float, pause: float) -> None:
    """Poll until `has_changed` is true or the time is over. `interval_seconds` is the first interval, which then grows."""
    end = world.clock.monotonic() + seconds
    while world.clock.monotonic() < end and not changed():
        world.clock.sleep(pause)
        pause = min(pause * 1.1, LONGEST_GLANCE)


def watch(world: World, settings: Settings, latest: Turn) -> Callable[[], bool] | None:
    """Return a function that tells whether the servers, the record or the reports that a cycle waited for have changed.

    That function is cheaper than a cycle. Return None if the cycle waited for something else.
    """
    seen = latest.observation
    row = latest.decision.row
    action = latest.decision.action
    if seen is None or latest.nothing_done:
        return None
    if action is Action.STOP_FOR_INTENT:
        return partial(is_rewritten, world, settings, latest.etag)
    if started(latest) or action is Action.PROVE_QUORUM or (action is Action.WAIT and row in WATCHED_ROWS):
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

    Several nodes could create the cluster at the same moment, all but one in vain. So only the group's first instance polls for
    new reports, until the desired number of instances has reported. The other instances poll for the record. If there is no
    record after the longest sleep, they try to create it too.
    """
    assert isinstance(seen.group, Group)
    there = (i for i, instance in seen.group.instances.items() if instance.lifecycle and i not in seen.group.observers)
    if seen.me.instance_id != min(there, default=""):
        return learn(lambda: records.exists(world.store, settings.cluster)) is True
    etags = learn(lambda: records.report_etags(world.store, settings.cluster))
    return not isinstance(etags, Unknown) and len(etags) >= seen.group.desired and bool(rewritten(known, etags, seen.me))


def watch_addresses(seen: Observation, action: Action) -> frozenset[str]:
    """Return the addresses of this node and of the members that may still answer.

    If this node's server joins or leads alone, its own address is enough: the server's mode tells when the next cycle can act.
    """
    view = ClusterView(seen)
    claims = view.record.members.values() if view.record and action not in (Action.JOIN, Action.PROVE_QUORUM) else ()
    return frozenset({seen.me.address, *(c.address for c in claims if not view.instance_is_terminated(c.instance_id))})


def glance(latest: Turn, answers: Mapping[str, Peer | None]) -> dict[str, tuple[Mode, int, int]]:
    """Return each serving server's mode, number of voters and zxid, so that two polls can be compared.

    A leader's number of voters counts because a server that becomes a voter keeps its mode. The zxid counts only until the quorum
    is proved, because the proof is a write. A node that waits for the seed's proof ignores servers without a write since the
    election.
    """
    assert latest.observation is not None
    proved = isinstance(latest.observation.quorum, Quorum)
    awaits_seed = latest.decision.row == WAITS_FOR_SEED
    return {
        address: (peer.mode, peer.quorum_size, 0 if proved else peer.zxid)
        for address, peer in answers.items()
        if peer is not None and peer.mode is not Mode.NONE and (peer.has_written or not awaits_seed)
    }
