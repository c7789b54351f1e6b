"""The former variants of the kept names that never moved: see `zkboot.CHANGED_IN_PLACE`."""

from collections.abc import Callable, Mapping
from importlib import import_module

from zkboot import CHANGED_IN_PLACE
from zkboot.legacy.arguments import Function, ignoring, renamed
from zkboot.model import Decision, Disk, Observation
from zkboot.policy.cluster_view import ClusterView
from zkboot.policy.table import Row


def _row(cls: type, number: int, when: Callable[[ClusterView], bool], then: Callable[[ClusterView], Decision]) -> Row:
    return Row(number, when, does="", why="", then=then)


_OLDER_VARIANTS: Mapping[str, Function] = {
    "Decision": renamed(Decision, conditions="noted"),
    "Disk": ignoring(Disk, "restored"),
    "Observation": renamed(Observation, terminating="taken", condition_ages="held"),
    "Row": _row,
}
IN_PLACE: Mapping[str, list[Function]] = {
    name: [renamed(getattr(import_module(module), name)), *([_OLDER_VARIANTS[name]] if name in _OLDER_VARIANTS else [])]
    for module, names in CHANGED_IN_PLACE.items()
    for name in names
}
