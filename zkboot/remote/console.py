"""Reads the console of an instance, which needs neither a network nor a permission of that instance."""

import re

from zkboot.aws.session import get_shared_clients, translate_aws_errors
from zkboot.errors import AccessDenied, UnknownFact
from zkboot.remote.causes import summarize_cause
from zkboot.settings.keys import Aws
from zkboot.text import escape_unprintable

# A line of zkboot among the console's, after the prefix of the kernel or cloud-init: a log message, or an error.
ZKBOOT_LINE_PATTERN = re.compile(r"(?:^|\]: )((?:\d{4}-\d\d-\d\dT\d\d:\d\d:\d\dZ|zkboot:) [^\r\n]+)", re.MULTILINE)
# A boot that has failed ends with its cause, and then with one of these lines.
CLOSING_LINE_PATTERN = re.compile(r"recovery every .* continues|no timer is enabled")
QUOTE_PREFIX = "its console ends with: "


def summarize_console(aws: Aws, instance: str) -> str:
    """Quote zkboot's last message on the instance's console, or say why there is none."""
    try:
        with translate_aws_errors("ec2:GetConsoleOutput", instance):
            response = get_shared_clients(aws).get_client("ec2").get_console_output(InstanceId=instance, Latest=True)
    except UnknownFact as error:
        why = "ec2:GetConsoleOutput is denied" if isinstance(error, AccessDenied) else summarize_cause(error.problem)
        return f"the cause is unknown, because its console cannot be read ({why})"
    lines = ZKBOOT_LINE_PATTERN.findall(response.get("Output", ""))
    if not lines:
        return "the cause is unknown, because its console has no line of zkboot"
    last_cause = next((line for line in reversed(lines) if not CLOSING_LINE_PATTERN.search(line)), lines[-1])
    return QUOTE_PREFIX + escape_unprintable(summarize_cause(last_cause))


def advise_reading_console(instance: str) -> str:
    return f"`aws ec2 get-console-output --latest --output text --instance-id {instance}` shows its boot"
