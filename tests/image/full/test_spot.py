"""Members on spot instances, and a group of observers, as Terraform makes them."""

from collections import Counter
from collections.abc import Callable

import pytest

from tests.image.applying import applying
from tests.lab import ensemble
from tests.lab.full.apply import Applied
from tests.lab.full.region import FullRegion
from tests.lab.ledger import ROOT
from tests.lab.story import every_write_kept, wait_whole

NOTICE = 5.0  # seconds; AWS gives two minutes


@pytest.mark.long
def test_aws_interrupts_a_spot_voter_while_an_observer_serves(full_region: FullRegion, stack: Callable[[str], Applied]) -> None:
    applied = stack("spot")
    applied.change(initial_size=5, max_size=6, spot=True, observers={"size": 1, "spot": True})
    with applying(applied) as zk:
        far = applied.observers
        wait_whole(zk, far, 5, 1)
        bought = {machine: full_region.purchase(machine) for machine in zk.living}
        assert Counter(bought.values()) == {"on-demand": 4, "spot": 1}
        assert [full_region.purchase(machine) for machine in far.living] == ["spot"]
        with every_write_kept(zk), ensemble.client(far.living[0].address) as reader:
            (lost,) = (machine for machine in bought if bought[machine] == "spot")
            full_region.interrupt(lost, NOTICE)
            zk.wait_until(lambda: lost not in zk.living, "AWS ends the spot instance")
            wait_whole(zk, far, 5, 1)
            zk.wait_until(lambda: reader.connected and reader.get_children(ROOT), "the observer has the writes")
        assert Counter(map(full_region.purchase, zk.living)) == {"on-demand": 4, "spot": 1}
    assert applied.plan() == {}
    applied.destroyed()
