"""Checks whether settings contradict each other. Terraform's plan checks the same table (terraform/contradictions.json)."""

from collections.abc import Callable, Iterator, Mapping
from itertools import combinations, permutations, product
from operator import attrgetter, eq, gt
from typing import Any, NamedTuple

from zkboot.model import MAX_SERVER_ID
from zkboot.settings import metrics_properties
from zkboot.settings.keys import EXTRA_PROPERTIES_KEY, KEYS, Settings, Zookeeper
from zkboot.settings.sasl_properties import find_login_blockers
from zkboot.settings.tls_properties import find_manual_tls_properties
from zkboot.settings.validation import compute_session_timeout_range, find_jvm_flag_problems

PORT_SETTINGS = ("client_port", "quorum_port", "election_port")


class ContradictionRule(NamedTuple):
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


def list_contradiction_rules() -> Iterator[ContradictionRule]:
    data_dirs = ("data_dir", "data_log_dir")
    quarantine_reason = "zkboot quarantines the data folder as a whole, and the configuration must stay"
    for inner_dirs, outer_dirs, reason in (
        (data_dirs, ("conf_dir",), quarantine_reason),
        (("conf_dir",), data_dirs, quarantine_reason),
        (("state_dir",), (*data_dirs, "volume", "log_volume"), "zkboot's own files must stay if the data is lost"),
        ((*data_dirs, "conf_dir", "state_dir"), ("run_dir",), "a reboot deletes this folder"),
    ):
        for a, b in product(inner_dirs, outer_dirs):
            yield ContradictionRule(
                f"node.{a}", "within", f"node.{b}", f"{a} must not be {b} ({{b}}) or a folder in it: {reason}"
            )
    problem = "data_log_dir ({a}) must be the same as data_dir ({b}), or neither may be in the other"
    yield ContradictionRule("node.data_log_dir", "nested with", "node.data_dir", problem)
    for a, b, value in (("volume", "data_dir", "node.data_dir"), ("log_volume", "data_log_dir", "log dir")):
        problem = f"{a} must be a folder above {b} ({{b}}), because the quarantine is there too, not {{a}}"
        yield ContradictionRule(f"node.{a}", "not above", value, problem, (f"node.{a}", f"node.{b}"))

    for a, b in combinations(PORT_SETTINGS, 2):
        yield ContradictionRule(f"zookeeper.{a}", "equals", f"zookeeper.{b}", f"{a} and {b} are both {{a}}")
    problem = 'tls_names needs a certificate, but with tls = "off" there is none'
    yield ContradictionRule("zookeeper.tls_names", "while off", "zookeeper.tls", problem)
    problem = "the shortest session timeout ({a} ms) is above the longest ({b} ms)"
    keys = ("zookeeper.min_session_timeout", "zookeeper.max_session_timeout", "zookeeper.tick_time")
    yield ContradictionRule("shortest session", "exceeds", "longest session", problem, keys)
    problem = "the voters' ids would reach {a} (id_offset + max_voters); ZooKeeper's highest is {b}"
    yield ContradictionRule("last voter", "exceeds", "highest id", problem, ("ensemble.id_offset", "ensemble.max_voters"))

    for a in ("copy_region", "copy_endpoint", "copy_profile", "copy_kms_key"):
        problem = f"{a} is for the second bucket, but copy_bucket is not set"
        yield ContradictionRule(f"backup.{a}", "without", "backup.copy_bucket", problem)
    for a in ("copy_kms_key", "kms_key"):
        yield ContradictionRule(
            f"backup.{a}", "without kms", "backup.sse", f'{a} works only with sse = "aws:kms", not with "{{b}}"'
        )
    for a, b in permutations(("dns.zone_id", "dns.name")):
        yield ContradictionRule(a, "without", b, "zone_id and name belong together: set both, or none")
    for a, b in (("start_limit", "bootstrap_timeout"), ("turn_pause", "recover_interval")):
        yield ContradictionRule(f"timing.{a}", "exceeds", f"timing.{b}", f"{a} ({{a}} s) must not be above {b} ({{b}} s)")


def find_contradictions(settings: Settings) -> Iterator[tuple[tuple[str, ...], str]]:
    """Yield each contradiction between settings, as the keys involved and a description of the problem."""
    values = _collect_compared_values(settings)
    zookeeper = settings.zookeeper
    for rule in list_contradiction_rules():
        left = values[rule.a]
        right = values[rule.b]
        if RELATIONS[rule.relation](left, right):
            yield rule.keys or (rule.a, rule.b), rule.problem.format(a=left, b=right)
    if zookeeper.tls in ("on", "required"):
        for key, property_name in find_manual_tls_properties(zookeeper):
            yield (key, "zookeeper.tls"), f'zkboot writes {property_name} itself with tls = "{zookeeper.tls}": remove it'
    for key, problem in find_login_blockers(settings):
        yield (key, "zookeeper.sasl"), problem
    if zookeeper.metrics_port:
        yield from _find_metrics_port_conflicts(zookeeper)
    if flags := "; ".join(find_jvm_flag_problems(settings)):
        yield ("zookeeper.jvm_flags",), flags


def _collect_compared_values(settings: Settings) -> dict[str, Any]:
    shortest, longest = compute_session_timeout_range(settings.zookeeper)
    return {name: attrgetter(name)(settings) for name in KEYS} | {
        "log dir": settings.node.log_dir,
        "shortest session": shortest,
        "longest session": longest,
        "last voter": settings.ensemble.id_offset + settings.ensemble.max_voters,
        "highest id": MAX_SERVER_ID,
    }


def _find_metrics_port_conflicts(zookeeper: Zookeeper) -> Iterator[tuple[tuple[str, ...], str]]:
    port = zookeeper.metrics_port
    key = "zookeeper.metrics_port"
    for name in sorted(zookeeper.extra.keys() & metrics_properties.MANAGED_PROPERTY_NAMES):
        yield (f"{EXTRA_PROPERTIES_KEY}.{name}", key), f"zkboot writes {name} itself with metrics_port: remove one of the two"
    for name in PORT_SETTINGS:
        if getattr(zookeeper, name) in (port, metrics_properties.derive_provider_port(port)):
            explanation = f"metrics_port ({port}) and the port after it are for the metrics"
            yield (key, f"zookeeper.{name}"), f"{explanation}: {name} must be another one"
