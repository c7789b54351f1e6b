"""The decisions after the quorum is lost: wait for an election or for reports, reseed, restore, create again, or halt."""

from zkboot.model import Action, Backup, Data, Decision, DiskState, Holds, Identity, Report, Server, State, Unknown
from zkboot.policy.cluster_view import ClusterView
from zkboot.policy.creating import adopting
from zkboot.policy.losses import has_all, loses_nothing
from zkboot.policy.ranking import Rank
from zkboot.policy.shared import halt, lasting, say, why_it_goes
from zkboot.policy.terms import NO_QUORUM, majority, rank

STREAM_LAG = 4.0  # a bucket may lack the writes of this time although its stream works
CLOCK_SKEW = 2.0  # S3 may date an object this much later than the listing that shows it


def wait_for_election(w: ClusterView) -> Decision:
    if len(w.voters) == 1:
        voters = f"the only voter, {w.names(w.remaining)}, does not lead yet"
    else:
        remaining = w.remaining
        left = f"{len(remaining)} of {len(w.voters)} voters can still vote ({w.names(remaining)})"
        voters = f"{left}; {majority(len(w.voters))} are enough to elect a leader"
    advice = hanging(w)
    return say(Action.WAIT, f"waiting for an election: {voters}{left_stopped(w)}{advice}")._replace(advises=bool(advice))


def hanging(w: ClusterView) -> str:
    """Return the advice on voters that have not reported for a long time, or "" if there are none.

    Auto Scaling does not solve this by itself: it replaces only one instance at a time, and waits for that instance.
    """
    long = max(2 * w.seen.limits.start, 3 * w.seen.limits.report)
    holders = (i for i in map(w.instance_of, w.remaining) if i and i != w.seen.me.instance_id)
    stopped = {i.id for i in w.group.instances.values() if i.state in ("stopping", "stopped")} if w.group else set()
    silent = [i for i in holders if i not in stopped and (i not in w.reports or w.seen.date - w.reports[i].read > long)]
    if not silent or not lasting(w, NO_QUORUM, long):
        return ""
    return (
        f"; no report comes from {', '.join(silent)}. If an instance hangs and a reboot does not help, terminate it, "
        f"which loses the writes that only it has: `aws ec2 terminate-instances --instance-ids {silent[0]}`"
    )


def left_stopped(w: ClusterView) -> str:
    """Return the advice on this node's stopped server if zkboot does not manage it yet, or else ""."""
    disk = w.seen.disk
    if disk.state is not DiskState.DATA or disk.identity is not None or w.seen.server.running:
        return ""
    return "; zkboot does not manage this node's server yet: start it as you did before"


def too_early(w: ClusterView) -> bool:
    """Whether the majority was found lost only just now, or a survivor has no valid report yet."""
    return w.found_too_few is None or grace(w) > 0 or bool(without_valid_report(w))


def grace(w: ClusterView) -> float:
    """Return for how many more seconds this node must find the majority lost before it acts.

    Meanwhile a lost disk may come back, and another member's server may still write the last transactions of its former role.
    Neither can happen if all other members are terminated: EC2 says so only after an instance has shut down. But until a
    generation is created, a former seed may get its disk back, although it is no member any more.
    """
    if w.sole_survivor or (not w.living and w.record is not None and w.record.state is State.CREATED):
        return 0.0
    return max(w.seen.limits.staleness - (w.found_too_few.seconds if w.found_too_few else 0.0), 0.0)


def without_valid_report(w: ClusterView) -> list[str]:
    """Return the surviving instances without a valid report. This node needs a report too, although it knows its own disk."""
    return [i for i in w.living if not w.valid(i)]


def wait_for_reports(w: ClusterView) -> Decision:
    quiet = ", ".join(without_valid_report(w))
    awaited = [f"reports are missing from {quiet}"] if quiet else []
    if grace(w):
        awaited.append(f"waiting at least {w.seen.limits.staleness:.0f} s")
    return say(Action.WAIT, f"waiting: too few voters remain ({who_is_lost(w)}); {', '.join(awaited)}")


def who_is_lost(w: ClusterView) -> str:
    """Return the remaining and the lost voters in words, such as `1 of 3; lost: server 2 (i-0b, 10.0.0.2), server 3 (…)`."""
    assert w.record is not None
    if not w.voters:
        seed = f"its seed {w.record.seed} is {'gone' if w.seed_gone else 'there'}"
        return f"no disk of generation {w.record.generation} is known, {seed}"
    lost_voters = tuple(v for v in w.voters if w.lost(v))
    return f"{len(w.remaining)} of {len(w.voters)}; lost: {w.names(lost_voters)}"


def backup_is_ahead(w: ClusterView) -> bool:
    if w.backup is None or not (w.counts(w.backup.identity) or is_the_origin(w, w.backup)):
        return False
    return not w.holdings or (w.backup.epoch, w.backup.zxid) > w.holdings[0].rank


def is_the_origin(w: ClusterView, backup: Backup) -> bool:
    """Whether the record's generation began from exactly this backup. The generation was then lost before it uploaded anything.

    The answer is no if a member still has data of a replaced generation: a backup of that data looks recent, however long the
    record's generation has served.
    """
    if w.record is None:
        return False
    origin = w.record.origin
    if origin is None or not origin.parent or replaced_data(w):
        return False
    return (backup.identity, backup.zxid) == (Identity(w.record.cluster_id, origin.parent), origin.zxid)


def stream_may_be_ahead(w: ClusterView) -> bool:
    """Whether a stream that cannot be read may have acknowledged writes that the newest survivor lacks."""
    return w.backup is not None and bool(w.backup.unread) and not has_all(w, w.holdings[0].rank)


def may_lose_writes(view: ClusterView) -> bool:
    """Whether neither a survivor nor the backup bucket is proved to have every acknowledged write."""
    return not (view.holdings and has_all(view, view.holdings[0].rank)) and not bucket_has_all(view)


def bucket_has_all(view: ClusterView) -> bool:
    return view.backup is not None and loses_nothing(view, view.backup)


def copy_is_ahead(view: ClusterView) -> bool:
    """Whether only the copy bucket has some writes, because its stream went on after the backup bucket's was interrupted.

    The two streams are sent independently, so under writes either may end a moment after the other. That is no reason to halt.
    """
    copy = view.seen.copy_ahead
    first = view.backup
    if not isinstance(copy, Backup) or not view.counts(copy.identity):
        return False
    return first is None or first.age is None or copy.age is None or first.age - copy.age > STREAM_LAG


def about_copy(view: ClusterView) -> str:
    """Return which writes of the copy bucket a new generation leaves out or may leave out, or "" if there are none."""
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
    """Begin the next generation if this node has the newest data, or else wait for the survivor that has it."""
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
    """Mark the decision as lossless if data of that rank has every acknowledged write. Else note what the copy bucket has."""
    proof = "nothing was lost, because no majority of the voters had newer data"
    if has_all(w, held):
        return found._replace(reason=f"{found.reason}; {proof}", whole=True)
    return found._replace(reason=found.reason + about_copy(w))


def last_known_data(w: ClusterView, server: Server) -> str:
    """Return what is known of a voter's data, such as `server 3 (i-0abc, 10.0.0.3) is terminated, last reported 0x500000a30`."""
    holder = w.instance_of(server)
    report = w.reports.get(holder) if holder else None
    held = f"{report.data.zxid:#x}" if report is not None and report.data is not None else "nothing"
    if w.server_terminated(server):
        return f"{w.name(server)} is terminated, last reported {held}"
    if report is not None and report.holds is Holds.STOPPED and report.data is not None:
        cause = "a shutdown" if report.last else "an operator command"
        return f"{w.name(server)} was stopped by {cause}, last transaction {held}"
    if report is not None and report.holds is Holds.STOPPED:
        return f"{w.name(server)} reports an empty disk{in_archive(report)}"
    return f"{w.name(server)} reports {held}"


def in_archive(report: Report) -> str:
    newest = report.archives[-1] if report.archives else None
    return f", with {newest.zxid:#x} in its archive {newest.name}" if newest else ""


def may_restore(w: ClusterView) -> bool:
    """Whether the newest backup is newer than every survivor's data, and the settings allow its restore without an operator."""
    backup = w.backup
    limits = w.seen.limits
    if backup is None or not backup_is_ahead(w):
        return False
    young = limits.auto_restore > 0 and backup.age is not None and -CLOCK_SKEW <= backup.age <= limits.auto_restore
    return young or (limits.any_age and loses_nothing(w, backup))


def restore(w: ClusterView) -> Decision:
    """Restore the newest backup if this node is chosen for that, or else wait for the chosen instance."""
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
    """Whether the cluster was never created, and no backup, living instance or quarantine has data of it."""
    record = w.record
    disk = w.seen.disk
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
    """Halt, and list the commands that an operator can choose from, each with the data from which it continues."""
    lost_voters = [last_known_data(w, v) for v in w.voters if w.lost(v)]
    lost = "; ".join(lost_voters or ["every disk of the generation"]) + reports_of_others(w)
    cluster = w.seen.cluster
    backup = w.backup
    ways = [way for way in (w.seen.copy, adopting(w, "if ")) if way]
    if w.holdings:
        (epoch, zxid), best, _ = w.holdings[0]
        ways.append(f"`zkboot reseed` on {best} continues from its data ({zxid:#x} of epoch {epoch})")
    if backup is not None:
        name = "" if backup.streamed else f" {backup.name}"
        whole = ", and loses no write" if loses_nothing(w, backup) else ""
        details = aged(backup) + compared_with_members(w) + whole
        ways.append(f"`zkboot restore{name}` goes back to {backup.zxid:#x}, {details}")
    ways += [
        f"`zkboot backup` on {i}, then `zkboot restore`, goes back to its {data.zxid:#x} of generation {generation}"
        for i, generation, data in replaced_data(w)
        if not copied(w, generation, data)
    ]
    for _, i, archive in w.older_archives[:1]:
        assert archive is not None
        of = archive.identity.generation if archive.identity else 0
        position = f"{archive.zxid:#x} of generation {of}"
        ways.append(f"`zkboot reseed` on {i} goes back to {position}, in its archive {archive.name}")
    if backup is not None and backup.unread:
        ways.insert(0, f"give the instances' role its rights back, and zkboot goes on by itself: {backup.unread}")
    ways.append("`zkboot create --accept-data-loss` begins with an empty tree")
    return halt(f"too few voters of cluster {cluster} remain (lost: {lost}), and an operator must choose:", *ways)


def aged(backup: Backup) -> str:
    return f"{backup.age:.0f} s old" if backup.age is not None else "which may lack the last writes (`zkboot backups` says why)"


def compared_with_members(w: ClusterView) -> str:
    """Return the suffix of a message that says whether the newest backup is newer or older than the survivors' data."""
    if backup_is_ahead(w):
        return ", newer than the data of every member" if w.holdings else ""
    return ", older than the data of a member" if w.holdings else ", of a generation that was replaced"


def replaced_data(w: ClusterView) -> list[tuple[str, int, Data]]:
    """Return the instance id, the generation and the data of each survivor that has data of a replaced generation."""
    assert w.record is not None
    reports = [w.reports[i] for i in w.living if i in w.reports]
    ours = [(r.instance_id, r.identity, r.data) for r in reports if r.identity and r.identity.cluster_id == w.record.cluster_id]
    return [(i, identity.generation, data) for i, identity, data in ours if data is not None and not w.counts(identity)]


def copied(w: ClusterView, generation: int, data: Data) -> bool:
    """Whether the newest backup is at least as new as that data."""
    backup = w.backup
    return backup is not None and (backup.identity.generation, backup.epoch, backup.zxid) >= (generation, *rank(data))


def reports_of_others(w: ClusterView) -> str:
    """Return, in words, the reports of the survivors that are not voters and have an empty disk or older data."""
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
