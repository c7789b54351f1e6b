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

AWS_CLI_CACHE_DIR = "~/.aws/cli/cache"  # where the AWS CLI keeps the credentials of assumed roles


class UnusableProfileError(BotoCoreError):  # type: ignore[misc]
    """The AWS profile cannot be read, or yields no credentials. `kwargs["error"]` is the cause."""

    fmt = "{error}"


@contextmanager
def wrap_profile_errors() -> Iterator[None]:
    """Turn every failure in the block, except a `ZkbootError`, into `UnusableProfileError`.

    botocore does not wrap the failures of a profile's files and programs: they arrive as OSError, ValueError, EOFError and more.
    """
    try:
        yield
    except (ZkbootError, UnusableProfileError):
        raise
    except Exception as error:
        raise UnusableProfileError(error=error) from error


class SharedCredentials(Credentials):  # type: ignore[misc]
    """The credentials of one profile, which all botocore sessions share.

    botocore may refresh the credentials during any later API call, and that refresh can fail too.
    """

    def __init__(self) -> None:
        self._resolved: Any = None
        self._lock = threading.Lock()

    def attach_to_session(self, botocore_session: Any) -> None:
        """Make a botocore session use these credentials. The first session resolves them, and a failure is not cached."""
        with self._lock:
            self._resolved = self._resolved or _resolve_credentials(botocore_session)
        botocore_session.register_component("credential_provider", self)

    def load_credentials(self) -> "SharedCredentials":
        return self

    def get_frozen_credentials(self) -> Any:
        with wrap_profile_errors():
            return self._resolved.get_frozen_credentials()

    @property
    def account_id(self) -> Any:
        with wrap_profile_errors():
            return self._resolved.account_id

    @property
    def method(self) -> Any:
        return self._resolved.method


def get_shared_credentials(profile: str, credentials_file: str, metadata_endpoint: str) -> SharedCredentials:
    """Return the process-wide credentials for a profile in `credentials_file`. Without a profile, the environment decides."""
    aws_variables = [variable for variable in os.environ.items() if variable[0].startswith("AWS_")]
    return _get_cached_credentials(profile, credentials_file, metadata_endpoint, *aws_variables)


@cache
def _get_cached_credentials(*cache_key: object) -> SharedCredentials:
    return SharedCredentials()


clear_credentials_cache = _get_cached_credentials.cache_clear


def _resolve_credentials(botocore_session: Any) -> Any:
    provider_chain = botocore_session.get_component("credential_provider")
    # STS accepts each MFA code only once. With the cache, the next command needs no new code.
    if "mfa_serial" in botocore_session.get_scoped_config():
        provider_chain.get_provider("assume-role").cache = _BestEffortCliCache(os.path.expanduser(AWS_CLI_CACHE_DIR))
    resolved = provider_chain.load_credentials()
    if resolved is None:
        raise NoCredentialsError
    return resolved


class _BestEffortCliCache(JSONFileCache):  # type: ignore[misc]
    """The AWS CLI's cache of assumed roles. Read and write errors are ignored, because they only cost another MFA code."""

    def __contains__(self, key: str) -> bool:
        try:
            return "Expiration" in self[key]["Credentials"]
        except (KeyError, TypeError):
            return False

    def __setitem__(self, key: str, value: object) -> None:
        with suppress(OSError):
            super().__setitem__(key, value)
