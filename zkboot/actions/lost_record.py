"""Writes the cluster's record again if it is missing while the ensemble serves."""

from zkboot.actions.context import ActionContext
from zkboot.errors import Stale
from zkboot.policy.lost_record import of_ensemble
from zkboot.record import store as records
from zkboot.steps import step


def adopt(a: ActionContext) -> None:
    if a.view.group is None:
        raise Stale("waiting: the record is missing and is written again as soon as EC2 lists the instances and their addresses")
    reports = records.read_reports(a.world.store, a.settings.cluster)
    new = of_ensemble(a.view, reports.values(), a.world.tls.level())
    with step("adopt"):
        records.create(a.world.store, a.settings.cluster, new)
