"""Supports an HTTP proxy between this node and AWS: which requests bypass it, which CAs are trusted, and its error messages."""

import os
from typing import Any
from urllib.parse import urlsplit

from botocore.exceptions import ProxyConnectionError
from botocore.utils import get_environ_proxies

# The system's list of certificate authorities. Unlike botocore's list, it also has those that the operator added: a proxy that
# decrypts TLS signs AWS's certificates itself.
AUTHORITIES = "/etc/ssl/certs/ca-certificates.crt"
TUNNEL = "Tunnel connection failed: "  # urllib3 appends the status of the proxy's response


def keep_out(endpoint: str) -> None:
    """Make requests to `endpoint` bypass the environment's proxy (http_proxy).

    The metadata service needs this, because a proxy cannot fetch the metadata of this instance.
    """
    if get_environ_proxies(endpoint):
        without = os.environ.get("no_proxy") or os.environ.get("NO_PROXY")
        host = urlsplit(endpoint).netloc
        os.environ["no_proxy"] = f"{without},{host}" if without else host


def trust(core: Any) -> None:
    """Make a botocore session trust the system's CAs, unless the operator has configured another CA bundle."""
    if not core.get_config_variable("ca_bundle") and os.path.exists(AUTHORITIES):
        core.set_config_variable("ca_bundle", AUTHORITIES)


def failure(error: ProxyConnectionError) -> str:
    """Describe how the proxy failed.

    botocore's own message contains a memory address, so the same failure would give a different log message each time.
    """
    reason = _reason(error)
    proxy_url = error.kwargs["proxy_url"]
    if reason.startswith(TUNNEL):
        return f"the proxy {proxy_url} refused the connection: {reason.removeprefix(TUNNEL)}"
    return f"the proxy {proxy_url} does not answer: {reason}"


def after_failure(error: ProxyConnectionError) -> str:
    if _reason(error).startswith(TUNNEL):
        return "let the proxy allow CONNECT to port 443 of this service, without a password; zkboot asks again"
    return "start the proxy, let this node reach it, or correct aws.proxy (Terraform: http_proxy); zkboot asks again"


def _reason(error: ProxyConnectionError) -> str:
    failed = error.kwargs["error"].original_error
    cause = failed.__cause__ or failed
    return getattr(cause, "strerror", None) or str(cause)
