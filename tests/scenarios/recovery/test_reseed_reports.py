"""The reports that count after a lost majority. zkboot waits for members without a valid report.

It ignores reports of older generations.
"""

import re
import time
from typing import Any

import pytest

from tests.lab import ensemble
from tests.lab.group import Group
from tests.lab.ledger import Ledger
from tests.lab.machines import Machine
from tests.lab.region import Region
from tests.lab.scenario_helpers import (
    LONG_TIMEOUT_SECONDS,
    assert_no_write_lost,
    nobody_serves,
    read_cluster_record,
    read_reports,
    read_row_name,
    wait_for_log_line,
)
from tests.lab.settings import ALLOW_LOSS, NO_AUTO_RESTORE, NO_STREAM
from tests.lab.stream_checks import list_stored_segments
from tests.lab.survivors import (
    create_reported_ensemble,
    cut_power_one_by_one,
    have_all_reported,
    list_ledger_znodes,
    terminate_without_replacement,
    wait_for_first_at_step,
    wait_for_replacements,
    wait_for_reseed_summary,
)

AGE_PRECISION_SECONDS = 2  # an age is the difference of two times that have whole seconds


@pytest.mark.long
def test_turns_that_take_longer_than_a_report_stands_hold_nobody_up(region: Region) -> None:
    """Each turn writes a new report, and uses this report."""
    zk = create_reported_ensemble(region, 3, settings=ALLOW_LOSS | {"timing": {"report_interval": 0.1}})
    survivor, *gone = zk.living
    with assert_no_write_lost(zk) as ledger:
        cut_power_one_by_one(ledger, region, gone)
        terminate_without_replacement(region, gone)
        assert wait_for_reseed_summary(survivor, region).others.keys() == {machine.instance_id for machine in gone}
        ledger.wait_writing(LONG_TIMEOUT_SECONDS)
        wait_for_replacements(zk, 3, 2)


@pytest.mark.long
@pytest.mark.parametrize("has_stream", [True, False], ids=["stream", "no stream"])
def test_only_data_of_an_older_generation_is_left(region: Region, has_stream: bool) -> None:
    """The loss of the first generation's data was accepted when the second generation was created.

    Only an operator can go back to this data, with a backup of it. A stream carries that backup on to the newest data.
    """
    zk = create_reported_ensemble(region, 4, settings=NO_AUTO_RESTORE if has_stream else NO_STREAM | ALLOW_LOSS)
    with Ledger(zk) as ledger:
        ledger.wait_writing()
        kept = list_ledger_znodes(zk)
        old = left_in_the_first_generation(zk, ledger)
    gone = [machine for machine in zk.living if machine is not old]
    written_at = time.time()
    with ensemble.client(zk.leader().address, **zk.client_options) as session:
        newest_zxid = session.create("/second-generation", include_data=True)[1].czxid
    if has_stream:
        zk.wait_until(lambda: any(segment.last_zxid >= newest_zxid for segment in list_stored_segments(zk)), "it is uploaded")
    terminate_without_replacement(region, gone)
    before = read_cluster_record(zk)
    old.power_on()
    said = wait_for_log_line(
        old, r"halted: too few voters of cluster zk remain .*`zkboot create --accept-data-loss`", region, LONG_TIMEOUT_SECONDS
    )
    for machine in gone:
        assert f"{machine.instance_id}, {machine.address}) is terminated, last reported 0x" in said
    assert re.search(rf"{old.instance_id} reports 0x\w+ of generation 1, older than the last one created", said)
    refused = old.zkboot("reseed", "--confirm", "zk")
    assert refused.returncode == 1 and "generation 2 was created since" in refused.stdout
    assert old.zkboot("plan").returncode == 4 and read_row_name(old) == "operator_chooses"
    assert nobody_serves(zk) and read_cluster_record(zk) == before and told_data(zk, old)["identity"]["generation"] == 1
    held = told_data(zk, old)["data"]["zxid"]
    position = f"its {held} of generation 1 (or to the end of a stream that continues it)"
    assert f"`zkboot backup` on {old.instance_id}, then `zkboot restore`, goes back to {position}" in said
    made = old.zkboot("backup", timeout=LONG_TIMEOUT_SECONDS)
    assert made.returncode == 0 and f"up to {held}" in made.stdout
    if has_stream:
        pattern = r"halted: .*`zkboot restore` goes back to (0x\w+), (\d+) s old, and may lose later writes"
        choice = re.search(pattern, wait_for_log_line(old, pattern, region))
        assert choice and int(choice[1], 16) >= newest_zxid and int(choice[2]) <= time.time() - written_at + AGE_PRECISION_SECONDS
        end = choice[1]
    else:  # a backup that was made without a quorum has no age
        doubt = r"which may lack the last writes \(`zkboot backups` says why\), of a generation that was replaced, and may lose"
        wait_for_log_line(old, rf"halted: .*`zkboot restore \S+` goes back to {held}, {doubt}", region)
        end = held
    assert read_row_name(old) == "operator_chooses" and nobody_serves(zk)
    region.no_capacity()
    restored = old.zkboot("restore", "--confirm", "zk", timeout=LONG_TIMEOUT_SECONDS)
    assert restored.returncode == 0 and re.search(rf"restored at {end}\b.* from backup", restored.stdout), restored.stdout
    wait_for_replacements(zk, 4, 3)
    assert kept and kept <= list_ledger_znodes(zk)
    with ensemble.client(zk.leader().address, **zk.client_options) as session:
        assert bool(session.exists("/second-generation")) == has_stream


def left_in_the_first_generation(zk: Group, ledger: Ledger) -> Machine:
    """Return a machine that is off and has data of the first generation.

    All others of a group of four are in the second generation, which is created.
    """
    region = zk.region
    observer = zk.observers()[0]
    survivor, *gone = [machine for machine in zk.living if machine is not observer]
    ledger.wait_writing()
    cut_power_one_by_one(ledger, region, gone)
    for machine in (survivor, observer):
        machine.stop_at_step("after:reseed:pause")
    terminate_without_replacement(region, gone)
    seed, old = wait_for_first_at_step(zk, survivor, observer, "one has decided to reseed")
    old.power_cut()
    seed.thaw_zkboot()
    region.no_capacity()
    zk.wait_until(
        lambda: read_cluster_record(zk)["state"] == "created" and len(zk.voters()) == 3,
        "the second generation is created",
        LONG_TIMEOUT_SECONDS,
    )
    others = [machine for machine in zk.living if machine is not old]
    zk.wait_until(
        lambda: have_all_reported(zk, others) and all(m.answer() for m in others), "its voters serve, and have reported"
    )
    ledger.wait_writing()
    assert told_data(zk, old)["identity"]["generation"] == 1
    return old


def told_data(zk: Group, machine: Machine) -> dict[str, Any]:
    report = read_reports(zk)[machine.instance_id]
    assert report["holds"] == "data"
    return report
