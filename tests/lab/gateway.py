"""The region's only AWS endpoint: moto, behind IAM, the faults and a counter of calls."""

import io
import json
import socket
import threading
from collections import Counter
from collections.abc import Callable, Iterable
from contextlib import nullcontext
from functools import cache
from typing import Any, NoReturn

from moto.moto_server.werkzeug_app import DomainDispatcherApplication, MotoRequestHandler, create_backend_app
from werkzeug.serving import make_server

from tests.lab import deploying, iam, monitoring
from tests.lab.errors import LabError
from tests.lab.faults import ConnectionDropped, Fault, HttpResponse, error_answer, is_conditional
from tests.lab.library_caches import add_caches_to_moto

CONTROL_PATH = "/_lab/"  # the commands of `python -m tests.lab`, at the same address as AWS

ControlHandler = Callable[[str, dict[str, Any]], Any]


class Moto(DomainDispatcherApplication):
    """moto's application, with a cache. moto would search its folders and patterns for the service of a host at each request."""

    def __init__(self) -> None:
        super().__init__(create_backend_app)
        add_caches_to_moto()
        self.get_backend_for_host = cache(self.get_backend_for_host)


MOTO = Moto()  # for all regions: it has no state, and takes long to set up each service


class QuietHandler(MotoRequestHandler):
    def log(self, type: str, message: str, *args: object) -> None:
        """Log nothing. moto returns its errors as answers, and a line for each request would hide the lab's own output."""


class Gateway:
    """The endpoint http://ADDRESS:PORT, until closed.

    `calls` counts each (instance id or "admin", "service:Action"), also refused calls.
    """

    def __init__(self, address: str, port: int, control: ControlHandler) -> None:
        self.calls: Counter[tuple[str, str]] = Counter()
        self.refused: list[str] = []  # the message of each refusal by IAM
        self.faults: list[Fault] = []
        self._control = control
        self._lock = threading.Lock()
        # moto checks a condition and then writes, so two writes could both succeed. Its IAM fails if calls overlap.
        self._alone = threading.Lock()
        self._answered: dict[str, HttpResponse] = {}  # see `_once`
        self._server = make_server(address, port, self, threaded=True, request_handler=QuietHandler)
        self.url = f"http://{address}:{self._server.port}"
        self._thread = threading.Thread(target=self._server.serve_forever, kwargs={"poll_interval": 0.05}, daemon=True)
        self._thread.start()

    @property
    def thread(self) -> int:
        """The kernel's id of the server thread, which starts a thread for each request."""
        return self._thread.native_id or 0

    def close(self) -> None:
        for fault in self.faults:
            fault.end()
        self._server.shutdown()
        self._server.server_close()

    def add(self, fault: Fault) -> Fault:
        self.faults = [old for old in self.faults if not old.ended.is_set()] + [fault]
        return fault

    def __call__(self, environ: dict[str, Any], start_response: Any) -> Iterable[bytes]:
        if len(read_body(environ)) < int(environ.get("CONTENT_LENGTH") or 0):  # the caller died while it sent the request
            abort_connection(environ)
        try:
            answer = self._once(environ)
        except ConnectionDropped:
            abort_connection(environ)
        start_response(answer.status, answer.headers)
        return answer.pieces or [answer.body]

    def _once(self, environ: dict[str, Any]) -> HttpResponse:
        """Answer a repeated call with the stored answer, so that the call creates nothing twice.

        On a busy machine, Go's SDK may drop an answer and repeat the call.
        """
        call = environ.get("HTTP_AMZ_SDK_INVOCATION_ID", "") if "aws-sdk-go" in environ.get("HTTP_USER_AGENT", "") else ""
        answer = self._answered.get(call) or self._answer(environ)
        if call and answer.status.startswith("2"):
            self._answered[call] = answer
        return answer

    def _answer(self, environ: dict[str, Any]) -> HttpResponse:
        if environ["PATH_INFO"].startswith(CONTROL_PATH):
            return self._answer_control_command(environ)
        if monitoring.is_cbor_request(environ):
            return monitoring.forward_as_query(environ, read_body(environ), self._answer)
        try:
            call = iam.parse_call(environ, read_body(environ))
        except ValueError:
            return HttpResponse("403 Forbidden", [], b"the lab's AWS serves signed requests only (Signature Version 4)")
        try:
            caller = iam.authenticate(call)
            with self._lock:
                self.calls[caller.name, call.action] += 1
            for fault in self.faults:
                if fault.meets(caller.name, call, environ):
                    return fault.effect(fault, call, lambda: self._carry_out(environ, call, caller))
            return self._carry_out(environ, call, caller)
        except iam.Refused as refused:
            self.refused.append(str(refused))
            return error_answer(call, refused.code, str(refused))

    def _carry_out(self, environ: dict[str, Any], call: iam.ApiCall, caller: iam.Caller) -> HttpResponse:
        for needed in deploying.required_permissions(call, environ, read_body(environ)):
            iam.authorize(needed, caller)
        if caller.account != iam.ACCOUNT:
            environ["HTTP_X_MOTO_ACCOUNT_ID"] = caller.account
        with self._alone if is_conditional(environ) or call.action.startswith("iam:") else nullcontext():
            answer = run_wsgi(MOTO, environ)
        if call.action == "s3:GetObject" and answer.status.startswith("404") and not iam.may_list_bucket(call, caller):
            return error_answer(call, "AccessDenied", "Access Denied")
        return answer

    def _answer_control_command(self, environ: dict[str, Any]) -> HttpResponse:
        command = environ["PATH_INFO"].removeprefix(CONTROL_PATH)
        try:
            result = self._control(command, json.loads(read_body(environ) or b"{}"))
        except (LabError, LookupError) as error:
            return HttpResponse("400 Bad Request", [("Content-Type", "text/plain")], str(error).encode())
        return HttpResponse("200 OK", [("Content-Type", "application/json")], json.dumps(result).encode())


def read_body(environ: dict[str, Any]) -> bytes:
    """Return the request's body, and leave it readable for the next reader. A request without Content-Length has no body here."""
    body: bytes = environ["wsgi.input"].read(int(environ.get("CONTENT_LENGTH") or 0))
    environ["wsgi.input"] = io.BytesIO(body)
    return body


def run_wsgi(application: Any, environ: dict[str, Any]) -> HttpResponse:
    """Run a WSGI application and return its complete answer."""
    head: list[Any] = []
    parts = application(environ, lambda status, headers, error=None: head.extend((status, headers)))
    try:
        body = b"".join(parts)
    finally:
        if hasattr(parts, "close"):
            parts.close()
    return HttpResponse(head[0], head[1], body)


def abort_connection(environ: dict[str, Any]) -> NoReturn:
    """End the connection without sending a byte. werkzeug takes this error for a client that has disconnected."""
    environ["werkzeug.socket"].shutdown(socket.SHUT_RDWR)
    raise ConnectionResetError
