"""The transport of a request to one member through SSM Run Command, and the wait for its result.

Once SSM may have accepted a request, the outcome is the member's own result, or unknown. It is never "nothing was done".
"""

import time
from collections.abc import Callable
from contextlib import suppress

from botocore.config import Config
from botocore.exceptions import ClientError, ConnectionError, SSLError

from zkboot.aws.credentials import UnusableProfileError
from zkboot.aws.session import (
    MAX_ATTEMPTS,
    ClientCache,
    get_error_code,
    get_http_status,
    get_shared_clients,
    is_transient,
    translate_aws_errors,
)
from zkboot.errors import EXIT_DONE, EXIT_HALTED, EXIT_USAGE, UnknownFact, ZkbootError, remaining_work_on_signal
from zkboot.remote import reasons
from zkboot.remote.request import LIFE, UNREADABLE, Answer, Request
from zkboot.settings.keys import Settings

DELIVERY = 60  # the agent must begin the command within this time
AGAIN = 1.0
PROBE = 60.0  # after this time without a sign of life, the agent must answer another command
LOST = LIFE + 60.0  # the wait ends after this time without a sign of life; the request has expired
LOOKING = 90.0
LONGEST = 16000  # the stack's SSM documents accept no longer request
# SendCommand has no idempotency token, so botocore must not retry the call unnoticed.
ONCE = Config(read_timeout=20.0, retries={"mode": "standard", "total_max_attempts": 1})
BRIEFLY = Config(retries={"mode": "standard", "total_max_attempts": 1})
OF_THE_AGENT = "failed to run commands: exit status"  # the agent adds this to the errors
WAITS = ("InProgress", "Pending", "Delayed", "Cancelling")
TOO_OLD = "the image of {} is too old to take commands from here"


class NoWay(ZkbootError):
    """The request cannot reach the instance. Nothing was done."""


def caller(settings: Settings) -> str:
    """Return the ARN of this machine's role or user for the member's log, or "" if STS fails. No command depends on the ARN."""
    with suppress(UnknownFact), translate_aws_errors("sts:GetCallerIdentity", "your credentials"):
        return str(ClientCache(settings.aws, config_overrides=BRIEFLY).get_client("sts").get_caller_identity()["Arn"])
    return ""


def run(settings: Settings, level: str, instance: str, request: Request, tell: Callable[[str], None]) -> Answer:
    """Send a request to an instance, and return the member's result.

    Raises RequestUndeliverable. Raises UnknownFact if the request was not sent, or if the outcome is not known.
    """
    if len(request.encoded()) > LONGEST:
        raise NoWay("the command line is too long for Run Command")
    agent = Agent(settings, instance)
    follow = f"`zkboot logs --cluster {settings.cluster} --instance {instance} --follow` shows whether it runs or has ended"
    if level == "look":
        follow = "it changes nothing, so you can run it again"
    with remaining_work_on_signal(f"the command may go on at {instance}: {follow}"):
        try:
            answer = _await(agent, agent.send(level, request), level == "look", request, tell)
            if answer.code != EXIT_DONE and reasons.refuses_a_copy(answer.errors, agent.taken):
                raise UnknownFact("the request was sent twice, and the first copy's answer is lost")
        except (NoWay, UnknownFact) as error:
            if not agent.taken:
                raise
            first = f"{error.next_step}; then " if isinstance(error, UnknownFact) and error.is_permanent else ""
            raise UnknownFact(f"the outcome on {instance} is unknown: {error.problem}", first + follow) from error
    if reasons.takes_no_requests(answer.errors):
        raise NoWay(TOO_OLD.format(instance))
    if request.caller and answer.code == EXIT_USAGE and answer.errors.startswith(f"zkboot: {UNREADABLE}"):  # nothing was done
        return run(settings, level, instance, request._replace(caller=""), tell)
    return answer


class Agent:
    """A client for the SSM agent of one instance.

    `copies_possibly_sent` counts the copies of a request that SSM may have accepted.
    """

    def __init__(self, settings: Settings, instance: str) -> None:
        self.settings = settings
        self.instance = instance
        self.taken = 0

    def send(self, level: str, request: Request) -> str:
        """Send the request, with retries, and return the id of the SSM command.

        A retry is safe, because a member executes a request once, and gives each duplicate the result of the first copy.
        """
        document = f"zkboot-{self.settings.cluster}-{level}"
        once = ClientCache(self.settings.aws, config_overrides=ONCE)
        asked = {"InstanceIds": [self.instance], "DocumentName": document, "Parameters": {"request": [request.encoded()]}}
        attempts = 0
        while True:
            attempts += 1
            try:
                with translate_aws_errors("ssm:SendCommand", f"{document} and {self.instance}"):
                    command = str(once.get_client("ssm").send_command(**asked, TimeoutSeconds=DELIVERY)["Command"]["CommandId"])
            except UnknownFact as error:
                cause = error.__cause__
                refused = isinstance(cause, ClientError) and get_http_status(cause) < 500
                if not refused and not _never_left(cause):
                    self.taken += 1
                if isinstance(cause, ClientError) and not is_transient(cause):
                    raise self._no_way(get_error_code(cause), document) or error from cause
                if error.is_permanent or attempts == MAX_ATTEMPTS:
                    raise
                time.sleep(AGAIN * attempts)
            else:
                self.taken += 1
                return command

    def _no_way(self, code: str, document: str) -> NoWay | None:
        if code == "InvalidDocument":
            return NoWay(f"the stack has no SSM document {document} (Terraform: session_manager = true)")
        if code == "InvalidInstanceId":
            return NoWay(
                f"the SSM agent does not run on {self.instance}, or has not registered yet"
                " (after session_manager was switched on, that takes up to 30 minutes, or a reboot of the instance)"
            )
        return None

    def state(self, command: str) -> tuple[str, Answer]:
        """Return the status of a command, and its output so far.

        Raises UnknownFact, also while SSM does not know the command yet.
        """
        with translate_aws_errors("ssm:GetCommandInvocation", command):
            told = (
                get_shared_clients(self.settings.aws)
                .get_client("ssm")
                .get_command_invocation(CommandId=command, InstanceId=self.instance)
            )
            errors = told.get("StandardErrorContent", "").partition(OF_THE_AGENT)[0]
            answer = Answer(told["ResponseCode"], told.get("StandardOutputContent", ""), errors)
            if told["Status"] in ("Success", "Failed") and answer.code >= 0:
                return "Ended", answer
            return told["Status"] if told["Status"] in WAITS else told["StatusDetails"], answer


def _never_left(cause: BaseException | None) -> bool:
    """Whether the call failed before the request left this machine.

    An SSLError does not count: botocore also reports a failure of TLS in the middle of the answer as a ConnectionError.
    """
    return isinstance(cause, (UnusableProfileError, ConnectionError)) and not isinstance(cause, SSLError)


def _await(agent: Agent, command: str, looks: bool, request: Request, tell: Callable[[str], None]) -> Answer:
    """Poll the command until it ends, and return its result. Raises UnknownFact if the agent shows no sign of life.

    SSM says `InProgress` for two days if the instance or its agent has died. So only the answer to a second command, the probe,
    shows that the agent is alive.
    """
    heard = time.monotonic()
    probe = ""
    trouble = "the agent has not fetched the command"
    while time.monotonic() - heard < (LOOKING if looks else LOST):
        time.sleep(AGAIN)
        try:
            status, answer = agent.state(command)
            if status == "InProgress":
                tell(f"waiting for the answer of {agent.instance}")
                trouble = "the instance or its SSM agent does not answer"
            if status == "InProgress" and not looks and time.monotonic() - heard >= PROBE:
                probe = probe or Agent(agent.settings, agent.instance).send("look", request._replace(argv=["config"]))
                probed, _ = agent.state(probe)
                if probed == "Ended":
                    heard = time.monotonic()
                if probed not in WAITS:
                    probe = ""
        except (NoWay, UnknownFact) as error:
            if isinstance(error, UnknownFact) and error.is_permanent:
                raise
            trouble = error.problem
            continue
        if status == "Ended":
            return _of_zkboot(answer)
        if status not in WAITS:
            raise UnknownFact(f"Run Command ended with {status}")
    raise UnknownFact(trouble)


def _of_zkboot(answer: Answer) -> Answer:
    """Return the result if it comes from zkboot, and raise UnknownFact otherwise.

    zkboot always says why it fails. If the agent or systemd fails instead, the command may still run in its own unit.
    """
    last = answer.errors.strip().rpartition("\n")[2]
    spoke = answer.output.strip() or last.startswith(("zkboot: ", "{"))
    if answer.code == EXIT_DONE or (spoke and (answer.code <= EXIT_HALTED or "ended by SIG" in last)):
        return answer
    raise UnknownFact(f"Run Command ended with exit code {answer.code} and no answer of zkboot" + (f" ({last})" if last else ""))
