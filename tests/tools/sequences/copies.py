"""The events of the copy, with the steps of docs/region-lost.md and docs/rehearsals-and-moves.md."""

import math
from collections.abc import Callable

from moto.sts.models import sts_backends

from tests.lab import faults, vault
from tests.lab.faults import Fault
from tests.lab.group import BUCKET, Group
from tests.lab.iam import ACCOUNT, ADMIN_KEY, OTHER_ACCOUNT, OTHER_ADMIN_KEY, PARTITION
from tests.lab.laptop import CLUSTER
from tests.lab.machines import Machine
from tests.lab.region import REGION
from tests.lab.settings import deep_merge
from tests.lab.vault import VAULT_BUCKET, VAULT_REGION
from tests.tools.sequences import foreign
from tests.tools.sequences.events import COPY, NO_COPY, End, Struck, at_once, empty_bucket, event, lose, to_zero
from tests.tools.sequences.model import LAST_SECONDS
from tests.tools.sequences.scene import CLIENTS_STAY, CONFIRM, LONG, Command, Scene, Wrong, has_halted
from zkboot.aws.imds import OBSERVER_GROUP_SUFFIX

MOVES = ("move", "region-lost", "move-back")
MOVE_CLAIMS = ("nothing was lost", "it has every write")
MOVE_REFUSALS = ("has no proof that", "was scaled again", "still has or wants instances")
OWN, PLAIN = "zkboot-lab-there", "zkboot-lab-copies"  # buckets in the other region


def settings(plain: bool) -> dict[str, dict[str, str]]:
    return {"backup": {"copy_bucket": PLAIN if plain else VAULT_BUCKET, "copy_region": VAULT_REGION}}


def prepare(scene: Scene) -> None:
    """The steps of "Prepare a copy"."""
    make_bucket(scene, PLAIN) if scene.copy == PLAIN else vault.create_locked_bucket(scene.region)
    admit(scene)


def make_bucket(scene: Scene, name: str) -> None:
    s3 = scene.region.client("s3", VAULT_REGION)
    s3.create_bucket(Bucket=name, CreateBucketConfiguration={"LocationConstraint": VAULT_REGION})
    s3.put_bucket_versioning(Bucket=name, VersioningConfiguration={"Status": "Enabled"})


def admit(scene: Scene) -> None:
    """Let each group write to the copy."""
    roles = [vault.node_role_arn(group.plan.aws_region, group.plan.name) for group in scene.region.groups.values()]
    rights = vault.write_statements(scene.copy or BUCKET, CLUSTER)
    if scene.copy == VAULT_BUCKET:
        vault.put_vault_policy(scene.region, roles, cluster=CLUSTER)
        rights += vault.render_statements("policies/owner", bucket=VAULT_BUCKET, owner=OTHER_ACCOUNT)
    for role in roles:
        vault.grant_to_role(scene.region, role, rights)


@event("copy-refused", weight=4, needs=[COPY])
def copy_refused(scene: Scene, struck: Struck) -> End:
    """It lasts until the events are over, or the cluster moves back."""
    scene.endings.append(disturb(scene, faults.deny))
    return None


@event("copy-late", weight=4, needs=[COPY])
def copy_late(scene: Scene, struck: Struck) -> End:
    return disturb(scene, faults.hang)


def disturb(scene: Scene, effect: faults.FaultEffect) -> Callable[[], None]:
    def from_home(environ: faults.Environ) -> bool:
        """The lab's requests carry the key of the instance's role."""
        keys = (one.access_key_id for one in sts_backends[ACCOUNT][PARTITION].assumed_roles if f"-{REGION}-" in one.role_arn)
        return scene.copy in environ["PATH_INFO"] and any(key in environ["HTTP_AUTHORIZATION"] for key in keys)

    fault = scene.region.gateway.add(Fault(effect, (), "s3:*", 0, from_home))
    scene.copy_stream.interrupt(fault)
    if scene.copy_is_ahead and scene.excuses_now:  # a copy that cannot be read does not hold up a restore
        scene.excuse(math.inf)

    def end() -> None:
        fault.end()
        scene.copy_stream.resume(fault)

    return end


@event("copy-ahead", weight=4, who="all", replaces=True, needs=[COPY])
def copy_ahead(scene: Scene, struck: Struck) -> End:
    """The first bucket fails while the stream to the copy goes on, and then all hosts die. The copy's writes must come back."""

    def is_for_first_bucket(environ: faults.Environ) -> bool:
        return scene.bucket.name == environ["PATH_INFO"].split("/")[1]

    with scene.region.gateway.add(Fault(faults.unavailable, (), "s3:*", 0, is_for_first_bucket)) as outage:
        scene.within(3 * LAST_SECONDS, lambda: False, stretched=False)
        lose(scene, scene.living)
    if not outage.met:
        scene.missed("nobody has asked the first bucket")
    scene.copy_is_ahead = True
    scene.excuse(scene.copy_stream.may_lack() if scene.was_whole else math.inf)
    return None


@event("backups-deleted", weight=3, needs=[COPY])
def backups_deleted(scene: Scene, struck: Struck) -> End:
    """The first bucket keeps only the record and the reports."""
    empty_bucket(scene, "backups/", "streams/")
    return None


@event("all-deleted", weight=4, who="all", replaces=True, needs=[COPY])
def all_deleted(scene: Scene, struck: Struck) -> End:
    """The first bucket and the instances are deleted, and the module is applied again."""
    at_once(struck, Machine.power_cut)
    empty_bucket(scene)
    return lose(scene, struck)


@event("rehearsal", weight=6, needs=[COPY])
def rehearsal(scene: Scene, struck: Struck) -> End:
    """The other region restores the copy, writes, and is taken down. Its buckets and parameters stay."""
    there = applied(scene, 1)
    restore(scene, there, "--rehearsal")
    foreign.fill(there.living[0].address, "rehearsal")
    to_zero(scene, there)
    return None


def is_marked(scene: Scene) -> bool:
    """Whether a bucket of the client's cluster says that this cluster has moved, or is a rehearsal."""
    key = f"backups/{CLUSTER}/{scene.record['cluster_id']}.moved.json"

    def lists_marker(bucket: str) -> bool:
        """Unlike `scene.bucket.keys`, a listing leaves out a deleted object whose former versions are kept."""
        owner = scene.region.client("s3", VAULT_REGION, OTHER_ADMIN_KEY if bucket == VAULT_BUCKET else ADMIN_KEY)
        return bool(owner.list_objects_v2(Bucket=bucket, Prefix=key)["KeyCount"])

    return any(lists_marker(bucket) for bucket in (scene.bucket.name, scene.copy) if bucket)


@event("move", weight=4, needs=[COPY])
def move(scene: Scene, struck: Struck) -> End:
    """The steps of "A planned move"."""
    scene.writer.rest()
    must_be_proved = scene.was_whole and not scene.copy_stream.interrupted and not scene.bucket_was_deleted
    # Over a rehearsal's record, the sessions end.
    if f"{VAULT_REGION}-{CLUSTER}" in scene.region.groups:
        scene.excuse(0.0)
    may_lack = scene.copy_stream.may_lack()
    if not scene.was_whole:
        scene.excuse(may_lack)
    to_zero(scene, *scene.groups)
    move_as_planned(scene, applied(scene, scene.size), must_be_proved, may_lack)
    return None


def move_as_planned(scene: Scene, group: Group, must_be_proved: bool, may_lack: float, *more: str) -> None:
    """Always try `--planned-move`. The copy may lack writes only if zkboot refuses, and the operator accepts the loss."""
    try:
        restored = restore(scene, group, "--planned-move", *more)
    except Wrong as refusal:
        if must_be_proved or not any(words in str(refusal) for words in MOVE_REFUSALS):
            raise
        scene.excuse(may_lack)
        restore(scene, group, CLIENTS_STAY, *more)
    else:
        if not any(words in (restored.output or "") for words in MOVE_CLAIMS):
            raise Wrong(f"the planned move is not proved, although the old region answers: {restored.output}")
    scene.move_to(group)


@event("region-lost", weight=6, who="all", needs=[COPY])
def region_lost(scene: Scene, struck: Struck) -> End:
    scene.launches(False)
    at_once(scene.living, Machine.power_cut)
    scene.excuse(scene.copy_stream.may_lack())
    there = applied(scene, scene.size)
    restore(scene, there, CLIENTS_STAY)
    scene.move_to(there)
    return None


@event("move-back", weight=6, needs=[COPY])
def move_back(scene: Scene, struck: Struck) -> End:
    """The old region returns, and takes the data of the new one, whose instances are shut down."""
    home = scene.region.groups[f"{REGION}-{CLUSTER}"]
    observers = scene.region.groups.get(f"{REGION}-{CLUSTER}{OBSERVER_GROUP_SUFFIX}")
    scene.writer.rest()
    must_be_proved = scene.was_whole and not scene.copy_stream.interrupted and not scene.bucket_was_deleted
    may_lack = 0.0 if scene.was_whole else scene.copy_stream.may_lack()
    scene.excuse(may_lack)
    to_zero(scene, scene.zk)
    scene.end_all()
    scene.region.no_capacity()
    home.scale(scene.size)
    if observers:
        observers.scale(1)
    for machine in [*home.living, *(observers.living if observers else ())]:
        if not machine.on:
            machine.power_on()
    if not scene.within(LONG, lambda: any(one.answer() or has_halted(one) for one in home.living)):
        raise Wrong("the old region neither serves nor halts")
    move_as_planned(scene, home, must_be_proved, may_lack, "--of", scene.record["cluster_id"], "--replace-live")
    scene.observers = observers
    return None


@event("restored-elsewhere", needs=[NO_COPY])
def restored_elsewhere(scene: Scene, struck: Struck) -> End:
    """Another region goes on from this cluster's backups, and writes its own history under the same prefix."""
    if scene.bucket_was_deleted or f"{VAULT_REGION}-{CLUSTER}" in scene.region.groups:
        return None
    there = applied(scene, 1)
    restore(scene, there, "--rehearsal", "--of", scene.record["cluster_id"])
    foreign.fill(there.living[0].address, "there")
    there.living[0].zkboot("backup", timeout=LONG)
    return lambda: to_zero(scene, there)


def applied(scene: Scene, size: int) -> Group:
    """Apply the module in the other region. Its instances must halt."""
    if (there := scene.region.groups.get(f"{VAULT_REGION}-{CLUSTER}")) is None:
        backup = {VAULT_BUCKET: settings(plain=False), PLAIN: {}, "": {"backup": {"bucket": BUCKET}}}[scene.copy]
        own = deep_merge({**scene.zk.plan.settings, "backup": {}}, backup)
        if scene.copy != PLAIN:
            make_bucket(scene, OWN)
        plan = scene.zk.plan._replace(aws_region=VAULT_REGION, bucket=PLAIN if scene.copy == PLAIN else OWN, settings=own)
        there = scene.region.group(0, **plan._asdict())
        admit(scene)
    there.scale(size)
    scene.within(LONG, lambda: len(there.living) == size and any(has_halted(one) or one.answer() for one in there.living))
    if not any(has_halted(one) for one in there.living) or any(one.answer() for one in there.living):
        raise Wrong(f"the instances in {VAULT_REGION} do not halt, although the bucket has production's backups")
    return there


def restore(scene: Scene, group: Group, *more: str) -> Command:
    """Type the page's restore, and wait for its end. Add what it asks for: which cluster is meant, and consent."""
    shares_the_bucket = group.plan.aws_region == VAULT_REGION and scene.copy != VAULT_BUCKET
    words = ["restore", *(["--adopt-cluster-id"] if shares_the_bucket else ["--from", scene.copy_url]), *more]
    machine = next(one for one in group.living if one.answer() or has_halted(one))
    while True:
        typed = scene.type(machine, *words, *CONFIRM)
        scene.within(LONG, lambda typed=typed: typed not in scene.running())
        if typed.process.returncode == 0:
            return typed
        answers = {"--of": ["--of", scene.record["cluster_id"]], "--replace-live": ["--replace-live"]}
        if not (asked := [flag for flag in answers if flag in (typed.output or "") and flag not in words]):
            break
        words += answers[asked[0]]
    raise Wrong(f"`zkboot {' '.join(words)}` in {group.plan.aws_region} ends with {typed.process.returncode}: {typed.output}")
