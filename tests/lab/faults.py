"""Faults on the AWS side: which requests a fault affects, and what happens to these requests."""

import json
import threading
from collections.abc import Callable, Collection, Iterator, Mapping
from fnmatch import fnmatchcase
from types import TracebackType
from typing import Any, NamedTuple
from xml.etree import ElementTree

from tests.lab.iam import ApiCall

Environ = Mapping[str, Any]


class HttpResponse(NamedTuple):
    """One complete HTTP answer."""

    status: str  # "200 OK"
    headers: list[tuple[str, str]]
    body: bytes
    pieces: Iterator[bytes] | None = None  # the body in pieces, if it is not sent at once


class ConnectionDropped(Exception):
    """The connection ends here without an answer."""


class Fault:
    """A fault that affects matching requests of machines until it ends: `with region.throttle(): ...`, or `.end()`.

    `machines` are instance ids. If it is empty, the fault affects all machines, but never the region's own administration.
    `calls` is a pattern over `service:Action`. After `times` requests the fault ends by itself (0: no limit).
    `effect(fault, call, carry_out)` gives the answer, or raises Dropped. `carry_out` carries out the request.
    """

    def __init__(
        self,
        effect: "FaultEffect",
        machines: tuple[str, ...] = (),
        calls: str = "*",
        times: int = 0,
        only: Callable[[Environ], bool] = lambda environ: True,
    ) -> None:
        self.effect = effect
        self.machines = frozenset(machines)
        self.calls = calls
        self.only = only
        self.met = 0
        self.ended = threading.Event()
        self._times = times
        self._lock = threading.Lock()

    def meets(self, who: str, call: ApiCall, environ: Environ) -> bool:
        """Return whether the fault affects this request, and count the request."""
        if who == "admin" or self.ended.is_set() or not fnmatchcase(call.action, self.calls) or not self.only(environ):
            return False
        if self.machines and who not in self.machines:
            return False
        with self._lock:
            if self.ended.is_set():
                return False
            self.met += 1
            if self.met == self._times:
                self.ended.set()
            return True

    def end(self) -> None:
        self.ended.set()

    def __enter__(self) -> "Fault":
        return self

    def __exit__(self, kind: type[BaseException] | None, error: BaseException | None, trace: TracebackType | None) -> None:
        self.end()


FaultEffect = Callable[[Fault, ApiCall, Callable[[], HttpResponse]], HttpResponse]

MAX_HANG_SECONDS = 300.0  # seconds after which a hanging request ends
SLOW_CHUNK_BYTES = 128 << 10  # bytes of a slow answer


def drop_connection(fault: Fault, call: ApiCall, carry_out: Callable[[], HttpResponse]) -> HttpResponse:
    """Close the connection at once."""
    raise ConnectionDropped


def hang(fault: Fault, call: ApiCall, carry_out: Callable[[], HttpResponse]) -> HttpResponse:
    """Give no answer, like a black hole in the network. The client's own timeout ends the request."""
    fault.ended.wait(MAX_HANG_SECONDS)
    raise ConnectionDropped


def lose_answer(fault: Fault, call: ApiCall, carry_out: Callable[[], HttpResponse]) -> HttpResponse:
    """Carry out the request, but lose the answer."""
    carry_out()
    raise ConnectionDropped


def send_slowly(fault: Fault, call: ApiCall, carry_out: Callable[[], HttpResponse]) -> HttpResponse:
    """Send the body in small pieces, one a second. When the fault ends, send the rest at once."""
    answer = carry_out()
    return answer._replace(pieces=slow_chunks(fault, answer.body))


def slow_chunks(fault: Fault, body: bytes) -> Iterator[bytes]:
    for start in range(0, len(body), SLOW_CHUNK_BYTES):
        fault.ended.wait(1.0)
        yield body[start : start + SLOW_CHUNK_BYTES]


def deny(fault: Fault, call: ApiCall, carry_out: Callable[[], HttpResponse]) -> HttpResponse:
    return error_answer(call, "AccessDenied", f"not authorized to perform: {call.action} (a fault of the lab)")


def deny_explicitly(fault: Fault, call: ApiCall, carry_out: Callable[[], HttpResponse]) -> HttpResponse:
    refusal = f'not authorized to perform: {call.action} on resource: "{call.resources[0]}"'
    return error_answer(call, "AccessDenied", f"{refusal} with an explicit deny in a service control policy")


def throttle(fault: Fault, call: ApiCall, carry_out: Callable[[], HttpResponse]) -> HttpResponse:
    """Answer "slower" in each service's own way, from "Common errors" in the API references."""
    code = {"s3": "SlowDown", "ec2": "RequestLimitExceeded", "query": "Throttling", "json": "ThrottlingException"}[call.protocol]
    return error_answer(call, code, "Rate exceeded (a fault of the lab)")


def unavailable(fault: Fault, call: ApiCall, carry_out: Callable[[], HttpResponse]) -> HttpResponse:
    return error_answer(call, "ServiceUnavailable", "try again later (a fault of the lab)")


def conflict(fault: Fault, call: ApiCall, carry_out: Callable[[], HttpResponse]) -> HttpResponse:
    """Answer 409 to a conditional write, as S3 does if a concurrent operation on the same key interferes.

    Nothing is written (S3, "Conditional writes").
    """
    return error_answer(
        call, "ConditionalRequestConflict", "a conflicting conditional operation is under way (a fault of the lab)"
    )


def answer_no_such_key(fault: Fault, call: ApiCall, carry_out: Callable[[], HttpResponse]) -> HttpResponse:
    """Answer that an existing object does not exist.

    S3 may do this for up to 15 minutes after versioning was enabled ("Enabling versioning on buckets").
    """
    return error_answer(call, "NoSuchKey", "The specified key does not exist. (a fault of the lab)")


def zone_disruption(instance_ids: Collection[str]) -> "FaultEffect":
    """DescribeInstances during the disruption of a zone ("DescribeInstances" in EC2's API reference).

    A call that names only instances in other zones works normally. Every other call fails.
    """

    def effect(fault: Fault, call: ApiCall, carry_out: Callable[[], HttpResponse]) -> HttpResponse:
        elsewhere = call.instances and not any(name in instance_ids for name in call.instances)
        return carry_out() if elsewhere else unavailable(fault, call, carry_out)

    return effect


def omit_instance(instance_id: str) -> "FaultEffect":
    """Leave this instance out of EC2's answers, because these are eventually consistent."""

    def effect(fault: Fault, call: ApiCall, carry_out: Callable[[], HttpResponse]) -> HttpResponse:
        answer = carry_out()
        tree = ElementTree.fromstring(answer.body)
        for reservations in tree.findall(".//{*}reservationSet"):
            for reservation in list(reservations):
                if instance_id in [name.text for name in reservation.findall(".//{*}instanceId")]:
                    reservations.remove(reservation)
        body = ElementTree.tostring(tree, default_namespace=tree.tag[1:].partition("}")[0])
        headers = [(name, value) for name, value in answer.headers if name.lower() != "content-length"]
        return HttpResponse(answer.status, headers, body)

    return effect


class EncryptionRule(Fault):
    """An organization's policy that denies each of zkboot's uploads unless it names this encryption, also to an administrator.

    `kms_keys` has the key that each bucket demands. The parts of an upload cannot name an encryption, so its beginning is judged.
    """

    def __init__(self, sse: str, kms_keys: Mapping[str, str] | None = None) -> None:
        super().__init__(deny_explicitly)
        self._sse = sse
        self._kms_keys = kms_keys or {}
        self.accepted: set[str] = set()  # each is BUCKET/KEY
        self.refused: set[str] = set()

    def meets(self, who: str, call: ApiCall, environ: Environ) -> bool:
        begins_upload = call.action == "s3:PutObject" and "uploadId" not in environ.get("QUERY_STRING", "")
        if self.ended.is_set() or not begins_upload or "zkboot/" not in environ.get("HTTP_USER_AGENT", ""):
            return False
        path = call.resources[0].partition(":::")[2]
        named = [environ.get(f"HTTP_X_AMZ_SERVER_SIDE_ENCRYPTION{suffix}") for suffix in ("", "_AWS_KMS_KEY_ID")]
        is_refused = named != [self._sse, self._kms_keys.get(path.partition("/")[0])]
        (self.refused if is_refused else self.accepted).add(path)
        return is_refused

    def has_cost_no_object(self) -> bool:
        return self.refused <= self.accepted


def is_conditional(environ: Environ) -> bool:
    return "HTTP_IF_MATCH" in environ or "HTTP_IF_NONE_MATCH" in environ


HTTP_STATUS_BY_CODE = {
    "AccessDenied": "403 Forbidden",
    "InvalidClientTokenId": "403 Forbidden",
    "SlowDown": "503 Slow Down",
    "RequestLimitExceeded": "503 Service Unavailable",
    "ServiceUnavailable": "503 Service Unavailable",
    "ConditionalRequestConflict": "409 Conflict",
    "NoSuchKey": "404 Not Found",
}
EC2_ERROR_CODES = {"AccessDenied": "UnauthorizedOperation", "InvalidClientTokenId": "AuthFailure"}
JSON_ERROR_CODES = {"AccessDenied": "AccessDeniedException", "InvalidClientTokenId": "UnrecognizedClientException"}


def error_answer(call: ApiCall, code: str, message: str) -> HttpResponse:
    """Return an error in the format of the call's service (botocore's parsers of ec2, query, json and rest-xml)."""
    status = HTTP_STATUS_BY_CODE.get(code, "400 Bad Request")
    if call.protocol == "json":
        body = json.dumps({"__type": JSON_ERROR_CODES.get(code, code), "message": message})
        return HttpResponse(status, [("Content-Type", "application/x-amz-json-1.1")], body.encode())
    if call.protocol == "s3":
        text = f"<Error><Code>{code}</Code><Message>{message}</Message><RequestId>lab</RequestId></Error>"
    elif call.protocol == "ec2":
        error = f"<Error><Code>{EC2_ERROR_CODES.get(code, code)}</Code><Message>{message}</Message></Error>"
        text = f"<Response><Errors>{error}</Errors><RequestID>lab</RequestID></Response>"
    else:
        error = f"<Error><Type>Sender</Type><Code>{code}</Code><Message>{message}</Message></Error>"
        text = f"<ErrorResponse>{error}<RequestId>lab</RequestId></ErrorResponse>"
    return HttpResponse(status, [("Content-Type", "text/xml")], b'<?xml version="1.0" encoding="UTF-8"?>' + text.encode())
