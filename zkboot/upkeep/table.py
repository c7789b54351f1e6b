"""This module builds the output of `zkboot backups` and `zkboot prune --dry-run`, as text and as JSON."""

import json
from typing import NamedTuple

from zkboot import parallel
from zkboot.backup import catalogue
from zkboot.backup.catalogue import Catalogue, Entry
from zkboot.backup.manifest import Manifest
from zkboot.backup.repository import IMPORT, READERS, Repository, Usable
from zkboot.backup.retention import Plan
from zkboot.errors import Damaged, NewerSchema
from zkboot.model import Unknown
from zkboot.restore.reach import Reach
from zkboot.text import instant, mib, readable, span, table

HEADER = ("backup", "age", "up to", "size", "archive", "mode", "verified", "")


class Listed(NamedTuple):
    """The backups, oldest first, each with its manifest, or with the reason why the manifest cannot be read.

    `listed_at` is the time of the store's clock.
    """

    rows: tuple[tuple[Entry, Manifest | str], ...]
    date: float
    stream: Reach | Unknown | None = None  # after the newest verified backup with all acknowledged writes
    meant: str | None = None  # whose stream is shown, if several clusters have backups

    @property
    def readable(self) -> list[Usable]:
        return [(entry, manifest) for entry, manifest in self.rows if isinstance(manifest, Manifest)]

    @property
    def writers(self) -> set[str]:
        return {manifest.cluster_id for _, manifest in self.readable if manifest.mode != IMPORT}

    def only(self, cluster_id: str) -> "Listed":
        """Return the listing without the backups of other clusters."""
        others = {entry for entry, manifest in self.readable if manifest.cluster_id != cluster_id}
        return self._replace(rows=tuple(row for row in self.rows if row[0] not in others), meant=cluster_id)

    @property
    def unreadable(self) -> bool:
        return any(isinstance(manifest, str) for _, manifest in self.rows)

    @property
    def complete(self) -> Catalogue:
        """The backups that are known to hold all acknowledged writes, which excludes imports and backups made without a quorum.

        The stream continues the newest of these backups.
        """
        own = (self.only(self.meant) if self.meant else self).readable
        return Catalogue(tuple(entry for entry, manifest in own if catalogue.has_all(entry, manifest)), self.date)


def read(repository: Repository) -> Listed:
    """Read all backups of a repository with their manifests. Raises UnknownFact if the store does not answer."""
    return of_catalogue(repository, repository.catalogue())


def of_catalogue(repository: Repository, listed: Catalogue) -> Listed:
    """Read the manifests of these backups in parallel. Raises UnknownFact if the store does not answer."""

    def load(entry: Entry) -> Manifest | str:
        try:
            return repository.manifest(entry.name)
        except (Damaged, NewerSchema) as error:
            return str(error)

    return Listed(tuple(zip(listed.entries, parallel.read(load, listed.entries, READERS), strict=True)), listed.date)


def as_text(listed: Listed) -> str:
    """Return the backups as a text table, the newest last."""
    if not listed.rows:
        return f"there is no backup of cluster {listed.meant}" if listed.meant else "there is no backup; zkboot backup makes one"
    several = len({manifest.cluster_id for _, manifest in listed.readable}) > 1
    rows = [HEADER, *(_cells(entry, manifest, listed.date, several) for entry, manifest in listed.rows)]
    lines = table(rows)
    if isinstance(listed.stream, Unknown):
        lines.append(f"the stream is unknown: {listed.stream.why}")
    elif listed.stream is not None:
        lines.append(f"of cluster {listed.meant}, {listed.stream.line()}" if several and listed.meant else listed.stream.line())
    elif len(listed.writers) > 1 and not listed.meant:
        lines.append("several clusters have backups here: with --of CLUSTER_ID, this shows how far the stream of one goes on")
    return "\n".join(lines)


def as_json(listed: Listed) -> str:
    """Return the backups as JSON, one object per line. Sizes are in bytes, ages in seconds.

    The object of the newest verified backup with all acknowledged writes also tells how far the stream continues that backup.
    """
    objects = {entry.name: _object(entry, manifest, listed.date) for entry, manifest in listed.rows}
    stream = listed.stream
    newest = listed.complete.newest_verified
    if isinstance(stream, Reach) and newest:
        objects[newest.name]["stream"] = {"zxid": f"0x{stream.last:x}", "age": stream.age, "gap": stream.gap or None}
    return "\n".join(json.dumps(found, sort_keys=True) for found in objects.values())


def plan_as_text(planned: Plan) -> str:
    """Return the plan of a prune as text, oldest backup first."""
    lines = {name: f"{name}  kept: {why}" for name, why in planned.kept.items()}
    lines |= {name: f"{name}  deleted: no rule keeps it" for name in planned.delete}
    lines |= {name: f"{name}  deleted: incomplete, it has no manifest" for name in planned.left}
    told = [lines[name] for name in sorted(lines)] or ["there is no backup"]
    if planned.segments:
        told.append(f"stream  deleted: {len(planned.segments)} old segments")
    return "\n".join(told)


def plan_as_json(planned: Plan) -> str:
    """Return the plan of a prune as JSON, one object per line, oldest backup first.

    `kept` is the reason why a backup is kept, and null for a backup that is deleted.
    """
    fates = dict.fromkeys((*planned.delete, *planned.left)) | dict(planned.kept)
    return "\n".join(json.dumps({"name": name, "kept": fates[name]}) for name in sorted(fates))


def _cells(entry: Entry, manifest: Manifest | str, date: float, several_clusters: bool) -> tuple[str, ...]:
    age = span(date - entry.began)
    if entry.damaged:
        verified = "DAMAGED"
    elif entry.verified:
        verified = instant(entry.verified)
    else:
        verified = "no"
    if isinstance(manifest, str):
        return entry.name, age, "?", "?", "?", "?", verified, manifest
    remarks = [f"current as of {instant(entry.current)}"] if entry.current else []
    if entry.drilled:
        remarks.append(f"drilled {instant(entry.drilled)}")
    if entry.differs:
        remarks.append(f"DIFFERED in the drill of {instant(entry.differs)}")
    if not manifest.had_quorum:
        remarks.append("made without a quorum")
    if several_clusters:
        remarks.append(f"of cluster {manifest.cluster_id}" + (f" in {readable(manifest.region)}" if manifest.region else ""))
    sizes = mib(manifest.bytes), mib(manifest.size)
    return entry.name, age, f"0x{manifest.last:x}", *sizes, manifest.mode, verified, "; ".join(remarks)


def _object(entry: Entry, manifest: Manifest | str, date: float) -> dict[str, object]:
    marks = {
        "name": entry.name,
        "time": instant(entry.began),
        "age": round(date - entry.began),
        "verified": instant(entry.verified) if entry.verified else None,
        "damaged": instant(entry.damaged) if entry.damaged else None,
        "drilled": instant(entry.drilled) if entry.drilled else None,
        "differs": instant(entry.differs) if entry.differs else None,
        "current": instant(entry.current) if entry.current else None,
    }
    if isinstance(manifest, str):
        return marks | {"error": manifest}
    return marks | {
        "cluster": manifest.cluster,
        "cluster_id": manifest.cluster_id,
        "generation": manifest.generation,
        "epoch": manifest.epoch,
        "zxid": f"0x{manifest.last:x}",
        "size": manifest.bytes,
        "archive_size": manifest.size,
        "sha256": manifest.sha256,
        "mode": manifest.mode,
        "had_quorum": manifest.had_quorum,
    }
