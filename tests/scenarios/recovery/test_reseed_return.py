"""A member that was away during a reseed comes back. It follows the others, and its old data is archived."""

import re
from contextlib import ExitStack
from itertools import dropwhile

import pytest

from tests.lab.errors import NotPossibleHere
from tests.lab.machines import Machine
from tests.lab.network import Namespaces
from tests.lab.scenario_helpers import (
    LONG_TIMEOUT_SECONDS,
    assert_generation_created,
    assert_no_write_lost,
    expect_log_line,
    read_cluster_record,
    wait_for_full_check,
    wait_for_log_line,
    watch_launches,
)
from tests.lab.settings import ALLOW_LOSS
from tests.lab.stage import Stage
from tests.lab.survivors import (
    count_reseeds,
    create_reported_ensemble,
    cut_power_one_by_one,
    quarantined_zxids,
    terminate_without_replacement,
    wait_for_missing_report_line,
    wait_for_replacements,
    wait_for_reseed_summary,
)

NOT_STARTED = r"stays stopped until the cluster record can be read: its disk is of generation 1, which was replaced"

STARTED = r"; started server \d with|: restarted"


@pytest.mark.long  # the simulation also partitions members that a reseed leaves behind
def test_a_partitioned_minority_returns_after_the_reseed(stage: Stage) -> None:
    """The old member reaches no other member, old or new, while AWS reaches all of them.

    Then AWS is away for the old member only, at the moment when it can reach the new ensemble. It has read that its generation
    was replaced, and does not start its server with the old data.
    """
    try:
        region = stage.region(Namespaces())
    except NotPossibleHere as reason:
        pytest.skip(f"SKIPPED, NOT PROVED: {reason}")
    zk = create_reported_ensemble(region, 5, settings=ALLOW_LOSS)
    old = zk.followers()[0]
    *gone, seed = [machine for machine in zk.living if machine is not old]
    with assert_no_write_lost(zk) as ledger, ExitStack() as partitions:
        partitions.enter_context(region.partition([old], [seed, *gone]))
        zk.wait_until(lambda: old.answer() is None, "cut off, it no longer serves")
        ledger.wait_writing()
        with zk.region.aws_outage(old):
            cut_power_one_by_one(ledger, region, gone[:2])
            gone[2].power_cut()
            terminate_without_replacement(region, gone)
            wait_for_missing_report_line(seed, old, "2 of 5", region)
        told = wait_for_reseed_summary(seed, region)
        assert told.reported(old) < told.zxid
        wait_for_log_line(
            old,
            rf"waiting: {seed.instance_id}, the seed of generation 2, does not lead yet; this node keeps its data",
            region,
            LONG_TIMEOUT_SECONDS,
        )
        ledger.wait_writing(LONG_TIMEOUT_SECONDS)
        three = watch_launches(zk, 3)
        region.no_capacity()
        new = zk.wait_until(three, "three are launched in place of the lost")
        for machine in new:
            wait_for_log_line(machine, "power on", region)  # its network is connected then
        partitions.enter_context(region.partition([old], new))
        assert_generation_created(zk, 2)
        wait_for_full_check(region, old)
        assert old.answer() is None and not count_reseeds(old)
        assert read_cluster_record(zk)["generation"] == 2
        with region.aws_outage(old):
            wait_for_log_line(old, NOT_STARTED, region)
            partitions.close()
            for _ in range(2):
                with expect_log_line(region, NOT_STARTED, old):
                    ledger.wait_writing()
        wait_for_replacements(zk, 5, 2)
    known = said_since(old, r"generation 2")
    assert known and not any(re.search(STARTED, line) for line in known), "\n".join(known)
    assert told.reported(old) in quarantined_zxids(old).values()


def said_since(machine: Machine, pattern: str) -> list[str]:
    """Return the machine's log lines from the first match on."""
    lines = machine.log().splitlines()
    return list(dropwhile(lambda line: not re.search(pattern, line), lines))
