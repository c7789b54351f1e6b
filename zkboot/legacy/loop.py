"""Former parts of a turn. The policy now decides what they decided."""

from argparse import ArgumentError, ArgumentParser
from collections import namedtuple

from zkboot.loop import pause
from zkboot.loop.cycle import write_state_before_action
from zkboot.loop.fact_gathering import ObservedState
from zkboot.loop.node_state import NodeState
from zkboot.model import Action, Decision, Observation
from zkboot.policy import common_rules, member, plan_cycle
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


def holding(world: World, cluster: str, notes: NodeState, seen: Observation, action: Action) -> pause.Pause | None:
    return (
        pause.read_pause_or_cached(world, cluster, notes)
        if common_rules.wait_if_paused(ClusterView(seen), Decision(0, action, "")).pausable
        else None
    )


def mended(world: World, settings: Settings, notes: NodeState, seen: Observation) -> bool:
    return (
        plan_cycle(seen).action is Action.REPAIR_LOG
        and not pause.read_pause_or_cached(world, settings.cluster, notes)
        and world.disk.repair_torn_logs()
    )


def mark_over(world: World, found: ObservedState) -> ObservedState:
    if not plan_cycle(seen := found.observation).marks_disk_replaced:
        return found
    world.disk.mark_generation_replaced()
    return found._replace(observation=seen._replace(disk=seen.disk._replace(over=True)))


def register(world: World, settings: Settings, notes: NodeState, found: ObservedState) -> ObservedState:
    return write_state_before_action(world, settings, notes, found, plan_cycle(found.observation))


def why_not_started(settings: Settings, notes: NodeState, seen: Observation) -> str:
    return common_rules.back_off_in_crash_loop(ClusterView(seen), Decision(0, Action.START, "")).reason


def hook_to_keep(settings: Settings, view: ClusterView, decision: Decision) -> str:
    return common_rules.extend_lifecycle_hook(view, decision).hook_to_extend


def launching(settings: Settings, seen: Observation) -> str:
    return settings.aws.launch_hook if (view := ClusterView(seen)).group and member.is_waiting_in_launch_hook(view) else ""


class Leaving:
    """Instance metadata that says that this instance is terminating, for `zkboot leave`."""

    def __init__(self, world: World) -> None:
        self.get_instance_identity = world.metadata.get_instance_identity

    def is_terminating(self) -> bool:
        return True
