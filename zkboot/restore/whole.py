"""`zkboot restore`: finds the moment that the operator means, and checks that it can be restored here.

If the cluster has a record, the restore then works like the other commands in `commands`. If it has none, in a new region or with
a new bucket, the cluster is created from the backup.
"""

import os
from collections.abc import Iterator, Mapping
from typing import NamedTuple

from zkboot.backup import catalogue, moved
from zkboot.backup.catalogue import Catalogue, Entry
from zkboot.backup.manifest import Manifest
from zkboot.backup.repository import Repository, Usable
from zkboot.backup.sequence import expect_fit
from zkboot.backup.source import source_of
from zkboot.backup.verify import Tell, read_back
from zkboot.errors import DONE, FAILED, UnknownFact, UsageError
from zkboot.loop.repeat import bootstrap
from zkboot.loop.turn import Say, Turn, plan
from zkboot.model import Backup, Identity, Record, State
from zkboot.operator import commands
from zkboot.operator.commands import Refused
from zkboot.record import store as records
from zkboot.restore import clone, first_record, moment
from zkboot.restore.moment import Moment, Point
from zkboot.restore.unpack import expect_room
from zkboot.restore.verify import verify_stream
from zkboot.settings.loading import Settings
from zkboot.stream import last_reports, replay
from zkboot.text import instant_in_ms, mib, readable, span
from zkboot.world import World

PLANNED = (
    "That cluster was scaled to zero then, but its later writes may never have come here, so all sessions end. If you know that "
    "it has not been started since, add --planned-move"
)


class Asked(NamedTuple):
    """What the operator typed."""

    name: str | None
    before: Point | None  # None: the end
    adopt: bool  # the backup of another cluster is allowed
    end: Point = moment.END  # the end as it was when an operator on another machine confirmed it
    of: str | None = None  # the id of the cluster whose data is meant
    planned: bool = False  # the operator's word: that cluster was scaled to zero, and has not been started since

    @property
    def to_the_end(self) -> bool:
        return self.before in (None, moment.END)


class Chosen(NamedTuple):
    """The backup to be restored, and the moment to which the stream continues it."""

    source: str
    manifest: Manifest
    last: int  # the last transaction
    instant: float | None  # when that transaction was made, in seconds since 1970; None if that is unknown
    gap: str  # why this is earlier than the moment that was asked for
    age: float  # seconds by S3's clock
    had_all: bool  # it is known to contain everything that was written by then
    differed: bool  # in a drill, its tree differed from the ensemble's
    recorded: bool  # the cluster has a record
    warning: str = ""  # about the data of another cluster, or about newer data in the copy
    advice: str = ""  # on what else the operator may have meant
    whole: bool = False  # it creates the cluster here, and it is a planned move with every acknowledged write

    @property
    def told(self) -> str:
        without = "" if self.had_all else ", made without a quorum: other nodes may have had newer data"
        differed = "; in its drill, the data differed from the ensemble's" if self.differed else ""
        about = f"{mib(self.manifest.bytes)}, of cluster {self.manifest.cluster_id}{without}{differed}"
        if self.last == self.manifest.last:
            return f"backup {self.manifest.name} ({span(self.age)} old, {about})"
        return f"backup {self.manifest.name} ({about}) and the stream after it, as of {span(self.age)} ago"

    @property
    def moment(self) -> str:
        """The last transaction, and when it was made."""
        return f"0x{self.last:x}" if self.instant is None else f"0x{self.last:x} of {instant_in_ms(self.instant)}"

    @property
    def done(self) -> str:
        gap = f"; nothing later was restored, because {self.gap}" if self.gap else ""  # --confirm skips the question
        warning = f". WARNING: {self.warning}" if self.warning else ""
        return f"restored at {self.moment} from {self.told}{'; nothing was lost' if self.whole else gap}{warning}"

    @property
    def effect(self) -> str:
        gap = f". Nothing later can be restored, because {self.gap}" if self.gap else ""
        gap += "".join(f". {sentence}" for sentence in (self.warning, self.advice) if sentence)
        gap += ". Nothing is lost, if that cluster has not been started since it was scaled to zero" if self.whole else ""
        if self.recorded:
            return f"stops every member and goes back to transaction {self.moment}, {self.told}{gap}"
        return f"finds no record of the cluster and creates it here at transaction {self.moment}, from {self.told}{gap}"


def own_id(world: World, settings: Settings) -> str | None:
    """The id of this cluster; None if none has existed here."""
    recorded = records.read(world.store, settings.cluster)
    return recorded[0].cluster_id if recorded else world.store.secret(settings.aws.witness)


def whose(world: World, repository: Repository, settings: Settings) -> str:
    """The id of this cluster, or of the only cluster with backups here. Raises Refused."""
    anyones = Asked(None, None, adopt=True)
    return own_id(world, settings) or pick(repository, repository.catalogue(), anyones, None, "")[1].cluster_id


def only_writer(repository: Repository) -> str:
    """The id of the only ensemble with backups in a place. Raises Refused."""
    writers = repository.writers()
    if len(writers) != 1:
        raise not_one(repository, writers, "")
    return next(iter(writers))


def not_one(repository: Repository, backups: Mapping[str, list[Manifest]], when: str) -> Refused:
    """The refusal if no cluster has backups, or several. `backups` are those of each cluster, newest first."""
    if not backups and not when:
        error = repository.no_backup()
        return Refused(error.problem, error.next_step)
    if not backups:
        return Refused(f"there is no backup under {repository.place.url}{when}", "zkboot backups lists them")
    return Refused(
        f"{repository.place.url} has backups of {len(backups)} clusters, and it is not known which of them you mean: "
        f"nothing was done. Add {' or '.join(to_choose_from(repository, backups))}"
    )


def to_choose_from(repository: Repository, backups: Mapping[str, list[Manifest]]) -> Iterator[str]:
    """The flag for each cluster, and what tells it from the others. Those without a mark come first, and of them the oldest."""
    marks = {cluster_id: moved.read(repository, cluster_id) for cluster_id in backups}
    for cluster_id in sorted(backups, key=lambda one: (marks[one] is not None, backups[one][-1].epoch, backups[one][-1].name)):
        newest, oldest, mark = backups[cluster_id][0], backups[cluster_id][-1], marks[cluster_id]
        maker = readable(f"{newest.instance_id} in {newest.region}" if newest.region else newest.instance_id)
        facts = f"its newest backup is {newest.name}, made by {maker}; its oldest is {oldest.name}"
        yield f"`--of {readable(cluster_id)}` ({f'{mark}; ' if mark else ''}{facts})"


def choose(world: World, repository: Repository, settings: Settings, asked: Asked, tell: Tell) -> Chosen:
    """The moment to restore. Its backup is verified now if it never was, and it fits this cluster and this node's disks.

    Raises Refused, UsageError, Unfit, NoRoom, Damaged, UnknownFact; nothing was changed.
    """
    listed = repository.catalogue()
    record, _ = records.read(world.store, settings.cluster) or (None, "")
    own = record.cluster_id if record else world.store.secret(settings.aws.witness)
    # What a rehearsal has left behind makes its cluster the own one. So that wins only if nothing speaks for another.
    preferred = None if asked.adopt or (own and world.backups.moved(own)) else own
    backup = pick(repository, listed, asked, preferred, os.uname().nodename)
    cluster_id = cluster_of(repository, settings, asked, backup[1], own)
    proved_ends: list[int] = []
    if asked.name:
        state = moment.of_backup_alone(repository, backup, listed.date)
    else:
        point = point_of(world, asked, record)
        state = moment_of(repository, point, cluster_id)
        if asked.to_the_end and record and cluster_id == own and not repository.read_only:
            state = with_rests(world, repository, settings, state, point)
        elif asked.to_the_end:
            state, proved_ends = handed_over(repository, state, asked)
        if newer := passed_over(listed, state.entry, point):
            tell(f"newer backups are damaged or failed their drill, and are not used: {', '.join(newer)}")
    state = verified(repository, settings, state, tell)
    entry, manifest = state.entry, state.manifest
    proved = state.last in proved_ends and entry.differs is None
    if asked.planned and not proved:
        raise Refused(
            f"{repository.place} has no proof that cluster {cluster_id} has stopped at 0x{state.last:x}: nothing was done",
            "scale it to zero and wait until all its instances are terminated, or remove --planned-move",
        )
    warning = "" if manifest.cluster == settings.cluster else clone.warning(repository, settings, state)
    if record is None and own not in (None, cluster_id) and not (asked.name or asked.of or repository.read_only):
        warning = warning or f"{repository.place} has no backup of this cluster, {own}: this is the data of another"
    last = state.last if state.parts else manifest.last
    advice = PLANNED if proved and record is None and not asked.planned else ""
    may_pass_over_copy = settings.backup.copy_bucket and asked.to_the_end and not (asked.name or repository.read_only)
    if may_pass_over_copy and (about_copy := warning_about_copy(world, cluster_id, last)):
        # Only the question names the command. After the restore, it would replace a cluster that takes writes.
        warning, advice = ". ".join(filter(None, (warning, about_copy))), world.backups.better_copy(cluster_id, last) or advice
    return Chosen(
        source=str(state.source(str(repository.place) if repository.read_only else repository.prefix)),
        manifest=manifest,
        last=last,
        instant=state.instant,
        gap=state.gap,
        age=state.age if state.parts else listed.date - entry.as_of,
        had_all=bool(state.parts) or catalogue.has_all(entry, manifest),
        differed=entry.differs is not None,
        recorded=record is not None,
        warning=warning,
        advice=advice,
        whole=asked.planned and record is None,
    )


def warning_about_copy(world: World, cluster_id: str, last: int) -> str:
    """That the copy has writes after the transaction `last`, or may have; "" if it has none."""
    try:
        ahead = world.backups.copy_ahead(cluster_id, last)
    except UnknownFact as error:
        return f"It is unknown whether the copy has later writes ({error.problem})"
    return f"The copy has later writes, up to {ahead.zxid:#x}, which this restore leaves out" if ahead else ""


def cluster_of(repository: Repository, settings: Settings, asked: Asked, picked: Manifest, own: str | None) -> str:
    """The id of the cluster whose data is restored. Raises Refused if it is another one, and that was not allowed."""
    if picked.cluster_id == own:
        return own
    if own and not asked.name and not asked.of and replay.stream_of(repository, own).adopted:
        return own  # it has no backup of its own yet, and its stream continues one that it has adopted
    if not asked.adopt:
        raise Refused(foreign(picked, settings.cluster, own))
    return picked.cluster_id


def point_of(world: World, asked: Asked, record: Record | None) -> Point:
    """The moment that was typed; else the end, as an earlier run of this command has found it."""
    if asked.before and not asked.to_the_end:
        return asked.before
    return interrupted(record, world.metadata.me().instance_id) if record and asked.end == moment.END else asked.end


def verified(repository: Repository, settings: Settings, state: Moment, tell: Tell) -> Moment:
    """The state, as far as the stream is whole. Raises Unfit, NoRoom, Damaged, UnknownFact."""
    entry, manifest = state.entry, state.manifest
    expect_fit(manifest, settings)
    expect_room(manifest, settings)
    if entry.verified is None:
        tell(f"backup {manifest.name} was {'found damaged' if entry.damaged else 'never verified'}: it is verified now")
        read_back(repository, manifest, os.uname().nodename, tell)
    else:  # the mark does not say that this node can read it now: S3 may have archived it, or refuse its key
        next(repository.archive(manifest.name), None)
    state, stream = verify_stream(state)
    expect_fit(manifest._replace(largest=max(manifest.largest, stream.longest)), settings)
    expect_room(manifest, settings, stream.size)
    return state


def moment_of(repository: Repository, point: Point, cluster_id: str) -> Moment:
    """The moment to restore. A backup that differed in its drill is the last choice, and the question then says so."""
    try:
        state = moment.find(repository, point, cluster_id)
    except moment.TooEarly:
        state = moment.find(repository, point, cluster_id, differed=True)
    if point.text and point.zxid is not None and repository.streamed and state.stream.segments:
        end = max(state.last, *(segment.last for segment in state.stream.segments))
        if point.zxid >> 32 > end >> 32:  # as with one digit too many
            again = "check the zxid, and try again in some seconds; without --before, all is restored"
            raise UsageError(f"{point.text} is of a later epoch than the last transaction in the bucket, 0x{end:x}", again)
    return state


def with_rests(world: World, repository: Repository, settings: Settings, end: Moment, point: Point) -> Moment:
    """The end, with what members sent when they shut down, as far as the policy counts it or an earlier run did."""
    if point.zxid is not None:
        last = point.zxid - 1
    else:
        seen = plan(world, settings).observation
        last = seen.backup.zxid if seen and isinstance(seen.backup, Backup) else 0
    return (moment.reaching(repository, end.cluster_id, last) if last > end.last else None) or end


def handed_over(repository: Repository, end: Moment, asked: Asked) -> tuple[Moment, list[int]]:
    """The end, with what a group has left when it was scaled to zero; and the transactions that are proved to end all writes."""
    if end.stream.whose.refused or repository.place.as_of:  # the ensemble may have gone on after that time
        return end, []
    ends = last_reports.ends(repository, Identity(end.cluster_id, end.generation))
    wanted = (last for last in ends if last >= end.last and asked.end.zxid in (None, last + 1))
    return next(filter(None, (moment.reaching(repository, end.cluster_id, last) for last in wanted)), end), ends


def interrupted(record: Record, me: str) -> Point:
    """The moment of the restore that this node has begun and not finished; else the end.

    The end may have moved since, but a command that is repeated must ask for the same.
    """
    own = [record.intent.source] if record.intent and record.intent.instance_id == me else []
    if record.state is State.RESTORING and record.seed == me:
        own.append(record.source)
    last = next((last for source in own if (last := source_of(source).last) is not None), None)
    return moment.END if last is None else Point(zxid=last + 1)


def foreign(manifest: Manifest, cluster: str, own: str | None) -> str:
    """Why the backup needs --adopt-cluster-id."""
    of = f"backup {manifest.name} is of cluster {manifest.cluster} ({manifest.cluster_id})"
    if own is not None:
        return f"{of}, but this cluster is {own}: nothing was done. To restore its data here anyway, add --adopt-cluster-id"
    return (
        f"{of}, and no cluster {cluster} has existed here: nothing was done. To create it here from that backup, add "
        "--adopt-cluster-id. If the backup's ensemble still serves elsewhere, the two will have different data from then on"
    )


def pick(repository: Repository, listed: Catalogue, asked: Asked, own: str | None, by: str) -> Usable:
    """The named backup, else the newest one of the cluster that is asked for, of `own`, or of the only one with backups.

    If several clusters have backups, only the operator knows which is meant. Raises Refused.
    """
    if asked.name is not None:
        entry = listed.named(asked.name)
        return entry, repository.manifest_or_mark(entry.name, by)
    point = asked.before or moment.END
    others: dict[str, list[Usable]] = {}  # by cluster id, newest first
    for entry, manifest in repository.usable(listed, asked.of, point.may_follow):
        if point.follows(entry, manifest):
            if manifest.cluster_id in (own, asked.of):
                return entry, manifest
            others.setdefault(manifest.cluster_id, []).append((entry, manifest))
    if not listed.entries:
        raise not_one(repository, {}, "")
    if len(others) != 1:
        when = (f" of cluster {asked.of}" if asked.of else "") + ("" if point == moment.END else " from before then")
        raise not_one(repository, {of: [manifest for _, manifest in its] for of, its in others.items()}, when)
    return next(iter(others.values()))[0]


def passed_over(listed: Catalogue, chosen: Entry, point: Point) -> list[str]:
    """The unusable backups that are newer than the chosen one, newest first."""
    wanted = (e for e in reversed(listed.entries) if point.may_follow(e))
    return [e.name for e in wanted if e.name > chosen.name and (e.damaged or e.differs)]


def restore(world: World, settings: Settings, say: Say, chosen: Chosen, live: bool) -> int:
    """Restore the chosen backup. Raises Refused before anything was changed, and Halted if members do not stop in time.

    The caller marks the inactive cluster, makes the new generation's first backup, and then says `chosen.done`.
    """
    latest: list[Turn] = []

    def tell(turn: Turn) -> None:
        latest[:] = [turn]
        say(turn)

    if chosen.recorded:
        code = commands.replace(world, settings, tell, "restore", live, chosen.source)
    else:
        first_record.begin(world, settings, chosen.source, chosen.whole)
        code = bootstrap(world, settings, tell)
    if code != DONE:
        return code
    recorded = records.read(world.store, settings.cluster)
    if recorded is None or recorded[0].source != chosen.source:
        instead = "the ensemble continues with the newest data of its members"
        say(latest[0]._replace(sentence=f"not restored: {chosen.told} could not be used, and {instead}"))
        return FAILED
    return DONE
