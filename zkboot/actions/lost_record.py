"""Writes the cluster's record again if it is missing while the ensemble serves."""

from zkboot.actions.context import ActionContext
from zkboot.errors import Stale
from zkboot.model import Claim, Holds, Record, State
from zkboot.policy.terms import majority
from zkboot.record import store as records
from zkboot.steps import step


def adopt(a: ActionContext) -> None:
    """Write the record again from the live ensemble: ids and addresses from its configuration, instances by address."""
    quorum, group, identity = a.view.quorum, a.view.group, a.seen.disk.identity
    assert quorum is not None and identity is not None
    if group is None:
        raise Stale("waiting: the record is missing and is written again as soon as EC2 lists the instances and their addresses")
    living = {i.address: i for i in group.instances.values() if i.address and i.state in ("pending", "running")}
    level = a.world.tls.level()  # of a member that has not reported its own yet: it is at most one step away
    members = {}
    reports = list(records.read_reports(a.world.store, a.settings.cluster).values())
    for server in quorum.configuration.servers:
        # A server's own report names its instance, even if that is gone; else the address does, which only living instances
        # have. Ids and addresses are reused, so the report of a living instance counts first.
        instance = living.get(server.address)
        own = [r for r in reports if (r.server_id, r.address) == (server.id, server.address)]
        of_living = next((r for r in own if instance is not None and r.instance_id == instance.id), None)
        report = of_living or max(own, key=lambda r: r.modified, default=None)
        if report is not None:
            tls = report.tls if report.holds is Holds.DATA else level
            members[server.id] = Claim(report.instance_id, server.address, instance.zone if instance else "", group.date, tls)
        elif instance is not None:
            members[server.id] = Claim(instance.id, server.address, instance.zone, group.date, level)
    epochs = (a.seen.disk.data.current_epoch, a.seen.disk.data.accepted_epoch) if a.seen.disk.data else (0,)
    # The generation counts as created only if enough voters serve; else a later turn sets that later.
    whole = len(a.view.voters_serving) >= majority(a.view.target)
    new = Record(
        revision=max((r.revision for r in reports), default=0),
        nonce="",
        cluster_id=identity.cluster_id,
        scope=a.me.scope,
        generation=identity.generation,
        state=State.CREATED if whole else State.RESEEDING,
        seed=a.me.instance_id,
        started=True,
        created=(identity.generation,) if whole else (),
        zk_epoch=max(*epochs, quorum.configuration.version >> 32),
        members=members,
    )
    with step("adopt"):
        records.create(a.world.store, a.settings.cluster, new)
