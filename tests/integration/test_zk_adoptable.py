"""The checks of `zkboot adopt --through` on an ensemble that was built without zkboot, before it changes anything."""

from collections.abc import Sequence
from pathlib import Path

import pytest

from tests.integration.servers import IDENTITY, PASSWORD, Machine, machines
from zkboot.errors import Unsupported
from zkboot.migrate import adoptable
from zkboot.model import Change, Mode
from zkboot.operator.commands import Refused
from zkboot.zookeeper import configuration, fourletter


def set_up(machine: Machine, members: Sequence[Machine], more: str = "") -> None:
    """Set up a server by hand, as in ZooKeeper's documentation."""
    for folder in (machine.data, machine.conf):
        folder.mkdir(parents=True, exist_ok=True)
    (machine.data / "myid").write_text(f"{machine.number}\n")
    lines = "".join(f"server.{m.number}={m.address}:2888:3888\n" for m in members)
    (machine.conf / "zoo.cfg").write_text(
        f"dataDir={machine.data}\ntickTime=200\ninitLimit=50\nsyncLimit=25\nclientPort=2181\n"
        f"clientPortAddress={machine.address}\nadmin.enableServer=false\n{more}{lines}"
    )


def says(machine: Machine) -> Mode | None:
    endpoint = (machine.address, 2181)
    answer = fourletter.send_word(b"srvr", [endpoint], 3)[endpoint]
    return fourletter.parse_srvr(answer).mode if answer else None


def start(*some: Machine) -> None:
    for machine in some:
        machine.server.start()
    for machine in some:
        machine.wait("it to serve", lambda m=machine: says(m) in (Mode.LEADER, Mode.FOLLOWER))


def test_an_ensemble_with_zookeepers_defaults_is_taken_in_once_its_servers_can_go_on_beside_zkboots(tmp_path: Path) -> None:
    """Three servers run, and the first is stopped to be adopted.

    The second refuses `mntr`, and the third refuses every later configuration.
    """
    with machines(tmp_path, 3) as members:
        own, second, third = members
        set_up(own, members)
        set_up(second, members)
        set_up(third, members, f"{fourletter.WHITELIST}\n")
        start(second, third)
        with pytest.raises(
            Refused, match=f"nothing was done.*server 2, 3 could not.*reconfigEnabled=true and {fourletter.WHITELIST}"
        ):
            adoptable.check(own.settings, third.address)
        for machine in (second, third):
            machine.kill()
            more = f"maxSessionTimeout=90000\nreconfigEnabled=true\n{fourletter.WHITELIST}, conf\n"
            set_up(machine, members, more)
        start(second, third)
        with pytest.raises(Refused, match=r"Add these lines.*\n\[zookeeper\]\nmax_session_timeout = 90000\nIf Terraform"):
            adoptable.check(own.settings, third.address)
        changes = adoptable.check(own.settings, third.address, "zookeeper.max_session_timeout".__eq__)
        assert "zookeeper.max_session_timeout is 4000, and was 90000" in changes


def test_weighted_votes_halt_an_adoption(tmp_path: Path) -> None:
    with machines(tmp_path, 1) as (one,):
        set_up(one, [one], "standaloneEnabled=false\nreconfigEnabled=true\ngroup.1=1\nweight.1=2\n")
        start(one)
        with pytest.raises(Unsupported, match="zkboot counts each voter as one"):
            adoptable.check(one.settings, one.address)
        one.server.stop()


def test_an_ensemble_with_host_names_goes_on_with_ip_addresses(tmp_path: Path) -> None:
    """Members with names and adopted members with addresses serve side by side, until the last one is adopted.

    Both Java and Python look up `127.1.515` as they look up a name, and find 127.1.2.3.
    """
    with machines(tmp_path, 3) as members:
        for machine in members:
            set_up(machine, members, f"reconfigEnabled=true\n{fourletter.WHITELIST}\n")
            file = machine.conf / "zoo.cfg"
            for member in members:
                file.write_text(file.read_text().replace(f"={member.address}:2888", f"={name_of(member.address)}:2888"))
        start(*members)
        for machine, through in ((members[0], members[1]), (members[1], members[2]), (members[2], members[0])):
            machine.kill()
            assert adoptable.check(machine.settings, through.address)
            found = through.server.view(through.address).configuration
            assert [server.address for server in found.servers] == [member.address for member in members]
            machine.disk.adopt(IDENTITY, machine.number, found)
            machine.start()
            machine.wait_for(Mode.FOLLOWER, Mode.LEADER)
        now = members[0].server.view(members[0].address).configuration
        after = members[0].server.reconfigure(members[0].address, PASSWORD, Change((), (3,), now.version))
        assert [server.address for server in after.servers] == [member.address for member in members[:2]]
        for machine in members[:2]:
            committed = Path(configuration.pointer(str(machine.conf)) or "").read_text()
            assert machine.address in committed and name_of(machine.address) not in committed


def name_of(address: str) -> str:
    one, two, three, four = address.split(".")
    return f"{one}.{two}.{int(three) * 256 + int(four)}"
