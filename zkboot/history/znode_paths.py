"""Which paths belong to a subtree, and which subtrees no command may write."""

from collections.abc import Iterable, Iterator

from zkboot.zookeeper.protocol.client_session import IDENTITY_ZNODE

PROTECTED_PATHS = ("/zookeeper", IDENTITY_ZNODE)  # ZooKeeper's own znodes, and zkboot's


def is_in_any_subtree(name: str, roots: Iterable[str]) -> bool:
    """Whether `name` is one of the `roots`, or a descendant of one of them."""
    return any(name == root or name.startswith(f"{root.rstrip('/')}/") for root in roots)


def list_ancestors(paths: Iterable[str]) -> Iterator[str]:
    """Yield each ancestor of these paths once, except the root."""
    seen = {""}
    for path in paths:
        while (path := path.rpartition("/")[0]) not in seen:
            seen.add(path)
            yield path
