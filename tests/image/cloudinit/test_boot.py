"""Boots that succeed: the log of each machine, line by line."""

from collections.abc import Iterator

import pytest

from tests.image.cloudinit.members import LET_IN, OVERTAKEN, end_of, server_id, three_from_nothing
from tests.image.cloudinit.story import any_of, hold_to, may, says
from tests.lab.group import Group
from tests.lab.region import Region
from tests.lab.settings import FASTER, PATIENT
from tests.lab.story import newest

EVERY = f"recovery every {FASTER['timing']['recover_interval']} s"


@pytest.fixture(scope="module")
def zk() -> Iterator[Group]:
    """An ensemble of three that has just booted."""
    with Region() as region:
        group = region.group(3, settings=PATIENT)
        group.wait_serving(3)
        for machine in group.living:
            end_of(machine, group)
        yield group


def test_three_from_nothing(zk: Group) -> None:
    three_from_nothing(zk)


def joined(zk: Group, size: int, count: int, how: str, role: str) -> None:
    """Check the log of the machine with this count, which joins until `size` members serve."""
    zk.wait_until(lambda: len(zk.machines) == count, "one more is launched")
    new = newest(zk)
    zk.wait_serving(size)
    end_of(new, zk)
    me, voters = server_id(new, zk), ", ".join(str(voter.id) for voter in zk.voters())
    hold_to(
        new,
        any_of(*OVERTAKEN),
        says(rf"joining the ensemble led by server \d: server {me} started"),
        any_of(*OVERTAKEN, rf"waiting: server {me} does not follow server \d yet"),
        says(rf"joined as server {me}, {how}; voters now {voters}"),
        any_of(*OVERTAKEN, rf"waiting: server {me} runs but does not serve yet"),
        says(LET_IN.format(me)),
        says(rf"serving as {role}, server {me}; the voters are {voters}; {EVERY}"),
    )


def test_a_replacement(zk: Group) -> None:
    dead, count = zk.followers()[0], len(zk.machines) + 1
    gone = server_id(dead, zk)
    zk.region.terminate(dead)
    joined(zk, 3, count, rf"replacing {gone} \({dead.instance_id} is terminated\)", "(follower|leader)")


def test_a_spare(zk: Group) -> None:
    count = len(zk.machines) + 1
    zk.scale(4)
    joined(zk, 4, count, "a spare: 3 voters serve the target of 3", "observer")


def test_a_first_boot_of_a_machine_that_holds_data_while_aws_is_away(zk: Group) -> None:
    """This happens if an image was made of the instance, or if cloud-init lost its state. The server starts without AWS."""
    follower = zk.followers()[0]
    me, voters = server_id(follower, zk), ", ".join(str(voter.id) for voter in zk.voters())
    follower.power_cut()
    for name in ("booted", "cloud-init-output.log", "recover.log"):
        (follower.root / name).unlink()
    with zk.region.aws_outage(follower):
        follower.power_on()
        end_of(follower, zk)
        hold_to(
            follower,
            says(rf"server {me} is in the configuration and stopped: started with its data"),
            may(rf"waiting: server {me} runs but does not serve yet"),
            may(rf"healthy: server {me} serves as follower, voters {voters}(; WARNING: ssm:GetParameter on .*)?"),
            says(rf"serving as follower, server {me}; the voters are {voters}; {EVERY}"),
        )
    zk.wait_serving(len(zk.living))
