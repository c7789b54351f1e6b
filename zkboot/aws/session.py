"""Creates one botocore client for each AWS service, and translates each way in which a call can fail into an error with advice.

A client is created when it is first used. A call has a connect timeout of 2 s, a read timeout of 5 s, and 3 attempts with
botocore's standard backoff between them. So a call takes about 25 s at most. The credentials are those of the instance role,
from version 2 of the metadata service, unless the environment has other credentials.
"""

import os
import threading
from collections.abc import Iterator
from contextlib import contextmanager, nullcontext, suppress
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
from zkboot.aws import address_families, credentials, operator_mode, proxy
from zkboot.aws.imds import ImdsClient
from zkboot.aws.operator_mode import SIGNED_OUT_ERRORS
from zkboot.errors import AccessDenied, KeyAccessDenied, UnknownFact, UnreadableObject
from zkboot.settings.keys import Aws

CONNECT_TIMEOUT_SECONDS = 2.0
READ_TIMEOUT_SECONDS = 5.0
MAX_ATTEMPTS = 3
METADATA_TIMEOUT_SECONDS = 2  # for fetching the instance role's credentials

ACCESS_DENIED_CODES = {"AccessDenied", "AccessDeniedException", "UnauthorizedOperation", "AllAccessDisabled"}
AUTHENTICATION_ERROR_CODES = {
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
THROTTLING_CODES = {"RequestLimitExceeded", "SlowDown", "TooManyRequestsException", "Throttling", "ThrottlingException"}
# S3's answers if a KMS key is disabled, is about to be deleted, or is gone. For the last case, also see `is_denied_by_kms`.
UNUSABLE_KEY_CODES = {"KMS.DisabledException", "KMS.KMSInvalidStateException", "KMS.NotFoundException"}
UNUSABLE_KEY_DOCS_LINK = "docs/troubleshooting.md#a-kms-key-is-disabled"
DELETED_KEY_ADVICE = f"If the key is deleted, see {UNUSABLE_KEY_DOCS_LINK}"
ENCRYPTION_RULE_DOCS_LINK = "docs/company.md#uploads-must-name-their-encryption"

MISSING_CREDENTIALS_ERRORS = (
    boto.NoCredentialsError,
    boto.PartialCredentialsError,
    boto.CredentialRetrievalError,
    boto.MetadataRetrievalError,
)
CONNECTION_ERRORS = (boto.ConnectionError, boto.HTTPClientError)


class ClientCache:
    """A cache of botocore clients, by the name of the service.

    If `profile` is given, its credentials in `credentials_file` are used instead of the instance role's. `config_overrides`
    overrides the default configuration, such as timeouts and retries.
    """

    def __init__(self, aws: Aws, profile: str = "", credentials_file: str = "", config_overrides: Config | None = None) -> None:
        self._aws = aws
        self._profile = profile
        self._credentials_file = credentials_file
        self._config = _build_client_config(aws).merge(config_overrides or Config())
        self._client_by_service: dict[str, Any] = {}
        self._session: boto3.session.Session | None = None
        self._lock = threading.Lock()  # threads can share a client, but not a session

    def get_client(self, service: str) -> Any:
        """Return the client of a service, and create the client on first use.

        Raises `UnknownFact` if the region must come from the metadata service, and that service does not answer. Call this method
        inside `translate_aws_errors`: there may be no credentials yet, for example on a new instance. The next call looks for
        credentials again.
        """
        with self._lock:
            if service not in self._client_by_service:
                with credentials.wrap_profile_errors():
                    self._session = self._session or _create_session(self._aws, self._profile, self._credentials_file)
                    endpoint = self._aws.endpoint_url or None
                    self._client_by_service[service] = self._session.client(service, endpoint_url=endpoint, config=self._config)
            return self._client_by_service[service]


@cache
def get_shared_clients(aws: Aws) -> ClientCache:
    """Return the client cache that all callers with these settings share."""
    return ClientCache(aws)


@cache
def _get_shared_model_loader() -> Any:
    """Return the loader that all botocore sessions share, so that the model of each service is read only once."""
    return botocore.loaders.create_loader()


def _create_session(aws: Aws, profile: str, credentials_file: str) -> boto3.session.Session:
    botocore_session = botocore.session.get_session()
    region = aws.region or ImdsClient(aws.metadata_endpoint).read_region()
    address_families.use_both_families()
    proxy.add_to_no_proxy(aws.metadata_endpoint)
    botocore_session.register_component("data_loader", _get_shared_model_loader())
    botocore_session.set_config_variable("ec2_metadata_service_endpoint", aws.metadata_endpoint)
    botocore_session.set_config_variable("ec2_metadata_v1_disabled", True)
    botocore_session.set_config_variable("metadata_service_timeout", METADATA_TIMEOUT_SECONDS)
    botocore_session.set_config_variable("metadata_service_num_attempts", MAX_ATTEMPTS)
    if credentials_file:
        botocore_session.set_config_variable("credentials_file", credentials_file)
    session = boto3.session.Session(botocore_session=botocore_session, region_name=region, profile_name=profile or None)
    proxy.use_system_ca_bundle(botocore_session)
    credentials.get_shared_credentials(profile, credentials_file, aws.metadata_endpoint).attach_to_session(botocore_session)
    return session


def _build_client_config(aws: Aws) -> Config:
    return Config(
        connect_timeout=CONNECT_TIMEOUT_SECONDS,
        read_timeout=READ_TIMEOUT_SECONDS,
        retries={"mode": "standard", "total_max_attempts": MAX_ATTEMPTS},
        user_agent_extra=f"zkboot/{__version__}",
        # botocore does not use this value for the instance's metadata.
        proxies={"http": aws.proxy, "https": aws.proxy} if aws.proxy else None,
        s3={
            "addressing_style": "path" if aws.endpoint_url else "auto",  # a custom endpoint rarely has a name for each bucket
            "us_east_1_regional_endpoint": "regional",  # proxies and VPC endpoints know the regional name, not the global one
        },
    )


@contextmanager
def translate_aws_errors(action: str, resource: str) -> Iterator[None]:
    """Turn every failure of the AWS call inside this block into `UnknownFact`. `action` is the IAM action that the call needs.

    Some error codes are a normal answer, such as "not found" or "precondition failed". The caller must catch them inside the
    block.
    """
    try:
        yield
    except boto.ParamValidationError:
        raise  # a bug in zkboot: trying again would not help
    except credentials.UnusableProfileError as error:
        raise _build_credentials_error(f"{action} on {resource}", error.kwargs["error"]) from error
    except (ClientError, BotoCoreError) as error:
        raise _build_error_with_advice(f"{action} on {resource}: {_describe_error(error)}", error, action) from error
    except ResponseParserError as error:
        # The error's own message is not used, because it contains the whole answer.
        raise _build_error_with_advice(
            f"{action} on {resource}: the answer was cut off, or is not from AWS", error, action
        ) from error
    except LookupError as error:
        raise _build_error_with_advice(f"{action} on {resource}: the answer lacks {error}", error, action) from error


def _build_credentials_error(call_description: str, cause: Exception) -> UnknownFact:
    """Build the error for a call without credentials. The error is never `AccessDenied`, because AWS has not seen the call."""
    if not operator_mode.is_active():
        return UnknownFact(f"{call_description}: {_describe_error(cause)}", _advise_on_botocore_error(cause))
    if isinstance(cause, CONNECTION_ERRORS) or (isinstance(cause, ClientError) and is_transient(cause)):
        return _build_error_with_advice(f"your AWS credentials cannot be fetched: {_describe_error(cause)}", cause, "")
    return operator_mode.build_profile_error(cause)


def _build_error_with_advice(problem: str, error: Exception, action: str) -> UnknownFact:
    """Build the error for a failed call, with the advice that fits a node or an operator's own machine."""
    if not isinstance(error, ClientError):
        if not operator_mode.is_active():
            return UnknownFact(problem, _advise_on_botocore_error(error))
        if isinstance(error, boto.SSLError):
            return UnknownFact(problem, "check this machine's clock; if a proxy decrypts TLS, name its CA in AWS_CA_BUNDLE")
        return UnknownFact(
            problem, operator_mode.NETWORK_ADVICE if isinstance(error, CONNECTION_ERRORS) else operator_mode.RETRY_ADVICE
        )
    code = get_error_code(error)
    error_class = _choose_error_class(error, action)
    if code in ACCESS_DENIED_CODES and "explicit deny" in _describe_client_error(error):
        denial = error_class(problem, _advise_on_explicit_deny(error, action))
        return operator_mode.mark_as_usage_error(denial) if operator_mode.is_active() else denial
    if not operator_mode.is_active():
        return error_class(problem, _advise_on_client_error(error, action, "zkboot asks again"))
    if code in operator_mode.ADVICE_BY_ERROR_CODE:
        return operator_mode.mark_as_usage_error(error_class(problem, operator_mode.ADVICE_BY_ERROR_CODE[code]))
    if code in AUTHENTICATION_ERROR_CODES:
        return operator_mode.mark_as_usage_error(
            error_class(problem, f"AWS does not accept your credentials: {operator_mode.SIGN_IN_ADVICE}")
        )
    if code in ACCESS_DENIED_CODES or (get_http_status(error) == 403 and code != "InvalidObjectState"):
        policy = operator_mode.describe_required_policy()
        advice = f"your credentials need this permission: {policy}"
        if is_denied_by_kms(error):
            advice = (
                f"your credentials need this permission for the key, also in the key's policy: {policy}. {DELETED_KEY_ADVICE}"
            )
        return operator_mode.mark_as_usage_error(error_class(problem, advice))
    return error_class(problem, _advise_on_client_error(error, action, operator_mode.RETRY_ADVICE))


def _choose_error_class(error: ClientError, action: str) -> type[UnknownFact]:
    code = get_error_code(error)
    if action == "s3:GetObject" and is_denied_by_kms(error):
        return KeyAccessDenied
    if action == "s3:GetObject" and code in (*UNUSABLE_KEY_CODES, "InvalidObjectState"):
        return UnreadableObject
    return AccessDenied if code in ACCESS_DENIED_CODES else UnknownFact


def is_transient(error: ClientError) -> bool:
    """Whether the error is throttling or a server error of AWS, so that the same call may succeed later."""
    return get_error_code(error) in THROTTLING_CODES or get_http_status(error) == 429 or get_http_status(error) >= 500


def get_error_code(error: ClientError) -> str:
    return str(error.response.get("Error", {}).get("Code", ""))


def get_object_or_none(s3: Any, bucket: str, key: str) -> Any:
    """Return the response to GetObject, or None if the object does not exist.

    For up to 15 minutes after a bucket's versioning is first enabled, S3 may answer 404 for existing objects ("Enabling
    versioning on buckets" in the S3 User Guide). So after a 404, the bucket's listing is checked too. Raises `UnknownFact` if the
    listing has the object.

    S3 answers 403 instead of 404 unless a hidden check of s3:ListBucket passes, and AWS does not document the condition keys of
    that check. So the listing also decides after a 403. If the listing is denied too, or has the object, the 403 is raised.
    """
    # The second attempt finds an object that was written between the first attempt and the listing.
    for is_last_attempt in (False, True):
        try:
            return s3.get_object(Bucket=bucket, Key=key)
        except ClientError as error:
            is_denied = get_error_code(error) == "AccessDenied"
            if not is_denied and get_error_code(error) != "NoSuchKey":
                raise
            with suppress(AccessDenied) if is_denied else nullcontext():
                if find_object_in_listing(s3, bucket, key) is None:
                    return None
            if is_denied and is_last_attempt:
                raise
    raise UnknownFact(
        f"s3:GetObject on s3://{bucket}/{key}: S3 lists this object but cannot find it, which is possible for 15 minutes after "
        "the bucket was created",
        "zkboot asks again",
    )


def find_object_in_listing(s3: Any, bucket: str, key: str) -> Any:
    """Return the object's entry in the bucket's listing, or None if there is no entry. Raises `UnknownFact`."""
    with translate_aws_errors("s3:ListBucket", f"s3://{bucket}/{key}"):
        entries = s3.list_objects_v2(Bucket=bucket, Prefix=key, MaxKeys=1).get("Contents", ())
        return next((entry for entry in entries if entry["Key"] == key), None)


def build_encryption_arguments(sse: str, kms_key: str) -> dict[str, str]:
    """Return the arguments by which an upload to S3 names its encryption. Without them, the bucket's default applies."""
    return {name: value for name, value in (("ServerSideEncryption", sse), ("SSEKMSKeyId", kms_key)) if value}


def get_http_status(error: ClientError) -> int:
    return int(error.response.get("ResponseMetadata", {}).get("HTTPStatusCode", 0))


def parse_response_date(response: Any) -> float:
    """Return the time of the service's own clock at the response, in seconds since 1970."""
    text = response["ResponseMetadata"]["HTTPHeaders"]["date"]
    try:
        return parsedate_to_datetime(text).timestamp()
    except ValueError as error:
        raise UnknownFact(f"AWS answered with an invalid date: {text}") from error


def _describe_client_error(error: ClientError) -> str:
    message = error.response.get("Error", {}).get("Message", "")
    return f"{get_error_code(error) or get_http_status(error)}" + (f": {message.rstrip('.')}" if message else "")


def is_denied_by_kms(error: ClientError) -> bool:
    """Whether the caller may not use the KMS key that the call needs. KMS also denies a decryption if the key is deleted.

    The older wording of that denial names no action of KMS, but only the ciphertext's "customer master key".
    """
    message = _describe_client_error(error)
    return get_error_code(error) in ACCESS_DENIED_CODES and ("kms:" in message or "customer master key" in message)


def _advise_on_explicit_deny(error: ClientError, action: str) -> str:
    advice = "no permission overrides an explicit deny, so ask that policy's owner"
    if action == "s3:PutObject" and not is_denied_by_kms(error):
        return f"{advice}. If uploads must name their encryption, see {ENCRYPTION_RULE_DOCS_LINK}"
    return advice


def _advise_on_client_error(error: ClientError, action: str, retry_advice: str) -> str:
    code = get_error_code(error)
    status = get_http_status(error)
    if code == "InvalidObjectState":
        return (
            "a lifecycle rule has moved the object to cold storage: restore it (aws s3api restore-object), and delete that rule"
        )
    if code in UNUSABLE_KEY_CODES:
        return f"an administrator must enable that KMS key again: see {UNUSABLE_KEY_DOCS_LINK}"
    if is_denied_by_kms(error):
        policies = "in its own policies and in the key's policy"
        return f"the instance role needs this permission for the key, {policies}. {DELETED_KEY_ADVICE}"
    if code in ACCESS_DENIED_CODES or (status == 403 and code not in AUTHENTICATION_ERROR_CODES):
        return f"the instance role needs the permission {action}{EXTRA_PERMISSION_HINTS.get(action, '')}"
    if code in AUTHENTICATION_ERROR_CODES:
        return "AWS does not accept the credentials: check the instance role, and the node's clock (chronyc tracking)"
    if code in THROTTLING_CODES or status == 429:
        return f"AWS limits the rate of calls; {retry_advice}"
    if status >= 500:
        return f"this is an error of AWS; {retry_advice}"
    if code == "NoSuchBucket":
        return "create the bucket, or correct aws.bucket (for backups: backup.bucket, backup.copy_bucket)"
    if code == "ResourceNotFoundException":
        return "create the log group, or correct its name (aws.log_group; for zkboot logs: --cluster, --region, --log-group)"
    return f"AWS refused the call; {retry_advice}"


EXTRA_PERMISSION_HINTS = {
    "s3:GetObject": ", and s3:ListBucket for the bucket: without it, S3 also answers so if the object does not exist",
    # S3 names an explicit deny only to callers in the bucket's own account or organization.
    "s3:PutObject": f", unless a policy denies the upload: see {ENCRYPTION_RULE_DOCS_LINK}",
    "ssm:GetParameter": ", and kms:Decrypt if the parameter is encrypted with your own key",
}


def _describe_error(error: Exception) -> str:
    """Return botocore's message, and add the cause if the message lacks it, such as a host name that does not resolve."""
    if isinstance(error, boto.ProxyConnectionError):
        return proxy.describe_failure(error)
    if isinstance(error, ClientError):
        return _describe_client_error(error)
    cause = error.kwargs.get("error") if isinstance(error, BotoCoreError) else None
    # urllib3's own messages have a memory address, so the same failure would give a different log message each time.
    while isinstance(cause, BaseException) and (inner := cause.__cause__ or cause.__context__):
        cause = inner
    reason = getattr(cause, "strerror", None) or str(cause or "")
    return str(error) if reason in str(error) else f"{error} ({reason})"


def _advise_on_botocore_error(error: Exception) -> str:
    if isinstance(error, boto.ProfileNotFound):
        return "add the profile to /etc/zkboot/credentials, or correct its name in the settings"
    if isinstance(error, SIGNED_OUT_ERRORS):
        return "sign in again, with aws sso login or aws login"
    if isinstance(error, MISSING_CREDENTIALS_ERRORS):
        return "attach the instance role, and check aws.metadata_endpoint"
    if isinstance(error, boto.ProxyConnectionError):
        return proxy.advise_on_failure(error)
    if isinstance(error, boto.SSLError):
        return (
            "check this node's clock; if a proxy decrypts TLS, the image needs the proxy's CA"
            " (packer/README.md); zkboot asks again"
        )
    if isinstance(error, CONNECTION_ERRORS):
        return "check name resolution, routes, security groups, VPC endpoints and aws.proxy; zkboot asks again"
    return "zkboot asks again"


def find_default_region() -> str:
    """Return the region as every AWS tool finds it: from AWS_REGION, AWS_DEFAULT_REGION or the profile.

    Returns "" if no region is configured. Raises `UnknownFact` if the profile cannot be read.
    """
    with translate_aws_errors("finding the region", "this machine"), credentials.wrap_profile_errors():
        return os.environ.get("AWS_REGION") or botocore.session.get_session().get_config_variable("region") or ""
