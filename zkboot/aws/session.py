"""Creates one botocore client for each AWS service, and translates each way in which a call can fail into an error with advice.

A client is created when it is first used. A call has a connect timeout of 2 s, a read timeout of 5 s, and 3 attempts with
botocore's standard backoff between them. So a call takes about 25 s at most. The credentials are those of the instance role,
from version 2 of the metadata service, unless the environment has other credentials.
"""

import os
import threading
from collections.abc import Iterator
from contextlib import contextmanager
from email.utils import parsedate_to_datetime
from functools import cache
from typing import Any

import boto3
import botocore.loaders
import botocore.session
from botocore import exceptions as boto
from botocore.config import Config
from botocore.exceptions import BotoCoreError, ClientError
from botocore.parsers import ResponseParserError

from zkboot import __version__
from zkboot.aws import credentials, own_machine, proxy
from zkboot.aws.imds import Imds
from zkboot.aws.own_machine import SIGNED_OUT
from zkboot.errors import AccessDenied, UnknownFact
from zkboot.settings.keys import Aws

CONNECT_TIMEOUT = 2.0
READ_TIMEOUT = 5.0
ATTEMPTS = 3
METADATA_TIMEOUT = 2  # for fetching the instance role's credentials

DENIED = {"AccessDenied", "AccessDeniedException", "UnauthorizedOperation", "AllAccessDisabled"}
NOT_BELIEVED = {
    "AuthFailure",
    "ExpiredToken",
    "ExpiredTokenException",
    "InvalidAccessKeyId",
    "InvalidClientTokenId",
    "InvalidSignatureException",
    "InvalidToken",
    "RequestExpired",
    "RequestTimeTooSkewed",
    "SignatureDoesNotMatch",
    "UnrecognizedClientException",
}
TOO_MANY = {"RequestLimitExceeded", "SlowDown", "TooManyRequestsException", "Throttling", "ThrottlingException"}


WITHOUT_CREDENTIALS = (
    boto.NoCredentialsError,
    boto.PartialCredentialsError,
    boto.CredentialRetrievalError,
    boto.MetadataRetrievalError,
)
NO_CONNECTION = (boto.ConnectionError, boto.HTTPClientError)


class Clients:
    """A cache of botocore clients, by the name of the service.

    If `profile` is given, its credentials in `credentials_file` are used instead of the instance role's. `config_overrides`
    overrides the default configuration, such as timeouts and retries.
    """

    def __init__(self, aws: Aws, profile: str = "", credentials: str = "", more: Config | None = None) -> None:
        self._aws = aws
        self._profile = profile
        self._credentials = credentials
        self._config = _config(aws).merge(more or Config())
        self._made: dict[str, Any] = {}
        self._session: boto3.session.Session | None = None
        self._lock = threading.Lock()  # threads can share a client, but not a session

    def client(self, service: str) -> Any:
        """Return the client of a service, and create the client on first use.

        Raises `UnknownFact` if the region must come from the metadata service, and that service does not answer. Call this method
        inside `translate_aws_errors`: there may be no credentials yet, for example on a new instance. The next call looks for
        credentials again.
        """
        with self._lock:
            if service not in self._made:
                with credentials.of_the_profile():
                    self._session = self._session or _session(self._aws, self._profile, self._credentials)
                    endpoint = self._aws.endpoint_url or None
                    self._made[service] = self._session.client(service, endpoint_url=endpoint, config=self._config)
            return self._made[service]


@cache
def clients(aws: Aws) -> Clients:
    """Return the client cache that all callers with these settings share."""
    return Clients(aws)


@cache
def _loader() -> Any:
    """Return the loader that all botocore sessions share, so that the model of each service is read only once."""
    return botocore.loaders.create_loader()


def _session(aws: Aws, profile: str, file: str) -> boto3.session.Session:
    core = botocore.session.get_session()
    region = aws.region or Imds(aws.metadata_endpoint).region()
    proxy.keep_out(aws.metadata_endpoint)
    core.register_component("data_loader", _loader())
    core.set_config_variable("ec2_metadata_service_endpoint", aws.metadata_endpoint)
    core.set_config_variable("ec2_metadata_v1_disabled", True)
    core.set_config_variable("metadata_service_timeout", METADATA_TIMEOUT)
    core.set_config_variable("metadata_service_num_attempts", ATTEMPTS)
    if file:
        core.set_config_variable("credentials_file", file)
    session = boto3.session.Session(botocore_session=core, region_name=region, profile_name=profile or None)
    proxy.trust(core)
    credentials.shared(profile, file, aws.metadata_endpoint).lend_to(core)
    return session


def _config(aws: Aws) -> Config:
    return Config(
        connect_timeout=CONNECT_TIMEOUT,
        read_timeout=READ_TIMEOUT,
        retries={"mode": "standard", "total_max_attempts": ATTEMPTS},
        user_agent_extra=f"zkboot/{__version__}",
        # botocore does not use this value for the instance's metadata.
        proxies={"http": aws.proxy, "https": aws.proxy} if aws.proxy else None,
        s3={
            "addressing_style": "path" if aws.endpoint_url else "auto",  # a custom endpoint rarely has a name for each bucket
            "us_east_1_regional_endpoint": "regional",  # proxies and VPC endpoints know the regional name, not the global one
        },
    )


@contextmanager
def asking(action: str, subject: str) -> Iterator[None]:
    """Turn every failure of the AWS call inside this block into `UnknownFact`. `action` is the IAM action that the call needs.

    Some error codes are a normal answer, such as "not found" or "precondition failed". The caller must catch them inside the
    block.
    """
    try:
        yield
    except boto.ParamValidationError:
        raise  # a bug in zkboot: trying again would not help
    except credentials.Unusable as error:
        raise _without_credentials(f"{action} on {subject}", error.kwargs["error"]) from error
    except (ClientError, BotoCoreError) as error:
        raise _unknown(f"{action} on {subject}: {_failure(error)}", error, action) from error
    except ResponseParserError as error:
        # The error's own message is not used, because it contains the whole answer.
        raise _unknown(f"{action} on {subject}: the answer was cut off, or is not from AWS", error, action) from error
    except LookupError as error:
        raise _unknown(f"{action} on {subject}: the answer lacks {error}", error, action) from error


def _without_credentials(call: str, cause: Exception) -> UnknownFact:
    """Build the error for a call without credentials. The error is never `AccessDenied`, because AWS has not seen the call."""
    if not own_machine.is_here():
        return UnknownFact(f"{call}: {_failure(cause)}", _after_failure(cause))
    if isinstance(cause, NO_CONNECTION) or (isinstance(cause, ClientError) and is_passing(cause)):
        return _unknown(f"your AWS credentials cannot be fetched: {_failure(cause)}", cause, "")
    return own_machine.of_profile(cause)


def _unknown(problem: str, error: Exception, action: str) -> UnknownFact:
    """Build the error for a failed call, with the advice that fits a node or an operator's own machine."""
    if not isinstance(error, ClientError):
        if not own_machine.is_here():
            return UnknownFact(problem, _after_failure(error))
        if isinstance(error, boto.SSLError):
            return UnknownFact(problem, "check this machine's clock; if a proxy decrypts TLS, name its CA in AWS_CA_BUNDLE")
        return UnknownFact(problem, own_machine.NETWORK if isinstance(error, NO_CONNECTION) else own_machine.AGAIN)
    code = code_of(error)
    kind = AccessDenied if code in DENIED else UnknownFact
    if not own_machine.is_here():
        return kind(problem, _after_refusal(error, action, "zkboot asks again"))
    if code in own_machine.REFUSALS:
        return own_machine.lasting(kind(problem, own_machine.REFUSALS[code]))
    if code in NOT_BELIEVED:
        return own_machine.lasting(kind(problem, f"AWS does not accept your credentials: {own_machine.SIGN_IN}"))
    if code in DENIED or (status_of(error) == 403 and code != "InvalidObjectState"):
        return own_machine.lasting(kind(problem, "your credentials need this permission (docs/remote.md lists the policies)"))
    return kind(problem, _after_refusal(error, action, own_machine.AGAIN))


def is_passing(error: ClientError) -> bool:
    """Whether the error is throttling or a server error of AWS, so that the same call may succeed later."""
    return code_of(error) in TOO_MANY or status_of(error) == 429 or status_of(error) >= 500


def code_of(error: ClientError) -> str:
    return str(error.response.get("Error", {}).get("Code", ""))


def get_object(s3: Any, bucket: str, key: str) -> Any:
    """Return the response to GetObject, or None if the object does not exist.

    For up to 15 minutes after a bucket's versioning is first enabled, S3 may answer 404 for existing objects ("Enabling
    versioning on buckets" in the S3 User Guide). So after a 404, the bucket's listing is checked too. Raises `UnknownFact` if the
    listing has the object.
    """
    for _ in range(2):  # the second attempt finds an object that was written between the 404 and the listing
        try:
            return s3.get_object(Bucket=bucket, Key=key)
        except ClientError as error:
            if code_of(error) != "NoSuchKey":
                raise
        if listed(s3, bucket, key) is None:
            return None
    raise UnknownFact(
        f"s3:GetObject on s3://{bucket}/{key}: S3 lists this object but cannot find it, which is possible for 15 minutes after "
        "the bucket was created",
        "zkboot asks again",
    )


def listed(s3: Any, bucket: str, key: str) -> Any:
    """Return the object's entry in the bucket's listing, or None if there is no entry. Raises `UnknownFact`."""
    with asking("s3:ListBucket", f"s3://{bucket}/{key}"):
        entries = s3.list_objects_v2(Bucket=bucket, Prefix=key, MaxKeys=1).get("Contents", ())
        return next((entry for entry in entries if entry["Key"] == key), None)


def status_of(error: ClientError) -> int:
    return int(error.response.get("ResponseMetadata", {}).get("HTTPStatusCode", 0))


def date_of(answer: Any) -> float:
    """Return the time of the service's own clock at the response, in seconds since 1970."""
    text = answer["ResponseMetadata"]["HTTPHeaders"]["date"]
    try:
        return parsedate_to_datetime(text).timestamp()
    except ValueError as error:
        raise UnknownFact(f"AWS answered with an invalid date: {text}") from error


def _refusal(error: ClientError) -> str:
    message = error.response.get("Error", {}).get("Message", "")
    return f"{code_of(error) or status_of(error)}" + (f": {message.rstrip('.')}" if message else "")


def _after_refusal(error: ClientError, action: str, again: str) -> str:
    code = code_of(error)
    status = status_of(error)
    if code == "InvalidObjectState":
        return "a rule of the bucket has archived the object: restore it (aws s3api restore-object), and delete that rule"
    if code in DENIED and "kms:" in _refusal(error):
        return "the instance role needs this permission for the key, in its own policies and in the key's policy"
    if code in DENIED or (status == 403 and code not in NOT_BELIEVED):
        return f"the instance role needs the permission {action}{HINTS.get(action, '')}"
    if code in NOT_BELIEVED:
        return "AWS does not accept the credentials: check the instance role, and the node's clock (chronyc tracking)"
    if code in TOO_MANY or status == 429:
        return f"AWS limits the rate of calls; {again}"
    if status >= 500:
        return f"this is an error of AWS; {again}"
    if code == "NoSuchBucket":
        return "create the bucket, or correct aws.bucket (for backups: backup.bucket, backup.copy_bucket)"
    if code == "ResourceNotFoundException":
        return "create the log group, or correct its name (aws.log_group; for zkboot logs: --cluster, --region, --log-group)"
    return f"AWS refused the call; {again}"


HINTS = {
    "s3:GetObject": ", and s3:ListBucket for the bucket: without it, S3 also answers so if the object does not exist",
    "ssm:GetParameter": ", and kms:Decrypt if the parameter is encrypted with your own key",
}


def _failure(error: Exception) -> str:
    """Return botocore's message, and add the cause if the message lacks it, such as a host name that does not resolve."""
    if isinstance(error, boto.ProxyConnectionError):
        return proxy.failure(error)
    if isinstance(error, ClientError):
        return _refusal(error)
    cause = error.kwargs.get("error") if isinstance(error, BotoCoreError) else None
    return str(error) if cause is None or str(cause) in str(error) else f"{error} ({cause})"


def _after_failure(error: Exception) -> str:
    if isinstance(error, boto.ProfileNotFound):
        return "add the profile to /etc/zkboot/credentials, or correct its name in the settings"
    if isinstance(error, SIGNED_OUT):
        return "sign in again, with aws sso login or aws login"
    if isinstance(error, WITHOUT_CREDENTIALS):
        return "attach the instance role, and check aws.metadata_endpoint"
    if isinstance(error, boto.ProxyConnectionError):
        return proxy.after_failure(error)
    if isinstance(error, boto.SSLError):
        return (
            "check this node's clock; if a proxy decrypts TLS, the image needs the proxy's CA"
            " (packer/README.md); zkboot asks again"
        )
    if isinstance(error, NO_CONNECTION):
        return "check name resolution, routes, security groups, VPC endpoints and aws.proxy; zkboot asks again"
    return "zkboot asks again"


def region_of_environment() -> str:
    """Return the region as every AWS tool finds it: from AWS_REGION, AWS_DEFAULT_REGION or the profile.

    Returns "" if no region is configured. Raises `UnknownFact` if the profile cannot be read.
    """
    with asking("finding the region", "this machine"), credentials.of_the_profile():
        return os.environ.get("AWS_REGION") or botocore.session.get_session().get_config_variable("region") or ""
