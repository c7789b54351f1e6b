"""The calls to AWS by which a rescue reads its facts and takes its steps."""

import time
from collections.abc import Callable
from contextlib import suppress
from dataclasses import replace
from typing import Any

from botocore import xform_name

from zkboot.aws.session import get_shared_clients, translate_aws_errors
from zkboot.errors import StaleState, UnknownFact, ZkbootError
from zkboot.loop import pause
from zkboot.remote import discovery, recovery_facts
from zkboot.remote.cluster_facts import gather_cluster_facts
from zkboot.rescue.facts import HEALTH_PROCESSES, Ec2Host, RescueFacts
from zkboot.rescue.steps import Consent, Operation, Step
from zkboot.settings.keys import Aws, Settings
from zkboot.text import escape_unprintable
from zkboot.world import World

PAUSE_SECONDS = 7200.0
MAX_IDS_PER_STATUS_CALL = 100  # a limit of DescribeInstanceStatus


class AwsCluster:
    """The implementation of `runner.Cluster`.

    `requester` is named in the pause. `recover` lets a member run a reseed or a restore, and is None if hosts are only brought
    back.
    """

    monotonic = staticmethod(time.monotonic)
    sleep = staticmethod(time.sleep)

    def __init__(self, settings: Settings, world: World, requester: str, recover: Callable[[Step, Consent], None] | None) -> None:
        self._settings = settings
        self._world = world
        self._requester = requester
        self._recover = recover
        groups, _ = discovery.find_auto_scaling_groups(settings.aws, settings.cluster)
        self._group = str(groups[settings.cluster][0]["AutoScalingGroupName"])

    def gather_facts(self) -> RescueFacts:
        cluster = gather_cluster_facts(self._settings)
        if cluster.record is None or not cluster.desired:
            problem = "has no record" if cluster.desired else "is scaled to zero"
            raise ZkbootError(f"cluster {cluster.cluster} {problem}, so it cannot be rescued", "see `zkboot status`")
        described = [member.id for member in cluster.members if member.state != "unknown"]
        facts = RescueFacts(cluster, cluster.record, self._group, describe_hosts(self._settings.aws, described))
        if self._recover is None or facts.quorum_serves or cluster.newest_restorable:
            return facts
        return replace(facts, cluster=recovery_facts.add_newest_restorable(self._settings, cluster))

    def take_step(self, step: Step, consent: Consent) -> None:
        instance_ids = list(step.instances)
        group = {"AutoScalingGroupName": self._group}
        match step.operation:
            case Operation.PAUSE | Operation.END_PAUSE:
                self._write_pause(step.operation)
            case Operation.SUSPEND:
                self._call("autoscaling:SuspendProcesses", **group, ScalingProcesses=HEALTH_PROCESSES)
            case Operation.STOP | Operation.FORCE_STOP:
                self._call("ec2:StopInstances", InstanceIds=instance_ids, Force=True)
            case Operation.STOP_IN_HOOK:
                hook = {"LifecycleHookName": self._settings.aws.termination_hook, "InstanceId": instance_ids[0]}
                self._call("autoscaling:RecordLifecycleActionHeartbeat", **group, **hook)
                self._call("ec2:StopInstances", InstanceIds=instance_ids, Force=True)
            case Operation.START:
                self._call("ec2:StartInstances", InstanceIds=instance_ids)
            case Operation.TERMINATE:
                self._call("ec2:TerminateInstances", InstanceIds=instance_ids, Force=True)
            case Operation.SET_HEALTHY:
                self._call("autoscaling:SetInstanceHealth", InstanceId=instance_ids[0], HealthStatus="Healthy")
            case Operation.RESUME:
                self._call("autoscaling:ResumeProcesses", **group, ScalingProcesses=HEALTH_PROCESSES)
            case Operation.RESEED | Operation.RESTORE:
                assert self._recover is not None
                self._recover(step, consent)

    def _write_pause(self, operation: Operation) -> None:
        try:
            if operation is Operation.PAUSE:
                pause.begin_pause(self._world, self._settings.cluster, PAUSE_SECONDS, self._requester)
            else:
                with suppress(pause.NotPaused):
                    pause.end_pause(self._world, self._settings.cluster, self._requester)
        except StaleState as error:
            raise UnknownFact("somebody else has just changed the pause") from error

    def _call(self, action: str, **parameters: Any) -> Any:
        """Make the call with that name in IAM."""
        service, _, operation = action.partition(":")
        subject = ", ".join(parameters.get("InstanceIds", ())) or parameters.get("InstanceId", self._group)
        with translate_aws_errors(action, subject):
            return getattr(get_shared_clients(self._settings.aws).get_client(service), xform_name(operation))(**parameters)


def describe_hosts(aws: Aws, instance_ids: list[str]) -> dict[str, Ec2Host]:
    """Return what EC2 says about these instances. Raises UnknownFact."""
    ec2 = get_shared_clients(aws).get_client("ec2")
    hosts = {}
    for start in range(0, len(instance_ids), MAX_IDS_PER_STATUS_CALL):
        batch = instance_ids[start : start + MAX_IDS_PER_STATUS_CALL]
        with translate_aws_errors("ec2:DescribeInstanceStatus", ", ".join(batch)):
            checks = ec2.describe_instance_status(InstanceIds=batch)["InstanceStatuses"]
        with translate_aws_errors("ec2:DescribeInstances", ", ".join(batch)):
            reservations = ec2.describe_instances(InstanceIds=batch)["Reservations"]
        impaired = {
            check["InstanceId"]
            for check in checks
            if any(check.get(kind, {}).get("Status") == "impaired" for kind in ("SystemStatus", "InstanceStatus"))
        }
        for host in (host for reservation in reservations for host in reservation["Instances"]):
            is_spot = host.get("InstanceLifecycle") == "spot"
            reason = escape_unprintable(host.get("StateReason", {}).get("Message", ""))
            hosts[host["InstanceId"]] = Ec2Host(host["InstanceId"] in impaired, is_spot, host["LaunchTime"].timestamp(), reason)
    return hosts
