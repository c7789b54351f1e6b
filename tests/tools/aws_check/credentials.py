"""How long the operator's AWS credentials last."""

import os
from datetime import UTC, datetime

import boto3
from botocore import exceptions
from botocore.utils import parse_timestamp

EXPIRATION = "AWS_CREDENTIAL_EXPIRATION"
COPIED = ("env", "shared-credentials-file", "config-file")  # botocore's names of the sources that nobody renews
USUAL_MINUTES = 60.0  # AWS's default for the session of a role
EXPIRED = ("ExpiredToken", "ExpiredTokenException", "RequestExpired")
NOT_RENEWED = (exceptions.CredentialRetrievalError, exceptions.TokenRetrievalError, exceptions.UnauthorizedSSOTokenError)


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
