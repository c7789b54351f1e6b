"""Manifests and quorums, made by the tests."""

from zkboot.backup.manifest import Manifest
from zkboot.model import Configuration, Quorum, Role, Server

NAME = "20261122T104700Z"


def make_manifest(fields: dict[str, object]) -> Manifest:
    about = {"cluster": "a", "cluster_id": "c", "generation": 1, "server_id": 1, "instance_id": "i-1", "mode": "hot"}
    more = {"had_quorum": True, "epoch": 1, "seconds": 1.0, "zkboot": "1", "zookeeper": "3.9.5"}
    return Manifest(name=NAME, extended_types=False, **about, **more, **fields)  # type: ignore[arg-type]


def make_quorum(leader: int, observers: tuple[int, ...] = (), silent: tuple[int, ...] = ()) -> Quorum:
    ids = (1, 2, 3, *observers)
    servers = tuple(Server(i, f"10.0.0.{i}", Role.OBSERVER if i in observers else Role.PARTICIPANT) for i in ids)
    return Quorum(leader, 1, Configuration(1, servers), frozenset(ids) - frozenset(silent), frozenset(), True)
