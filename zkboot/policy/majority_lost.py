"""The quorum is lost."""

from zkboot.model import Action, Backup, Data, Decision, DiskState, Holds, Identity, Report, Server, State, Unknown
from zkboot.policy.cluster_view import ClusterView
from zkboot.policy.creating import adopting
from zkboot.policy.losses import has_all, loses_nothing
from zkboot.policy.ranking import Rank
from zkboot.policy.shared import halt, lasting, say, why_it_goes
from zkboot.policy.terms import NO_QUORUM, majority, rank

STREAM_LAG = 4.0  # seconds of writes that a bucket may lack although its stream works
CLOCK_SKEW = 2.0  # seconds by which S3 may date an object after the listing that shows it


def wait_for_election(w: ClusterView) -> Decision:
    if len(w.voters) == 1:
        voters = f"the only voter, {w.names(w.remaining)}, does not lead yet"
    else:
        left = f"{len(w.remaining)} of {len(w.voters)} voters can still vote ({w.names(w.remaining)})"
        voters = f"{left}; {majority(len(w.voters))} are enough to elect a leader"
    advice = hanging(w)
    return say(Action.WAIT, f"waiting for an election: {voters}{left_stopped(w)}{advice}")._replace(advises=bool(advice))


def hanging(w: ClusterView) -> str:
    """What to do about voters that have not reported for long. Auto Scaling replaces only one at a time, and waits for it."""
    long = max(2 * w.seen.limits.start, 3 * w.seen.limits.report)
    holders = (i for v in w.remaining if (i := w.instance_of(v)) and i != w.seen.me.instance_id)
    stopped = {i.id for i in w.group.instances.values() if i.state in ("stopping", "stopped")} if w.group else set()
    silent = [i for i in holders if i not in stopped and (i not in w.reports or w.seen.date - w.reports[i].read > long)]
    if not silent or not lasting(w, NO_QUORUM, long):
        return ""
    return (
        f"; no report comes from {', '.join(silent)}. If an instance hangs and a reboot does not help, terminate it, which loses "
        f"the writes that only it has: `aws ec2 terminate-instances --instance-ids {silent[0]}`"
    )


def left_stopped(w: ClusterView) -> str:
    """What to do with a server that zkboot does not manage yet; "" if there is none here."""
    disk = w.seen.disk
    if disk.state is not DiskState.DATA or disk.identity is not None or w.seen.server.running:
        return ""
    return "; zkboot does not manage this node's server yet: start it as you did before"


def too_early(w: ClusterView) -> bool:
    return w.found_too_few is None or grace(w) > 0 or bool(without_valid_report(w))


def grace(w: ClusterView) -> float:
    """Seconds for which this node must still find that too few voters remain.

    Meanwhile a lost disk may come back, and another member's server may still write the last transactions of its former role.
    Neither can happen if all other members are terminated: EC2 says so only after an instance has shut down. But until a
    generation is created, a former seed may get its disk back, although it is no member any more.
    """
    if w.sole_survivor or (not w.living and w.record is not None and w.record.state is State.CREATED):
        return 0.0
    return max(w.seen.limits.staleness - (w.found_too_few.seconds if w.found_too_few else 0.0), 0.0)


def without_valid_report(w: ClusterView) -> list[str]:
    """Living members without a valid report. This node needs one too, although it knows its own disk."""
    return [i for i in w.living if not w.valid(i)]


def wait_for_reports(w: ClusterView) -> Decision:
    quiet = ", ".join(without_valid_report(w))
    awaited = [f"reports are missing from {quiet}"] if quiet else []
    awaited += [f"waiting at least {w.seen.limits.staleness:.0f} s"] if grace(w) else []
    return say(Action.WAIT, f"waiting: too few voters remain ({who_is_lost(w)}); {', '.join(awaited)}")


def who_is_lost(w: ClusterView) -> str:
    """`1 of 3; lost: server 2 (i-0b, 10.0.0.2), server 3 (i-0c, 10.0.0.3)`"""
    assert w.record is not None
    if not w.voters:
        seed = f"its seed {w.record.seed} is {'gone' if w.seed_gone else 'there'}"
        return f"no disk of generation {w.record.generation} is known, {seed}"
    return f"{len(w.remaining)} of {len(w.voters)}; lost: {w.names(tuple(v for v in w.voters if w.lost(v)))}"


def backup_is_ahead(w: ClusterView) -> bool:
    if w.backup is None or not (w.counts(w.backup.identity) or is_the_origin(w, w.backup)):
        return False
    return not w.holdings or (w.backup.epoch, w.backup.zxid) > w.holdings[0].rank


def is_the_origin(w: ClusterView, backup: Backup) -> bool:
    """Whether the record's generation began from exactly this state. It was then lost before it sent anything to the bucket.

    Not if a member still has replaced data: a backup of that looks young, however long the generation has served.
    """
    if w.record is None or (origin := w.record.origin) is None or not origin.parent or replaced_data(w):
        return False
    return (backup.identity, backup.zxid) == (Identity(w.record.cluster_id, origin.parent), origin.zxid)


def stream_may_be_ahead(w: ClusterView) -> bool:
    """Whether a stream that cannot be read may have acknowledged writes that the newest survivor lacks."""
    return w.backup is not None and bool(w.backup.unread) and not has_all(w, w.holdings[0].rank)


def may_lose_writes(view: ClusterView) -> bool:
    """Whether neither a survivor nor the first bucket is proved to have every acknowledged write."""
    return not (view.holdings and has_all(view, view.holdings[0].rank)) and not bucket_has_all(view)


def bucket_has_all(view: ClusterView) -> bool:
    return view.backup is not None and loses_nothing(view, view.backup)


def copy_is_ahead(view: ClusterView) -> bool:
    """Whether only the copy has some writes, because its stream went on after that of the first bucket was interrupted.

    The two streams are sent independently, so under writes either may end a moment after the other. That is no reason to halt.
    """
    copy, first = view.seen.copy_ahead, view.backup
    if not isinstance(copy, Backup) or not view.counts(copy.identity):
        return False
    return first is None or first.age is None or copy.age is None or first.age - copy.age > STREAM_LAG


def about_copy(view: ClusterView) -> str:
    """What a new generation leaves out of the copy, or may leave out; "" for nothing."""
    copy = view.seen.copy_ahead
    if isinstance(copy, Unknown):
        return f"; it is unknown whether the copy has later writes ({copy.why})"
    if copy is not None and view.counts(copy.identity):
        return f"; the copy has the writes of at most {STREAM_LAG:.0f} s more, up to {copy.zxid:#x}, which are left out"
    return ""


def shrinks_to_zero(view: ClusterView) -> bool:
    return view.seen.terminating is True and view.group is not None and view.group.desired == 0


def wait_for_termination() -> Decision:
    return say(Action.WAIT, "waiting: the group's desired capacity is 0, and the bucket has the data: no generation is begun")


def reseed(w: ClusterView) -> Decision:
    if shrinks_to_zero(w) and bucket_has_all(w):
        return wait_for_termination()
    (epoch, zxid), best, archive = w.holdings[0]
    where = f"in its archive {archive.name}" if archive else "on its disk"
    text = f"too few voters remain; {best} has the newest data, {zxid:#x} of epoch {epoch} {where}"
    others = "; ".join(last_known_data(w, v) for v in w.voters if w.instance_of(v) != best) or who_is_lost(w)
    if best == w.seen.me.instance_id and w.observes and not w.registered:
        return say(Action.WAIT, f"waiting: {text}. It is an observer, and waits for instances that can vote. {others}")
    if best == w.seen.me.instance_id:
        return with_proof(w, say(Action.RESEED, f"{text}: it starts the next generation. {others}"), (epoch, zxid))
    return say(Action.WAIT, f"waiting: {text}, and starts the next generation. {others}")


def with_proof(w: ClusterView, found: Decision, held: Rank) -> Decision:
    proof = "nothing was lost, because no majority of the voters had newer data"
    if has_all(w, held):
        return found._replace(reason=f"{found.reason}; {proof}", whole=True)
    return found._replace(reason=found.reason + about_copy(w))


def last_known_data(w: ClusterView, server: Server) -> str:
    """What is known of a voter's data: `server 3 (i-0abc, 10.0.0.3) is terminated, last reported 0x500000a30`."""
    holder = w.instance_of(server)
    report = w.reports.get(holder) if holder else None
    held = f"{report.data.zxid:#x}" if report is not None and report.data is not None else "nothing"
    if w.server_terminated(server):
        return f"{w.name(server)} is terminated, last reported {held}"
    if report is not None and report.holds is Holds.STOPPED and report.data is not None:
        return (
            f"{w.name(server)} was stopped by {'a shutdown' if report.last else 'an operator command'}, last transaction {held}"
        )
    if report is not None and report.holds is Holds.STOPPED:
        return f"{w.name(server)} reports an empty disk{in_archive(report)}"
    return f"{w.name(server)} reports {held}"


def in_archive(report: Report) -> str:
    newest = report.archives[-1] if report.archives else None
    return f", with {newest.zxid:#x} in its archive {newest.name}" if newest else ""


def may_restore(w: ClusterView) -> bool:
    backup, limits = w.backup, w.seen.limits
    if backup is None or not backup_is_ahead(w):
        return False
    young = limits.auto_restore > 0 and backup.age is not None and -CLOCK_SKEW <= backup.age <= limits.auto_restore
    return young or (limits.any_age and loses_nothing(w, backup))


def restore(w: ClusterView) -> Decision:
    backup = w.backup
    assert backup is not None
    if shrinks_to_zero(w):
        return wait_for_termination()
    able = (i.id for i in w.registered if w.reports[i.id].holds is not Holds.UNKNOWN)
    chosen = next((i for _, i, _ in w.holdings if i not in w.observers), None) or min(able, default="")
    kind = "the stream after backup" if backup.streamed else "the backup"
    about = f"{kind} {backup.name} ({backup.zxid:#x}, {backup.age or 0:.0f} s old)"
    text = f"too few voters remain; {about} is newer than the data of every survivor"
    if chosen == w.seen.me.instance_id:
        return with_proof(w, say(Action.RESTORE, f"{text}: restoring it"), (backup.epoch, backup.zxid))
    return say(Action.WAIT, f"waiting: {text}; {chosen or 'no registered instance'} restores it")


def nothing_was_written(w: ClusterView) -> bool:
    record, disk = w.record, w.seen.disk
    if record is None or record.state is not State.CREATING or w.seen.backup is not None:
        return False
    nowhere = not any((r.data or r.archives) and not w.terminated(r.instance_id) for r in w.reports.values())
    return nowhere and disk.state is DiskState.EMPTY and not disk.archives


def create_again(w: ClusterView) -> Decision:
    assert w.record is not None
    text = f"the seed of generation {w.record.generation} was lost before the cluster was created, and no data exists"
    if w.seen.terminating is not False:
        return say(Action.WAIT, f"waiting: {text}; {why_it_goes(w)}, so another one creates the cluster")
    if w.observes:
        return say(Action.WAIT, f"waiting: {text}; this instance is an observer, so another one creates the cluster")
    return say(Action.CREATE, f"{text}: creating generation {w.record.generation + 1}")


def halt_with_choices(w: ClusterView) -> Decision:
    lost = "; ".join(
        [last_known_data(w, v) for v in w.voters if w.lost(v)] or ["every disk of the generation"]
    ) + reports_of_others(w)
    cluster, backup = w.seen.cluster, w.backup
    ways = [way for way in (w.seen.copy, adopting(w, "if ")) if way]
    if w.holdings:
        (epoch, zxid), best, _ = w.holdings[0]
        ways.append(f"`zkboot reseed` on {best} continues from its data ({zxid:#x} of epoch {epoch})")
    if backup is not None:
        name = "" if backup.streamed else f" {backup.name}"
        whole = ", and loses no write" if loses_nothing(w, backup) else ""
        ways.append(f"`zkboot restore{name}` goes back to {backup.zxid:#x}, {aged(backup)}{compared_with_members(w)}{whole}")
    ways += [
        f"`zkboot backup` on {i}, then `zkboot restore`, goes back to its {data.zxid:#x} of generation {generation}"
        for i, generation, data in replaced_data(w)
        if not copied(w, generation, data)
    ]
    for _, i, archive in w.older_archives[:1]:
        assert archive is not None
        of = archive.identity.generation if archive.identity else 0
        ways.append(f"`zkboot reseed` on {i} goes back to {archive.zxid:#x} of generation {of}, in its archive {archive.name}")
    if backup is not None and backup.unread:
        ways.insert(0, f"give the instances' role its rights back, and zkboot goes on by itself: {backup.unread}")
    ways.append("`zkboot create --accept-data-loss` begins with an empty tree")
    return halt(f"too few voters of cluster {cluster} remain (lost: {lost}), and an operator must choose:", *ways)


def aged(backup: Backup) -> str:
    return f"{backup.age:.0f} s old" if backup.age is not None else "which may lack the last writes (`zkboot backups` says why)"


def compared_with_members(w: ClusterView) -> str:
    """How the backup compares with the members' data."""
    if backup_is_ahead(w):
        return ", newer than the data of every member" if w.holdings else ""
    return ", older than the data of a member" if w.holdings else ", of a generation that was replaced"


def replaced_data(w: ClusterView) -> list[tuple[str, int, Data]]:
    """Living members with data of a replaced generation: instance id, generation and data."""
    assert w.record is not None
    reports = [w.reports[i] for i in w.living if i in w.reports]
    ours = [(r.instance_id, r.identity, r.data) for r in reports if r.identity and r.identity.cluster_id == w.record.cluster_id]
    return [(i, identity.generation, data) for i, identity, data in ours if data is not None and not w.counts(identity)]


def copied(w: ClusterView, generation: int, data: Data) -> bool:
    """Whether the newest backup is at least as new as that data."""
    backup = w.backup
    return backup is not None and (backup.identity.generation, backup.epoch, backup.zxid) >= (generation, *rank(data))


def reports_of_others(w: ClusterView) -> str:
    """The reports of living instances that are not voters: an empty disk, or older data."""
    voters = {w.instance_of(v) for v in w.voters}
    reports = [w.reports[i] for i in w.living if i in w.reports and i not in voters]
    text = "".join(
        f"; {r.instance_id} reports an empty disk{in_archive(r)}" for r in reports if r.holds is Holds.STOPPED and r.data is None
    )
    return text + "".join(
        f"; {i} reports {data.zxid:#x} of generation {generation}, older than the last one created"
        for i, generation, data in replaced_data(w)
        if i not in voters
    )
