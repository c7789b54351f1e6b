"""Resolves AWS credentials once per process and profile, because resolving them may prompt for an MFA code or a password."""

import os
import threading
from collections.abc import Iterator
from contextlib import contextmanager, suppress
from functools import cache
from typing import Any

from botocore.credentials import Credentials
from botocore.exceptions import BotoCoreError, NoCredentialsError
from botocore.utils import JSONFileCache

from zkboot.errors import ZkbootError

CLI_CACHE = "~/.aws/cli/cache"  # where the AWS CLI keeps the credentials of assumed roles


class Unusable(BotoCoreError):  # type: ignore[misc]
    """The AWS profile cannot be read, or yields no credentials. `kwargs["error"]` is the cause."""

    fmt = "{error}"


@contextmanager
def of_the_profile() -> Iterator[None]:
    """Turn every failure in the block, except a `ZkbootError`, into `UnusableProfileError`.

    botocore does not wrap the failures of a profile's files and programs: they arrive as OSError, ValueError, EOFError and more.
    """
    try:
        yield
    except (ZkbootError, Unusable):
        raise
    except Exception as error:
        raise Unusable(error=error) from error


class Shared(Credentials):  # type: ignore[misc]
    """The credentials of one profile, which all botocore sessions share.

    botocore may refresh the credentials during any later API call, and that refresh can fail too.
    """

    def __init__(self) -> None:
        self._found: Any = None
        self._lock = threading.Lock()

    def lend_to(self, core: Any) -> None:
        """Make a botocore session use these credentials. The first session resolves them, and a failure is not cached."""
        with self._lock:
            self._found = self._found or _find(core)
        core.register_component("credential_provider", self)

    def load_credentials(self) -> "Shared":
        return self

    def get_frozen_credentials(self) -> Any:
        with of_the_profile():
            return self._found.get_frozen_credentials()

    @property
    def account_id(self) -> Any:
        with of_the_profile():
            return self._found.account_id

    @property
    def method(self) -> Any:
        return self._found.method


def shared(profile: str, file: str, metadata_endpoint: str) -> Shared:
    """Return the process-wide credentials for a profile in `credentials_file`. Without a profile, the environment decides."""
    aws_variables = [one for one in os.environ.items() if one[0].startswith("AWS_")]
    return _shared(profile, file, metadata_endpoint, *aws_variables)


@cache
def _shared(*source: object) -> Shared:
    return Shared()


forget = _shared.cache_clear


def _find(core: Any) -> Any:
    chain = core.get_component("credential_provider")
    # STS accepts each MFA code only once. With the cache, the next command needs no new code.
    if "mfa_serial" in core.get_scoped_config():
        chain.get_provider("assume-role").cache = _CliCache(os.path.expanduser(CLI_CACHE))
    found = chain.load_credentials()
    if found is None:
        raise NoCredentialsError
    return found


class _CliCache(JSONFileCache):  # type: ignore[misc]
    """The AWS CLI's cache of assumed roles. Read and write errors are ignored, because they only cost another MFA code."""

    def __contains__(self, key: str) -> bool:
        try:
            return "Expiration" in self[key]["Credentials"]
        except (KeyError, TypeError):
            return False

    def __setitem__(self, key: str, value: object) -> None:
        with suppress(OSError):
            super().__setitem__(key, value)
