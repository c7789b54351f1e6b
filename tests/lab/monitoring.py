"""CloudWatch in the protocol of Terraform's provider: Smithy RPC v2 in CBOR. The lab's IAM and moto get a query instead.

The protocol: https://smithy.io/2.0/additional-specs/protocols/smithy-rpc-v2.html (POST /service/SERVICE/operation/OPERATION).
"""

import io
from collections.abc import Callable
from functools import cache
from typing import Any
from urllib.parse import urlencode

import cbor2
from botocore.parsers import QueryParser
from botocore.serialize import QuerySerializer
from botocore.session import get_session

from tests.lab.faults import HttpResponse

CBOR_PATH = "/service/GraniteServiceVersion20100801/operation/"
CBOR_HEADERS = [("Content-Type", "application/cbor"), ("smithy-protocol", "rpc-v2-cbor")]


@cache
def cloudwatch_model() -> Any:
    return get_session().get_service_model("cloudwatch")


def is_cbor_request(environ: dict[str, Any]) -> bool:
    return bool(environ["PATH_INFO"].startswith(CBOR_PATH))


def forward_as_query(environ: dict[str, Any], body: bytes, carry_out: Callable[[dict[str, Any]], HttpResponse]) -> HttpResponse:
    """Translate the request for `carry_out`, which answers in the query protocol, and return the answer in CBOR."""
    operation = cloudwatch_model().operation_model(environ["PATH_INFO"].removeprefix(CBOR_PATH))
    form = QuerySerializer().serialize_to_request(cbor2.loads(body) if body else {}, operation)["body"]
    encoded = urlencode(form).encode()
    query_environ = {
        **{name: value for name, value in environ.items() if name not in ("HTTP_SMITHY_PROTOCOL", "HTTP_ACCEPT")},
        "PATH_INFO": "/",
        "RAW_URI": "/",
        "REQUEST_URI": "/",
        "CONTENT_TYPE": "application/x-www-form-urlencoded; charset=utf-8",
        "CONTENT_LENGTH": str(len(encoded)),
        "wsgi.input": io.BytesIO(encoded),
    }
    answer = carry_out(query_environ)
    status = int(answer.status.split()[0])
    parsed = QueryParser().parse({"status_code": status, "headers": {}, "body": answer.body}, operation.output_shape)
    parsed.pop("ResponseMetadata", None)
    if status >= 400:
        error = parsed["Error"]
        parsed = {"__type": error["Code"], "message": error["Message"]}
    return HttpResponse(answer.status, CBOR_HEADERS, cbor2.dumps(parsed, datetime_as_timestamp=True))
