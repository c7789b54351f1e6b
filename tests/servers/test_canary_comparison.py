"""A new server's data is compared with the leader's by the digests of real servers."""

from collections.abc import Callable
from contextlib import suppress
from pathlib import Path

import pytest

from tests.lab.ensemble import client
from tests.lab.gray import churn_go_containers, falsify_log_entry
from tests.lab.servers import Machine, open_machines
from zkboot.cli import node_status
from zkboot.errors import UnknownFact
from zkboot.model import CanaryComparison, Mode, Role


def until(new: Machine, old: Machine, what: str, holds: Callable[[CanaryComparison], bool]) -> None:
    """Compare until this holds. A server that has just joined does not always answer."""

    def compared() -> bool:
        with suppress(UnknownFact):
            return holds(new.server.compare_with_leader(new.address, old.address))
        return False

    new.wait(what, compared)


def test_other_data_are_found_and_only_while_they_differ(tmp_path: Path) -> None:
    """A server that copies the leader's data during writes differs until it has these writes too."""
    with open_machines(tmp_path, 2) as (one, two):
        one.create()
        two.join(one, Role.OBSERVER)
        with client(one.address) as session:
            session.create("/price", b"12 euro")
            until(two, one, "the same data", lambda found: found.behind == 0 == found.mismatches)
            until(two, one, "the same version", lambda found: found.leaders_version == found.version)
            two.kill()
            falsify_log_entry(two.data, b"12 euro")
            two.start()
            until(two, one, "other data", lambda found: found.mismatches > 0)
            assert two.server.probe_health(two.address).differs and not one.server.probe_health(one.address).differs
            session.set("/price", b"14 euro")
            until(two, one, "the same data again", lambda found: found.behind == 0 == found.mismatches)
            assert not two.server.probe_health(two.address).differs


@pytest.mark.slow
def test_wrong_digests_of_the_leader_make_no_tree_differ(tmp_path: Path) -> None:
    with open_machines(tmp_path, 2) as (leader, observer):
        leader.create()
        observer.join(leader, Role.OBSERVER)
        observer.wait_for(Mode.OBSERVER)
        with churn_go_containers(leader.address):
            observer.wait("mismatches", lambda: (pulse := observer.server.probe_health(observer.address)) and pulse.mismatches)
            pulses = [member.server.probe_health(member.address) for member in (leader, observer) * 5]
            assert all(pulse.mismatches and not pulse.differs for pulse in pulses)
            assert observer.server.compare_with_leader(observer.address, leader.address).mismatches == 0
            figures = node_status.fetch_server_stats([observer.line()], 30)[observer.number]
            assert figures.mismatches and not node_status.merge_health_probe(figures, pulses[-1]).mismatches
