"""What each command does. Each function takes the parsed command line and returns the exit code."""

import argparse
import json
import os
import signal
import sys
from typing import TYPE_CHECKING

from zkboot import __version__
from zkboot.cli.shared import (
    advice_on_damage,
    confirm,
    loop,
    nothing_done,
    patience_of,
    settings_of,
    show_progress,
    speaker,
    stopped_by_signal,
    world,
)
from zkboot.errors import DONE, SettingsError, UsageError
from zkboot.host.clock import NodeClock
from zkboot.loop.lock import node_lock, wanted
from zkboot.settings import secrets
from zkboot.settings.keys import EXTRA, KEYS, Settings
from zkboot.settings.loading import load, load_with_origins

if TYPE_CHECKING:
    from zkboot.loop.turn import Say, Turn
    from zkboot.world import World


def wait(options: argparse.Namespace) -> int:
    from zkboot.loop import repeat

    return loop(options, repeat.wait, patience_of)


def bootstrap(options: argparse.Namespace) -> int:
    from zkboot.loop import repeat

    return loop(options, repeat.bootstrap, patience_of)


def recover(options: argparse.Namespace) -> int:
    def command(world: "World", settings: Settings, tell: "Say") -> int:
        from zkboot.loop import repeat  # only with the lock: while another command works, `recover` often starts in vain

        return repeat.recover(world, settings, tell, lambda: wanted(settings.node.state_dir))

    # The zkboot that holds the lock repairs this node already, and the timer runs again soon.
    return loop(options, command, lambda settings: 0.0)


def leave(options: argparse.Namespace) -> int:
    from zkboot.loop import repeat

    return loop(options, repeat.leave, patience_of)


def status(options: argparse.Namespace) -> int:
    from zkboot.aws.backups import S3Backups
    from zkboot.cli import output, status, watch

    settings = settings_of(options)
    here, store = world(settings), S3Backups(settings)
    show = output.status_json if options.json else output.status
    if options.watch is not None:
        watch.repeat(lambda: show(status.gather(here, settings, store)), options.watch, options.json)
    told = status.gather(here, settings, store)
    print(show(told))
    return told.turn.exit_code


def plan(options: argparse.Namespace) -> int:
    from zkboot.cli import output

    turn = _plan(settings_of(options))
    print(output.plan_json(turn) if options.json else output.plan(turn))
    if options.why:
        print(output.why_json(turn) if options.json else output.why(turn))
    return turn.exit_code


def pause(options: argparse.Namespace) -> int:
    from zkboot.loop import pause
    from zkboot.text import span

    settings = settings_of(options)
    begun = pause.begin(world(settings), settings.cluster, options.seconds)
    speaker(options)(f"cluster {settings.cluster} is {begun}, for {span(begun.left)}: `zkboot resume` ends this")
    return DONE


def resume(options: argparse.Namespace) -> int:
    from zkboot.loop import pause

    settings = settings_of(options)
    pause.end(world(settings), settings.cluster)
    speaker(options)(f"cluster {settings.cluster} is no longer paused: every node continues within a minute")
    return DONE


def config(options: argparse.Namespace) -> int:
    loaded = load_with_origins(options.config, options.set)
    settings, origin = loaded.settings, loaded.origin
    names = [name for name in KEYS if name != EXTRA] + [f"{EXTRA}.{name}" for name in settings.zookeeper.extra]
    rows = [(name, _without_secrets(name, _value(settings, name)), origin(name)) for name in names]
    if options.json:
        for name, value, source in rows:
            print(json.dumps({"key": name, "value": value, "origin": source}))
        return DONE
    texts = [(name, json.dumps(value), source) for name, value, source in rows]
    widths = [max(len(row[column]) for row in texts) for column in (0, 1)]
    for name, text, source in texts:
        print(f"{name:{widths[0]}}  {text:{widths[1]}}  {source}")
    return DONE


def reseed(options: argparse.Namespace) -> int:
    return _replace(options, "reseed", "stops every member and continues from the data of this node alone")


def create(options: argparse.Namespace) -> int:
    if not (options.accept_data_loss or options.abort):
        raise UsageError("zkboot create starts with an empty tree, and all data may be lost: to go on, add --accept-data-loss")
    return _replace(options, "create", "stops every member and starts again with an EMPTY tree")


def adopt(options: argparse.Namespace) -> int:
    from zkboot.migrate import adopt as adoptions
    from zkboot.migrate import adoptable

    settings = settings_of(options)
    if options.through:
        loaded = load_with_origins(options.config, options.set)
        given, tls = (lambda name: loaded.origin(name) != "default"), world(settings).tls.to_connect()
        for change in adoptable.check(settings, options.through, given, loaded.file, tls):
            speaker(options)(f"this server changes: {change}")
        confirm(options, settings, "puts this node's data and server under zkboot's control, and starts the server")
        return loop(options, lambda w, s, tell: adoptions.adopt_live(w, s, tell, options.through), patience_of)
    confirm(options, settings, "moves the cluster to this node's Auto Scaling group")
    with node_lock(settings.node.state_dir, patience_of(settings), speaker(options), NodeClock()):
        speaker(options)(adoptions.follow_group(world(settings), settings))
    return DONE


def restore(options: argparse.Namespace) -> int:
    from zkboot.aws.backups import S3Backups
    from zkboot.restore import whole as restores
    from zkboot.restore.moment import point_of

    settings = settings_of(options)
    if options.path is not None:
        return _restore_path(options, settings)
    if options.delete_newer or options.dry_run:
        raise UsageError("--delete-newer and --dry-run work only with --path")
    if options.abort:
        return _replace(options, "restore", "")
    show_progress(options)
    asked = restores.Asked(options.name, point_of(options.before), options.adopt_cluster_id)
    with nothing_done(), advice_on_damage("nothing was done; zkboot backups lists the other backups"):
        chosen = restores.choose(world(settings), S3Backups(settings), settings, asked, speaker(options))
    confirm(options, settings, chosen.effect)
    return loop(options, lambda w, s, tell: restores.restore(w, s, tell, chosen, options.replace_live), patience_of)


def _restore_path(options: argparse.Namespace, settings: Settings) -> int:
    from zkboot.aws.backups import S3Backups
    from zkboot.restore import restore_path

    if options.before is None or options.abort or options.replace_live or options.adopt_cluster_id:
        raise UsageError("--path works with --before, --delete-newer, --dry-run and --confirm only, and needs --before")
    path, here = restore_path.checked(options.path), world(settings)
    with nothing_done():
        living = restore_path.Living.of(here, settings)
        past = restore_path.past_of(here, S3Backups(settings), settings, options.before)
        found = restore_path.compare(living, past, path, options.delete_newer)
    print(restore_path.as_json(found) if options.json else restore_path.as_text(found))
    if found.plan.empty or options.dry_run:
        return DONE
    confirm(options, settings, "writes this into the ensemble, which keeps serving")
    restore_path.write(living, found.plan, speaker(options))
    speaker(options)(f"{path} is back {restore_path.moment_of(found.past)}")
    return DONE


def _replace(options: argparse.Namespace, command: str, effect: str) -> int:
    from zkboot.operator import commands

    settings = settings_of(options)
    if options.abort:
        speaker(options)(commands.abort(world(settings), settings))
        return DONE
    confirm(options, settings, effect)
    return loop(options, lambda w, s, tell: commands.replace(w, s, tell, command, options.replace_live), patience_of)


def logs(options: argparse.Namespace) -> int:
    from zkboot.cli import log_search

    signal.signal(signal.SIGINT, signal.SIG_DFL)  # Ctrl-C is the usual way to end --follow: no message
    asked, found = log_search.of_options(options), False
    for told in log_search.tell(asked):
        found = True
        print(log_search.as_json(told) if options.json else log_search.as_text(told), flush=options.follow)
    if not found:
        advice = "check --since, --unit and --instance, or add --all for ordinary lines"
        print(f"zkboot: {asked.group} has no such line: {advice}", file=sys.stderr)
    return DONE


def authority(options: argparse.Namespace) -> int:
    from zkboot.operator import renewal

    speaker(options)(renewal.renew(options))
    return DONE


def ship(options: argparse.Namespace) -> int:
    from zkboot.aws.imds import Imds
    from zkboot.aws.logs import LogGroup
    from zkboot.monitoring.logs.ship import Shipper

    settings = load(options.config, options.set)
    speak = speaker(options)
    if not settings.aws.log_group:
        speak("no logs are sent, because aws.log_group is not set")
        return DONE
    stop = stopped_by_signal()
    instance = Imds(settings.aws.metadata_endpoint).instance_id()
    # The systemd unit has its own user and its own folder (StateDirectory=).
    place = f"{os.environ.get('STATE_DIRECTORY') or settings.node.state_dir}/shipped.json"
    speak(f"sending the journal to {settings.aws.log_group}, as {instance}/UNIT")
    Shipper(LogGroup(settings.aws, settings.aws.log_group), f"{instance}/", place, speak, stop.is_set).run()
    return DONE


def stream(options: argparse.Namespace) -> int:
    from zkboot.aws.backups import of_second_bucket
    from zkboot.aws.segments import Segments
    from zkboot.stream import ship

    settings = settings_of(options)
    speak = speaker(options)
    if settings.backup.stream == "off":
        speak("no transactions are sent, because backup.stream is off")
        return DONE
    stop = stopped_by_signal()
    buckets = [Segments(settings)]
    if settings.backup.copy_bucket:
        buckets.append(Segments(of_second_bucket(settings)))
    speak(f"sending transactions to {' and '.join(found.bucket for found in buckets)}")
    ship.run(settings, buckets, speak, stop)
    return DONE


def version(options: argparse.Namespace) -> int:
    print(json.dumps({"version": __version__}) if options.json else f"zkboot {__version__}")
    return DONE


def timers(options: argparse.Namespace) -> int:
    from zkboot.cli import boot_result
    from zkboot.host import timers

    try:
        settings = settings_of(options)
    except SettingsError as error:
        # `zkboot bootstrap` has named the problem. Recovery runs all the same, so it continues once the settings are right.
        raise SettingsError(timers.without_settings()) from error
    enabled = timers.enable(settings)
    speaker(options)(boot_result.ending(settings, backups=timers.BACKUP in enabled))
    return DONE


def _plan(settings: Settings) -> "Turn":
    from zkboot.loop import turn as reconcile

    return reconcile.plan(world(settings), settings)


def _without_secrets(name: str, value: object) -> object:
    """A setting's value without passwords. `aws.secret` is no secret itself, but the name of a parameter."""
    if isinstance(value, tuple):
        return [secrets.without(one) for one in value]
    return secrets.hidden("" if name in KEYS else name, value)


def _value(settings: Settings, key: str) -> object:
    if key.startswith(EXTRA + "."):
        return settings.zookeeper.extra[key.removeprefix(EXTRA + ".")]
    value: object = settings
    for name in key.split("."):
        value = getattr(value, name)
    return value
