"""An HTTP proxy as the instances' only way to AWS. Behind the proxy, AWS has its own names, and speaks TLS.

The proxy is tinyproxy(8). It alone finds AWS by these names.
"""

import io
import re
import ssl
import subprocess
import threading
import time
from collections.abc import Callable, Iterable
from pathlib import Path
from types import TracebackType
from typing import Any
from urllib.parse import urlsplit

from werkzeug.serving import make_server

from tests.lab.full.ec2 import Image
from tests.lab.full.region import FullRegion
from tests.lab.gateway import Gateway, QuietHandler
from tests.lab.region import REGION
from zkboot.aws.proxy import SYSTEM_CA_BUNDLE
from zkboot.tls import authority

PORT = 3128
SERVICES = ("autoscaling", "ec2", "logs", "s3", "ssm")
TINYPROXY_CONFIG = "Port {port}\nListen {address}\nConnectPort 443\nMaxClients 200\nTimeout 600\nLogLevel Connect\n"
START_SCRIPT = 'mount --bind "$1" /etc/hosts && exec tinyproxy -d -c "$2"'
REQUEST_LOG_PATTERN = re.compile(r"Request \(file descriptor \d+\): (.+) HTTP/")


class EgressProxy:
    """The proxy at `url`, inside a `with` block. S3 has one bucket there."""

    def __init__(self, region: FullRegion, bucket: str) -> None:
        assert region.image is not None
        self._gateway = region.gateway
        self._bucket = bucket
        self._folder = region.path / "way-out"
        self._folder.mkdir()
        self._log = self._folder / "proxy.log"
        self._address = str(urlsplit(region.endpoint).hostname)
        self.url = f"http://{self._address}:{PORT}"
        names = [f"{service}.{REGION}.amazonaws.com" for service in (*SERVICES, f"{bucket}.s3")]
        (self._folder / "hosts").write_text(f"{self._address} {' '.join(names)}\n")
        (self._folder / "proxy.conf").write_text(TINYPROXY_CONFIG.format(port=PORT, address=self._address))
        now = time.time()
        ours = authority.create_ca("clients", "lab", now)
        (self._folder / "aws.pem").write_text(authority.issue_certificate(ours, "aws", names, now, 1).pem)
        self._image = region.register(with_trusted_ca(region.image, ours.certificate_pem, self._folder / "image"))

    def __enter__(self) -> "EgressProxy":
        tls = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
        tls.load_cert_chain(self._folder / "aws.pem")
        served = serve_aws_hostnames(self._gateway)
        self._aws = make_server(self._address, 443, served, threaded=True, request_handler=QuietHandler, ssl_context=tls)
        threading.Thread(target=self._aws.serve_forever, kwargs={"poll_interval": 0.05}, daemon=True).start()
        self._start()
        return self

    def __exit__(self, kind: type[BaseException] | None, error: BaseException | None, trace: TracebackType | None) -> None:
        self._stop()
        self._aws.shutdown()
        self._aws.server_close()

    def arguments(self) -> dict[str, Any]:
        """Return the arguments of Terraform's module for an ensemble behind this proxy, with AWS's own endpoints."""
        return {
            "http_proxy": {"url": self.url, "cidrs": [f"{self._address}/32"]},
            "vpc_endpoints": None,
            "bucket": {"name": self._bucket},
            "ami": {"id": self._image},
            "settings": {"aws": {"endpoint_url": None}},
        }

    def restart(self) -> None:
        """Restart the proxy. All connections through it are lost."""
        self._stop()
        self._start()

    def requests(self) -> set[str]:
        """Return what the proxy was asked for, by its own log: `CONNECT s3.eu-west-1.amazonaws.com:443`."""
        return set(REQUEST_LOG_PATTERN.findall(self._log.read_text()))

    def _start(self) -> None:
        """Start the proxy. It ends with this thread, and with this process."""
        alone = ["setpriv", "--pdeathsig", "KILL", "unshare", "--mount", "sh", "-c", START_SCRIPT, "proxy"]
        with open(self._log, "ab") as log:
            files = (str(self._folder / name) for name in ("hosts", "proxy.conf"))
            self._proxy = subprocess.Popen([*alone, *files], stdin=subprocess.DEVNULL, stdout=log, stderr=log)

    def _stop(self) -> None:
        self._proxy.terminate()
        self._proxy.wait()


def serve_aws_hostnames(gateway: Gateway) -> Callable[[dict[str, Any], Any], Iterable[bytes]]:
    """Return the gateway as an application for requests to AWS's own host names. Some name a bucket: BUCKET.s3.REGION..."""

    def answer(environ: dict[str, Any], start_response: Any) -> Iterable[bytes]:
        bucket, of_bucket, _ = environ["HTTP_HOST"].partition(".s3.")
        if of_bucket:
            environ |= {name: f"/{bucket}{environ[name]}" for name in ("PATH_INFO", "RAW_URI", "REQUEST_URI")}
        if environ.pop("HTTP_TRANSFER_ENCODING", ""):  # with TLS, clients send objects in chunks
            body = environ["wsgi.input"].read()
            environ |= {"wsgi.input": io.BytesIO(body), "CONTENT_LENGTH": str(len(body))}
        environ |= {"HTTP_HOST": urlsplit(gateway.url).netloc, "wsgi.url_scheme": "http"}
        return gateway(environ, start_response)

    return answer


def with_trusted_ca(image: Image, certificate: str, layer: Path) -> Image:
    """Return the image with one more authority in the system's list, as update-ca-certificates(8) adds it."""
    listed = SYSTEM_CA_BUNDLE.lstrip("/")
    known = next(path for folder in reversed(image.layers) if (path := folder / listed).exists())
    (layer / listed).parent.mkdir(parents=True)
    (layer / listed).write_text(known.read_text() + certificate)
    return image._replace(layers=(*image.layers, layer))
