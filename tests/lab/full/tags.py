"""Removal of an EC2 resource's tags with the resource. moto would keep them, and DescribeTags would list deleted resources."""

from collections.abc import Callable, Iterator
from contextlib import ExitStack, contextmanager
from typing import Any
from unittest.mock import patch

from moto.ec2.models import EC2Backend

RULE = "sgr-"  # a call that revokes rules also names their group, which stays
REMOVALS = (
    *("delete_vpc", "delete_subnet", "delete_internet_gateway", "delete_route_table", "delete_security_group", "delete_snapshot"),
    *("delete_volume", "delete_network_interface", "delete_launch_template", "deregister_image", "delete_key_pair"),
)
REVOCATIONS = ("revoke_security_group_ingress", "revoke_security_group_egress")


@contextmanager
def ending() -> Iterator[None]:
    """Let these calls remove the tags too, inside this block."""
    with ExitStack() as stack:
        for name, prefix in (*((name, "") for name in REMOVALS), *((name, RULE) for name in REVOCATIONS)):
            stack.enter_context(patch.object(EC2Backend, name, forgetting(getattr(EC2Backend, name), prefix)))
        yield


def forgetting(remove: Callable[..., Any], prefix: str) -> Callable[..., Any]:
    """Wrap `remove` so that it also deletes the tags of each resource that it names or returns and whose id has this prefix."""

    def removed(backend: EC2Backend, *arguments: Any, **options: Any) -> Any:
        result = remove(backend, *arguments, **options)
        for told in (*arguments, *options.values(), getattr(result, "id", None)):
            for resource in told if isinstance(told, list) else [told]:
                if isinstance(resource, str) and resource.startswith(prefix):
                    backend.tags.pop(resource, None)
        return result

    return removed
