"""The question at the end of each schedule notices a bucket that lacks writes, and the ledger notices a false proof."""

import pytest

from tests.lab.sim import backups, schedule
from tests.lab.sim.director import Director
from tests.lab.sim.last_termination import LAST_TERMINATION
from zkboot.policy import majority_lost


def test_a_schedule_fails_if_no_log_tail_reaches_the_bucket(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(backups.NodeBackups, "upload_log_tail", lambda *_, **__: None)
    seed = next(seed for seed in range(10) if schedule.run(seed).shown("no successor serves"))
    assert not schedule.run(seed, frozenset({LAST_TERMINATION})).found, "no other check notices it"


def test_the_ledger_notices_a_false_proof(directed: Director, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(majority_lost, "data_is_lossless", lambda *_: True)
    survivor, *others = directed.grow(3)
    directed.sim.part(survivor)
    directed.wait(lambda: directed.sim.ledger.promised - survivor.files.writes(), "writes without the survivor")
    directed.terminate(*others)
    assert directed.sim.run(120, lambda: any("says that nothing was lost" in text for text in directed.sim.ledger.found))
    directed.sim.ledger.found.clear()


def test_it_waits_for_the_end_of_instances_that_are_terminated_already() -> None:
    """In this schedule, two members serve again while EC2 terminates them. They lose their power without a last report."""
    outcome = schedule.run(6954)
    assert not outcome.found
    assert any("all members are terminated in order" in line for line in outcome.story)
