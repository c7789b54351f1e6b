"""Runs a command with the credentials of `aws login`, which Packer cannot read itself: login.py COMMAND…"""

import configparser
import os
import shlex
import signal
import subprocess
import sys
import tempfile
from collections.abc import Iterator
from contextlib import contextmanager

CONFIG = "AWS_CONFIG_FILE"
CACHE_CREDENTIALS = os.path.join(os.path.dirname(os.path.abspath(__file__)), "cache_credentials.py")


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
    with tempfile.TemporaryDirectory(prefix="zkboot-aws-") as folder:  # only its owner can read the credentials in it
        for number, section in enumerate(logins):
            cached = [sys.executable, "-I", "-S", CACHE_CREDENTIALS, os.path.join(folder, f"credentials-{number}.json")]
            export = ["aws", "configure", "export-credentials", "--profile", shlex.split(section)[-1], "--format", "process"]
            config[section]["credential_process"] = shlex.join([*cached, "env", f"{CONFIG}={original}", *export])
        with open(os.path.join(folder, "config"), "w") as copy:
            config.write(copy)
        os.environ[CONFIG] = copy.name
        try:
            yield
        finally:
            os.environ[CONFIG] = original


def main(command: list[str]) -> int:
    signal.signal(signal.SIGINT, lambda *_: None)  # the command gets Ctrl-C too, and needs the credentials to clean up
    with from_login(), subprocess.Popen(command) as process:
        signal.signal(signal.SIGTERM, lambda *_: process.terminate())
        return process.wait()


if __name__ == "__main__":
    sys.exit(main(sys.argv[1:]))
