"""What real servers find when they load their own files: each wrong tree, and no right one."""

import random
import threading
from collections.abc import Iterator
from contextlib import contextmanager, suppress
from pathlib import Path

import pytest
from kazoo.exceptions import KazooException

from tests.lab import ensemble
from tests.lab.gray import create_container_as_go_does, falsify_log_entry
from tests.lab.servers import Machine, open_machines
from tests.lab.settings import SMALL_JVM_FLAGS
from zkboot.model import ClusterIdentity, Configuration, Mode
from zkboot.zookeeper.data import startup_digest_check

SESSION_SECONDS = 60  # with the lab's tick, a session would last 4 s, and a server on a busy machine can stall for longer


def seed_again(machine: Machine, generation: int) -> None:
    """Begin a generation from this disk, with all sessions ended and numbers skipped."""
    epoch = generation << 16
    machine.disk.build_seed_from_own_data(
        ClusterIdentity("c0ffee", generation), machine.number, Configuration(epoch << 32, (machine.line(),)), epoch
    )
    machine.disk.expire_sessions_and_skip_sequences(epoch)
    machine.start()


def restore(machine: Machine, generation: int) -> int:
    """Begin a generation from this disk, wait until its server leads, and return the first mismatch of its load."""
    machine.server.stop()
    seed_again(machine, generation)
    machine.wait_for(Mode.LEADER)
    return machine.disk.inspect().mismatch


@pytest.mark.slow
def test_a_load_finds_a_wrong_tree_but_not_a_charset_or_a_container(tmp_path: Path) -> None:
    with open_machines(tmp_path, 1, jvm_flags=(*SMALL_JVM_FLAGS, "-Dfile.encoding=US-ASCII")) as (old,):
        one = Machine(tmp_path, 1, jvm_flags=(*SMALL_JVM_FLAGS, "-Dfile.encoding=UTF-8"))
        one.address = old.address
        old.create()
        with ensemble.client(old.address) as client:
            client.create("/müller/held-", ephemeral=True, sequence=True, makepath=True)
            client.set("/müller", b"data")
            client.create("/precious")
            create_container_as_go_does(client, "/locks")
            old.kill()
        assert restore(one, 2) == 0
        with ensemble.client(one.address) as client:
            client.create("/other")
            create_container_as_go_does(client, "/more")
            create_container_as_go_does(client, "/still-more")
            one.kill()
        assert restore(one, 3) == 0
        with ensemble.client(one.address) as client:
            zxid = client.set("/precious", b"the whole truth").mzxid
        one.kill()
        falsify_log_entry(one.data, b"the whole truth")
        assert restore(one, 4) == zxid
        assert "Digest in log" not in one.log()


@contextmanager
def all_kinds_of_writes(address: str) -> Iterator[None]:
    over = threading.Event()

    def write(seed: int) -> None:
        draw = random.Random(seed)
        while not over.is_set():
            with ensemble.client(address, SESSION_SECONDS) as client:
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

    with ensemble.client(address, SESSION_SECONDS) as client:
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
    with open_machines(tmp_path, 2, max_session_timeout=1000 * SESSION_SECONDS, **settings) as (leader, other):
        leader.create()
        members = leader.server.read_configuration_and_identity(leader.address).configuration
        trails = []
        other.follow(members)
        with all_kinds_of_writes(leader.address):
            for _ in range(4):
                other.server.stop()
                other.disk.quarantine_data()
                other.follow(members)
                reached = leader.server.query_stats(frozenset({leader.address}))[leader.address].zxid + 2500
                other.wait("more writes", lambda zxid=reached: (now := ensemble.query_srvr(other.address)) and now.zxid > zxid)
                other.kill()
                other.follow(members)
                trails.append((other.data / startup_digest_check.TRACE_FILE).read_text())
                assert trails[-1].endswith("loaded") and other.disk.inspect().mismatch == 0, trails[-1]
        print([(trail.count("m"), trail.count(":")) for trail in trails])
        assert any("m" in trail for trail in trails) == ("extra" not in settings)
        leader.kill(), other.kill()
        for machine in (leader, other):
            seed_again(machine, 2)
            assert machine.disk.inspect().mismatch == 0
