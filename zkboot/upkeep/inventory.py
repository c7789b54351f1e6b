"""The inventory is what this cluster has in one bucket: its backups, and the stream after them.

The age file caches the result for the metrics.
"""

import os
from collections.abc import Callable

from zkboot import files
from zkboot.backup import age_file, catalogue
from zkboot.backup.catalogue import Catalogue, Entry
from zkboot.backup.manifest import Manifest
from zkboot.backup.repository import Repository
from zkboot.backup.verify import Tell
from zkboot.errors import Damaged
from zkboot.restore import drill, reach
from zkboot.settings.loading import Settings
from zkboot.upkeep import schedule
from zkboot.upkeep.lease import attempt
from zkboot.upkeep.node import identity_on_disk


def was_verified(entry: Entry) -> bool:
    return entry.good


def was_drilled(entry: Entry) -> bool:
    return entry.drilled is not None or entry.differs is not None


def own_backups(
    repository: Repository,
    settings: Settings,
    counts: Callable[[Entry, Manifest], bool] = catalogue.has_all,
    enough: Callable[[Entry], bool] = was_verified,
) -> Catalogue:
    """Return the backups that decide when the next backup is due, and how old the backed-up data are.

    Backups of another cluster under the same prefix are left out (the cluster's name was used before, or two clusters share the
    prefix). So are backups that `should_count` rejects, such as a backup that was made without a quorum. The check goes from the
    newest backup back to the first that counts and satisfies `should_stop_at`. Older backups stay in the list unchecked.
    """
    listed = repository.catalogue()
    own = identity_on_disk(settings)

    def mark_and_fail(entry: Entry, damage: Damaged) -> None:
        repository.mark_damaged(entry.name, os.uname().nodename, damage)
        raise damage

    entries = list(listed.entries)
    for entry, manifest in repository.usable(listed, on_damage=mark_and_fail):
        foreign = own is not None and manifest.cluster_id != own.cluster_id
        if foreign or not counts(entry, manifest):
            entries.remove(entry)
        elif enough(entry):
            break
    return listed._replace(entries=tuple(entries))


def gap_after(repository: Repository, listed: Catalogue, tell: Tell) -> str | None:
    """Return why the stream does not continue the newest verified backup.

    The result is "" if there is no gap, and None if the stream is switched off or cannot be checked.
    """
    stream = attempt("the stream cannot be checked", lambda: reach.of_backups(repository, listed), tell)
    return stream.gap if stream else None


def remember(settings: Settings, listed: Catalogue | None, gap: str | None, drilled: Catalogue | None = None) -> None:
    """Store the age of the newest verified backup on this node, because the store is not asked each minute.

    If the backups are unknown, the earlier value stays, and its age grows. `gap` describes a gap in the stream after the backup.
    `primary_backups` are the backups in the primary bucket, which has the results of the drills.
    """
    if listed is None:
        return
    newest = listed.newest_verified
    as_of = newest.as_of if newest else listed.date
    known = age_file.NewestBackup(newest.name if newest else None, as_of, listed.date, gap)
    with files.unknown_on_error():
        age_file.write(settings.node.state_dir, known._replace(drill=drill_trouble(settings, drilled) if drilled else None))


def drill_trouble(settings: Settings, listed: Catalogue) -> str:
    """Return why the last drill failed or could not run, or "" if it passed. Raises OSError."""
    own = drill.failure(settings, max((entry.drilled or 0.0 for entry in listed.entries), default=0.0))
    return schedule.drill_trouble(listed, settings.backup.drill_interval) or own
