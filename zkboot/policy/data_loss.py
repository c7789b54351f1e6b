"""The proof that a new generation is lossless.

A write is acknowledged only when a majority of the voters has logged it. So if the final data of at least half of the voters is
known, these voters include a member of that majority, and the newest of their data has every acknowledged write. ZooKeeper's own
election rests on the same argument. A voter's data is final if its server cannot take part in a quorum any more. That is so for
a survivor of a lost majority, and for a terminated member that left a shutdown report.

A shutdown report is a promise to stay stopped. A member that boots again must replace the report before it starts its server.

The proof assumes that no disk has forgotten what it has logged. It is void if the stream shows otherwise.

Each proof is about one generation and the next. The proof outlives a seed that never starts, because no write is acknowledged
meanwhile. What earlier generations have lost stays in the record (`lost_periods`).
"""

from collections.abc import Iterable

from zkboot.model import BackupSummary, ClusterRecord, Configuration, GenerationState, ReportedState, Server
from zkboot.policy.cluster_view import ClusterView
from zkboot.policy.ranking import DataRank, has_every_acknowledged_write, with_later_proposals
from zkboot.policy.terms import election_rank
from zkboot.zxids import epoch_of


def generation_may_have_writes(record: ClusterRecord) -> bool:
    """Whether a server of the record's generation may have acknowledged a write. A seed does that alone, too."""
    return record.state is GenerationState.CREATED or record.started


def list_current_forks(record: ClusterRecord, forked_generations: Iterable[int]) -> list[int]:
    """Return those of the forked generations from which a recovery may continue, oldest first."""
    return sorted(generation for generation in forked_generations if generation >= max(record.created, default=0))


def inherited_lossless_zxid(record: ClusterRecord | None) -> int | None:
    """Return the zxid of the last acknowledged write, as the record proves it while the seed has not started, or else None."""
    if record is None or generation_may_have_writes(record) or record.origin is None or not record.origin.whole:
        return None
    return record.origin.zxid


def rank_of_final_data(view: ClusterView, voter: Server) -> DataRank | None:
    """Return the epoch and zxid of that voter's final data, or None if its final data is unknown."""
    instance_id = view.instance_id_of(voter) or ""
    report = view.reports.get(instance_id)
    data = view.data_by_instance.get(instance_id)
    if data is None or data.committed is None or report is None or report.server_id != voter.id:
        return None
    is_final = (
        report.is_shutdown_report
        if view.instance_is_terminated(instance_id)
        else report.holds is ReportedState.DATA and view.instance_has_valid_report(instance_id)
    )
    return election_rank(data) if is_final else None


def possible_quorum_configurations(view: ClusterView) -> list[Configuration]:
    """Return the configurations whose voters may have acknowledged a write."""
    if view.record is None or not generation_may_have_writes(view.record) or view.newest_committed_configuration is None:
        return []
    return with_later_proposals(view.newest_committed_configuration, view.data_by_instance.values())


def view_of_last_generation_with_writes(view: ClusterView) -> ClusterView:
    """Return the view of the former generation if the record's own has never started, as after a restore that has failed.

    The former generation can have acknowledged no write since it was replaced, so its voters' data still proves what it had.
    """
    record = view.record
    if record is None or generation_may_have_writes(record) or record.generation - 1 not in record.created:
        return view
    former = record._replace(generation=record.generation - 1, state=GenerationState.CREATED)
    return ClusterView(view.observation._replace(record=former))


def list_final_ranks(view: ClusterView) -> set[DataRank]:
    """Return the epoch and zxid of each voter whose final data is known."""
    voters = (voter for configuration in possible_quorum_configurations(view) for voter in configuration.voters)
    return set(filter(None, (rank_of_final_data(view, voter) for voter in voters)))


def data_is_lossless(view: ClusterView, data_rank: DataRank) -> bool:
    """Whether data with that epoch and zxid provably has every acknowledged write."""
    if view.observation.is_forked:  # each of the two pasts lacks writes of the other
        return False
    if (lossless_zxid := inherited_lossless_zxid(view.record)) is not None:
        return data_rank[1] >= lossless_zxid
    view = view_of_last_generation_with_writes(view)
    return has_every_acknowledged_write(
        data_rank,
        possible_quorum_configurations(view),
        lambda voter: rank_of_final_data(view, voter),
        view.observation.streamed_zxid,
    )


def backup_is_lossless(view: ClusterView, backup: BackupSummary) -> bool:
    """Whether a restore is proved to keep every acknowledged write. An operator may also choose another cluster's backup."""
    return view.data_is_current(backup.identity) and data_is_lossless(view, (backup.epoch, backup.zxid))


def lossless_log_ends_to_search(view: ClusterView) -> list[DataRank]:
    """Return the ends of logs to search the bucket for, newest first.

    Each end has every acknowledged write. The list is empty if a survivor's data is lossless already.
    """
    if view.ranked_survivor_data and data_is_lossless(view, view.ranked_survivor_data[0].rank):
        return []
    final_ranks = list_final_ranks(view)
    if (lossless_zxid := inherited_lossless_zxid(view.record)) is not None:
        final_ranks = {(epoch_of(lossless_zxid), lossless_zxid)}
    return sorted((end for end in final_ranks if data_is_lossless(view, end)), reverse=True)


def known_log_ends_after(view: ClusterView, after_zxid: int, tail_zxids: Iterable[int]) -> list[DataRank]:
    """Return the ends of logs after a zxid, newest first: those of shutdown reports, of log tails and of the generation's origin.

    A restore up to such an end loses fewer writes, even if it is not provably lossless. As in ZooKeeper's own election, a log
    tail loses against a disk of a later epoch that ends earlier: that epoch's leader has discarded the tail's last proposals.
    """
    ends = [
        election_rank(data)
        for instance_id, data in view.data_by_instance.items()
        if view.instance_is_terminated(instance_id) and view.reports[instance_id].is_shutdown_report
    ]
    disks = [election_rank(data) for data in view_of_last_generation_with_writes(view).data_by_instance.values()]
    ends += [(epoch_of(end), end) for end in tail_zxids if not any(epoch > epoch_of(end) and zxid < end for epoch, zxid in disks)]
    origin = view.record.origin if view.record else None
    if origin and origin.parent:
        ends.append((epoch_of(origin.zxid), origin.zxid))
    return sorted({end for end in ends if end[1] > after_zxid}, reverse=True)


def seed_may_lack_writes(record: ClusterRecord, zxid: int) -> bool:
    """Whether acknowledged writes may be missing if the seed's data ends with `zxid`, so that the clients must be told."""
    lossless = record.origin is not None and record.origin.whole and zxid >= record.origin.zxid
    return record.state is not GenerationState.CREATING and not lossless  # an empty tree has no sessions
