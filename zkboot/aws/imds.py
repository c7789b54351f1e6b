"""Reads the instance metadata service (IMDS), with version 2 only: a PUT returns a token, and each GET sends this token.

The protocol is in "Use the Instance Metadata Service" in the EC2 User Guide. The quick check of each minute uses this module, so
it does not import botocore.
"""

import json
from collections.abc import Callable, Mapping
from contextlib import closing
from http.client import HTTPConnection, HTTPException
from typing import Any, NamedTuple

from zkboot.errors import SettingsError, UnknownFact
from zkboot.model import ClusterScope, LocalNode

TIMEOUT_SECONDS = 2.0  # for the connection, and for each read
TOKEN_TTL_SECONDS = 300  # if the service refuses a token earlier (401), the token is replaced
MAX_RESPONSE_BYTES = 1 << 20  # a longer response is not from the metadata service

# The target states are InService, Terminated, Detached, Standby and Warmed:* ("Retrieve the target lifecycle state through
# instance metadata", EC2 Auto Scaling User Guide). An instance that is detached or in standby keeps running with its data, so it
# does not count as terminating.
TERMINATED_STATE = "Terminated"
WARM_POOL_STATE_PREFIX = "Warmed:"
GROUP_NAME_TAG = "aws:autoscaling:groupName"
# The observers' group, whose servers never vote, has the name of the voters' group with this suffix.
OBSERVER_GROUP_SUFFIX = ".observers"
IDENTITY_DOCUMENT_FIELDS = ("instanceId", "accountId", "region", "privateIp", "availabilityZone")


class HttpResponse(NamedTuple):
    status: int
    body: str


def raise_group_unknown(instance_id: str) -> str:
    """Raise `UnknownFact`. This is the fallback for callers that must not ask the Auto Scaling API for the group's name."""
    raise UnknownFact(f"the Auto Scaling group of {instance_id} is not known:", "allow tags in its metadata, or set aws.group")


class ImdsClient:
    """A client for the instance metadata service at `endpoint` (http://HOST[:PORT]).

    Every method raises `UnknownFact` if the service does not answer.

    The name of the Auto Scaling group is `group`, or else the instance's tag, or else the result of `find_group_name` for the
    instance id. An instance of the observers' group gets the name of the voters' group.
    """

    def __init__(self, endpoint: str, group: str = "", find_group_name: Callable[[str], str] = raise_group_unknown) -> None:
        self._endpoint = endpoint
        self._address = _parse_endpoint(endpoint)
        self._configured_group = group
        self._find_group_name = find_group_name
        self._token = ""
        self._own_instance: LocalNode | None = None

    def get_instance_identity(self) -> LocalNode:
        """Return this node's instance id, address, zone and scope. They never change, so the service is asked only once."""
        if self._own_instance is None:
            document = self._read_identity_document()
            instance_id = document["instanceId"]
            mac = self._get_required("meta-data/mac")
            group = self._configured_group or self.read_tag(GROUP_NAME_TAG) or self._find_group_name(instance_id)
            scope = ClusterScope(
                account=document["accountId"],
                region=document["region"],
                vpc=self._get_required(f"meta-data/network/interfaces/macs/{mac}/vpc-id"),
                group=group.removesuffix(OBSERVER_GROUP_SUFFIX),
            )
            self._own_instance = LocalNode(instance_id, document["privateIp"], document["availabilityZone"], scope)
        return self._own_instance

    def is_terminating(self) -> bool:
        """Whether Auto Scaling is terminating this instance, or moving it into the warm pool.

        The result is False for an instance that is in no group.
        """
        state = self._read_target_state()
        return state == TERMINATED_STATE or state.startswith(WARM_POOL_STATE_PREFIX)

    def is_target_state_terminated(self) -> bool:
        return self._read_target_state() == TERMINATED_STATE

    def _read_target_state(self) -> str:
        return self._get_optional("meta-data/autoscaling/target-lifecycle-state") or ""

    def read_instance_id(self) -> str:
        return self._read_identity_document()["instanceId"]

    def read_private_address(self) -> str:
        """Return the primary private address of the instance's first network interface."""
        return self._read_identity_document()["privateIp"]

    def read_region(self) -> str:
        return self._read_identity_document()["region"]

    def read_tag(self, name: str) -> str | None:
        """Return a tag of the instance, or None if there is no such tag or the metadata options do not allow tags."""
        return self._get_optional(f"meta-data/tags/instance/{name}")

    def _read_identity_document(self) -> Mapping[str, str]:
        path = "dynamic/instance-identity/document"
        text = self._get_required(path)
        try:
            document: Any = json.loads(text)
            return {name: _require_nonempty_string(document[name]) for name in IDENTITY_DOCUMENT_FIELDS}
        except (KeyError, TypeError, ValueError) as error:
            raise self._build_error(path, f"is not an identity document: {error!r}") from error

    def _get_required(self, path: str) -> str:
        text = self._get_optional(path)
        if not text:
            raise self._build_error(path, "holds nothing")
        return text

    def _get_optional(self, path: str) -> str | None:
        """Return the text at `path`, or None for status 404. If the service refuses the token, the token is replaced once."""
        response = self._get_with_token(path)
        if response.status == 401:
            self._token = ""
            response = self._get_with_token(path)
        if response.status == 404:
            return None
        if response.status != 200:
            raise self._build_error(path, f"answered with status {response.status}")
        return response.body

    def _get_with_token(self, path: str) -> HttpResponse:
        if not self._token:
            ttl_header = {"X-aws-ec2-metadata-token-ttl-seconds": str(TOKEN_TTL_SECONDS)}
            response = self._send_request("PUT", "api/token", ttl_header)
            if response.status != 200 or not response.body:
                raise self._build_error("api/token", f"gave no token: status {response.status}")
            self._token = response.body
        return self._send_request("GET", path, {"X-aws-ec2-metadata-token": self._token})

    def _send_request(self, method: str, path: str, headers: dict[str, str]) -> HttpResponse:
        try:
            with closing(HTTPConnection(*self._address, timeout=TIMEOUT_SECONDS)) as connection:
                connection.request(method, f"/latest/{path}", headers={**headers, "Connection": "close"})
                with connection.getresponse() as response:
                    # Without a Content-Length, a truncated body could not be told from a complete body.
                    if response.length is None or response.length > MAX_RESPONSE_BYTES:
                        raise ValueError(f"its Content-Length is {response.getheader('Content-Length', 'missing')}")
                    return HttpResponse(response.status, response.read().decode())
        except (OSError, ValueError, HTTPException) as error:
            raise self._build_error(path, f"gave no answer: {str(error).strip()}") from error

    def _build_error(self, path: str, problem: str) -> UnknownFact:
        advice = "the instance needs its metadata service enabled (version 2), and aws.metadata_endpoint must be its address"
        return UnknownFact(f"the instance metadata {self._endpoint}/latest/{path} {problem}", advice)


def _parse_endpoint(endpoint: str) -> tuple[str, int]:
    """Return the host and the port of http://HOST[:PORT]. An IPv6 address is written in brackets."""
    authority = endpoint.removeprefix("http://").rstrip("/")
    if ":" in authority and not authority.endswith("]"):
        host, _, port = authority.rpartition(":")
    else:
        host = authority
        port = "80"
    if not endpoint.startswith("http://") or not host or "/" in host or not port.isdecimal():
        raise SettingsError(f"aws.metadata_endpoint: {endpoint}: must be http://HOST or http://HOST:PORT")
    return host.strip("[]"), int(port)


def _require_nonempty_string(value: Any) -> str:
    if not isinstance(value, str) or not value:
        raise ValueError(value)
    return value
