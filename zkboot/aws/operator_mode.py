"""The advice for failed AWS calls in operator mode, in which zkboot runs on an operator's own machine.

That machine has no instance role, no settings file, and no next cycle that would retry the call.
"""

import json
import os
from collections.abc import Iterator
from contextlib import contextmanager

from botocore import exceptions as boto

from zkboot.errors import EXIT_USAGE, UnknownFact
from zkboot.text import escape_unprintable

SIGNED_OUT_ERRORS = (boto.SSOError, boto.LoginError, boto.TokenRetrievalError)
RETRY_ADVICE = "try again"
SIGN_IN_ADVICE = "sign in again, with aws sso login or aws login, or export new credentials"
NETWORK_ADVICE = f"check this machine's network, HTTPS_PROXY and the region's name, then {RETRY_ADVICE}"
ADVICE_BY_ERROR_CODE = {
    "NoSuchBucket": "check --cluster, --region and AWS_PROFILE, and the bucket's name",
    "ResourceNotFoundException": (
        "check --cluster, --region, --log-group and AWS_PROFILE; `zkboot clusters` lists the clusters."
        " If the log group was deleted, apply the module again, and use `zkboot status --live` meanwhile"
    ),
    "RequestTimeTooSkewed": "set this machine's clock",
    "InvalidSignatureException": "check this machine's clock, and the secret key of your credentials",
    "SignatureDoesNotMatch": "check this machine's clock, and the secret key of your credentials",
}
ADMINISTRATOR_PAGE = "terraform/policies/README.md#tasks-for-an-administrator"
POLICIES_PAGE = "docs/remote.md#who-may-do-what"

# The policy of the running command, while there is one. A context variable would not do, because all threads must see it.
_required_policies: list[str] = []


@contextmanager
def enter_operator_mode(required_policy: str = "") -> Iterator[None]:
    """Mark this process, for the duration of the block, as running with an operator's credentials.

    `required_policy` names the module's IAM policy that the command needs, or is "" if the command needs an administrator.
    """
    _required_policies.append(required_policy)
    try:
        yield
    finally:
        _required_policies.pop()


def is_active() -> bool:
    return bool(_required_policies)


def describe_required_policy() -> str:
    """Say which policy allows the running command."""
    if policy := _required_policies[-1]:
        return f"this command needs the module's policy `{policy}` ({POLICIES_PAGE})"
    return f"this command needs an administrator ({ADMINISTRATOR_PAGE})"


def mark_as_usage_error(error: UnknownFact) -> UnknownFact:
    """Give `error` the exit code of a usage error, and return it.

    A retry does not help with such an error. So a script must be able to tell it from an unhealthy ensemble (exit code 3).
    """
    error.exit_code = EXIT_USAGE
    return error


def build_profile_error(cause: Exception) -> UnknownFact:
    """Build the error for a profile that yields no credentials, although the network and AWS work."""
    profile = os.environ.get("AWS_PROFILE") or os.environ.get("AWS_DEFAULT_PROFILE")
    subject = f"the AWS profile {profile}" if profile else "this machine's AWS configuration"
    problem, advice = _diagnose_profile_error(cause)
    return mark_as_usage_error(
        UnknownFact(escape_unprintable(f"{subject} cannot be used: {problem.strip().rstrip('.')}"), advice)
    )


def _diagnose_profile_error(cause: Exception) -> tuple[str, str]:
    """Return the problem with the profile, and the advice for fixing it."""
    config_file = os.environ.get("AWS_CONFIG_FILE", "~/.aws/config")
    match cause:
        case boto.ProfileNotFound():
            return str(cause), "correct AWS_PROFILE; `aws configure list-profiles` lists the profiles"
        case boto.NoCredentialsError():
            return "it has no credentials", "set AWS_PROFILE, or sign in with aws sso login or aws login"
        case boto.MissingDependencyException():
            return "its credentials need a further package", "install zkboot with [login] (docs/remote.md)"
        case boto.ConfigParseError():
            return str(cause), "correct that file: look for a section that is there twice, or a byte order mark"
        case boto.ClientError():
            return str(cause), f"use a new MFA code, or sign in again, or correct the profile's role in {config_file}"
        case boto.ParamValidationError() if "TokenCode" in str(cause):
            return "the MFA code is too short", "run the command again, and type all six digits"
        case EOFError():
            return "it needs an MFA code, and none was typed", "run the command in a terminal, or export credentials"
        case json.JSONDecodeError():
            return "its credential_process prints no JSON", f"run that program by hand, or correct it in {config_file}"
        case RuntimeError() if "expired" in str(cause):
            return "your credentials have expired", SIGN_IN_ADVICE
        case _ if isinstance(cause, SIGNED_OUT_ERRORS):
            return str(cause), SIGN_IN_ADVICE
    return str(cause), f"correct the profile in {config_file}, or the AWS_ variables of the environment"
