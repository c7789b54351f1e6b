"""Checks whether settings contradict each other. Terraform's plan checks the same table (terraform/contradictions.json)."""

from collections.abc import Callable, Iterator, Mapping
from itertools import combinations, permutations, product
from operator import attrgetter, eq, gt
from typing import Any, NamedTuple

from zkboot.model import MAX_SERVER_ID
from zkboot.settings import metrics_properties
from zkboot.settings.keys import EXTRA, KEYS, Settings, Zookeeper
from zkboot.settings.problems import of_flags, session_timeouts
from zkboot.settings.sasl_properties import find_login_blockers
from zkboot.settings.tls_properties import by_hand

PORTS = ("client_port", "quorum_port", "election_port")


class Contradiction(NamedTuple):
    """A rule that the values `a` and `b` must not be in `relation`.

    Each value is a setting, or is computed from the settings in `keys` (see `_collect_compared_values`). The fields' names are
    the keys in terraform/contradictions.json.
    """

    a: str
    relation: str
    b: str
    problem: str  # {a} and {b} stand for the values
    keys: tuple[str, ...] = ()


# terraform/settings.tf has the same relations.
RELATIONS: Mapping[str, Callable[[Any, Any], Any]] = {
    "equals": eq,
    "exceeds": gt,
    "without": lambda a, b: a and not b,
    "without kms": lambda a, b: a and b != "aws:kms",
    "while off": lambda a, b: a and b == "off",
    "within": lambda a, b: b and f"{a}/".startswith(f"{b}/"),
    "nested with": lambda a, b: a and (a.startswith(f"{b}/") or b.startswith(f"{a}/")),
    "not above": lambda a, b: a and not b.startswith(f"{a}/"),
}


def table() -> Iterator[Contradiction]:
    data = ("data_dir", "data_log_dir")
    stays = "zkboot archives the data folder as a whole, and the configuration must stay"
    for inners, outers, why in (
        (data, ("conf_dir",), stays),
        (("conf_dir",), data, stays),
        (("state_dir",), (*data, "volume", "log_volume"), "zkboot's own files must stay if the data is lost"),
        ((*data, "conf_dir", "state_dir"), ("run_dir",), "a reboot deletes this folder"),
    ):
        for a, b in product(inners, outers):
            yield Contradiction(f"node.{a}", "within", f"node.{b}", f"{a} must not be {b} ({{b}}) or a folder in it: {why}")
    problem = "data_log_dir ({a}) must be the same as data_dir ({b}), or neither may be in the other"
    yield Contradiction("node.data_log_dir", "nested with", "node.data_dir", problem)
    for a, b, value in (("volume", "data_dir", "node.data_dir"), ("log_volume", "data_log_dir", "log dir")):
        problem = f"{a} must be a folder above {b} ({{b}}), because the archives are there too, not {{a}}"
        yield Contradiction(f"node.{a}", "not above", value, problem, (f"node.{a}", f"node.{b}"))

    for a, b in combinations(PORTS, 2):
        yield Contradiction(f"zookeeper.{a}", "equals", f"zookeeper.{b}", f"{a} and {b} are both {{a}}")
    problem = 'tls_names needs a certificate, but with tls = "off" there is none'
    yield Contradiction("zookeeper.tls_names", "while off", "zookeeper.tls", problem)
    problem = "the shortest session timeout ({a} ms) is above the longest ({b} ms)"
    keys = ("zookeeper.min_session_timeout", "zookeeper.max_session_timeout", "zookeeper.tick_time")
    yield Contradiction("shortest session", "exceeds", "longest session", problem, keys)
    problem = "the voters' ids would reach {a} (id_offset + max_voters); ZooKeeper's highest is {b}"
    yield Contradiction("last voter", "exceeds", "highest id", problem, ("ensemble.id_offset", "ensemble.max_voters"))

    for a in ("copy_region", "copy_endpoint", "copy_profile", "copy_kms_key"):
        problem = f"{a} is for the second bucket, but copy_bucket is not set"
        yield Contradiction(f"backup.{a}", "without", "backup.copy_bucket", problem)
    for a in ("copy_kms_key", "kms_key"):
        yield Contradiction(f"backup.{a}", "without kms", "backup.sse", f'{a} works only with sse = "aws:kms", not with "{{b}}"')
    for a, b in permutations(("dns.zone_id", "dns.name")):
        yield Contradiction(a, "without", b, "zone_id and name belong together: set both, or none")
    for a, b in (("start_limit", "bootstrap_timeout"), ("turn_pause", "recover_interval")):
        yield Contradiction(f"timing.{a}", "exceeds", f"timing.{b}", f"{a} ({{a}} s) must not be above {b} ({{b}} s)")


def between(settings: Settings) -> Iterator[tuple[tuple[str, ...], str]]:
    """Yield each contradiction between settings, as the keys involved and a description of the problem."""
    values = _values(settings)
    zookeeper = settings.zookeeper
    for row in table():
        left = values[row.a]
        right = values[row.b]
        if RELATIONS[row.relation](left, right):
            yield row.keys or (row.a, row.b), row.problem.format(a=left, b=right)
    if zookeeper.tls in ("on", "required"):
        for key, written in by_hand(zookeeper):
            yield (key, "zookeeper.tls"), f'zkboot writes {written} itself with tls = "{zookeeper.tls}": remove it'
    for key, problem in find_login_blockers(settings):
        yield (key, "zookeeper.sasl"), problem
    if zookeeper.metrics_port:
        yield from _metrics(zookeeper)
    if flags := "; ".join(of_flags(settings)):
        yield ("zookeeper.jvm_flags",), flags


def _values(settings: Settings) -> dict[str, Any]:
    shortest, longest = session_timeouts(settings.zookeeper)
    return {name: attrgetter(name)(settings) for name in KEYS} | {
        "log dir": settings.node.log_dir,
        "shortest session": shortest,
        "longest session": longest,
        "last voter": settings.ensemble.id_offset + settings.ensemble.max_voters,
        "highest id": MAX_SERVER_ID,
    }


def _metrics(zookeeper: Zookeeper) -> Iterator[tuple[tuple[str, ...], str]]:
    port = zookeeper.metrics_port
    key = "zookeeper.metrics_port"
    for name in sorted(zookeeper.extra.keys() & metrics_properties.WRITTEN):
        yield (f"{EXTRA}.{name}", key), f"zkboot writes {name} itself with metrics_port: remove one of the two"
    for name in PORTS:
        if getattr(zookeeper, name) in (port, metrics_properties.own_port(port)):
            both = f"metrics_port ({port}) and the port after it are for the metrics"
            yield (key, f"zookeeper.{name}"), f"{both}: {name} must be another one"
