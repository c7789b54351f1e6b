"""`make apps` with kazoo and Curator, and what its cells say."""

import socket
from pathlib import Path

import pytest
from kazoo.exceptions import NoAuthError

from tests.lab import ensemble
from tests.lab.errors import NotPossibleHere
from tests.lab.former_release import unpack_former_node
from tests.lab.region import Region
from tests.tools.apps.faults import FAULTS, three
from tests.tools.apps.libraries import CuratorDefaults, Kazoo
from tests.tools.apps.program import built
from tests.tools.apps.run import experienced, hosts_file, play
from zkboot.zookeeper.protocol import ensemble_requests

RELEASE = "8c7f8a9"  # 0.7.0


@pytest.mark.parametrize(
    ("results", "text"),
    [
        ([(2.0, False), (11.0, True), (12.0, True)], "none"),
        ([(11.0, False), (12.0, True)], "1 s"),
        ([(11.0, True), (20.0, True), (21.0, True)], "8 s"),
    ],
)
def test_an_error_or_a_pause_is_noticed(results: list[tuple[float, bool]], text: str) -> None:
    assert experienced(10.0, results, rest=1.0) == text


def test_the_programs_get_each_address_of_a_name_once(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    addresses, usual = ("127.0.0.4", "127.0.0.5"), socket.getaddrinfo
    monkeypatch.setattr(
        socket, "getaddrinfo", lambda _, port, **options: [found for one in addresses for found in usual(one, port, **options)]
    )
    with hosts_file(tmp_path / "hosts", "zk-1:2181") as hosts:
        assert [line for line in hosts.read_text().splitlines() if line.endswith(" zk-1")] == ["127.0.0.4 zk-1", "127.0.0.5 zk-1"]


@pytest.mark.slow
def test_kazoo_and_curator_stay_correct_when_a_majority_is_lost_with_writes(tmp_path: Path) -> None:
    try:
        built(CuratorDefaults.source)
    except NotPossibleHere as error:
        pytest.skip(f"SKIPPED, NOT PROVED: Curator cannot be built here: {error}")
    with Region() as region:
        zk = three(region)
        (cells,) = play(zk, [Kazoo, CuratorDefaults], [fault for fault in FAULTS if fault.name == "majority"], tmp_path)
        for machine in zk.living:
            with ensemble.client(machine.address) as client, pytest.raises(NoAuthError):
                client.get("/zookeeper/config")  # so Curator keeps the names
        without_secrets = ensemble_requests.read_configuration_and_identity(zk.leader().address, ensemble.CLIENT_PORT, 30.0)
        assert len(without_secrets.configuration.voters) == 3
    assert all(cell.well and "new session" in cell.text for cell in cells), cells


@pytest.mark.long
def test_curator_outlives_all_members_and_the_way_back_to_the_former_release(tmp_path: Path) -> None:
    former = unpack_former_node(RELEASE, tmp_path)
    faults = {fault.name: fault for fault in FAULTS}
    with Region() as region:
        zk = three(region)
        for (cell,) in play(zk, [CuratorDefaults], [faults["terminated"], faults["change"]], tmp_path):
            assert cell.well, cell.text
            zk.plan = zk.plan._replace(command=former)
