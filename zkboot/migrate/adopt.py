"""`zkboot adopt` takes over a member of an ensemble that was built without zkboot, or moves the cluster to another group.

The command stops no other member and writes no intent into the cluster record.
"""

import uuid

from zkboot.actions.promises import withdraw
from zkboot.actions.seeding import put_secrets
from zkboot.errors import Halted
from zkboot.host.logs import where_to_look
from zkboot.loop.memory import Notes
from zkboot.loop.observe import Seen, observe
from zkboot.loop.repeat import bootstrap
from zkboot.loop.turn import Say
from zkboot.model import Claim, ClusterIdentity, ClusterRecord, ClusterScope, Disk, DiskState, GenerationState, LocalNode, Mode
from zkboot.node_protocols import View
from zkboot.operator.member_wakeup import context_for_command
from zkboot.operator.preconditions import Refused, known_record, may_serve
from zkboot.policy.cluster_view import ClusterView
from zkboot.policy.terms import SOURCE_ADOPTED, server_id_of
from zkboot.record import store as records
from zkboot.settings.loading import Settings
from zkboot.steps import step
from zkboot.world import World
from zkboot.zookeeper.config.zoo_cfg import compute_super_digest


def adopt_live(world: World, settings: Settings, say: Say, through: str) -> int:
    """Take over this member of an ensemble that was built without zkboot, with its data and id, and start its server.

    The operator goes from member to member and stops one server while the others serve. The first member writes the cluster
    record. The first member whose server serves writes the identity znode into the ensemble.
    """
    me = world.metadata.me()
    disk = world.disk.read()
    found = records.read(world.store, settings.cluster)
    existing_record = found[0] if found else None
    if existing_record is None or disk.identity != ClusterIdentity(existing_record.cluster_id, existing_record.generation):
        record = adopt_server(world, settings, me, disk, existing_record, through)
    elif is_of_record(existing_record, me, disk.server_id) and world.server.view(through).identity is None:
        record = existing_record  # an earlier run was interrupted before it wrote the identity znode
    else:
        return bootstrap(world, settings, say)
    end_promise(world, settings)
    secret = world.store.secret(settings.aws.secret)
    assert secret is not None
    if not world.server.process().running:
        with step("configure"):
            world.disk.prepare_start(compute_super_digest(secret), False)
        with step("start"):
            world.server.start()
    await_service(world, settings)
    with step("prove"):
        world.server.prove(me.address, secret, ClusterIdentity(record.cluster_id, record.generation))
    return bootstrap(world, settings, say)


def end_promise(world: World, settings: Settings) -> None:
    """Withdraw the promise that this disk is empty. The node made it before its server was set up, and the server now starts."""
    found = observe(world, settings, Notes(world))
    if ClusterView(found.observation).promised_to_stay_stopped:
        withdraw(context_for_command(world, settings, found))


def adopt_server(
    world: World, settings: Settings, me: LocalNode, disk: Disk, known: ClusterRecord | None, through: str
) -> ClusterRecord:
    """Take over this node's data and id. The first member also writes the cluster record. Raises Refused before any change."""
    if world.server.process().running:
        raise Refused("this node's server runs: stop it first (the others keep running), then run this command again")
    view, server_id = _expect_member(world, settings, me, disk, known, through)
    record = known if known is not None else adopted_record(world, settings, me, view, disk)
    put_secrets(world, settings, record)
    if server_id_of(me.instance_id, record) is None:
        claim_adopted(world, settings, me, server_id)
    with step("take in"):
        world.disk.adopt(ClusterIdentity(record.cluster_id, record.generation), server_id, view.configuration)
    return record


def rehearse(world: World, settings: Settings, through: str) -> None:
    """Raise what `adopt_live_member` would raise before its first change. Nothing is written."""
    found = records.read(world.store, settings.cluster)
    world.store.secret(settings.aws.secret)
    _expect_member(world, settings, world.metadata.me(), world.disk.read(), found[0] if found else None, through)


def _expect_member(
    world: World, settings: Settings, me: LocalNode, disk: Disk, record: ClusterRecord | None, through: str
) -> tuple[View, int]:
    """Return the ensemble's view, and this node's server id in it.

    Raises Refused if the disk, the Auto Scaling group or the cluster record does not fit the ensemble.
    """
    if disk.state is not DiskState.DATA or disk.data is None:
        raise Refused(
            f"{settings.node.data_dir} has no data to adopt ({disk.why or disk.state}); set node.data_dir to its dataDir"
        )
    view = world.server.view(through)
    own = next((s for s in view.configuration.servers if s.address == me.address), None)
    if own is None:
        raise Refused(f"the ensemble at {through} has no server at {me.address}: this node is not one of its members")
    group = world.group.describe(frozenset({me.instance_id}))
    voters = len(view.configuration.voters)
    if group.desired < voters:
        # The leader would turn the voters beyond the desired capacity into observers, and the next stop could end the quorum.
        raise Refused(
            f"the ensemble has {voters} voters, but the desired capacity of the Auto Scaling group {me.scope.group} is only "
            f"{group.desired}: attach all members to the group first"
        )
    if record is None and view.identity is not None:
        raise Refused(
            f"the ensemble at {through} belongs to cluster {view.identity.cluster_id}, whose record is missing: restore it first"
        )
    if record is None:
        return view, own.id
    identity = ClusterIdentity(record.cluster_id, record.generation)
    first = view.identity is None and is_of_record(record, me, own.id)
    if record.scope != me.scope:
        raise Refused(
            f"the record of cluster {settings.cluster} belongs to {'/'.join(record.scope)}, but this node to "
            f"{'/'.join(me.scope)}: nothing was done. Give this group another cluster name"
        )
    if view.identity is None and not first and record.source == SOURCE_ADOPTED:
        others = ", ".join(sorted(claim.instance_id for claim in record.members.values()))
        raise Refused(
            f"the ensemble at {through} belongs to no cluster yet, and the record of {settings.cluster}, written by "
            f"{record.seed}, does not contain this node: nothing was done. First adopt a member that it contains: {others}"
        )
    if view.identity != identity and not first:
        raise Refused(
            f"the ensemble at {through} belongs to {view.identity or 'no cluster yet'}, but the record of {settings.cluster} to "
            f"{identity}: nothing was done. Name a member of the latter with --through, or give this group another cluster name"
        )
    return view, own.id


def is_of_record(record: ClusterRecord, me: LocalNode, server_id: int | None) -> bool:
    """Whether the cluster record was written for this member's ensemble, although the ensemble has no identity znode yet.

    That is so if this node wrote the record, or if an adoption wrote the record and it has this node with the same server id.
    """
    return record.seed == me.instance_id or (
        record.source == SOURCE_ADOPTED and server_id_of(me.instance_id, record) == server_id
    )


def adopted_record(world: World, settings: Settings, me: LocalNode, view: View, disk: Disk) -> ClusterRecord:
    """Write the first cluster record of an ensemble that was built without zkboot."""
    group = world.group.describe(frozenset({me.instance_id}))
    living = {i.address: i for i in group.instances.values() if i.address and i.state in ("pending", "running")}
    new = ClusterRecord(
        revision=0,
        nonce="",
        cluster_id=uuid.uuid4().hex,
        scope=me.scope,
        generation=1,
        state=GenerationState.CREATED,
        seed=me.instance_id,
        started=True,
        created=(1,),
        zk_epoch=max(disk.data.current_epoch, disk.data.accepted_epoch) if disk.data else 0,
        members={
            s.id: Claim(living[s.address].id, s.address, living[s.address].zone, group.date, world.tls.level())
            for s in view.configuration.servers
            if s.address in living
        },
        source=SOURCE_ADOPTED,
    )
    with step("adopt"):
        return records.create(world.store, settings.cluster, new)[0]


def claim_adopted(world: World, settings: Settings, me: LocalNode, server_id: int) -> None:
    """Write this node's existing server id into the cluster record.

    Raises Stale if another node wrote the record meanwhile. The operator must then run the command again.
    """
    found = records.read(world.store, settings.cluster)
    if found is None:
        raise Refused("the cluster's record has disappeared; run the command again")
    record, etag = found
    mine = Claim(me.instance_id, me.address, me.zone, world.group.describe(frozenset({me.instance_id})).date, world.tls.level())
    with step("claim adopted"):
        records.replace(world.store, settings.cluster, record._replace(members={**record.members, server_id: mine}), etag)


def await_service(world: World, settings: Settings) -> None:
    end = world.clock.monotonic() + settings.timing.start_limit
    while world.server.process().mode is Mode.NONE:
        if world.clock.monotonic() >= end:
            raise Halted(
                f"the server was started with the ensemble's configuration, but it does not serve: {where_to_look(settings)}"
            )
        world.clock.sleep(settings.timing.turn_pause / 10)


def adopt_last_copy(world: World, settings: Settings, found: Seen) -> str:
    """Adopt this disk's data if all other members of a partly adopted ensemble are gone."""
    seen = found.observation
    record = known_record(found)
    view = ClusterView(seen)
    if serving := may_serve(seen, record):
        raise Refused(f"{serving}: nothing was done. Name a member of it with --through")
    if seen.server.running:
        raise Refused("this node's server runs: stop it first, then run this command again")
    assert seen.disk.myid is not None and view.newest_committed_configuration is not None
    if server_id_of(seen.me.instance_id, record) is None:
        claim_adopted(world, settings, seen.me, seen.disk.myid)
    with step("take in"):
        world.disk.adopt(
            ClusterIdentity(record.cluster_id, record.generation), seen.disk.myid, view.newest_committed_configuration
        )
    return f"this disk's data belongs to cluster {settings.cluster} from now on; recovery continues from it"


def follow_group(world: World, settings: Settings) -> str:
    """Move the cluster record to this node's Auto Scaling group, after the cluster's former group was replaced."""
    found = observe(world, settings, Notes(world))
    record = known_record(found)
    me = found.observation.me
    if record.scope == me.scope and ClusterView(found.observation).is_unadopted_voter:
        return adopt_last_copy(world, settings, found)
    if record.scope == me.scope:
        raise Refused(f"the cluster already belongs to this node's group {me.scope.group}: there is nothing to adopt")
    if record.scope.account_and_region != me.scope.account_and_region:
        raise Refused(
            f"the cluster's record belongs to region {record.scope.region} of account {record.scope.account}. That ensemble may "
            f"still serve, which cannot be seen from {me.scope.region} of {me.scope.account}: nothing was done. Give this "
            "ensemble its own bucket; `zkboot restore --adopt-cluster-id` then copies the data into it"
        )
    left_behind = living_elsewhere(world, record, me)
    names = ", ".join(sorted(left_behind))
    if left_behind and set(left_behind.values()) == {"shutting-down"}:
        raise Refused(
            f"{names} of group {record.scope.group} are shutting down and may still serve: run the command again when they have "
            "terminated"
        )
    if left_behind:
        raise Refused(
            f"{names} of group {record.scope.group} still run. If the cluster moved to another group now, they would halt: "
            "nothing was done. First set that group's desired capacity to 0 (its last member makes a backup); then run this "
            "command again, and continue with `zkboot restore`"
        )
    with step("follow group"):
        records.replace(world.store, settings.cluster, record._replace(scope=me.scope), found.etag)
    move = describe_move(record.scope, me.scope)
    return f"cluster {settings.cluster} has moved {move}; instances of the new group join from now on"


def describe_move(before: ClusterScope, after: ClusterScope) -> str:
    """Name both groups. A stack that is installed again keeps its group's name, so the VPCs are named if they differ."""
    if before.vpc == after.vpc:
        return f"from group {before.group} to {after.group}"
    return f"from group {before.group} in {before.vpc} to group {after.group} in {after.vpc}"


def living_elsewhere(world: World, record: ClusterRecord, me: LocalNode) -> dict[str, str]:
    """Return the EC2 state of each member that is not terminated and not in this node's group, as far as EC2 knows it here."""
    claimed = frozenset(claim.instance_id for claim in record.members.values())
    found = world.group.describe(claimed | {me.instance_id}).instances
    return {i: found[i].state for i in claimed & found.keys() if found[i].state != "terminated" and not found[i].lifecycle}
