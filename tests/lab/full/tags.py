"""Removal of an EC2 resource's tags with the resource. moto would keep them, and DescribeTags would list deleted resources."""

from collections.abc import Callable, Iterator
from contextlib import ExitStack, contextmanager
from typing import Any
from unittest.mock import patch

from moto.ec2.models import EC2Backend

RULE_ID_PREFIX = "sgr-"  # a call that revokes rules also names their group, which stays
REMOVALS = (
    *("delete_vpc", "delete_subnet", "delete_internet_gateway", "delete_route_table", "delete_security_group", "delete_snapshot"),
    *("delete_volume", "delete_network_interface", "delete_launch_template", "deregister_image", "delete_key_pair"),
)
REVOCATIONS = ("revoke_security_group_ingress", "revoke_security_group_egress")


@contextmanager
def patch_moto_tag_removal() -> Iterator[None]:
    """Let these calls remove the tags too, inside this block."""
    with ExitStack() as stack:
        for name, prefix in (*((name, "") for name in REMOVALS), *((name, RULE_ID_PREFIX) for name in REVOCATIONS)):
            stack.enter_context(patch.object(EC2Backend, name, with_tag_removal(getattr(EC2Backend, name), prefix)))
        yield


def with_tag_removal(remove: Callable[..., Any], prefix: str) -> Callable[..., Any]:
    """Wrap `remove` so that it also deletes the tags of each resource that it names or returns and whose id has this prefix."""

    def removed(backend: EC2Backend, *arguments: Any, **options: Any) -> Any:
        result = remove(backend, *arguments, **options)
        for value in (*arguments, *options.values(), getattr(result, "id", None)):
            for resource in value if isinstance(value, list) else [value]:
                if isinstance(resource, str) and resource.startswith(prefix):
                    backend.tags.pop(resource, None)
        return result

    return removed
