"""What real servers find when they load their own files: each wrong tree, and no right one."""

import random
import threading
from collections.abc import Iterator
from contextlib import contextmanager, suppress
from pathlib import Path

import pytest
from kazoo.exceptions import KazooException

from tests.lab import ensemble
from tests.lab.gray import falsify
from tests.lab.servers import Machine, machines
from zkboot.model import Configuration, Identity, Mode
from zkboot.zookeeper import own_load


def seed_again(machine: Machine, generation: int) -> None:
    """Begin a generation from this disk, with all sessions ended and numbers skipped."""
    epoch = generation << 16
    machine.disk.build_from_own(
        Identity("c0ffee", generation), machine.number, Configuration(epoch << 32, (machine.line(),)), epoch
    )
    machine.disk.rewind(epoch)
    machine.start()


def test_a_wrong_seed_never_leads_until_its_tree_is_accepted(tmp_path: Path) -> None:
    with machines(tmp_path, 1) as (one,):
        one.create()
        with ensemble.client(one.address) as client:
            client.create("/lock/held-", ephemeral=True, sequence=True, makepath=True)
            client.create("/precious")
            one.kill()
        seed_again(one, 2)
        one.wait_for(Mode.LEADER)
        assert one.disk.read().mismatch == 0
        with ensemble.client(one.address) as client:
            zxid = client.set("/precious", b"the whole truth").mzxid
        one.kill()
        falsify(one.data, b"the whole truth")
        seed_again(one, 3)
        assert not one.server.process().running and one.disk.read().mismatch == zxid
        assert one.log().count("LEADING - LEADER ELECTION TOOK") == 2 and "Digests are matching" not in one.log()
        one.disk.accept_tree()
        seed_again(one, 4)
        one.wait_for(Mode.LEADER)
        assert one.disk.read().mismatch == 0


def test_a_finding_outlasts_a_clean_load_and_only_the_last_comparison_counts(tmp_path: Path) -> None:
    def loaded(trail: str) -> int:
        own_load.begin(str(tmp_path))
        (tmp_path / own_load.TRAIL).write_text(trail)
        return own_load.mismatch(str(tmp_path))

    assert [loaded(trail) for trail in ("", "loaded", ":5mloaded", "m:5", "m:5m:9loaded", "mmloaded")] == [0, 0, 0, 0, 9, 9]
    own_load.accept(str(tmp_path))
    assert [loaded(trail) for trail in ("m:9loaded", "mloaded", "m:12loaded")] == [0, 0, 12]


@contextmanager
def all_kinds_of_writes(address: str) -> Iterator[None]:
    over = threading.Event()

    def write(seed: int) -> None:
        draw = random.Random(seed)
        while not over.is_set():
            with ensemble.client(address) as client:
                for _ in range(10):
                    sent = []
                    for _ in range(20):
                        path, other = (f"/p{draw.randrange(8)}/n{draw.randrange(20)}" for _ in range(2))
                        multi = client.transaction()
                        multi.delete(path), multi.create(path), multi.set_data(other, b"multi")
                        sent += [
                            client.create_async(path, b"new", ephemeral=draw.random() < 0.3),
                            client.create_async(f"{other}-", sequence=True, ephemeral=True),
                            client.set_async(other, draw.randbytes(9)),
                            multi.commit_async() if draw.random() < 0.5 else client.delete_async(other),
                        ]
                    for one in sent:
                        with suppress(KazooException):
                            one.get()

    with ensemble.client(address) as client:
        for parent in range(8):
            client.create(f"/p{parent}")
            for one in [client.create_async(f"/p{parent}/fill{number}", bytes(200)) for number in range(500)]:
                one.get()
    writers = [threading.Thread(target=write, args=(seed,)) for seed in range(2)]
    for writer in writers:
        writer.start()
    try:
        yield
    finally:
        over.set()
        for writer in writers:
            writer.join()


@pytest.mark.long
@pytest.mark.parametrize(
    "settings",
    [{}, {"snap_count": 1000}, {"extra": {"digest.enabled": False}}],
    ids=["copied snapshots", "fuzzy snapshots", "no digests"],
)
def test_a_right_tree_is_never_found_wrong(tmp_path: Path, settings: dict[str, object]) -> None:
    with machines(tmp_path, 2, **settings) as (leader, other):
        leader.create()
        members = leader.server.view(leader.address).configuration
        trails = []
        other.follow(members)
        with all_kinds_of_writes(leader.address):
            for _ in range(4):
                other.server.stop()
                other.disk.archive()
                other.follow(members)
                reached = leader.server.ask(frozenset({leader.address}))[leader.address].zxid + 2500
                other.wait("more writes", lambda zxid=reached: (now := ensemble.ask(other.address)) and now.zxid > zxid)
                other.kill()
                other.follow(members)
                trails.append((other.data / own_load.TRAIL).read_text())
                assert trails[-1].endswith("loaded") and other.disk.read().mismatch == 0, trails[-1]
        print([(trail.count("m"), trail.count(":")) for trail in trails])
        assert any("m" in trail for trail in trails) == ("extra" not in settings)
        leader.kill(), other.kill()
        for machine in (leader, other):
            seed_again(machine, 2)
            assert machine.disk.read().mismatch == 0
