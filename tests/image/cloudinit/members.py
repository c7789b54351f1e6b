"""The expected logs of machines that become members."""

import re

from tests.image.cloudinit.boot_log import ExpectedLine, any_of, assert_boot_log, has_boot_ended, optional_line, required_line
from tests.lab.group import Group
from tests.lab.machines import Machine

REGISTERED = r"waiting: [12] of 3 instances registered: .*; missing: (i-\w+ \([\w. ]+, Pending(:Wait)?\)|\d not launched yet).*"
REPORTS_BEING_WRITTEN = r"waiting: it is unknown what the members report \(the reports of .* are just being written\)"
# If another node was faster or this machine is slow, the next turn looks again.
LOST_RACE_LINES = (
    REPORTS_BEING_WRITTEN,
    r"another node wrote control/zk/record\.json first, now at revision \d+; checking again",
    r"waiting: other nodes have written control/zk/record\.json, now at revision \d+: .*; checking again",
    r"waiting: the seed has (no claim in the record|not created the parameter .*) yet",
    r"waiting: the other voters test the ports of server \d+",
    r"waiting: it is unknown whether an ensemble serves \(the leader at .* could not be read: .*\)",
    r"(the configuration has changed meanwhile|another reconfiguration is under way); checking again",
    r"(waiting: )?reconfiguration of version 0x\w+ refused: .*",
    r"(waiting: )?[\d.]+(:2181)? (gave no session|did not answer in time|closed the connection|accepted the reconfiguration).*",
    r"(waiting: )?[\d.]+:2181: (Connection refused|no connection)",
)
RECOVERY_INTERVAL = r"recovery every (minute|\d+ s)"
NEXT_BACKUP = r"(; next backup within 24 h)?"  # if systemd has the timer of backups
LAUNCH_HOOK_COMPLETED = r"server {0} serves as a member: Auto Scaling may put this instance into service"


def wait_for_boot_end(machine: Machine, zk: Group) -> None:
    zk.wait_until(lambda: has_boot_ended(machine), f"{machine} has told its boot's end")


def server_id_of(machine: Machine, zk: Group) -> int:
    return next(member.id for member in zk.members() if member.address == machine.address)


def assert_creation_logs(zk: Group) -> None:
    """Check the logs of the three machines with which a cluster began.

    The joiners come first. If the seed has waited long, only their logs say why.
    """
    [seed] = [machine for machine in zk.living if machine.said("this node is the seed")]
    for machine in zk.living:
        if machine is not seed:
            assert_boot_log(machine, *joiner_lines(seed.instance_id, server_id_of(machine, zk)))
    everyone = ", ".join(sorted(machine.instance_id for machine in zk.living))
    me = re.escape(f"({seed.instance_id}, {seed.address})")
    assert_boot_log(
        seed,
        any_of(REGISTERED, *LOST_RACE_LINES),
        required_line(rf"all 3 instances are registered \({everyone}\) and no older ensemble exists: creating cluster zk"),
        any_of(*LOST_RACE_LINES),
        required_line(r"this node is the seed of generation 1 \(creating\): building its disk, then starting its server"),
        any_of(
            rf"waiting for an election: the only voter, server 1 {me}, does not lead yet",
            r"nobody leads yet: this node reports that its disk holds data",
            *LOST_RACE_LINES,
            r"waiting: server 1 runs but does not serve yet",
        ),
        required_line(r"server 1 leads generation 1: a test write proves the quorum"),
        any_of(
            *LOST_RACE_LINES,
            r"waiting: 1 of 3 voters serve; generation 1 needs 2",
            r"[23] of 3 voters serve: generation 1 is created",
        ),
        required_line(LAUNCH_HOOK_COMPLETED.format(1)),
        required_line(rf"serving as leader, server 1; the voters are 1, 2, 3; {RECOVERY_INTERVAL}{NEXT_BACKUP}"),
    )


def joiner_lines(seed: str, me: int) -> tuple[ExpectedLine, ...]:
    """Return the expected lines of server 2 or 3, which starts beside the seed."""
    from_seed = rf"{seed}, the seed of generation 1,"
    started = rf"starting beside {from_seed} to join as soon as it leads|joining the ensemble led by server 1"
    return (
        any_of(REGISTERED, *LOST_RACE_LINES),
        required_line(rf"({started}): server {me} started"),
        any_of(
            *LOST_RACE_LINES,
            rf"waiting: {from_seed} does not lead yet",
            rf"waiting: {from_seed} has not proved its quorum yet",
            rf"waiting: server {me} does not follow server 1 yet",
            rf"waiting: server {me} has all data; a second new server joins with it, so that one voter becomes three",
        ),
        optional_line(rf"joined as server {me}, together with server {5 - me} \(i-\w+, [\d.]+\); voters now 1, 2, 3"),
        any_of(
            *LOST_RACE_LINES,
            rf"waiting: server {me} runs but does not serve yet",
            r"waiting: 1 of 3 voters serve; generation 1 needs 2",
            r"[23] of 3 voters serve: generation 1 is created",
        ),
        required_line(LAUNCH_HOOK_COMPLETED.format(me)),
        required_line(rf"serving as follower, server {me}; the voters are 1, 2, 3; {RECOVERY_INTERVAL}{NEXT_BACKUP}"),
    )
