"""Supports an HTTP proxy between this node and AWS: which requests bypass it, which CAs are trusted, and its error messages."""

import os
from typing import Any
from urllib.parse import urlsplit

from botocore.exceptions import ProxyConnectionError
from botocore.utils import get_environ_proxies

# The system's list of certificate authorities. Unlike botocore's list, it also has those that the operator added: a proxy that
# decrypts TLS signs AWS's certificates itself.
SYSTEM_CA_BUNDLE = "/etc/ssl/certs/ca-certificates.crt"
TUNNEL_ERROR_PREFIX = "Tunnel connection failed: "  # urllib3 appends the status of the proxy's response


def add_to_no_proxy(endpoint: str) -> None:
    """Make requests to `endpoint` bypass the environment's proxy (http_proxy).

    The metadata service needs this, because a proxy cannot fetch the metadata of this instance.
    """
    if get_environ_proxies(endpoint):
        no_proxy = os.environ.get("no_proxy") or os.environ.get("NO_PROXY")
        host = urlsplit(endpoint).netloc
        os.environ["no_proxy"] = f"{no_proxy},{host}" if no_proxy else host


def use_system_ca_bundle(botocore_session: Any) -> None:
    """Make a botocore session trust the system's CAs, unless the operator has configured another CA bundle."""
    if not botocore_session.get_config_variable("ca_bundle") and os.path.exists(SYSTEM_CA_BUNDLE):
        botocore_session.set_config_variable("ca_bundle", SYSTEM_CA_BUNDLE)


def describe_failure(error: ProxyConnectionError) -> str:
    """Describe how the proxy failed.

    botocore's own message contains a memory address, so the same failure would give a different log message each time.
    """
    reason = _extract_root_cause(error)
    proxy_url = error.kwargs["proxy_url"]
    if reason.startswith(TUNNEL_ERROR_PREFIX):
        return f"the proxy {proxy_url} refused the connection: {reason.removeprefix(TUNNEL_ERROR_PREFIX)}"
    return f"the proxy {proxy_url} does not answer: {reason}"


def advise_on_failure(error: ProxyConnectionError) -> str:
    if _extract_root_cause(error).startswith(TUNNEL_ERROR_PREFIX):
        return "let the proxy allow CONNECT to port 443 of this service, without a password; zkboot asks again"
    return "start the proxy, let this node reach it, or correct aws.proxy (Terraform: http_proxy); zkboot asks again"


def _extract_root_cause(error: ProxyConnectionError) -> str:
    original_error = error.kwargs["error"].original_error
    cause = original_error.__cause__ or original_error
    return getattr(cause, "strerror", None) or str(cause)
