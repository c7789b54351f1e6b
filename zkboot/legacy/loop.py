"""Former parts of a turn. The policy now decides what they decided."""

from argparse import ArgumentError, ArgumentParser
from collections import namedtuple

from zkboot.loop import pause
from zkboot.loop.memory import Notes
from zkboot.loop.observe import Seen
from zkboot.loop.turn import prepare
from zkboot.model import Action, Decision, Observation
from zkboot.policy import member, plan, rules
from zkboot.policy.cluster_view import ClusterView
from zkboot.settings.keys import Settings
from zkboot.world import World

LAST_WITHOUT_BACKUP = 18
Command = namedtuple("Command", "config overrides json quiet")


def understood(argv: list[str]) -> Command | None:
    parser = ArgumentParser(add_help=False, allow_abbrev=False, exit_on_error=False)
    parser.add_argument("--config")
    parser.add_argument("--set", action="append", default=[], type=lambda text: text.partition("=")[::2])
    try:
        given, rest = parser.parse_known_args([word for word in argv if word not in ("--json", "--quiet", "--debug")])
    except ArgumentError:
        return None
    return Command(given.config, dict(given.set), "--json" in argv, "--quiet" in argv) if rest == ["recover"] else None


def holding(world: World, cluster: str, notes: Notes, seen: Observation, action: Action) -> pause.Pause | None:
    return pause.current(world, cluster, notes) if rules.pause(ClusterView(seen), Decision(0, action, "")).pausable else None


def mended(world: World, settings: Settings, notes: Notes, seen: Observation) -> bool:
    return plan(seen).action is Action.MEND and not pause.current(world, settings.cluster, notes) and world.disk.mend()


def mark_over(world: World, found: Seen) -> Seen:
    if not plan(seen := found.observation).marks:
        return found
    world.disk.mark_over()
    return found._replace(observation=seen._replace(disk=seen.disk._replace(over=True)))


def register(world: World, settings: Settings, notes: Notes, found: Seen) -> Seen:
    return prepare(world, settings, notes, found, plan(found.observation))


def why_not_started(settings: Settings, notes: Notes, seen: Observation) -> str:
    return rules.crash_loop(ClusterView(seen), Decision(0, Action.START, "")).reason


def hook_to_keep(settings: Settings, view: ClusterView, decision: Decision) -> str:
    return rules.keep_hook(view, decision).hook


def launching(settings: Settings, seen: Observation) -> str:
    return settings.aws.launch_hook if (view := ClusterView(seen)).group and member.launching(view) else ""


class Leaving:
    """Instance metadata that says that this instance is terminating, for `zkboot leave`."""

    def __init__(self, world: World) -> None:
        self.me = world.metadata.me

    def terminating(self) -> bool:
        return True
