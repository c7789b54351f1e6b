"""What happens to a cluster. Each event draws its details from its own seed, and does nothing where it cannot happen."""

from contextlib import suppress
from pathlib import Path
from random import Random

from tests.lab.stream import BACKUPS_PREFIX, STREAMS_PREFIX
from tests.tools.lives import judge, questions
from tests.tools.lives.clients import delete_recursively, draw_number, draw_requests
from tests.tools.lives.cluster import CLUSTER_NAME, Cluster
from tests.tools.lives.life import Life, WrongClock
from tests.tools.lives.oracle import require
from tests.tools.lives.stores import DAY, HOUR, MINUTE, Bucket
from tests.tools.lives.tree import State, pack_snapshot
from zkboot.errors import UnknownFact
from zkboot.migrate import backup_import
from zkboot.migrate.snapshot_conversion import ImportRequest
from zkboot.model import Report
from zkboot.policy.ranking import lossless_zxids_from_shutdown_reports
from zkboot.policy.recovery_choices import describe_backup_age
from zkboot.text import format_duration

CONFIRM = f"--confirm {CLUSTER_NAME}"
DAMAGEABLE_ENDINGS = (".gz", ".rest", ".manifest.json", "last-1.json")
QUEUE = "/queue"
QUEUE_SESSION = 2
RESTORE_ATTEMPTS = 8  # each failed attempt marks what it has found damaged


def writes(life: Life, random: Random) -> None:
    cluster = life.cluster
    _write_unshipped(life, random, random.randint(2, 6))
    cluster.ship(cluster.members[: random.randint(1, 3)])


def _write_unshipped(life: Life, random: Random, count: int) -> None:
    if count:
        life.cluster.serve_clients(random, count)
        life.tell(f"clients write up to {life.cluster.state}")


def fuzzy_snapshot(life: Life, random: Random) -> None:
    cluster = life.cluster
    start = cluster.state

    def write_meanwhile() -> State:
        cluster.serve_clients(random, random.choice((0, 0, 1, 2)))
        return cluster.state

    members = random.choice(([cluster.worker], cluster.members))
    for member in members:
        member.roll_log()
    content = pack_snapshot(start, write_meanwhile)
    meanwhile = (state for state in cluster.state.ancestry() if state.zxid > start.zxid)
    life.oracle.writes_during_snapshots[start.zxid] += sum(len(state.writes) for state in meanwhile)
    life.tell(f"a snapshot is written from {start} to {cluster.state}")
    cluster.ship()
    for member in members:
        member.store_snapshot(start.zxid, content)
        member.purge()


def idle_hours(life: Life, random: Random) -> None:
    life.pass_time(random.uniform(20 * MINUTE, 5 * HOUR))


def idle_days(life: Life, random: Random) -> None:
    life.pass_time(DAY)
    life.pass_time(random.choice((3, 7, 9, 25)) * DAY * random.uniform(0.8, 1.2))


def busy_day(life: Life, random: Random) -> None:
    writes(life, random)
    life.pass_time(DAY)
    writes(life, random)


def election(life: Life, random: Random) -> None:
    """Elect a leader. The former leader follows at once, returns with a proposal that only it has logged, or is replaced."""
    cluster = life.cluster
    _write_unshipped(life, random, random.randrange(3))
    former = cluster.members.pop(0)
    fate = random.choice(("restarts", "returns late", "is replaced")) if cluster.members else "restarts"
    life.tell(f"an election; server {former.server_id} {fate}")
    if fate == "returns late":
        former.log(cluster.propose(draw_requests(random, cluster.state)[0]))
    cluster.epoch += 1
    life.clock.sleep(5)
    if fate == "restarts":
        former.restart()
        cluster.members.append(former)
    else:
        _write_unshipped(life, random, 2)
        cluster.join(former if fate == "returns late" else cluster.launch(former.server_id))
    cluster.ship()


def leader_shuts_down(life: Life, random: Random) -> None:
    """Shut the leader down with a proposal that only it has logged, and ask for the moment at which the proposal was pending."""
    cluster = life.cluster
    if len(cluster.members) == 1:
        return
    _write_unshipped(life, random, random.randint(1, 2))
    former = cluster.members.pop(0)
    life.clock.sleep(0.1)
    former.log(cluster.propose(draw_requests(random, cluster.state)[0]))
    life.tell(f"server {former.server_id} shuts down, and its log tail ends with the proposal {former.last_logged}")
    with suppress(UnknownFact):
        cluster.upload_log_tail(former)
    pending_at = life.clock.time + 1
    if random.random() < 0.7:
        cluster.ship()  # this segment proves the committed part of the log tail
    cluster.epoch += 1
    life.clock.sleep(5)
    _write_unshipped(life, random, 2)
    cluster.join(cluster.launch(former.server_id))
    cluster.ship()
    questions.show_at(life, random, judge.ask_for_time(judge.ask_for_latest(cluster, cluster.primary), pending_at))


def accidental_delete(life: Life, random: Random) -> None:
    """Delete a queue that is in use, and ask for it back. Meanwhile its application may create it again, and count from 0."""
    cluster = life.cluster

    def draw_numbers(count: int) -> None:
        for _ in range(count):
            cluster.serve(random, draw_number(cluster.state, QUEUE_SESSION, QUEUE))

    draw_numbers(1)
    intact_at = life.clock.time + 0.001
    draw_numbers(random.randint(1, 2))
    cluster.serve(random, delete_recursively(cluster.state, QUEUE_SESSION, QUEUE))
    draw_numbers(random.randrange(3))
    life.tell(f"{QUEUE} is deleted by accident, and clients write up to {cluster.state}")
    cluster.ship()
    questions.plan_path_restore_at(life, judge.ask_for_time(judge.ask_for_latest(cluster, cluster.primary), intact_at), QUEUE)


def _is_up_to_date(life: Life, bucket: Bucket) -> bool:
    """Whether the bucket can restore the present data, so that a graceful stop has only the writes from now on to add."""
    return bucket.is_reachable and judge.is_answerable(life, judge.ask_for_latest(life.cluster, bucket))


def stop_and_start(life: Life, random: Random) -> None:
    must_be_lossless = _is_up_to_date(life, life.cluster.primary)
    _write_unshipped(life, random, random.randrange(3))
    life.tell("the group is scaled to zero")
    reports = life.cluster.shut_down()
    life.sleep(random.choice((5 * MINUTE, 12 * HOUR, 9 * DAY)))
    _restore_automatically(life, life.cluster, reports, must_be_lossless)
    _maybe_await_timer(life, random)


def all_terminated(life: Life, random: Random) -> None:
    _write_unshipped(life, random, random.randrange(3))
    life.tell("all hosts fail")
    life.cluster.terminate()
    life.sleep(5 * MINUTE)
    _restore_automatically(life, life.cluster, [])
    _maybe_await_timer(life, random)


def _await_bucket(life: Life, cluster: Cluster) -> None:
    """Wait for the primary bucket, because no generation begins without a write of the record."""
    life.sleep(max(cluster.primary.unreachable_until - life.clock.time, 0))
    cluster.primary.unreachable_until = 0.0


def _maybe_await_timer(life: Life, random: Random) -> None:
    if random.random() < 0.6:
        life.pass_time(20 * MINUTE)


def _restore_automatically(life: Life, cluster: Cluster, reports: list[Report], must_be_lossless: bool = False) -> None:
    """Restore the data that a cycle chooses (`loop.backup_lookup`). Without any, the cluster stays down."""
    _await_bucket(life, cluster)
    backups = cluster.backups_of(cluster.worker)
    question = judge.ask_for_latest(cluster, cluster.primary)
    for _ in range(RESTORE_ATTEMPTS):
        with life.running_zkboot(cluster, "zkboot recover") as answer:
            ends = (
                backups.find_restorable_ending_at(cluster.id, end) for end in lossless_zxids_from_shutdown_reports(reports, 0)
            )
            lossless = next(filter(None, ends), None)
            chosen = lossless or backups.find_newest_restorable(cluster.id)
            if chosen is None:
                require(
                    not judge.is_answerable(life, question), "needless refusal", f"the bucket can restore {question.expected}"
                )
                return
            print(f"restoring {chosen.source_name}, {describe_backup_age(chosen)}{'; nothing was lost' if lossless else ''}")
            state = cluster.restore(BACKUPS_PREFIX + chosen.source_name, bool(lossless))
        if not answer.error:
            judge.judge_state(life, question, answer, state, gap="")
            require(lossless or not must_be_lossless, "lossy stop", f"{state} is restored without a proof")
            if lossless:
                questions.judge_lossless(life, state, question.expected)
            return
    require(False, "no end", f"the restore has failed {RESTORE_ATTEMPTS} times")


def reseed(life: Life, random: Random) -> None:
    """Lose the majority. The survivor may lack the last writes."""
    cluster = life.cluster
    survivor = cluster.members.pop()
    lost_count = random.randrange(3) if cluster.members else 0
    _write_unshipped(life, random, lost_count)
    if lost_count and random.random() < 0.5:
        cluster.ship()
    _await_bucket(life, cluster)
    life.tell(f"server {survivor.server_id} reseeds at {survivor.last_logged}")
    cluster.reseed(survivor, is_lossless=not lost_count and random.random() < 0.5)
    _maybe_await_timer(life, random)


def restore(life: Life, random: Random) -> None:
    if life.cluster.primary.unreachable_until <= life.clock.time:
        questions.type_restore(life, random, CONFIRM)


def manual_backup(life: Life, random: Random) -> None:
    writes(life, random)
    life.type("backup")


def manual_prune(life: Life, random: Random) -> None:
    life.prune_with("prune", life.cluster)


def undo_mistake(life: Life, random: Random) -> None:
    """Follow the manual's point-in-time recovery, which discards the backup that it begins with."""
    cluster = life.cluster
    writes(life, random)
    intact_at = life.clock.time
    manual_backup(life, random)
    if cluster.primary.is_reachable:
        question = judge.ask_for_time(judge.ask_for_latest(cluster, cluster.primary), intact_at)
        questions.judge_restore(life, question, life.ask(f"restore{question.flags()} --replace-live {CONFIRM}"))


def import_foreign_data(life: Life, random: Random) -> None:
    """Import the data of another ensemble, whose zxids this cluster may have used too, and mostly restore it."""
    cluster = life.cluster
    state = State(zxid=random.randint(1, 3) << 32)
    for _ in range(random.randint(2, 9)):
        for request in draw_requests(random, state):
            state = life.oracle.remember(state.after(request, state.zxid + 1, round(life.clock.time * 1000)), ("foreign", 1))
    life.imported = state
    life.clock.sleep(1)
    folder = Path(life.root, f"import-{len(life.story)}")
    folder.mkdir()
    (folder / f"snapshot.{state.zxid:x}").write_bytes(pack_snapshot(state))
    with life.running_zkboot(cluster, f"zkboot import, up to {state}") as answer:
        place = cluster.build_world(), cluster.open_buckets().primary, cluster.settings_of(cluster.worker)
        manifest = backup_import.import_as_backup(*place, ImportRequest(str(folder)), print)
    require(not answer.error or not cluster.primary.is_reachable, "needless refusal", "the import has failed")
    if not answer.error and random.random() < 0.8:
        answer = life.type(f"restore {manifest.name} --adopt-cluster-id --replace-live {CONFIRM}")
        require(answer.state is state, "wrong data", f"the import has {state}")


def move(life: Life, random: Random) -> None:
    """Move the clients to the other region, or back: as planned, or because their region is cut off, and idles afterwards."""
    old, new = life.cluster, life.other
    if life.copy is None or not new.primary.is_reachable:
        return
    is_planned = random.random() < 0.5
    must_be_lossless = is_planned and old.primary.is_reachable and _is_up_to_date(life, life.copy)
    _write_unshipped(life, random, random.randrange(3))
    life.tell(f"{old.id} is {'scaled to zero' if is_planned else 'cut off'}")
    reports = old.shut_down() if is_planned else []
    life.sleep(10 * MINUTE)
    life.copy.unreachable_until = 0.0
    question = judge.ask_for_latest(old, life.copy)
    flags = f"--clients-stay-here --replace-live {CONFIRM}{' --planned-move' if is_planned else ''}"
    answer = life.obey_advice(lambda: life.type(f"restore{question.flags()} {flags}", new))
    require(not (must_be_lossless and answer.error), "lossy stop", "the planned move is refused")
    if not (is_planned and answer.error):
        questions.judge_restore(life, question, answer)
    if answer.state:
        assert new.record and new.record.origin
        life.cluster, life.other = new, old
        life.moves.append(new.record.origin.at)
        life.counts["moves"] += 1
    elif is_planned:
        _restore_automatically(life, old, reports)
    if old.members:
        old.ship()


def bucket_outage(life: Life, random: Random) -> None:
    bucket = random.choice(life.cluster.buckets)
    seconds = random.choice((MINUTE, 2 * HOUR, 2 * DAY))
    bucket.unreachable_until = life.clock.time + seconds
    life.tell(f"{bucket.name} is unreachable for {format_duration(seconds)}")


def damage(life: Life, random: Random) -> None:
    """Damage or delete an object, mostly a recent one. A segment may take its copies from the other voters along."""
    bucket = random.choice(life.cluster.buckets)
    prefix = random.choice((BACKUPS_PREFIX, STREAMS_PREFIX, STREAMS_PREFIX))
    keys = [key for key in reversed(bucket.objects) if key.startswith(prefix) and key.endswith(DAMAGEABLE_ENDINGS)]
    if not keys or not bucket.is_reachable:
        return
    first = int(random.random() ** 3 * len(keys))
    is_deleted = random.random() < 0.35
    for key in keys[first : first + (random.randint(1, len(life.cluster.members)) if prefix == STREAMS_PREFIX else 1)]:
        life.tell(f"{bucket.name}/{key} is {'deleted' if is_deleted else 'damaged'}")
        (bucket.delete if is_deleted else bucket.damage)(key)


def lost_segments(life: Life, random: Random) -> None:
    """Delete all segments of some writes, make a backup, and ask for the history since a moment in that gap."""
    cluster = life.cluster
    bucket = cluster.primary
    if not bucket.is_reachable:
        return
    former_keys = set(bucket.objects)
    _write_unshipped(life, random, 2)
    in_gap_at = life.clock.time + 0.001
    _write_unshipped(life, random, 2)
    cluster.ship()
    for key in sorted(bucket.objects.keys() - former_keys):
        if key.endswith(".gz"):
            life.tell(f"{bucket.name}/{key} is deleted")
            bucket.delete(key)
    life.type("backup")
    writes(life, random)
    question = judge.ask_for_latest(cluster, bucket)
    questions.history_since(life, question, judge.ask_for_time(question, in_gap_at), "/")


def wrong_clock(life: Life, random: Random) -> None:
    cluster = life.cluster
    witnesses = [(cluster, bucket) for bucket in cluster.buckets if bucket.is_reachable]
    cluster.probe_health()
    cluster.ship()
    began = life.clock.time
    error = cluster.leader_clock_error = random.choice((-1, 1)) * random.choice((30, 10 * MINUTE, 3 * HOUR))
    life.tell(f"the leader's clock is wrong by {error:+} s")
    writes(life, random)
    life.clock.sleep(random.choice((1, 10 * MINUTE)))
    writes(life, random)
    life.tell("the leader's clock is right again")
    cluster.leader_clock_error = 0.0
    life.wrong_clocks.append(WrongClock(began, life.clock.time, error, witnesses))
    cluster.probe_health()
    cluster.ship()


def change_retention(life: Life, random: Random) -> None:
    settings = life.cluster.settings
    rules = {
        "stream_days": random.choice((1, 7, 20)),
        "keep_days": random.choice((0, 7, 30)),
        "keep_count": random.choice((1, 7)),
    }
    life.cluster.settings = settings._replace(backup=settings.backup._replace(**rules))
    life.retention_changed_at = life.clock.time
    life.tell(f"the retention is now {rules}")
