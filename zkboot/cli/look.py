"""The read-only commands that show the ensemble, its logs and the settings."""

import json
import signal
import sys
from argparse import ArgumentTypeError, Namespace
from functools import partial
from operator import attrgetter

from zkboot import __version__
from zkboot.cli import watch
from zkboot.cli.command import FROM_ANYWHERE, REGION, Document, Group, OnMember, command, duration, one_of, option
from zkboot.cli.hints import place_of
from zkboot.cli.shared import bucket_of, error_line, print_as, runs_longer, settings_of, speaker, world
from zkboot.errors import EXIT_DONE, UnknownFact, UsageError
from zkboot.settings import redaction
from zkboot.settings.keys import EXTRA_PROPERTIES_KEY, KEYS
from zkboot.settings.loading import load_settings_with_origins
from zkboot.text import escape_unprintable, format_table


def _interval(text: str) -> float:
    """Return the seconds between two updates of --watch.

    The minimum is a second, because each update calls AWS, which throttles.
    """
    try:
        seconds = float(text)
    except ValueError:
        seconds = 0.0
    if not 1 <= seconds <= 86_400:
        raise ArgumentTypeError(f"{text}: write a number of seconds from 1 to 86400, such as 5")
    return seconds


@command(
    Group.LOOK,
    "zkboot status --cluster orders --wait",
    one_of(
        option("--watch SECONDS", "show it again every 5 seconds, or every SECONDS", nargs="?", type=_interval, const=5.0),
        option("--check", "exit with 0 only if the whole ensemble is healthy"),
        option("--wait", "with --cluster: follow an apply or a refresh until all is done; fail early if it cannot succeed"),
    ),
    option("--timeout TIME", "with --wait: from 1m to 1d; default: 2h", type=duration, default=7200.0),
    option("--live", "with --cluster: ask a member, instead of reading the metrics of the last minutes"),
    on_member=OnMember(Document.LOOK, "--check", when=lambda options: options.live or options.instance is not None),
)
def status(options: Namespace) -> int:
    """Show the ensemble and its members.

    For each member it shows the zone, the version, the lag behind the leader in transactions, and the clients. The exit code is 0
    for healthy, 3 for waiting or unknown, and 4 for halted. With --check or --cluster this is the verdict on the ensemble.
    Otherwise it is that on this node, which can be healthy while another voter is down.
    """
    if options.cluster is not None:
        return _status_from_outside(options)
    if options.wait:
        raise UsageError("--wait runs on your own machine, because a refresh ends this instance", "add --cluster NAME there")

    from zkboot.cli import output, status

    settings = settings_of(options)
    here = world(settings)
    store = bucket_of(settings)
    show = output.status_json if options.json else output.status
    if options.watch is not None:
        watch.repeat(lambda: show(status.gather(here, settings, store)), options.watch, options.json)
    told = status.gather(here, settings, store)
    print(show(told))
    return told.verdict if options.check else told.turn.exit_code


def _status_from_outside(options: Namespace) -> int:
    from zkboot.cli import overview
    from zkboot.remote import facts, verdict, waiting

    runs_longer()
    look = partial(facts.gather, settings_of(options))
    show = partial(overview.status_json if options.json else overview.status, place=place_of(options))
    if options.watch is not None:
        watch.repeat(lambda: show(look()), options.watch, options.json)
    found = waiting.wait(look, speaker(options), options.timeout) if options.wait else look()
    print(show(found))
    return EXIT_DONE if options.wait else verdict.health(found).exit_code


@command(Group.LOOK, "zkboot clusters --region eu-west-1", REGION)
def clusters(options: Namespace) -> int:
    """List all clusters of a region, with their health.

    Run it on your own machine. Metrics that are older than three minutes count as unknown.
    """
    from zkboot.cli import overview
    from zkboot.remote import clusters, discovery

    found, unknown = clusters.of_region(discovery.access(options.region))
    print_as(options, found, overview.clusters, overview.clusters_json)
    for why in unknown:
        print(error_line(UnknownFact(f"some versions are unknown: {why}"), options.json), file=sys.stderr)
    return EXIT_DONE


@command(
    Group.LOOK,
    "zkboot plan",
    option("--why", "show why each earlier row of the policy does not apply"),
    on_member=OnMember(Document.LOOK, "--why"),
)
def plan(options: Namespace) -> int:
    """Show what the next turn would do, and why.

    It changes nothing. The exit code is this node's verdict: 0 healthy, 3 waiting or unknown, 4 halted.
    """
    from zkboot.cli import output
    from zkboot.loop.cycle import plan_cycle as next_turn

    settings = settings_of(options)
    turn = next_turn(world(settings), settings)
    print_as(options, turn, output.plan, output.plan_json)
    if options.why:
        print_as(options, turn, output.why, output.why_json)
    return turn.exit_code


@command(
    Group.LOOK,
    "zkboot logs --cluster orders --region eu-west-1 --since 2h --follow",
    option("--since WHEN", "a time, such as 2026-11-22T07:16:02Z or '2h ago'; default: 1h ago", default="1h"),
    option("--until WHEN", "written like --since; default: now"),
    option("--all", "also show the routine messages of the servers and of cloud-init"),
    option("--unit UNIT", "show one unit: zkboot-recover, zookeeper, kernel, metrics, ...; cloud-init-main shows each boot"),
    option("--instance ID", "show only this instance; the beginning of its id is enough"),
    option("--follow", "go on with new messages, which may come up to 5 minutes late, until Ctrl-C"),
    *FROM_ANYWHERE,
    option("--log-group NAME", "the log group; default: that of the settings, else /zkboot/CLUSTER"),
)
def logs(options: Namespace) -> int:
    """Read the log messages of all instances in the order of time.

    It shows zkboot's decisions and every problem, also of terminated instances. It reads CloudWatch Logs and needs no SSH. Run it
    on a node, or anywhere with --cluster, --region and the permission logs:FilterLogEvents.
    """
    from zkboot.cli import log_search

    runs_longer()
    signal.signal(signal.SIGINT, signal.SIG_DFL)  # Ctrl-C is the usual way to end --follow: no message
    asked = log_search.of_options(options)
    found = False
    for line in log_search.lines(asked, options.json):
        found = True
        print(line, flush=options.follow)
    if not found:
        problem = f"no message in the log group {asked.group} matches, with --since {escape_unprintable(options.since)}"
        advice = "go further back, as with --since 7d; check --unit and --instance; or add --all for routine messages"
        print(f"zkboot: {problem}: {advice}", file=sys.stderr)
    return EXIT_DONE


@command(Group.LOOK, "zkboot config --set zookeeper.tick_time=1000", on_member=OnMember(Document.LOOK))
def config(options: Namespace) -> int:
    """Show every setting and where it comes from.

    It also checks all settings, and names each problem with its file, line and key.
    """
    loaded = load_settings_with_origins(options.config, options.set)
    values = {key: attrgetter(key)(loaded.settings) for key in KEYS if key != EXTRA_PROPERTIES_KEY}
    values |= {f"{EXTRA_PROPERTIES_KEY}.{name}": value for name, value in loaded.settings.zookeeper.extra.items()}
    rows = [(key, _without_secrets(key, value), loaded.describe_origin(key)) for key, value in values.items()]
    if options.json:
        print(*(json.dumps({"key": key, "value": value, "origin": origin}) for key, value, origin in rows), sep="\n")
    else:
        print(*format_table((key, json.dumps(value), origin) for key, value, origin in rows), sep="\n")
    return EXIT_DONE


def _without_secrets(name: str, value: object) -> object:
    """Return a setting's value without passwords. `aws.secret` is no secret itself, but the name of a parameter."""
    if isinstance(value, tuple):
        return [redaction.redact_text(one) for one in value]
    return redaction.redact_value("" if name in KEYS else name, value)


@command(Group.LOOK, "zkboot version")
def version(options: Namespace) -> int:
    """Show the version."""
    print(json.dumps({"version": __version__}) if options.json else f"zkboot {__version__}")
    return EXIT_DONE
