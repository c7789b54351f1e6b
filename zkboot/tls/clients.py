"""The client certificates that the servers accept: `control/CLUSTER/clients.json` in the bucket. It holds no secret.

Each application has a CA of its own, whose key signed one certificate and was then forgotten. Servers trust the CAs in this
list, and read their trust store again when it changes. So a certificate is revoked by dropping its CA.
"""

import json
from collections.abc import Mapping
from typing import NamedTuple

from cryptography import x509

from zkboot.errors import NewerSchema, UnknownFact
from zkboot.record import store as records
from zkboot.tls.authority import pem_of
from zkboot.world import Store

SCHEMA = 1


class Accepted(NamedTuple):
    cas: Mapping[str, x509.Certificate] = {}  # by the application's name
    shared: bool = True  # the certificate that all clients can share
    etag: str = ""


def key_of(cluster: str) -> str:
    return f"control/{cluster}/clients.json"


def read(store: Store, cluster: str) -> Accepted:
    """Raises UnknownFact."""
    key = key_of(cluster)
    if not store.list(key) or (stored := store.get(key)) is None:  # `get` alone asks S3 twice for a missing object
        return Accepted()
    try:
        found = json.loads(stored.body)
        if found["schema"] > SCHEMA:
            raise NewerSchema(f"{key} has schema {found['schema']}, newer than this zkboot", "upgrade it")
        cas = {name: x509.load_pem_x509_certificate(pem.encode()) for name, pem in found["cas"].items()}
        return Accepted(cas, found["shared"] is True, stored.etag)
    except (ValueError, KeyError, TypeError, AttributeError) as error:
        raise UnknownFact(f"{key} cannot be read ({error!r})", "put its previous version back in the bucket") from error


def write(store: Store, cluster: str, accepted: Accepted) -> None:
    """Raises Stale if the list has changed since it was read, and UnknownFact."""
    body = {"schema": SCHEMA, "shared": accepted.shared, "cas": {name: pem_of(ca) for name, ca in accepted.cas.items()}}
    records.put_own(store, key_of(cluster), json.dumps(body, indent=1, sort_keys=True).encode(), accepted.etag)
