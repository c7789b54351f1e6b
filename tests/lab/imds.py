"""The instance metadata service, version 2 only.

It is as strict as EC2 with `HttpTokens: required` (EC2 User Guide, "Use the Instance Metadata Service"). A PUT request, with the
lifetime in a header, returns a token. A GET request without a valid token gets 401. A path that does not exist gets 404.
"""

import re
import secrets
import threading
import time
from collections import Counter
from collections.abc import Callable
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer

TTL_HEADER = "X-aws-ec2-metadata-token-ttl-seconds"
TOKEN_HEADER = "X-aws-ec2-metadata-token"
API_VERSION_PATTERN = re.compile(r"^/20\d\d-\d\d-\d\d/")  # the version of the service; the lab has the same tree in every version
MAX_TOKEN_TTL_SECONDS = 21600  # the longest lifetime of a token, in seconds

MetadataTree = dict[str, str]  # "/latest/meta-data/instance-id" -> "i-0abc"


class MetadataService:
    """The metadata of one machine. Each request reads `tree` again, so the answer is always current.

    `calls` counts requests by path. While `down` is set, connections are closed without an answer.
    """

    def __init__(self, tree: Callable[[], MetadataTree]) -> None:
        self.calls: Counter[str] = Counter()
        self.down = False
        self.tree = tree
        self.tokens: dict[str, float] = {}  # token -> monotonic time at which it expires

    def close(self) -> None:
        """End the service of a machine that has ended. There is nothing to release here."""

    def handle(self, request: BaseHTTPRequestHandler, answer: Callable[[BaseHTTPRequestHandler], tuple[int, str]]) -> None:
        if self.down:
            request.close_connection = True
            return
        self.calls[request.path] += 1
        status, text = answer(request)
        body = text.encode()
        request.send_response(status)
        request.send_header("Content-Type", "text/plain")
        request.send_header("Content-Length", str(len(body)))
        if request.command == "PUT" and status == 200:
            request.send_header(TTL_HEADER, request.headers[TTL_HEADER])
        try:
            request.end_headers()
            request.wfile.write(body)
        except ConnectionError:
            request.close_connection = True  # the client has disconnected: it was killed, or its timeout ended

    def put(self, request: BaseHTTPRequestHandler) -> tuple[int, str]:
        seconds = request.headers.get(TTL_HEADER, "")
        if request.path != "/latest/api/token":
            return 404, ""
        if not seconds.isdigit() or not 1 <= int(seconds) <= MAX_TOKEN_TTL_SECONDS or "X-Forwarded-For" in request.headers:
            return 400, "Bad Request"
        token = secrets.token_urlsafe(40)
        self.tokens[token] = time.monotonic() + int(seconds)
        return 200, token

    def get(self, request: BaseHTTPRequestHandler) -> tuple[int, str]:
        if self.tokens.get(request.headers.get(TOKEN_HEADER, ""), 0.0) <= time.monotonic():
            return 401, "Unauthorized"
        tree = self.tree()
        path = API_VERSION_PATTERN.sub("/latest/", request.path).rstrip("/")
        if path in tree:
            return 200, tree[path]
        listing = list_children(tree, path + "/")
        return (200, "\n".join(listing)) if listing else (404, "Not Found")


class MetadataServer:
    """The HTTP server at http://ADDRESS:PORT, until closed.

    `service_of` returns the service for a client's address, or None if no machine has this address.
    """

    def __init__(self, address: str, port: int, service_of: Callable[[str], MetadataService | None]) -> None:
        class Handler(BaseHTTPRequestHandler):
            timeout = 30

            def do_PUT(self) -> None:
                if service := service_of(self.client_address[0]):
                    service.handle(self, service.put)

            def do_GET(self) -> None:
                if service := service_of(self.client_address[0]):
                    service.handle(self, service.get)

            def log_message(self, format: str, *args: object) -> None:
                """Log nothing: `calls` counts the requests."""

        self._server = ThreadingHTTPServer((address, port), Handler)
        self.url = f"http://{address}:{self._server.server_address[1]}"
        threading.Thread(target=self._server.serve_forever, kwargs={"poll_interval": 0.05}, daemon=True).start()

    def close(self) -> None:
        self._server.shutdown()
        self._server.server_close()


class Imds(MetadataService):
    """The metadata service of a single machine, at http://ADDRESS:PORT until closed."""

    def __init__(self, address: str, port: int, tree: Callable[[], MetadataTree]) -> None:
        super().__init__(tree)
        self._server = MetadataServer(address, port, lambda asking: self)
        self.url = self._server.url

    def close(self) -> None:
        self._server.close()


def list_children(tree: MetadataTree, folder: str) -> list[str]:
    """Return the names in a folder of the tree. Subfolders end with a slash."""
    parts = [name.removeprefix(folder).partition("/") for name in tree if name.startswith(folder)]
    folders = {head for head, slash, _ in parts if slash}
    return sorted({f"{head}/" if head in folders else head for head, _, _ in parts})
