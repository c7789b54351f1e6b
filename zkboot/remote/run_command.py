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
from zkboot.errors import EXIT_DONE, EXIT_HALTED, UnknownFact, ZkbootError, remaining_work_on_signal
from zkboot.remote.request import REQUEST_TTL_SECONDS, TOO_LATE_WORDS, CommandResult, Request
from zkboot.settings.keys import Settings

DELIVERY_TIMEOUT_SECONDS = 60  # the agent must begin the command within this time
POLL_INTERVAL_SECONDS = 1.0
AGENT_PROBE_AFTER_SECONDS = 60.0  # after this time without a sign of life, the agent must answer another command
# The wait ends after this time without a sign of life; the request has expired.
AGENT_LOST_AFTER_SECONDS = REQUEST_TTL_SECONDS + 60.0
READ_ONLY_TIMEOUT_SECONDS = 90.0
MAX_REQUEST_CHARACTERS = 16000  # the stack's SSM documents accept no longer request
# SendCommand has no idempotency token, so botocore must not retry the call unnoticed.
SEND_WITHOUT_RETRY_CONFIG = Config(read_timeout=20.0, retries={"mode": "standard", "total_max_attempts": 1})
SINGLE_ATTEMPT_CONFIG = Config(retries={"mode": "standard", "total_max_attempts": 1})
AGENT_ERROR_TRAILER = "failed to run commands: exit status"  # the agent adds this to the errors
UNFINISHED_STATUSES = ("InProgress", "Pending", "Delayed", "Cancelling")


class RequestUndeliverable(ZkbootError):
    """The request cannot reach the instance. Nothing was done."""


def fetch_caller_arn(settings: Settings) -> str:
    """Return the ARN of this machine's role or user for the member's log, or "" if STS fails. No command depends on the ARN."""
    with suppress(UnknownFact), translate_aws_errors("sts:GetCallerIdentity", "your credentials"):
        return str(
            ClientCache(settings.aws, config_overrides=SINGLE_ATTEMPT_CONFIG).get_client("sts").get_caller_identity()["Arn"]
        )
    return ""


def send_request_and_wait(
    settings: Settings, document_kind: str, instance: str, request: Request, log: Callable[[str], None]
) -> CommandResult:
    """Send a request to an instance, and return the member's result.

    Raises RequestUndeliverable. Raises UnknownFact if the request was not sent, or if the outcome is not known.
    """
    if len(request.encode()) > MAX_REQUEST_CHARACTERS:
        raise RequestUndeliverable("the command line is too long for Run Command")
    agent = SsmAgentClient(settings, instance)
    advice = f"`zkboot logs --cluster {settings.cluster} --instance {instance} --follow` shows whether it runs or has ended"
    if document_kind == "look":
        advice = "it changes nothing, so you can run it again"
    with remaining_work_on_signal(f"the command may go on at {instance}: {advice}"):
        try:
            answer = _wait_for_result(agent, agent.send_request(document_kind, request), document_kind == "look", request, log)
            # A member that has rebooted knows nothing of the first copy, and refuses the second one as late.
            if answer.exit_code != EXIT_DONE and agent.copies_possibly_sent > 1 and TOO_LATE_WORDS in answer.errors:
                raise UnknownFact("the request was sent twice, and the first copy's answer is lost")
        except (RequestUndeliverable, UnknownFact) as error:
            if not agent.copies_possibly_sent:
                raise
            first_step = f"{error.next_step}; then " if isinstance(error, UnknownFact) and error.is_permanent else ""
            raise UnknownFact(f"the outcome on {instance} is unknown: {error.problem}", first_step + advice) from error
    return answer


class SsmAgentClient:
    """A client for the SSM agent of one instance.

    `copies_possibly_sent` counts the copies of a request that SSM may have accepted.
    """

    def __init__(self, settings: Settings, instance: str) -> None:
        self.settings = settings
        self.instance = instance
        self.copies_possibly_sent = 0

    def send_request(self, document_kind: str, request: Request) -> str:
        """Send the request, with retries, and return the id of the SSM command.

        A retry is safe, because a member executes a request once, and gives each duplicate the result of the first copy.
        """
        document = f"zkboot-{self.settings.cluster}-{document_kind}"
        single_attempt_clients = ClientCache(self.settings.aws, config_overrides=SEND_WITHOUT_RETRY_CONFIG)
        parameters = {"InstanceIds": [self.instance], "DocumentName": document, "Parameters": {"request": [request.encode()]}}
        attempts = 0
        while True:
            attempts += 1
            try:
                with translate_aws_errors("ssm:SendCommand", f"{document} and {self.instance}"):
                    command_id = str(
                        single_attempt_clients.get_client("ssm").send_command(
                            **parameters, TimeoutSeconds=DELIVERY_TIMEOUT_SECONDS
                        )["Command"]["CommandId"]
                    )
            except UnknownFact as error:
                cause = error.__cause__
                refused = isinstance(cause, ClientError) and get_http_status(cause) < 500
                if not refused and not _failed_before_sending(cause):
                    self.copies_possibly_sent += 1
                if isinstance(cause, ClientError) and not is_transient(cause):
                    raise self._to_undeliverable_error(get_error_code(cause), document) or error from cause
                if error.is_permanent or attempts == MAX_ATTEMPTS:
                    raise
                time.sleep(POLL_INTERVAL_SECONDS * attempts)
            else:
                self.copies_possibly_sent += 1
                return command_id

    def _to_undeliverable_error(self, error_code: str, document: str) -> RequestUndeliverable | None:
        if error_code == "InvalidDocument":
            return RequestUndeliverable(f"the stack has no SSM document {document} (Terraform: session_manager = true)")
        if error_code == "InvalidInstanceId":
            return RequestUndeliverable(
                f"the SSM agent does not run on {self.instance}, or has not registered yet"
                " (after session_manager was switched on, that takes up to 30 minutes, or a reboot of the instance)"
            )
        return None

    def fetch_invocation(self, command_id: str) -> tuple[str, CommandResult]:
        """Return the status of a command, and its output so far.

        Raises UnknownFact, also while SSM does not know the command yet.
        """
        with translate_aws_errors("ssm:GetCommandInvocation", command_id):
            invocation = (
                get_shared_clients(self.settings.aws)
                .get_client("ssm")
                .get_command_invocation(CommandId=command_id, InstanceId=self.instance)
            )
            errors = invocation.get("StandardErrorContent", "").partition(AGENT_ERROR_TRAILER)[0]
            answer = CommandResult(invocation["ResponseCode"], invocation.get("StandardOutputContent", ""), errors)
            if invocation["Status"] in ("Success", "Failed") and answer.exit_code >= 0:
                return "Ended", answer
            return invocation["Status"] if invocation["Status"] in UNFINISHED_STATUSES else invocation["StatusDetails"], answer


def _failed_before_sending(cause: BaseException | None) -> bool:
    """Whether the call failed before the request left this machine.

    An SSLError does not count: botocore also reports a failure of TLS in the middle of the answer as a ConnectionError.
    """
    return isinstance(cause, (UnusableProfileError, ConnectionError)) and not isinstance(cause, SSLError)


def _wait_for_result(
    agent: SsmAgentClient, command_id: str, read_only: bool, request: Request, log: Callable[[str], None]
) -> CommandResult:
    """Poll the command until it ends, and return its result. Raises UnknownFact if the agent shows no sign of life.

    SSM says `InProgress` for two days if the instance or its agent has died. So only the answer to a second command, the probe,
    shows that the agent is alive.
    """
    last_sign_of_life = time.monotonic()
    probe_id = ""
    trouble = "the agent has not fetched the command"
    while time.monotonic() - last_sign_of_life < (READ_ONLY_TIMEOUT_SECONDS if read_only else AGENT_LOST_AFTER_SECONDS):
        time.sleep(POLL_INTERVAL_SECONDS)
        try:
            status, answer = agent.fetch_invocation(command_id)
            if status == "InProgress":
                log(f"waiting for the answer of {agent.instance}")
                trouble = "the instance or its SSM agent does not answer"
            if status == "InProgress" and not read_only and time.monotonic() - last_sign_of_life >= AGENT_PROBE_AFTER_SECONDS:
                probe_id = probe_id or SsmAgentClient(agent.settings, agent.instance).send_request(
                    "look", request._replace(argv=["config"])
                )
                probe_status, _ = agent.fetch_invocation(probe_id)
                if probe_status == "Ended":
                    last_sign_of_life = time.monotonic()
                if probe_status not in UNFINISHED_STATUSES:
                    probe_id = ""
        except (RequestUndeliverable, UnknownFact) as error:
            if isinstance(error, UnknownFact) and error.is_permanent:
                raise
            trouble = error.problem
            continue
        if status == "Ended":
            return _require_result_from_zkboot(answer)
        if status not in UNFINISHED_STATUSES:
            raise UnknownFact(f"Run Command ended with {status}")
    raise UnknownFact(trouble)


def _require_result_from_zkboot(answer: CommandResult) -> CommandResult:
    """Return the result if it comes from zkboot, and raise UnknownFact otherwise.

    zkboot always says why it fails. If the agent or systemd fails instead, the command may still run in its own unit.
    """
    last_error_line = answer.errors.strip().rpartition("\n")[2]
    has_zkboot_output = answer.output.strip() or last_error_line.startswith(("zkboot: ", "{"))
    if answer.exit_code == EXIT_DONE or (
        has_zkboot_output and (answer.exit_code <= EXIT_HALTED or "ended by SIG" in last_error_line)
    ):
        return answer
    raise UnknownFact(
        f"Run Command ended with exit code {answer.exit_code} and no answer of zkboot"
        + (f" ({last_error_line})" if last_error_line else "")
    )
