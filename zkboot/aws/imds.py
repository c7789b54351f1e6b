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

TIMEOUT = 2.0  # for the connection, and for each read
TOKEN_LIFE = 300  # if the service refuses a token earlier (401), the token is replaced
LONGEST = 1 << 20  # a longer response is not from the metadata service

# The target states are InService, Terminated, Detached, Standby and Warmed:* ("Retrieve the target lifecycle state through
# instance metadata", EC2 Auto Scaling User Guide). An instance that is detached or in standby keeps running with its data, so it
# does not count as terminating.
TAKEN = "Terminated"
WARMED = "Warmed:"
GROUP_TAG = "aws:autoscaling:groupName"
# The observers' group, whose servers never vote, has the name of the voters' group with this suffix.
OBSERVERS = ".observers"
IDENTITY = ("instanceId", "accountId", "region", "privateIp", "availabilityZone")


class Answer(NamedTuple):
    status: int
    body: str


def no_other_source(instance_id: str) -> str:
    """Raise `UnknownFact`. This is the fallback for callers that must not ask the Auto Scaling API for the group's name."""
    raise UnknownFact(f"the Auto Scaling group of {instance_id} is not known:", "allow tags in its metadata, or set aws.group")


class Imds:
    """A client for the instance metadata service at `endpoint` (http://HOST[:PORT]).

    Every method raises `UnknownFact` if the service does not answer.

    The name of the Auto Scaling group is `group`, or else the instance's tag, or else the result of `find_group_name` for the
    instance id. An instance of the observers' group gets the name of the voters' group.
    """

    def __init__(self, endpoint: str, group: str = "", group_of: Callable[[str], str] = no_other_source) -> None:
        self._endpoint = endpoint
        self._address = _address(endpoint)
        self._group = group
        self._group_of = group_of
        self._token = ""
        self._me: LocalNode | None = None

    def get_instance_identity(self) -> LocalNode:
        """Return this node's instance id, address, zone and scope. They never change, so the service is asked only once."""
        if self._me is None:
            document = self._document()
            instance_id = document["instanceId"]
            mac = self._required("meta-data/mac")
            group = self._group or self.tag(GROUP_TAG) or self._group_of(instance_id)
            scope = ClusterScope(
                account=document["accountId"],
                region=document["region"],
                vpc=self._required(f"meta-data/network/interfaces/macs/{mac}/vpc-id"),
                group=group.removesuffix(OBSERVERS),
            )
            self._me = LocalNode(instance_id, document["privateIp"], document["availabilityZone"], scope)
        return self._me

    def is_terminating(self) -> bool:
        """Whether Auto Scaling is terminating this instance, or moving it into the warm pool.

        The result is False for an instance that is in no group.
        """
        state = self._get("meta-data/autoscaling/target-lifecycle-state") or ""
        return state == TAKEN or state.startswith(WARMED)

    def instance_id(self) -> str:
        return self._document()["instanceId"]

    def region(self) -> str:
        return self._document()["region"]

    def tag(self, name: str) -> str | None:
        """Return a tag of the instance, or None if there is no such tag or the metadata options do not allow tags."""
        return self._get(f"meta-data/tags/instance/{name}")

    def _document(self) -> Mapping[str, str]:
        path = "dynamic/instance-identity/document"
        text = self._required(path)
        try:
            document: Any = json.loads(text)
            return {name: _text(document[name]) for name in IDENTITY}
        except (KeyError, TypeError, ValueError) as error:
            raise self._unknown(path, f"is not an identity document: {error!r}") from error

    def _required(self, path: str) -> str:
        found = self._get(path)
        if not found:
            raise self._unknown(path, "holds nothing")
        return found

    def _get(self, path: str) -> str | None:
        """Return the text at `path`, or None for status 404. If the service refuses the token, the token is replaced once."""
        answer = self._ask_with_token(path)
        if answer.status == 401:
            self._token = ""
            answer = self._ask_with_token(path)
        if answer.status == 404:
            return None
        if answer.status != 200:
            raise self._unknown(path, f"answered with status {answer.status}")
        return answer.body

    def _ask_with_token(self, path: str) -> Answer:
        if not self._token:
            ttl_header = {"X-aws-ec2-metadata-token-ttl-seconds": str(TOKEN_LIFE)}
            answer = self._ask("PUT", "api/token", ttl_header)
            if answer.status != 200 or not answer.body:
                raise self._unknown("api/token", f"gave no token: status {answer.status}")
            self._token = answer.body
        return self._ask("GET", path, {"X-aws-ec2-metadata-token": self._token})

    def _ask(self, method: str, path: str, headers: dict[str, str]) -> Answer:
        try:
            with closing(HTTPConnection(*self._address, timeout=TIMEOUT)) as connection:
                connection.request(method, f"/latest/{path}", headers={**headers, "Connection": "close"})
                with connection.getresponse() as answer:
                    # Without a Content-Length, a truncated body could not be told from a complete body.
                    if answer.length is None or answer.length > LONGEST:
                        raise ValueError(f"its Content-Length is {answer.getheader('Content-Length', 'missing')}")
                    return Answer(answer.status, answer.read().decode())
        except (OSError, ValueError, HTTPException) as error:
            raise self._unknown(path, f"gave no answer: {str(error).strip()}") from error

    def _unknown(self, path: str, problem: str) -> UnknownFact:
        advice = "the instance needs its metadata service enabled (version 2), and aws.metadata_endpoint must be its address"
        return UnknownFact(f"the instance metadata {self._endpoint}/latest/{path} {problem}", advice)


def _address(endpoint: str) -> tuple[str, int]:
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


def _text(value: Any) -> str:
    if not isinstance(value, str) or not value:
        raise ValueError(value)
    return value
