"""Sends a request to one member with SSM Run Command, and waits for its end."""

import time
from collections.abc import Callable, Mapping
from typing import NamedTuple

from botocore.exceptions import ClientError

from zkboot.aws.session import asking, clients, code_of
from zkboot.errors import Denied, UnknownFact, UsageError, ZkbootError, if_ended
from zkboot.model import Report, State
from zkboot.remote.facts import Facts, Member
from zkboot.remote.request import Request
from zkboot.settings.keys import Settings

DELIVERY = 60  # seconds in which the agent must begin
AGAIN = 1.0  # seconds between two looks
LOST = 180.0  # seconds without a sign that the command runs, after which the wait ends; longer than a request is valid
LONGEST = 16000  # characters of a request that the documents accept


class NoWay(ZkbootError):
    """The request cannot reach the instance. Nothing was done."""


class Answer(NamedTuple):
    code: int
    output: str
    errors: str


def choose(facts: Facts, named: str | None) -> Member:
    """The named instance; else one that is alive, has begun the command in progress, serves and does not lead, if possible."""
    if named is not None:
        fitting = [member for member in facts.members if named and member.id.startswith(named)]
        if len(fitting) != 1:
            known = ", ".join(member.id for member in facts.members) or "none"
            raise UsageError(f"--instance {named} does not name one instance of {facts.cluster}", f"choose one of: {known}")
        return fitting[0]
    staying = [member for member in facts.members if not member.observer and not member.lifecycle.startswith("Terminat")]
    if not staying:
        raise ZkbootError(f"cluster {facts.cluster} has no instance that could do this", "raise the group's desired capacity")
    record, begun = facts.record, ""
    if record and (record.intent or record.state is not State.CREATED):
        begun = record.intent.instance_id if record.intent else record.seed
    return max(staying, key=lambda one: (bool(one.metrics), one.id == begun, one.serves, "Tolerance" not in one.metrics))


def with_newest_data(facts: Facts, reports: Mapping[str, Report]) -> str:
    """The instance from which a reseed loses least. Raises UsageError unless the reports of a halted cluster say so."""
    held = [
        (identity.generation, data.current_epoch, data.zxid, member.id)
        for member in facts.members
        if (report := reports.get(member.id)) and not member.lifecycle.startswith("Terminat")
        for identity, data in [
            (report.identity, report.data),
            *((one.identity, one) for one in report.archives if not one.damaged),
        ]
        if data and identity and facts.record and identity.cluster_id == facts.record.cluster_id
    ]
    if not held or not any(member.metrics.get("Halted") for member in facts.members):  # members that serve write no reports
        raise UsageError("it is not known which instance has the newest data", "name one with --instance; see `status --live`")
    return max(held)[-1]


def run(settings: Settings, level: str, instance: str, request: Request, tell: Callable[[str], None]) -> Answer:
    """Raises NoWay; and UnknownFact if the outcome is not known."""
    document, text = f"zkboot-{settings.cluster}-{level}", request.encoded()
    if len(text) > LONGEST:
        raise NoWay("the command line is too long for Run Command")
    reasons = {
        "InvalidDocument": f"the stack has no SSM document {document} (Terraform: session_manager = true)",
        "InvalidInstanceId": f"the SSM agent does not run on {instance}, or has not registered yet",
    }
    follow = f"it may go on there: see `zkboot logs --cluster {settings.cluster} --instance {instance} --follow`"
    with if_ended(f"the command was sent to {instance}, and {follow}"):
        with asking("ssm:SendCommand", f"{document} and {instance}"):
            try:
                ssm = clients(settings.aws).client("ssm")
                sent = ssm.send_command(
                    InstanceIds=[instance], DocumentName=document, Parameters={"request": [text]}, TimeoutSeconds=DELIVERY
                )
            except ClientError as error:
                if code_of(error) in reasons:
                    raise NoWay(reasons[code_of(error)]) from error
                raise
        try:
            return _await(settings, sent["Command"]["CommandId"], instance, tell)
        except UnknownFact as error:
            raise UnknownFact(f"the outcome on {instance} is unknown: {error.problem}", follow) from error


def _await(settings: Settings, command: str, instance: str, tell: Callable[[str], None]) -> Answer:
    heard, trouble = time.monotonic(), "the agent has not fetched the command"
    while time.monotonic() - heard < LOST:
        time.sleep(AGAIN)
        try:
            with asking("ssm:GetCommandInvocation", command):
                told = clients(settings.aws).client("ssm").get_command_invocation(CommandId=command, InstanceId=instance)
        except Denied:
            raise
        except UnknownFact as error:  # also in the first moment, in which SSM does not know the command yet
            trouble = error.problem
            continue
        if told["Status"] in ("Success", "Failed") and told["ResponseCode"] >= 0:
            return Answer(told["ResponseCode"], told["StandardOutputContent"], told["StandardErrorContent"])
        if told["Status"] == "InProgress":
            heard = time.monotonic()
            tell(f"running on {instance}")
        elif told["Status"] not in ("Pending", "Delayed", "Cancelling"):
            raise UnknownFact(f"Run Command ended with {told['StatusDetails']}")
    raise UnknownFact(trouble)
