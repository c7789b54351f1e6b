"""Decides which of the znodes that a restore creates get their former versions.

Only a write raises a version, so a znode costs as many writes as it had had. Each write fires the recursive watches above the
znode, and a `CuratorCache` answers each with a read on its application's connection. Some hundred thousand of these stall that
application for seconds, or fill its heap. So only the znodes of Kafka and Solr, which remember their versions, keep any version.
The others share a small budget, the lowest versions first.
"""

from collections.abc import Mapping
from types import MappingProxyType
from typing import NamedTuple

from zkboot.subtree.diff import PlannedChange, SubtreePlan
from zkboot.subtree.known_znodes import KNOWN_ZNODES

VERSION_WRITE_BUDGET = 2_000  # docs/measurements.md has what a `CuratorCache` feels of it
MAX_VERSION_WRITES = 1_000_000  # of one run, also with the known znodes and with --all-versions


class LostVersions(NamedTuple):
    """The former version of each znode that is created with version 0."""

    impossible: Mapping[str, int] = MappingProxyType({})
    over_budget: Mapping[str, int] = MappingProxyType({})  # --all-versions would keep these


def limit_versions(plan: SubtreePlan, max_transaction_bytes: int, all_versions: bool) -> tuple[SubtreePlan, LostVersions]:
    """Return a plan whose versions cost no more than the limits allow, and the versions that it leaves out.

    No client may see a version in between, so a znode's writes must fit into one transaction.
    """
    impossible: dict[str, int] = {}
    over_budget: dict[str, int] = {}
    write_count = budgeted_count = 0
    versioned = (change for change in plan.creations if change.write_count != 1)
    for is_budgeted, version, change in sorted((not _is_known(one.path), one.write_count - 1, one) for one in versioned):
        # A version is negative after an overflow.
        if version < 0 or write_count + version > MAX_VERSION_WRITES or change.max_bytes > max_transaction_bytes:
            impossible[change.path] = version
            continue
        write_count += version
        budgeted_count += version * is_budgeted
        if budgeted_count > VERSION_WRITE_BUDGET and not all_versions:
            over_budget[change.path] = version
    creations = (_drop_version(one) if one.path in impossible or one.path in over_budget else one for one in plan.creations)
    lost = LostVersions(dict(sorted(impossible.items())), dict(sorted(over_budget.items())))
    return plan._replace(creations=tuple(creations)), lost


def _is_known(path: str) -> bool:
    return any(known.ending.search(path) for known in KNOWN_ZNODES)


def _drop_version(creation: PlannedChange) -> PlannedChange:
    assert creation.past is not None
    return creation._replace(past=creation.past._replace(stat=creation.past.stat._replace(version=0)))
