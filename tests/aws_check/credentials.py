"""The operator's AWS credentials: how long they last, and how Packer, Terraform and boto3 get those of `aws login`.

`python -m tests.aws_check.credentials COMMAND…` runs a command with them.
"""

import configparser
import os
import shlex
import signal
import subprocess
import sys
import tempfile
from collections.abc import Iterator
from contextlib import contextmanager
from datetime import UTC, datetime

import boto3
from botocore import exceptions
from botocore.utils import parse_timestamp

CONFIG = "AWS_CONFIG_FILE"
EXPIRATION = "AWS_CREDENTIAL_EXPIRATION"
COPIED = ("env", "shared-credentials-file", "config-file")  # botocore's names of the sources that nobody renews
USUAL_MINUTES = 60.0  # AWS's default for the session of a role
EXPIRED = ("ExpiredToken", "ExpiredTokenException", "RequestExpired")
NOT_RENEWED = (exceptions.CredentialRetrievalError, exceptions.TokenRetrievalError, exceptions.UnauthorizedSSOTokenError)


@contextmanager
def from_login() -> Iterator[None]:
    """Inside this block, each profile of `aws login` gets its credentials from the AWS CLI, which also renews them.

    Packer's plugin does not know `login_session`, but every SDK knows `credential_process`. The operator's file stays as it is.
    """
    original = os.path.abspath(os.path.expanduser(os.environ.get(CONFIG, "~/.aws/config")))
    config = configparser.RawConfigParser()
    try:
        config.read(original)
    except (configparser.Error, UnicodeDecodeError):
        config.clear()  # boto3 says what is wrong with the file
    logins = [section for section in config.sections() if config.remove_option(section, "login_session")]
    if not logins:
        yield
        return
    for section in logins:
        export = ["aws", "configure", "export-credentials", "--profile", shlex.split(section)[-1], "--format", "process"]
        config[section]["credential_process"] = shlex.join(["env", f"{CONFIG}={original}", *export])
    with tempfile.NamedTemporaryFile("w", prefix="zkboot-aws-config-") as copy:
        config.write(copy)
        copy.flush()
        os.environ[CONFIG] = copy.name
        try:
            yield
        finally:
            os.environ[CONFIG] = original


def minutes_left() -> float | None:
    """Return how long the credentials last at most, or None if they never expire or renew themselves."""
    found = boto3.Session().get_credentials()
    if found.method not in COPIED or not found.token:
        return None
    if not (end := os.environ.get(EXPIRATION)):
        return USUAL_MINUTES
    return (parse_timestamp(end).astimezone(UTC) - datetime.now(UTC)).total_seconds() / 60


def expired(error: Exception) -> bool:
    """Return whether a call failed because the operator must log in again."""
    if isinstance(error, exceptions.ClientError):
        return error.response["Error"]["Code"] in EXPIRED
    return isinstance(error, NOT_RENEWED)


def main(command: list[str]) -> int:
    signal.signal(signal.SIGINT, lambda *_: None)  # the command gets Ctrl-C too, and needs the credentials to clean up
    with from_login(), subprocess.Popen(command) as process:
        signal.signal(signal.SIGTERM, lambda *_: process.terminate())
        return process.wait()


if __name__ == "__main__":
    sys.exit(main(sys.argv[1:]))
