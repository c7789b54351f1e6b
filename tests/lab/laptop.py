"""An operator's machine beside a region of the lab, and what the lab's light machines lack: the SSM agent and the log shipper."""

import io
import json
import socket
import tempfile
import threading
import uuid
from collections.abc import Iterator
from contextlib import contextmanager, redirect_stderr, redirect_stdout, suppress
from string import Template
from typing import Any, NamedTuple

import pytest
from moto.core.exceptions import JsonRESTError
from moto.ssm.models import SimpleSystemManagerBackend

from tests.lab.errors import LabError
from tests.lab.group import Group
from tests.lab.iam import ACCOUNT, ADMIN_KEY, ADMIN_SECRET, PARTITION
from tests.lab.network import Network
from tests.lab.region import BUCKET, NODE_POLICY_TEMPLATE, REGION, Region
from zkboot.aws.session import get_shared_clients
from zkboot.cli import parser
from zkboot.monitoring.metrics_collector import SYSLOG_IDENTIFIER
from zkboot.remote import rollout_wait, run_command

CLUSTER = "orders"
ROLES = ("viewer", "operator", "rescuer")  # each has the rights of those before it
LOG_GROUP = f"/zkboot/{CLUSTER}"


class CliResult(NamedTuple):
    code: int
    out: str
    err: str


def run_zkboot_cli(*argv: str, cluster: str = CLUSTER) -> CliResult:
    with redirect_stdout(io.StringIO()) as out, redirect_stderr(io.StringIO()) as err:
        code = parser.run_command_line([*argv, *(("--cluster", cluster) if cluster else ())])
    return CliResult(code, out.getvalue(), err.getvalue())


class StackRegion(Region):
    """A region whose clusters have the tag and the SSM parameter that the stack gives them."""

    def cluster(self, size: int, name: str = CLUSTER, **options: Any) -> Group:
        group = self.group(size, name=name, **options)
        tag = {"ResourceId": name, "ResourceType": "auto-scaling-group", "Key": "zkboot:cluster", "Value": name}
        self.client("autoscaling").create_or_update_tags(Tags=[tag | {"PropagateAtLaunch": False}])
        stack = {section: group.plan.settings.get(section) for section in ("zookeeper", "timing", "backup")}
        parameter = {"Name": f"/zkboot/{group.plan.cluster}/stack", "Value": json.dumps({**stack, "aws": {"bucket": BUCKET}})}
        ssm = self.client("ssm")
        with suppress(ssm.exceptions.ParameterAlreadyExists):  # `signed_in` has written it
            ssm.put_parameter(**parameter, Type="String")
        return group

    def _power_on(self, instance: Any, asg: Any) -> None:
        instance.add_tag("zkboot:cluster", asg.name.removeprefix("zkboot-"))
        super()._power_on(instance, asg)

    @contextmanager
    def signed_in(self, role: str, aws_region: str = REGION, bucket: str = BUCKET) -> Iterator[None]:
        """Use the stack with one of its policies, instead of an administrator's rights."""
        group = self.groups.get(f"{aws_region}-{CLUSTER}")
        tls = group.plan.settings.get("zookeeper", {}).get("tls") if group else None
        stack = json.dumps({"aws": {"bucket": bucket}, "zookeeper": {"tls": tls}})
        self.client("ssm", aws_region).put_parameter(Name=f"/zkboot/{CLUSTER}/stack", Value=stack, Type="String", Overwrite=True)
        iam, user = self.client("iam"), {"UserName": f"{role}-{uuid.uuid4()}"}
        iam.create_user(**user)
        words = {"partition": PARTITION, "account": ACCOUNT, "region": aws_region, "bucket": bucket, "cluster": CLUSTER}
        for name in ROLES[: ROLES.index(role) + 1]:
            policy = Template(NODE_POLICY_TEMPLATE.with_name(f"{name}.json.tftpl").read_text())
            text = policy.substitute(words, backups=f"backups/{CLUSTER}/", streams=f"streams/{CLUSTER}/")
            iam.put_user_policy(**user, PolicyName=name, PolicyDocument=text)
        key = iam.create_access_key(**user)["AccessKey"]
        with _aws_environment(ACCESS_KEY_ID=key["AccessKeyId"], SECRET_ACCESS_KEY=key["SecretAccessKey"]):
            yield


@contextmanager
def _aws_environment(**variables: str) -> Iterator[None]:
    """Set these AWS_ variables inside the block.

    A client keeps the credentials and the endpoint with which it was made. So no client may outlive the block, even if a test
    fails in it: a later test of this process would get that client.
    """
    with pytest.MonkeyPatch.context() as patch:
        for name, value in variables.items():
            patch.setenv(f"AWS_{name}", value)
        get_shared_clients.cache_clear()
        try:
            yield
        finally:
            get_shared_clients.cache_clear()


@contextmanager
def open_stack_region(network: Network | None = None) -> Iterator[StackRegion]:
    """Open a region, and give this process an administrator's environment for it."""
    keys = {"ACCESS_KEY_ID": ADMIN_KEY, "SECRET_ACCESS_KEY": ADMIN_SECRET, "EC2_METADATA_DISABLED": "true"}
    with (
        StackRegion(network) as region,
        _aws_environment(**keys, REGION=REGION, ENDPOINT_URL=region.endpoint),
        pytest.MonkeyPatch.context() as patch,
    ):
        patch.setattr(rollout_wait, "POLL_INTERVAL_SECONDS", 0.5)
        patch.setattr(run_command, "POLL_INTERVAL_SECONDS", 0.2)
        region.client("logs").create_log_group(logGroupName=LOG_GROUP)
        yield region


@contextmanager
def ship_metrics_to_log_group(region: Region, aws_region: str = REGION, shipped: list[Any] | None = None) -> Iterator[str]:
    """Yield the path of a journal for all machines. The metrics in it go to the log group, and are then added to `shipped`."""
    logs, streams = region.client("logs", aws_region), set()

    def ship() -> None:
        while entry := journal.recv(1 << 20).decode():
            fields = dict(line.split("=", 1) for line in entry.splitlines())
            if fields["SYSLOG_IDENTIFIER"] != SYSLOG_IDENTIFIER:
                continue
            document = json.loads(fields["MESSAGE"])
            where = {"logGroupName": LOG_GROUP, "logStreamName": f"{document['Instance']}/metrics"}
            if document["Instance"] not in streams:
                streams.add(document["Instance"])
                logs.create_log_stream(**where)
            logs.put_log_events(**where, logEvents=[{"timestamp": document["_aws"]["Timestamp"], "message": fields["MESSAGE"]}])
            if shipped is not None:
                shipped.append(document)

    with tempfile.TemporaryDirectory() as folder, socket.socket(socket.AF_UNIX, socket.SOCK_DGRAM) as journal:
        journal.bind(f"{folder}/journal")
        thread = threading.Thread(target=ship, daemon=True)
        thread.start()
        try:
            yield f"{folder}/journal"
        finally:
            journal.sendto(b"", f"{folder}/journal")
            thread.join()


class SsmAgents:
    """Run Command on the machines of a region. `sent` has the instance, the document and the request of each command."""

    def __init__(self, region: Region, patch: pytest.MonkeyPatch) -> None:
        self.sent: list[tuple[str, str, str]] = []
        self.running = True
        self._region = region
        self._send = SimpleSystemManagerBackend.send_command
        patch.setattr(SimpleSystemManagerBackend, "send_command", lambda backend, **asked: self._begin(backend, asked))

    def deliver(self, instance: str, document: str, request: str) -> CliResult:
        done = self._region.machine(instance).zkboot("answer", document, "--", request)
        error_start = '\n{"error"' if '\n{"error"' in f"\n{done.stdout}" else "\nzkboot"
        out, begins, err = f"\n{done.stdout}".partition(error_start)  # the lab's machines join both streams
        errors, _, rest = (begins[1:] + err).partition("\n")
        return CliResult(done.returncode, f"{out}\n{rest}".strip("\n") + "\n", errors and errors + "\n")

    def _begin(self, backend: Any, asked: dict[str, Any]) -> Any:
        if not self.running:
            raise JsonRESTError("InvalidInstanceId", "Instances not in a valid state for account")
        (instance,), (request,) = asked["instance_ids"], asked["parameters"]["request"]
        self.sent.append((instance, asked["document_name"].removeprefix(f"zkboot-{CLUSTER}-"), request))
        command = self._send(backend, **asked)
        invocation = next(one for one in command.invocations if one["InstanceId"] == instance)
        invocation |= {"Status": "InProgress", "ResponseCode": -1}
        threading.Thread(target=self._carry_out, args=(self.sent[-1], invocation), daemon=True).start()
        return command

    def _carry_out(self, sent: tuple[str, str, str], invocation: dict[str, Any]) -> None:
        try:
            code, out, err = self.deliver(*sent)
        except LabError as error:
            code, out, err = 1, "", str(error)
        status = "Failed" if code else "Success"
        invocation |= {"ResponseCode": code, "StandardOutputContent": out, "StandardErrorContent": err, "Status": status}
