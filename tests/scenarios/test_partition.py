"""Network traffic between machines: no packet passes a partition, and the super password never passes the network."""

import socket
import threading
from collections.abc import Iterator
from contextlib import contextmanager

import pytest

from tests.lab.errors import NotPossibleHere
from tests.lab.group import Group
from tests.lab.network import Namespaces
from tests.lab.scenario_helpers import LONG_TIMEOUT_SECONDS, watch_launches
from tests.lab.shared_scenarios import the_leader_is_cut_off
from tests.lab.stage import Stage
from tests.tools.crash.damage import damage

EVERY_PROTOCOL = 3  # ETH_P_ALL: packet(7)
AWS = socket.inet_aton(f"{Namespaces.PREFIX}.0.2")
USER = b"super:"  # it comes before a password, and before the digest that a follower sends to its leader


@pytest.fixture(scope="module")
def apart(stage: Stage) -> Iterator[tuple[Group, list[bytes]]]:
    """Three members, and the packets between them that name the super user, from the creation on."""
    try:
        region = stage.region(Namespaces())
    except NotPossibleHere as reason:
        pytest.skip(f"SKIPPED, NOT PROVED: {reason}")
    with heard() as packets:
        zk = region.group(3)
        zk.wait_serving(3)
        yield zk, packets


@contextmanager
def heard() -> Iterator[list[bytes]]:
    """Collect the packets. Traffic with AWS does not count, because the password is stored there."""
    packets: list[bytes] = []
    over = threading.Event()

    def listen() -> None:
        while not over.is_set():
            try:
                packet = wire.recv(1 << 16)
            except TimeoutError:
                continue
            if USER in packet and AWS not in (packet[26:30], packet[30:34]):
                packets.append(packet)

    with socket.socket(socket.AF_PACKET, socket.SOCK_RAW, socket.htons(EVERY_PROTOCOL)) as wire:
        wire.settimeout(0.2)
        listener = threading.Thread(target=listen)
        listener.start()
        try:
            yield packets
        finally:
            over.set()
            listener.join()


@pytest.mark.slow
def test_a_leader_is_cut_off(apart: tuple[Group, list[bytes]]) -> None:
    the_leader_is_cut_off(apart[0])


@pytest.mark.slow
def test_the_super_password_stays_on_each_machine(apart: tuple[Group, list[bytes]]) -> None:
    """Members join, one leaves, one joins again with a damaged disk, and an operator command wakes all members."""
    zk, packets = apart
    new = watch_launches(zk)
    zk.region.take(zk.leader())
    zk.wait_until(new, "a replacement is launched")
    zk.wait_serving(3)
    damaged = zk.followers()[0]
    damaged.power_cut()
    damage(damaged)
    damaged.power_on()
    zk.wait_until(lambda: damaged.said("the server joins again"), "it joins again")
    zk.wait_serving(3)
    done = zk.followers()[0].zkboot("reseed", "--replace-live", "--confirm", zk.plan.cluster, timeout=LONG_TIMEOUT_SECONDS)
    assert done.returncode == 0, done.stdout
    parameter = zk.region.client("ssm").get_parameter(Name=f"/zkboot/{zk.plan.cluster}/super", WithDecryption=True)
    assert packets, "a follower names who asks: nothing was heard"
    assert not [packet for packet in packets if parameter["Parameter"]["Value"].encode() in packet]
