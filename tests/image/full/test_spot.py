"""Members on spot instances, and a group of observers, as Terraform makes them."""

from collections import Counter
from collections.abc import Callable

import pytest

from tests.image.applying import apply_in_background
from tests.lab import ensemble
from tests.lab.full.apply import ExampleStack
from tests.lab.full.region import FullRegion
from tests.lab.ledger import LEDGER_ZNODE
from tests.lab.scenario_helpers import assert_no_write_lost, wait_voters_and_observers

NOTICE = 5.0  # seconds; AWS gives two minutes


@pytest.mark.long
def test_aws_interrupts_a_spot_voter_while_an_observer_serves(
    full_region: FullRegion, stack: Callable[[str], ExampleStack]
) -> None:
    applied = stack("spot")
    applied.change(initial_size=5, max_size=6, spot=True, observers={"size": 1, "spot": True})
    with apply_in_background(applied) as zk:
        far = applied.observers
        wait_voters_and_observers(zk, far, 5, 1)
        bought = {machine: full_region.purchase(machine) for machine in zk.living}
        assert Counter(bought.values()) == {"on-demand": 4, "spot": 1}
        assert [full_region.purchase(machine) for machine in far.living] == ["spot"]
        with assert_no_write_lost(zk), ensemble.client(far.living[0].address) as reader:
            (lost,) = (machine for machine in bought if bought[machine] == "spot")
            full_region.interrupt(lost, NOTICE)
            zk.wait_until(lambda: lost not in zk.living, "AWS ends the spot instance")
            wait_voters_and_observers(zk, far, 5, 1)
            zk.wait_until(lambda: reader.connected and reader.get_children(LEDGER_ZNODE), "the observer has the writes")
        assert Counter(map(full_region.purchase, zk.living)) == {"on-demand": 4, "spot": 1}
    assert applied.plan() == {}
    applied.destroyed()
