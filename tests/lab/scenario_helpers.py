"""Helpers that the scenarios share: checks of the acknowledged writes, of the cluster record and of the machines' logs."""

import json
import re
import shutil
from collections.abc import Callable, Iterator, Mapping
from contextlib import contextmanager
from pathlib import Path
from typing import Any

from tests.lab import ensemble, processes
from tests.lab.group import TIMEOUT_SECONDS, Group
from tests.lab.ledger import Ledger
from tests.lab.machines import VOLUME_MARKER, Machine
from tests.lab.region import BUCKET, Region
from zkboot.host.clock import SystemClock
from zkboot.loop.lock import hold_node_lock

NODE_STATE_FILE = "var/zkboot/state.json"  # below a machine's root
WRITE_INTERVAL_SECONDS = 0.1  # at the ledger's own pace, the client and the servers need a third of a core
LONG_TIMEOUT_SECONDS = (
    400.0  # seconds: the deadline of steps that take several generations or many machines; no scenario depends on its length
)


# --- the ledger


@contextmanager
def assert_no_write_lost(zk: Group) -> Iterator[Ledger]:
    """Write during the whole block, and check at its end that every acknowledged write can be read.

    The block starts when writes are acknowledged.
    """
    with Ledger(zk, pause=WRITE_INTERVAL_SECONDS) as ledger:
        ledger.wait_writing(LONG_TIMEOUT_SECONDS)
        yield ledger
    assert ledger.report is not None
    assert ledger.report.lost == (), f"{len(ledger.report.lost)} of {ledger.report.acknowledged} acknowledged writes are lost"


# --- the record and the reports


def record_key(zk: Group) -> str:
    return f"control/{zk.plan.cluster}/record.json"


def read_cluster_record(zk: Group) -> dict[str, Any]:
    """Return the cluster's record, or {} if there is none."""
    body = zk.region.objects(record_key(zk), zk.plan.bucket).get(record_key(zk))
    return json.loads(body) if body else {}


def read_reports(zk: Group) -> dict[str, dict[str, Any]]:
    """Return each instance's report by its id."""
    bodies = zk.region.objects(f"control/{zk.plan.cluster}/reports/", zk.plan.bucket).values()
    return {report["instance_id"]: report for report in map(json.loads, bodies)}


def delete_record(zk: Group) -> bytes:
    """Delete the record, as an administrator can, and return its former content."""
    body = zk.region.objects(record_key(zk))[record_key(zk)]
    zk.region.client("s3").delete_object(Bucket=BUCKET, Key=record_key(zk))
    return body


def put_record(zk: Group, body: bytes) -> None:
    zk.region.client("s3").put_object(Bucket=BUCKET, Key=record_key(zk), Body=body)


def claimed_server_id(zk: Group, machine: Machine) -> int:
    """Return the server id that the record gives to this machine."""
    ids = [int(i) for i, claim in read_cluster_record(zk)["members"].items() if claim["instance_id"] == machine.instance_id]
    assert len(ids) == 1, f"the record names {machine} {len(ids)} times"
    return ids[0]


def assert_generation_created(zk: Group, generation: int = 1) -> None:
    """Wait until the record names this generation as created. Its members must include all servers of the configuration."""
    zk.wait_until(lambda: read_cluster_record(zk)["state"] == "created", f"generation {generation} is created")
    now = read_cluster_record(zk)
    assert now["generation"] == generation, now
    ids = {member.id: member.address for member in zk.members()}
    claimed = {int(i): claim["address"] for i, claim in now["members"].items()}
    assert ids.items() <= claimed.items(), (ids, claimed)


def remove_zkboot_state(zk: Group) -> None:
    """Remove all that zkboot knows of an ensemble.

    Only running servers are left, like an ensemble that was built without zkboot.
    """
    for machine in zk.living:  # otherwise a cycle that is running would write the record again
        machine.freeze_zkboot()
        machine.kill_zkboot()
    s3, ssm = zk.region.client("s3"), zk.region.client("ssm")
    for key in zk.region.objects("control/"):
        s3.delete_object(Bucket=BUCKET, Key=key)
    ssm.delete_parameter(Name=f"/zkboot/{zk.plan.cluster}/cluster-id")
    for machine in zk.living:
        for file in ("vol/data/zkboot.json", NODE_STATE_FILE):
            (machine.root / file).unlink(missing_ok=True)
    with ensemble.client(zk.living[0].address, 60, **zk.client_options) as client:
        client.delete("/zkboot")
    for machine in zk.living:
        machine.thaw_zkboot()


# --- sentences in the logs


def count_log_lines(machine: Machine, pattern: str) -> int:
    return sum(bool(re.search(pattern, line)) for line in machine.log().splitlines())


def wait_for_log_line(machine: Machine, pattern: str, region: Region, deadline: float = TIMEOUT_SECONDS) -> str:
    """Wait until the machine's log contains the pattern, also from earlier. Returns the last such line."""
    return str(region.wait_until(lambda: machine.said(pattern), f"{machine} says /{pattern}/", deadline))


@contextmanager
def expect_log_line(region: Region, pattern: str, *machines: Machine, deadline: float = TIMEOUT_SECONDS) -> Iterator[None]:
    """Wait until each of the machines logs a new line that matches the pattern, during the block or after it."""
    before = {machine.instance_id: count_log_lines(machine, pattern) for machine in machines}
    yield
    for machine in machines:

        def logged_again(machine: Machine = machine) -> bool:
            return count_log_lines(machine, pattern) > before[machine.instance_id]

        region.wait_until(logged_again, f"{machine} says /{pattern}/ again", deadline)


@contextmanager
def expect_log_line_on_any(region: Region, pattern: str, *machines: Machine, deadline: float = TIMEOUT_SECONDS) -> Iterator[None]:
    """Wait until at least one of the machines logs a new line that matches the pattern, during the block or after it."""

    def count() -> int:
        return sum(count_log_lines(machine, pattern) for machine in machines)

    before = count()
    yield
    region.wait_until(lambda: count() > before, f"one of {machines} says /{pattern}/ again", deadline)


@contextmanager
def between_cycles(machine: Machine) -> Iterator[None]:
    """Let no cycle run on the machine inside this block. A cycle would overwrite zkboot's files with what it has read before."""
    with hold_node_lock(str((machine.root / NODE_STATE_FILE).parent), TIMEOUT_SECONDS, lambda waiting: None, SystemClock()):
        yield


@contextmanager
def without_health_probes(*machines: Machine) -> Iterator[None]:
    """Freeze zkboot on these machines inside this block, so that their servers get only the test's transactions.

    `between_cycles` is not enough for that: the quick check takes no lock, and its health probe opens a session and writes.
    """
    for machine in machines:
        machine.freeze_zkboot()
    try:
        yield
    finally:
        for machine in machines:
            machine.thaw_zkboot()


def force_full_check(machine: Machine) -> None:
    """Make the machine's next cycle a full check, which reads from AWS and from the disk.

    A healthy member otherwise runs no full check for a long time. A cycle that is stopped at a step is already a full check.
    """
    if processes.state_and_parent(processes.read_pid_file((machine.root / NODE_STATE_FILE).with_name("lock")))[0] == "T":
        return
    with between_cycles(machine):
        if node_state := read_node_state(machine):
            (machine.root / NODE_STATE_FILE).write_text(json.dumps(node_state | {"healthy": False}))


def read_node_state(machine: Machine) -> dict[str, Any]:
    """Return the machine's node state, or {} before the first cycle."""
    state_file = machine.root / NODE_STATE_FILE
    return json.loads(state_file.read_text()) if state_file.exists() else {}


def wait_for_full_check(region: Region, *machines: Machine) -> None:
    """Wait until zkboot on each machine has made enough AWS calls for at least one full check."""
    before = count_aws_calls(region, *machines)
    region.wait_until(lambda: ran_full_check_since(region, before), f"{machines} take whole turns")


def count_aws_calls(region: Region, *machines: Machine) -> dict[str, int]:
    """Return how many AWS calls each machine has made, by instance id."""
    return {machine.instance_id: sum(region.calls(machine).values()) for machine in machines}


def ran_full_check_since(region: Region, before: dict[str, int]) -> bool:
    return all(count_aws_calls(region, region.machines[key])[key] > count + 16 for key, count in before.items())


# --- machines


class StepFaults(dict[int, str]):
    """The faults at steps of machines, by the machine's number (0 is the first launched).

    A fault is written like `before:claim:kill`. The object is used as a group's `environment`. If a file is `shared`, only the
    first machine that reaches a step meets the fault.
    """

    shared: Path | None = None

    def __call__(self, index: int) -> Mapping[str, str]:
        if index not in self:
            return {}
        return {"ZKBOOT_LAB_STEP": self[index], "ZKBOOT_LAB_STEPS_SHARED": str(self.shared or "")}


def hide_disk(machine: Machine) -> None:
    """Replace the machine's volume by an empty one, and keep the old volume for `return_disk`."""
    volume = machine.root / "vol"
    volume.rename(machine.root / "vol.hidden")
    volume.mkdir()
    (volume / VOLUME_MARKER).touch()


def return_disk(machine: Machine) -> None:
    volume = machine.root / "vol"
    shutil.rmtree(volume)
    (machine.root / "vol.hidden").rename(volume)


def kill_server_and_wait(zk: Group, machine: Machine) -> None:
    """Kill the machine's server, and wait until it has ended. The caller must keep zkboot from starting it again."""
    machine.kill_server()
    zk.wait_until(lambda: not machine.server_pid, f"the server of {machine} has ended")


def wait_serving_after_restart(zk: Group, machine: Machine, before: int) -> None:
    """Wait until the machine serves with another server process than `before`."""
    zk.wait_until(lambda: machine.server_pid not in (0, before) and machine.answer(), f"{machine} serves again")


def newest_machine(zk: Group) -> Machine:
    return list(zk.machines.values())[-1]


def watch_launches(zk: Group, count: int = 1) -> Callable[[], list[Machine]]:
    """Return a condition. It gives the `count` machines launched after this call, or [] until then."""
    known = set(zk.machines)

    def new_machines() -> list[Machine]:
        new = [machine for key, machine in list(zk.machines.items()) if key not in known]
        return new if len(new) >= count else []

    return new_machines


def replace_all_machines(zk: Group, settings: Mapping[str, Any]) -> None:
    """Replace all machines by machines with these settings, one after the other, as `terraform apply` does."""
    zk.new_launch_template_version(settings)
    zk.refresh()
    zk.wait_until(lambda: zk.last_refresh()["Status"] == "Successful", "the refresh is over", LONG_TIMEOUT_SECONDS)
    zk.wait_serving(3, LONG_TIMEOUT_SECONDS)


def read_row_name(machine: Machine) -> str:
    """Return the name of the decision table's row that this machine's next cycle would follow."""
    return str(json.loads(machine.zkboot("plan", "--json").stdout)["row_name"])


def nobody_serves(zk: Group) -> bool:
    return not any(zk.modes().values())


def count_server_processes(machine: Machine) -> int:
    """Return how many server processes run on the machine."""
    own = (
        pid
        for pid in processes.all_pids()
        if processes.environment_variable(pid, processes.MACHINE_VARIABLE) == str(machine.root)
    )
    return sum(Path(processes.command_line(pid)[0]).name == "java" for pid in own)


def wait_voters_and_observers(zk: Group, far: Group, voters: int, observers: int) -> None:
    """Wait until both groups have so many instances in service, and exactly those of `zk` vote."""

    def all_serve() -> bool:
        if not (zk.in_service(voters) and far.in_service(observers)) or "" in {*zk.modes().values(), *far.modes().values()}:
            return False
        roles = {member.address: member.role for member in zk.members()}
        wanted = {machine.address: "participant" for machine in zk.living}
        return roles == wanted | {machine.address: "observer" for machine in far.living}

    zk.wait_until(all_serve, f"{voters} voters and {observers} observers serve", LONG_TIMEOUT_SECONDS)
