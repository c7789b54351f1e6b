"""The commands that make and read backups, and those that read the past from them."""

import argparse
import os
import sys
from contextlib import nullcontext
from typing import TYPE_CHECKING

from zkboot.cli.shared import advice_on_damage, backup_lock, nothing_done, settings_of, show_progress, speaker, world
from zkboot.errors import DONE, FAILED, UsageError, ZkbootError
from zkboot.settings.keys import Settings

if TYPE_CHECKING:
    from zkboot.aws.backups import S3Backups

BESIDE_A_SERVER = 10  # nice: a tenth of a busy processor, as an operator waits for it; the timer's unit gets less


def backup(options: argparse.Namespace) -> int:
    settings = settings_of(options)
    beside = settings.backup.mode == "hot"  # a cold backup stops the server, so it must be quick
    if beside and not options.scheduled:
        os.nice(BESIDE_A_SERVER)

    from zkboot.aws.backups import S3Backups  # these imports are half the work of a small backup
    from zkboot.backup import progress
    from zkboot.upkeep import tasks

    make = tasks.scheduled if options.scheduled else tasks.make_now
    with backup_lock(options, settings), progress.kept(progress.resting()) if beside else nullcontext():
        make(world(settings), S3Backups(settings), settings, speaker(options), S3Backups.of_copies(settings))
    return DONE


def import_(options: argparse.Namespace) -> int:
    from zkboot.aws.backups import S3Backups
    from zkboot.migrate import importing, loading

    settings, speak = settings_of(options), speaker(options)
    os.nice(BESIDE_A_SERVER)
    asked = loading.Asked(options.path, options.data_log_dir)
    advice = "nothing was done; try the files of another server of that ensemble"
    with backup_lock(options, settings), nothing_done(), advice_on_damage(advice):
        made = importing.bring(world(settings), S3Backups(settings), settings, asked, speak)
    again = f"zkboot restore {made.name} --adopt-cluster-id"
    speak(f"imported {options.path} as backup {made.name}; to continue from it, type: sudo {again}", backup=made.name)
    return DONE


def history(options: argparse.Namespace) -> int:
    from zkboot.cli import past
    from zkboot.restore import history

    settings, store, cluster_id = _past(options)
    told = history.read(store, settings, cluster_id, options.path, options.below)
    if text := past.history_json(told) if options.json else past.history(told, options.below):
        print(text)
    return DONE if told.events else FAILED


def show(options: argparse.Namespace) -> int:
    from zkboot.cli import past
    from zkboot.restore import moment

    point = moment.point_of(options.before) if options.at is None else moment.up_to(options.at)
    settings, store, cluster_id = _past(options)
    found = moment.find(store, settings, point, cluster_id)
    told = past.seen(options.path, found, moment.znodes_at(store, settings, found, options.path))
    if not options.raw:
        print(past.show_json(told) if options.json else past.show(told))
    elif told.znode is None:
        raise ZkbootError(past.show(told))
    else:
        sys.stdout.buffer.write(told.znode.data)
    return DONE if told.znode else FAILED


def _past(options: argparse.Namespace) -> "tuple[Settings, S3Backups, str]":
    """The settings, the bucket, and the id of the cluster whose past is asked for."""
    from zkboot.aws.backups import S3Backups
    from zkboot.restore.whole import whose
    from zkboot.zookeeper.znodes import path_of

    options.path = path_of(options.path)
    show_progress(options)
    settings = _of_bucket(options, settings_of(options))
    store = S3Backups(settings)
    return settings, store, whose(world(settings), store, settings)


def prune(options: argparse.Namespace) -> int:
    from zkboot.aws.backups import S3Backups
    from zkboot.upkeep import prune, table, tasks

    settings = settings_of(options)
    store = S3Backups(settings)
    if options.dry_run:
        planned = prune.plan(world(settings), store, settings)
        text = table.plan_as_json(planned) if options.json else table.plan_as_text(planned)
        if text:
            print(text)
        return DONE
    with backup_lock(options, settings):
        tasks.prune_now(world(settings), store, settings, speaker(options))
    return DONE


def backups(options: argparse.Namespace) -> int:
    from zkboot.aws.backups import S3Backups
    from zkboot.loop.observe import learn
    from zkboot.restore import reach
    from zkboot.upkeep import table

    settings = _of_bucket(options, settings_of(options))
    store = S3Backups(settings)
    listed = table.read(store, settings.backup.prefix)
    listed = listed._replace(stream=learn(lambda: reach.of_backups(store, settings, listed.complete)))
    text = table.as_json(listed) if options.json else table.as_text(listed)
    if text:
        print(text)
    return FAILED if listed.unreadable else DONE


def verify(options: argparse.Namespace) -> int:
    from zkboot.aws.backups import S3Backups
    from zkboot.backup import verify

    settings = _of_bucket(options, settings_of(options))
    if options.scheduled and not options.drill:
        raise UsageError("--scheduled works only with --drill: add --drill")
    with advice_on_damage("it is marked as damaged; zkboot backup makes a new one"):
        if options.drill:
            return _drill(options, settings)
        show_progress(options)
        store, by = S3Backups(settings), os.uname().nodename
        verify.verify(store, settings, verify.chosen(store, settings, options.name, by), by, speaker(options))
        return DONE


def _drill(options: argparse.Namespace, settings: Settings) -> int:
    from zkboot.aws.backups import S3Backups
    from zkboot.backup import verify
    from zkboot.restore import drill
    from zkboot.upkeep import tasks

    store, by = S3Backups(settings), os.uname().nodename
    with backup_lock(options, settings):
        if options.scheduled:
            tasks.drill_scheduled(world(settings), store, settings, speaker(options))
        else:
            drill.drill(store, settings, verify.chosen(store, settings, options.name, by), by, speaker(options))
    return DONE


def _of_bucket(options: argparse.Namespace, settings: Settings) -> Settings:
    """The settings, with the second bucket in place of the first if --copies is given. Raises UsageError if there is none."""
    from zkboot.aws.backups import of_second_bucket

    if not options.copies:
        return settings
    if not settings.backup.copy_bucket:
        raise UsageError("there is no second bucket: backup.copy_bucket is not set")
    if getattr(options, "scheduled", False):
        raise UsageError("scheduled drills use the first bucket: remove --copies or --scheduled")
    return of_second_bucket(settings)
