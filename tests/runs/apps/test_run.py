"""`make apps` with kazoo and Curator, and what its cells say."""

import socket
from collections.abc import Iterator
from contextlib import closing, nullcontext
from pathlib import Path

import pytest
from kazoo.exceptions import NoAuthError

from tests.lab import ensemble
from tests.lab.errors import NotPossibleHere
from tests.lab.former_release import unpack_former_node
from tests.lab.region import Region
from tests.tools.apps import mistakes
from tests.tools.apps.faults import FAULTS, three
from tests.tools.apps.libraries import CuratorDefaults, Kazoo
from tests.tools.apps.program import Failed, Place, Program, built
from tests.tools.apps.run import Busy, Cell, experienced, hosts_file, play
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


class Exiting(Program):
    """Like HBase, it works again only after a new start once it has lost its session."""

    name = "exiting"
    starts, has_session = 0, False

    def start(self) -> None:
        self.starts, self.has_session = self.starts + 1, True

    def work(self) -> None:
        if not self.has_session:
            raise Failed("it has ended")

    def change(self) -> None:
        self.work()

    def faults(self) -> Iterator[str]:
        yield from ()

    def has_ended_with_session(self) -> bool:
        return not self.has_session


@pytest.mark.parametrize("is_lost", [False, True])
def test_a_program_that_exits_without_its_session_is_restarted_only_then(tmp_path: Path, is_lost: bool) -> None:
    program = Exiting(Place("", tmp_path, tmp_path, nullcontext, set))
    with closing(Busy(program)) as busy:
        program.has_session = not is_lost
        cell = busy.after(FAULTS[0], since=0.0, went_back=False)
    assert cell.well and (cell == Cell("restart")) == is_lost
    assert program.starts == 1 + is_lost


def test_the_undo_is_the_earliest_command_of_the_mistakes_session() -> None:
    row = "  To take that back: zkboot restore --path /kafka --before {} --session {} --until 0x17\n"
    history = "".join(row.format(*flags) for flags in (("0x1", "0xa1"), ("0x10", "0xa"), ("0x5", "0xa"), ("0x2", "0xb")))
    assert mistakes.find_undo(history, 0xA) == "zkboot restore --path /kafka --before 0x5 --session 0xa --until 0x17"
    with pytest.raises(Failed):
        mistakes.find_undo(history, 0xC)


@pytest.mark.parametrize(
    ("section", "count"), [(mistakes.KAFKA_NOTICES, 3), (mistakes.SOLR_RELOAD, 1), (mistakes.CLICKHOUSE_RESTART, 1)]
)
def test_the_manual_has_the_steps_that_the_stories_type_after_an_undo(section: str, count: int) -> None:
    assert ["orders" in line for line in mistakes.read_steps(section)] == [True] * count


def test_the_manual_has_the_step_for_a_topic_that_kafka_has_deleted() -> None:
    assert mistakes.read_steps(mistakes.KAFKA_ELECTION) == ["delete /kafka/controller"]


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
