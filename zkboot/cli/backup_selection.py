"""The selection of the backups that a command reads: the cluster's own, or those named by --copies, --from, --as-of and --of."""

import os
from argparse import Namespace
from collections.abc import Collection
from typing import TYPE_CHECKING

from zkboot.backup.backup_location import BackupLocation, parse_location
from zkboot.cli.command_support import (
    build_world,
    enable_progress_bar,
    load_command_settings,
    open_backup_buckets,
    require_local_settings,
)
from zkboot.errors import SettingsError, UsageError
from zkboot.settings import string_formats
from zkboot.settings.keys import Settings

if TYPE_CHECKING:
    from zkboot.backup.repository import BackupRepository


def open_selected_repository(options: Namespace) -> tuple[Settings, "BackupRepository"]:
    """Return the command's own settings, and the repository that the flags name. Raises UsageError."""
    from zkboot.aws import backup_locations

    as_of = _parse_as_of_time(options.as_of)
    if options.place is not None:
        url = f"{options.place}/" if options.place[-1:].isalnum() else options.place
        location = parse_location(url)
        if as_of is not None:
            if location.as_of not in (None, as_of):
                raise UsageError(f"--from names the time @{location.as_of}, and --as-of another one:", "remove one of them")
            location = location._replace(as_of=as_of)
        settings = _load_settings_for_location(options, location)
        return settings, backup_locations.open_read_only_repository(settings, location)
    settings = load_command_settings(options)
    own_repository = open_own_repository(options, settings)
    return settings, own_repository if as_of is None else backup_locations.open_read_only_repository(
        settings, own_repository.location._replace(as_of=as_of)
    )


def open_cluster_backups(options: Namespace) -> tuple[Settings, "BackupRepository", str]:
    """Return the settings, the selected repository, and the id of the cluster whose backups the command reads.

    If the command has a znode path, this also normalizes that path in `options`.
    """
    from zkboot.restore.source_selection import find_default_cluster_id
    from zkboot.zookeeper.file_formats.znode_tree import parse_znode_path

    if getattr(options, "path", None) is not None:
        options.path = parse_znode_path(options.path)
    enable_progress_bar(options)
    settings, repository = open_selected_repository(options)
    return (
        settings,
        repository,
        source_cluster_id(options, repository) or find_default_cluster_id(build_world(settings), repository, settings),
    )


def source_cluster_id(options: Namespace, repository: "BackupRepository") -> str | None:
    """Return the id of the cluster whose data the operator asks for, or None for the command's own cluster.

    Raises CommandRefused.
    """
    from zkboot.restore.source_selection import find_only_cluster_id

    if options.of is not None:
        if not string_formats.CLUSTER_NAME.matches(options.of):
            raise UsageError(f"--of {options.of!r}: this is no cluster id", "`zkboot backups --json` shows the ids")
        return str(options.of)
    if options.place is None:
        return None
    if name := getattr(options, "name", None):
        return repository.read_named_or_latest_manifest(name, os.uname().nodename).cluster_id
    return find_only_cluster_id(repository)


def choose_cluster_id_among_writers(
    options: Namespace, settings: Settings, repository: "BackupRepository", writers: Collection[str]
) -> str | None:
    """Return the cluster that `backups` and `verify` select among the `writers`, the clusters with backups in the repository.

    That is the cluster in --of, or else the own cluster if there are several writers. The result is None if no choice is known.
    """
    from zkboot.restore.source_selection import read_own_cluster_id

    if options.of is not None:
        return source_cluster_id(options, repository)
    return read_own_cluster_id(build_world(settings), settings) if len(writers) > 1 and options.place is None else None


def _parse_as_of_time(text: str | None) -> int | None:
    from zkboot.history.time_parser import parse_time

    if text is None:
        return None
    instant = parse_time(text)
    if instant < 0:
        raise UsageError(f"--as-of {text!r}: write a time, such as 2026-11-22T10:47:00Z or '2h ago'")
    return int(instant)


def runs_without_cluster_settings(options: Namespace) -> bool:
    """Whether the command only reads the backup location in --from, on a machine that is no node, and without --cluster."""
    if getattr(options, "place", None) is None or options.cluster is not None or getattr(options, "instance", None) is not None:
        return False
    try:
        require_local_settings(options)
    except SettingsError:
        return options.command != "restore" or options.to is not None
    return False


def _load_settings_for_location(options: Namespace, location: BackupLocation) -> Settings:
    from zkboot.remote import discovery

    if runs_without_cluster_settings(options):
        return discovery.load_cluster_settings("any", options.region, {"aws.bucket": location.bucket})
    return load_command_settings(options)


def open_own_repository(options: Namespace, settings: Settings) -> "BackupRepository":
    primary, copy = open_backup_buckets(settings)
    if not getattr(options, "copies", False):
        return primary
    if copy is None:
        raise UsageError("there is no second bucket: backup.copy_bucket is not set")
    if getattr(options, "scheduled", False):
        raise UsageError("scheduled drills use the first bucket:", "remove --copies or --scheduled")
    return copy
