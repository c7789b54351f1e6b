"""A forward proxy for apt in the builder. It fetches Debian's packages from the mirrors that this machine's own apt uses.

It is the only way out of the region's network, and it leads only to Debian's archive. The cache keeps the packages, because a
package file never changes.
"""

import hashlib
import os
import shutil
import threading
import urllib.error
import urllib.request
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from pathlib import Path
from typing import Any, Self

from tests.lab.full import apt
from tests.lab.isolation import in_host_network

PORT = 3128
FORWARDED_REQUEST_HEADERS = ("Range", "If-Range", "If-Modified-Since", "Cache-Control")
FORWARDED_RESPONSE_HEADERS = ("Content-Length", "Content-Range", "Content-Type", "Last-Modified")
READ_TIMEOUT_SECONDS = 60.0  # longest wait for a byte from the mirror


class AptProxy:
    """The proxy at http://ADDRESS:3128, until closed."""

    def __init__(self, address: str, kept: Path) -> None:
        self.mirrors = apt.host_mirrors()
        self.kept = kept
        kept.mkdir(parents=True, exist_ok=True)
        proxy = self

        class Handler(BaseHTTPRequestHandler):
            protocol_version = "HTTP/1.1"
            timeout = 300

            def do_GET(self) -> None:
                proxy.handle(self)

            def log_message(self, format: str, *args: object) -> None:
                """Log nothing: apt reports its own errors."""

        self._server = ThreadingHTTPServer((address, PORT), Handler)
        self.url = f"http://{address}:{PORT}"
        threading.Thread(target=self._server.serve_forever, kwargs={"poll_interval": 0.05}, daemon=True).start()

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *_: object) -> None:
        self.close()

    def close(self) -> None:
        self._server.shutdown()
        self._server.server_close()

    def handle(self, request: BaseHTTPRequestHandler) -> None:
        url = self.mirrors.place_of(request.path)
        if not request.path.startswith((apt.DEBIAN_URL + "/", apt.SECURITY_URL + "/")):
            request.send_error(403, "the lab's proxy leads to Debian's archive only")
        elif url.endswith(".deb"):
            self.send_package(request, url)
        else:
            self.pass_on(request, url)

    def send_package(self, request: BaseHTTPRequestHandler, url: str) -> None:
        file = self.kept / hashlib.sha256(url.encode()).hexdigest()
        if not file.exists():
            try:
                with self.ask(request, url, {}) as answer, open(f"{file}.{threading.get_ident()}", "wb") as part:
                    shutil.copyfileobj(answer, part)
            except OSError as error:
                request.send_error(error.code if isinstance(error, urllib.error.HTTPError) else 502, str(error))
                return
            os.rename(part.name, file)
        with open(file, "rb") as package:
            request.send_response(200)
            request.send_header("Content-Length", str(file.stat().st_size))
            request.end_headers()
            shutil.copyfileobj(package, request.wfile)

    def pass_on(self, request: BaseHTTPRequestHandler, url: str) -> None:
        headers = {name: request.headers[name] for name in FORWARDED_REQUEST_HEADERS if name in request.headers}
        try:
            answer = self.ask(request, url, headers)
        except urllib.error.HTTPError as error:
            request.send_response(error.code)
            request.send_header("Content-Length", "0")
            request.end_headers()
            return
        except OSError as error:
            request.send_error(502, str(error))
            return
        with answer:
            request.send_response(answer.status)
            for name in FORWARDED_RESPONSE_HEADERS:
                if answer.headers[name]:
                    request.send_header(name, answer.headers[name])
            if not answer.headers["Content-Length"]:
                request.send_header("Connection", "close")
                request.close_connection = True
            request.end_headers()
            shutil.copyfileobj(answer, request.wfile)

    def ask(self, request: BaseHTTPRequestHandler, url: str, headers: dict[str, str]) -> Any:
        with in_host_network():
            return urllib.request.urlopen(urllib.request.Request(url, headers=headers), timeout=READ_TIMEOUT_SECONDS)
