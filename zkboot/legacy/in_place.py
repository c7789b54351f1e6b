"""The former variants of the kept names that never moved: see `zkboot.CHANGED_IN_PLACE`."""

import time
from collections.abc import Callable, Mapping
from importlib import import_module
from typing import Any

from zkboot import CHANGED_IN_PLACE
from zkboot.actions import state_writes
from zkboot.actions.context import ActionContext
from zkboot.backup.manifest import TarballFile
from zkboot.backup.tarball import WrittenTarball
from zkboot.legacy.arguments import Function, ignoring, renamed
from zkboot.model import Claim, Decision, Disk, Observation
from zkboot.policy.cluster_view import ClusterView
from zkboot.policy.table import Row
from zkboot.zookeeper.file_formats import data_files
from zkboot.zookeeper.protocol.client_session import Session


def _own_claim(a: ActionContext) -> Claim:
    return state_writes.build_own_claim(a, a.view.record.members if a.view.record else {})


def _written(
    cls: type, files: tuple[TarballFile, ...], first: int, last: int, size: int, sha256: str, pieces: tuple[str, ...]
) -> WrittenTarball:
    return WrittenTarball(
        files=files, first=first, last=last, largest=data_files.MAX_LENGTH_BYTES, size=size, sha256=sha256, pieces=pieces
    )


def _row(cls: type, number: int, when: Callable[[ClusterView], bool], then: Callable[[ClusterView], Decision]) -> Row:
    return Row(number, when, does="", why="", then=then)


def _session(self: Session, client: Any, address: str, port: int, deadline: float) -> None:
    Session.__init__(self, client, address, port, deadline, deadline - time.monotonic())


_OLDER_VARIANTS: Mapping[str, Function] = {
    "own_claim": _own_claim,
    "put_report": renamed(state_writes.write_own_report, view="words"),
    "report_membership": renamed(state_writes.report_membership_if_changed, view="words"),
    "Written": _written,
    "Decision": renamed(Decision, conditions="noted"),
    "Disk": ignoring(Disk, "restored"),
    "Observation": renamed(Observation, terminating="taken", condition_ages="held"),
    "Row": _row,
    "Session": _session,
}
IN_PLACE: Mapping[str, list[Function]] = {
    name: [renamed(getattr(import_module(module), name)), *([_OLDER_VARIANTS[name]] if name in _OLDER_VARIANTS else [])]
    for module, names in CHANGED_IN_PLACE.items()
    for name in names
}
