"""What applications live through. Each fault ends when three members serve again.

A fault calls `last_work` at the worst moment: if it can lose writes, it loses that work.
"""

from collections.abc import Callable
from typing import Any, NamedTuple

from tests.lab import ensemble
from tests.lab.group import Group
from tests.lab.region import Region
from tests.lab.restores import CONFIRM, back_up
from tests.lab.story import LONG, created_once, record, replace_all
from tests.lab.survivors import all_reported
from tests.tools.apps.balancer import pace
from tests.tools.apps.lab import hosted, records
from zkboot.settings.keys import Timing, Zookeeper

Work = Callable[[], object]


class Fault(NamedTuple):
    name: str
    title: str
    play: Callable[[Group, Work], None]


def as_in_the_readme(region: Region) -> dict[str, Any]:
    """Return settings with DNS records, TLS, and the timers on which sessions depend."""
    zookeeper = {"tick_time": Zookeeper().tick_time, "tls": Zookeeper().tls}
    return {"dns": hosted(region), "zookeeper": zookeeper, "timing": {"start_limit": Timing().start_limit}}


def three(region: Region) -> Group:
    zk = region.group(3, settings=as_in_the_readme(region), backups=(3600.0, 3600.0))
    whole(zk, 1)
    return zk


def whole(zk: Group, generation: int) -> None:
    dns, route53 = zk.plan.settings["dns"], zk.region.client("route53")
    zk.wait_serving(3, LONG)
    created_once(zk, generation)
    zk.wait_until(lambda: all_reported(zk, zk.living), "each has reported its data")
    addresses = {machine.address for machine in zk.living}
    zk.wait_until(lambda: records(route53, dns["zone_id"]).get(dns["name"]) == addresses, "DNS leads to the members")


def leader(zk: Group, last_work: Work) -> None:
    last_work()
    zk.region.lose(zk.leader())
    whole(zk, record(zk)["generation"])


def change(zk: Group, last_work: Work) -> None:
    last_work()
    pace(zk.region.autoscaling)
    replace_all(zk, zk.plan.settings)
    whole(zk, record(zk)["generation"])


def majority(zk: Group, last_work: Work) -> None:
    """The survivor was rebooting, and the stream was behind."""
    generation, survivor = record(zk)["generation"], zk.followers()[0]
    others = [machine for machine in zk.living if machine is not survivor]
    with zk.region.deny("s3:PutObject", *others):
        survivor.power_cut()
        last_work()
        for machine in others:
            machine.power_cut()
    for machine in others:
        zk.region.lose(machine)
    survivor.power_on()
    whole(zk, generation + 1)


def terminated(zk: Group, last_work: Work) -> None:
    generation = record(zk)["generation"]
    last_work()
    for machine in zk.living:
        zk.region.terminate(machine)
    whole(zk, generation + 1)


def restore(zk: Group, last_work: Work) -> None:
    generation = record(zk)["generation"]
    with ensemble.client(zk.leader().address, **zk.client_options) as client:
        mistake = client.create("/mistake", include_data=True)[1].czxid
    last_work()
    back_up(zk, zk.living[0])
    done = zk.living[0].zkboot("restore", "--before", hex(mistake), "--replace-live", *CONFIRM, timeout=LONG)
    assert done.returncode == 0, done.stdout
    whole(zk, generation + 1)


FAULTS = (
    Fault("leader", "the leader's host dies", leader),
    Fault("change", "rolling change", change),
    Fault("majority", "majority lost, with writes", majority),
    Fault("terminated", "all terminated", terminated),
    Fault("restore", "restore to an earlier moment", restore),
)
