"""This module sleeps between two cycles. The sleep ends early if what the last cycle waited for has changed."""

from collections.abc import Callable, Mapping
from functools import partial

from zkboot.loop.cycle import IDLE_ACTIONS, CycleResult
from zkboot.loop.report_reading import instances_with_changed_reports
from zkboot.loop.unknown_facts import read_or_unknown
from zkboot.model import Action, Group, Mode, Observation, Quorum, Report, Unknown, majority_of
from zkboot.node_protocols import ServerStats
from zkboot.policy import majority_lost
from zkboot.policy.cluster_view import ClusterView
from zkboot.policy.table import AwaitedEvent, row_numbers_awaiting
from zkboot.record import store as records
from zkboot.settings.loading import Settings
from zkboot.world import World

# After these rows, the servers are polled during the sleep.
ROWS_AWAITING_SERVERS = row_numbers_awaiting(AwaitedEvent.SERVERS, AwaitedEvent.SEED)
(ROW_AWAITING_SEED,) = row_numbers_awaiting(AwaitedEvent.SEED)
(ROW_AWAITING_INSTANCES,) = row_numbers_awaiting(AwaitedEvent.INSTANCES)
(ROW_AWAITING_REPORTS,) = row_numbers_awaiting(AwaitedEvent.REPORTS)
# The servers are polled after these actions too.
SERVER_START_ACTIONS = (
    Action.START,
    Action.RESTART,
    Action.JOIN,
    Action.REJOIN,
    Action.BUILD_SEED,
)
POLL_INTERVAL_SECONDS = 0.05  # the first interval between two polls of the servers; it grows with each poll
MAX_POLL_INTERVAL_SECONDS = 0.2
BUCKET_POLL_INTERVAL_SECONDS = 0.15  # the first interval for the bucket, where a listing costs ten times as much
# After the same decision was made this often, a change no longer ends the sleep at once: clients may write all the time.
MAX_IMMEDIATE_REPEATS = 3


def backoff_seconds(settings: Settings, repeat_count: int) -> float:
    """Return the sleep after a decision that was made `repeat_count` times.

    What a node waits for often happens soon, so the first sleep is short.
    """
    return settings.timing.turn_pause * 2.0 ** min(repeat_count, 4) / 16


def quorum_loss_grace_seconds_left(result: CycleResult) -> float:
    """Return the seconds for which too few voters must still be observed, or infinity if the cycle did not wait for that."""
    if result.observation is None or result.decision.row != ROW_AWAITING_REPORTS:
        return float("inf")
    return majority_lost.remaining_grace_seconds(ClusterView(result.observation)) or float("inf")


def is_waiting_for_change(result: CycleResult) -> bool:
    """Whether the next cycle can act only after something outside this node has changed."""
    observation = result.observation
    action = result.decision.action
    if observation is not None and action is Action.PROVE_QUORUM:  # a seed that leads alone waits for the others
        view = ClusterView(observation)
        return view.group is not None and len(view.serving_voters) < majority_of(view.target_voter_count)
    return action in (*IDLE_ACTIONS, Action.STOP_FOR_INTENT) or has_started_server(result)


def has_started_server(result: CycleResult) -> bool:
    """Whether the cycle has started this node's server. The node that creates the cluster starts it in the same cycle."""
    observation = result.observation
    action = result.decision.action
    return action in SERVER_START_ACTIONS or (action is Action.CREATE and observation is not None and observation.record is None)


def sleep_between_cycles(world: World, settings: Settings, result: CycleResult, repeat_count: int) -> None:
    """Sleep between two cycles. The sleep ends early if what the last cycle waited for has changed."""
    has_changed = make_change_detector(world, settings, result)
    if has_changed is None:
        world.clock.sleep(min(backoff_seconds(settings, repeat_count), quorum_loss_grace_seconds_left(result)))
        return
    if repeat_count > MAX_IMMEDIATE_REPEATS and has_changed():
        world.clock.sleep(min(repeat_count * POLL_INTERVAL_SECONDS, settings.timing.turn_pause))
        return
    polls_bucket = result.decision.action is Action.STOP_FOR_INTENT or result.decision.row == ROW_AWAITING_INSTANCES
    poll_until_changed(
        world, has_changed, settings.timing.turn_pause, BUCKET_POLL_INTERVAL_SECONDS if polls_bucket else POLL_INTERVAL_SECONDS
    )


def poll_until_changed(world: World, has_changed: Callable[[], bool], timeout_seconds: float, interval_seconds: float) -> None:
    """Poll until `has_changed` is true or the time is over. `interval_seconds` is the first interval, which then grows."""
    deadline = world.clock.monotonic() + timeout_seconds
    while world.clock.monotonic() < deadline and not has_changed():
        world.clock.sleep(interval_seconds)
        interval_seconds = min(interval_seconds * 1.1, MAX_POLL_INTERVAL_SECONDS)


def make_change_detector(world: World, settings: Settings, result: CycleResult) -> Callable[[], bool] | None:
    """Return a function that tells whether the servers, the record or the reports that a cycle waited for have changed.

    That function is cheaper than a cycle. Return None if the cycle waited for something else.
    """
    observation = result.observation
    row = result.decision.row
    action = result.decision.action
    if observation is None or result.nothing_done:
        return None
    if action is Action.STOP_FOR_INTENT:
        return partial(has_record_changed, world, settings, result.record_etag)
    if has_started_server(result) or action is Action.PROVE_QUORUM or (action is Action.WAIT and row in ROWS_AWAITING_SERVERS):
        addresses = addresses_to_poll(observation, action)
        before = summarize_server_states(result, {address: result.server_stats.get(address) for address in addresses})
        return lambda: summarize_server_states(result, world.server.query_stats(addresses)) != before
    if action is Action.WAIT and row == ROW_AWAITING_INSTANCES and not isinstance(observation.reports, Unknown):
        return partial(is_cluster_creatable_or_created, world, settings, observation, observation.reports)
    return None


def has_record_changed(world: World, settings: Settings, etag: str) -> bool:
    """Whether the record has another ETag now."""
    current_etag = read_or_unknown(lambda: records.read_record_etag(world.store, settings.cluster))
    return isinstance(current_etag, str) and current_etag != etag


def is_cluster_creatable_or_created(
    world: World, settings: Settings, observation: Observation, known_reports: Mapping[str, Report]
) -> bool:
    """Whether the cluster can be created, or is created by now, as far as a node without a record can tell.

    Several nodes could create the cluster at the same moment, all but one in vain. So only the group's first instance polls for
    new reports, until the desired number of instances has reported. The other instances poll for the record. If there is no
    record after the longest sleep, they try to create it too.
    """
    assert isinstance(observation.group, Group)
    voter_instance_ids = (
        instance_id
        for instance_id, instance in observation.group.instances.items()
        if instance.lifecycle and instance_id not in observation.group.observers
    )
    if observation.me.instance_id != min(voter_instance_ids, default=""):
        return read_or_unknown(lambda: records.record_exists(world.store, settings.cluster)) is True
    etags = read_or_unknown(lambda: records.list_report_etags(world.store, settings.cluster))
    return (
        not isinstance(etags, Unknown)
        and len(etags) >= observation.group.desired
        and bool(instances_with_changed_reports(known_reports, etags, observation.me))
    )


def addresses_to_poll(observation: Observation, action: Action) -> frozenset[str]:
    """Return the addresses of this node and of the members that may still answer.

    If this node's server joins or leads alone, its own address is enough: the server's mode tells when the next cycle can act.
    """
    view = ClusterView(observation)
    claims = view.record.members.values() if view.record and action not in (Action.JOIN, Action.PROVE_QUORUM) else ()
    return frozenset(
        {observation.me.address, *(claim.address for claim in claims if not view.instance_is_terminated(claim.instance_id))}
    )


def summarize_server_states(
    result: CycleResult, server_stats: Mapping[str, ServerStats | None]
) -> dict[str, tuple[Mode, int, int]]:
    """Return each serving server's mode, number of voters and zxid, so that two polls can be compared.

    A leader's number of voters counts because a server that becomes a voter keeps its mode. The zxid counts only until the quorum
    is proved, because the proof is a write. A node that waits for the seed's proof ignores servers without a write since the
    election.
    """
    assert result.observation is not None
    proved = isinstance(result.observation.quorum, Quorum)
    awaits_seed = result.decision.row == ROW_AWAITING_SEED
    return {
        address: (stats.mode, stats.quorum_size, 0 if proved else stats.zxid)
        for address, stats in server_stats.items()
        if stats is not None and stats.mode is not Mode.NONE and (stats.has_transaction_in_epoch or not awaits_seed)
    }
