"""Commands on instances, by Systems Manager's Run Command. No port needs to be open for them."""

import time
from typing import Any

from botocore.exceptions import ClientError

from tests.tools.aws_check.errors import CommandFailed

DOCUMENT = "AWS-RunShellScript"
RUNNING = ("Pending", "InProgress", "Delayed", "Cancelling")
LOOK_EVERY = 0.5  # seconds
REGISTERS = 600.0  # seconds until the agent of a new instance must have registered
NOT_REGISTERED = (
    "The agent of Systems Manager does not run on {}. "
    "The image needs it: session_manager = true in image.pkrvars.hcl. If the image has it, see the saved console."
)


class Shell:
    def __init__(self, ssm: Any, patient: bool = True) -> None:
        """Only a `patient` shell waits for the agent of a new instance."""
        self._ssm = ssm
        self._patient = patient

    def run(self, instance: str, script: str, seconds: int = 120) -> str:
        """Run a script as root, and return its output. Raises CommandFailed."""
        command = self._send(instance, script, seconds)
        while True:
            time.sleep(LOOK_EVERY)
            try:
                told = self._ssm.get_command_invocation(CommandId=command, InstanceId=instance)
            except ClientError as error:
                if error.response["Error"]["Code"] != "InvocationDoesNotExist":  # it appears a moment after SendCommand
                    raise
                continue
            if told["Status"] == "Success":
                return str(told["StandardOutputContent"])
            if told["Status"] not in RUNNING:
                said = f"{told['StandardOutputContent']}{told['StandardErrorContent']}".strip()
                raise CommandFailed(f"A command on {instance} ended with {told['StatusDetails']}: {said or 'it said nothing'}")

    def _send(self, instance: str, script: str, seconds: int) -> str:
        deadline = time.monotonic() + (REGISTERS if self._patient else 0)
        parameters = {"commands": [script], "executionTimeout": [str(seconds)]}
        while True:
            try:
                told = self._ssm.send_command(
                    InstanceIds=[instance], DocumentName=DOCUMENT, Parameters=parameters, TimeoutSeconds=max(seconds, 30)
                )
                return str(told["Command"]["CommandId"])
            except ClientError as error:
                if error.response["Error"]["Code"] != "InvalidInstanceId":
                    raise
                if time.monotonic() > deadline:
                    raise CommandFailed(NOT_REGISTERED.format(instance)) from None
            time.sleep(LOOK_EVERY)
