"""Which backups a command reads: the cluster's own, or those that --copies, --from, --as-of and --of name."""

import os
from argparse import Namespace

from zkboot.backup.place import Place, parse_place
from zkboot.backup.store import Store
from zkboot.cli.shared import bucket_of, expect_node, settings_of
from zkboot.errors import SettingsError, UsageError
from zkboot.settings import forms
from zkboot.settings.keys import Settings


def opened(options: Namespace) -> tuple[Settings, Store, Place | None]:
    """The settings with that bucket and prefix, the bucket, and its place if it is only read. Raises UsageError."""
    from zkboot.aws import places

    as_of = _second_of(options.as_of)
    if options.place is not None:
        place = parse_place(options.place + "/" * options.place[-1:].isalnum())._replace(as_of=as_of)
        settings = _settings_for(options, place)
        return places.settings_at(settings, place), places.reader(settings, place), place
    own = settings_of(options)
    settings = _of_copies(options, own) if getattr(options, "copies", False) else own
    if as_of is None:
        return settings, bucket_of(settings), None
    place = Place(settings.backup.bucket, settings.backup.prefix, as_of)
    return settings, places.reader(own, place), place


def meant(options: Namespace, settings: Settings, store: Store) -> str | None:
    """The id of the cluster whose data the operator means; None if it is the command's own cluster. Raises Refused."""
    from zkboot.restore.whole import only_writer

    if options.of is not None:
        if not forms.NAME.fits(options.of):
            raise UsageError(f"--of {options.of!r}: this is no cluster id", "`zkboot backups --json` shows the ids")
        return str(options.of)
    if options.place is None:
        return None
    if name := getattr(options, "name", None):
        from zkboot.backup import verify

        return verify.chosen(store, settings, name, os.uname().nodename).cluster_id
    return only_writer(store, settings)


def _second_of(text: str | None) -> int | None:
    from zkboot.restore.moment import point_of

    if text is None:
        return None
    instant = point_of(text).instant
    if instant is None or instant < 0:
        raise UsageError(f"--as-of {text!r}: write a time, such as 2026-11-22T10:47:00Z or '2h ago'")
    return int(instant)


def needs_no_cluster(options: Namespace) -> bool:
    """Whether the command only reads what --from names, on a machine that is no node, and without --cluster."""
    if getattr(options, "place", None) is None or options.cluster is not None or getattr(options, "instance", None) is not None:
        return False
    try:
        expect_node(options)
    except SettingsError:
        return options.command != "restore" or options.to is not None
    return False


def _settings_for(options: Namespace, place: Place) -> Settings:
    from zkboot.remote import discovery

    if needs_no_cluster(options):
        return discovery.settings("any", options.region, {"aws.bucket": place.bucket})
    return settings_of(options)


def _of_copies(options: Namespace, settings: Settings) -> Settings:
    from zkboot.aws.backups import of_second_bucket

    if not settings.backup.copy_bucket:
        raise UsageError("there is no second bucket: backup.copy_bucket is not set")
    if getattr(options, "scheduled", False):
        raise UsageError("scheduled drills use the first bucket:", "remove --copies or --scheduled")
    return of_second_bucket(settings)
