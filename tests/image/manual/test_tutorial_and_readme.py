"""The tutorial and the README's steps for production, taken from the pages and typed in order, in an empty account."""

import re
from collections.abc import Iterator
from pathlib import Path

import pytest
from moto.servicequotas.responses import ServiceQuotasResponse

from tests.image.manual.terminal import Terminal, shell_commands
from tests.lab import ensemble
from tests.lab.errors import NotPossibleHere
from tests.lab.full.ec2 import Image
from tests.lab.full.machine import FullMachine
from tests.lab.full.region import FullRegion
from tests.lab.machines import CHECKOUT
from tests.lab.manual import code_blocks, read_section
from tests.lab.region import REGION

INSTANCE, IMAGE, ZXID = "i-0123456789abcdef0", "ami-0123456789abcdef0", "0x100000a31"  # stand for what the reader has just seen
SESSION = "0x100002b3c4d0007"  # so does this
NAME = "zk.orders.internal"
ANSWERS = {"Enter a value: ": "yes", "to go on: ": "tutorial"}
READING = ("zkboot status", "zkboot logs", "zkboot history")
FAULT = re.compile(r"(?im)^.*(?:warn|error|exception|fail(?:ed|ure)|cannot|degraded|unexpected).*$")
TROUBLE = re.compile(r"(?m)^.*(?:its data with it|troubleshooting\.md|Failed with result|refused: .* meanwhile).*$")
README = CHECKOUT / "README.md"


@pytest.fixture
def terminal(golden: Image, tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Iterator[Terminal]:
    with FullRegion(golden) as region:
        # moto has no applied quota of EC2, which the tutorial asks for. The region's correction answers with AWS's default.
        monkeypatch.setattr(ServiceQuotasResponse, "get_service_quota", ServiceQuotasResponse.get_aws_default_service_quota)
        try:
            yield Terminal(region, tmp_path, ANSWERS)
        except NotPossibleHere as error:
            pytest.skip(f"SKIPPED, NOT PROVED: {error}")


class Reader:
    """Types a page as a person does: with the ids that the screen has shown, and twice if a command changes something."""

    def __init__(self, terminal: Terminal, own: dict[str, str]) -> None:
        self.terminal, self.own = terminal, own

    def follow(self, text: str) -> str:
        """Save the text's files, whose first line is their name, and type its commands. Returns what the last one has shown."""
        for block in code_blocks(text, "hcl"):
            self.terminal.save(block.splitlines()[0].removeprefix("# "), self._with_own_values(block))
        shown, steps = "", shell_commands(text)
        for command in map(self._with_own_values, steps):
            if command.startswith("aws ssm start-session"):  # the lab has no Session Manager, but the same shell
                self._in_a_shell(command.split()[-1], list(iter(steps.__next__, "exit")))
            elif command.startswith("zkCli.sh"):  # only the lab's instances have this client
                shown = self._in_a_shell(self.own[INSTANCE], [command])
            elif command.endswith("--follow"):
                self.terminal.type(command, until=rf"(?!{self.own[INSTANCE]})i-\w+ \S+ serving as leader")
            else:
                if not command.startswith(READING):
                    self.terminal.type(command)
                shown = self._checked(command)
        return shown

    def _with_own_values(self, text: str) -> str:
        for example, value in self.own.items():
            text = text.replace(example, value)
        return text

    def _checked(self, command: str) -> str:
        """Type the command for the last time, and read what it shows."""
        if command.startswith("zkboot history"):  # the deletion needs some seconds to reach the bucket
            flags = re.compile(r"To take that back: .* --before (0x\w+) --session (0x\w+)")
            hint = self.terminal.region.wait_until(lambda: flags.search(self.terminal.type(command)), "a hint")
            self.own |= {ZXID: hint[1], SESSION: hint[2]}
            return ""
        if "--unit cloud-init-main" in command:  # an instance is in service just before its last line

            def ended() -> str:
                shown = self.terminal.type(command)
                return shown if shown.count("Z serving as ") == shown.count("sets up this instance") else ""

            return str(self.terminal.region.wait_until(ended, "each boot has ended"))
        shown = self.terminal.type(command)
        if command == "make ami":
            self.own[IMAGE] = shown
        if command.startswith("zkboot status"):
            assert re.search(r"(?m)^healthy: ", shown)
            assert not FAULT.findall(shown.replace("WARNING: writes are slow", ""))  # as on a busy machine
            self.own[INSTANCE] = re.findall(r"(?m)^  (i-\w+) ", shown)[0]
        if " apply" in command:
            assert "0 added, 0 changed, 0 destroyed" in shown and "zkboot status --cluster" in shown[-1000:]
        return shown

    def _in_a_shell(self, instance: str, lines: list[str]) -> str:
        machine = self.terminal.region.machine(instance)
        assert isinstance(machine, FullMachine)
        done = machine.run("runuser", "--user=nobody", "--", "sh", "-ec", "\n".join(lines))
        assert done.returncode == 0, done.stdout
        return done.stdout


def boots(shown: str) -> dict[str, list[str]]:
    """Return each instance's lines. All are zkboot's, and tell one whole boot."""
    found = {name: lines.splitlines() for name, lines in re.findall(r"(?m)^(i-\w+):\n((?:  20\S+Z .*\n)+)", shown)}
    assert sum(len(lines) + 1 for lines in found.values()) == len(shown.splitlines())
    assert all("sets up this instance" in lines[0] and "serving as " in lines[-1] for lines in found.values())
    return found


def form(line: str) -> str:
    """Return the line without what differs between instances, and between the lab and AWS."""
    return re.sub(r"i-\w+|\d+(, \d+)*|every [^;]+|follower|observer", "", line.strip())


def usual_faults(terminal: Terminal, cluster: str) -> set[str]:
    """Return what looks like a fault in the logs of both newest instances. On a busy machine, either may have a real one."""
    shown = FAULT.findall(terminal.type(f"zkboot logs --cluster {cluster}"))
    one, other = ({form(line) for line in shown if line.split()[1] == name} for name in [*terminal.region.machines][-2:])
    return {line for line in one & other if "fsync-ing" not in line}


def resolve(region: FullRegion, name: str) -> list[str]:
    """Return the addresses that Route 53 has for the name. The lab has no resolver for them."""
    route53 = region.client("route53")
    (zone,) = route53.list_hosted_zones()["HostedZones"]
    records = route53.list_resource_record_sets(HostedZoneId=zone["Id"])["ResourceRecordSets"]
    return [one["Value"] for record in records if record["Name"].rstrip(".") == name for one in record["ResourceRecords"]]


def test_the_tutorial(terminal: Terminal) -> None:
    region, reader = terminal.region, Reader(terminal, {})
    first, growth, removal = re.split(r"\n## [67]\. ", (CHECKOUT / "docs/tutorial.md").read_text(encoding="utf-8"))
    reader.follow(first)
    launched = [one for found in region.client("ec2").describe_instances()["Reservations"] for one in found["Instances"]]
    assert [one["InstanceType"] for one in launched] == ["t3.small"] * 2, "the Free plan has this type, and 5 vCPUs are enough"
    assert boots(reader.follow(growth)).keys() == region.machines.keys()
    with ensemble.client(region.machine(reader.own[INSTANCE]).address) as client:
        assert client.get("/hello")[0] == b"world"
    assert usual_faults(terminal, "tutorial") == set()
    who = terminal.type("zkboot logs --cluster tutorial --unit zkboot-request")
    sent = re.search(r"confirmed: zkboot restore .* \(the sender says it is arn:\S+; SSM command (\S+)\)", who)
    assert sent and region.client("ssm").list_commands(CommandId=sent[1])["Commands"]
    reader.follow(removal)
    assert region.client("ssm").describe_parameters()["Parameters"] == []
    assert [one["Name"] for one in region.client("s3").list_buckets()["Buckets"] if "tutorial" in one["Name"]] == []


@pytest.mark.long
def test_the_readme(terminal: Terminal) -> None:
    region = terminal.region
    _, build, start, scale, read = re.split(r"\n### \d\. ", read_section(README, "deploy-to-production"))
    (module_call,) = code_blocks(README.read_text(encoding="utf-8").split("\n## ")[0], "hcl")
    start, _, write = start.partition("Try it with ZooKeeper's own client")
    start = f"```hcl\n# {re.findall(r'`(.+/main.tf)`', start)[0]}\n{module_call}```\n{start}"
    own = dict(zip(re.findall(r"subnet-\w+", start), region._subnets(REGION), strict=True))
    own |= {"10.0.0.0/16": "10.77.0.0/16", "https://git.example.com/zkboot.git": terminal.checkout.as_uri()}
    reader = Reader(terminal, own | {"COMMIT": terminal.commit_checkout()})
    terminal.type(f"export AWS_PROFILE=sandbox AWS_REGION={REGION}")
    for step in (build, start, scale):
        reader.follow(step)
    told = boots(reader.follow(read))
    assert told.keys() == region.machines.keys() and len(told) == 5
    quoted = {form(line) for line in re.findall(r"(?m)^ +20.*", read)}
    assert quoted and quoted <= {form(line) for line in [*told.values()][-1]}
    assert usual_faults(terminal, "orders") == set()
    reader.own[NAME] = region.wait_until(lambda: resolve(region, NAME), f"{NAME} resolves")[0]
    assert "Created /hello" in write and "Created /hello" in reader.follow(write)
    with ensemble.client(reader.own[NAME]) as client:
        assert client.get("/hello")[0] == b"world"
    reader.follow(scale.replace("--desired-capacity 5", "--desired-capacity 3"))
    shown = terminal.type("zkboot logs --cluster orders")
    assert shown.count("this member has left") >= 2 and not TROUBLE.findall(shown)
