"""The last line of a boot, printed by `zkboot timers`: the role in which this node serves, or where to look for the reason."""

from contextlib import suppress

from zkboot import files
from zkboot.errors import SettingsError, UnknownFact, ZkbootError
from zkboot.host.log_hints import format_troubleshooting_hint
from zkboot.model import Mode
from zkboot.settings.keys import Settings
from zkboot.tls import stage_selection
from zkboot.zookeeper.config import dynamic_config, tls_files
from zkboot.zookeeper.server import NodeServer


def explain_missing_tls(settings: Settings) -> str:
    """Return why this node serves without TLS although the settings do not ask for plain text, or "" if it does not."""
    with suppress(ZkbootError, OSError):
        installed = tls_files.read_state(settings.node.conf_dir)
        stage = (installed.level or 0) if installed else 0
        reason = stage_selection.explain_why_tls_is_off(settings.zookeeper, [stage])
        if reason and describe_serving_role(settings):
            return reason
    return ""


def summarize_boot(settings: Settings, *, backups: bool) -> str:
    """Return one sentence on how the boot ended, from this node's server and configuration alone.

    `backups` says whether the backup timer is enabled.
    """
    recovery = f"recovery every {format_period(settings.timing.recover_interval)}"
    try:
        role = describe_serving_role(settings)
    except SettingsError:
        role = ""
    except UnknownFact as error:
        return f"it is unknown whether this node serves ({error}); {recovery} continues: {format_troubleshooting_hint(settings)}"
    next_steps = f"{recovery}; {describe_next_backup(settings)}" if backups else recovery
    return f"{role}; {next_steps}" if role else f"not serving; {recovery} continues: {format_troubleshooting_hint(settings)}"


def describe_serving_role(settings: Settings) -> str:
    """Return the role in which this node serves as a member, or "" if it does not serve. Raises UnknownFact, SettingsError."""
    mode = NodeServer(settings).inspect_process().mode
    with files.os_errors_as_unknown_fact():
        server_id = dynamic_config.read_myid(settings.node.data_dir)
        members = dynamic_config.read_committed(settings.node.conf_dir)
    own_server = members.find_server(server_id) if members and server_id is not None else None
    if mode is Mode.NONE or own_server is None or members is None:
        return ""
    voters = ", ".join(str(voter.id) for voter in members.voters)
    return f"serving as {mode}, server {own_server.id}; the voters are {voters}"


def describe_next_backup(settings: Settings) -> str:
    """Return when the next backup is made at the latest, on any node. The backup schedule in `zkboot.upkeep` chooses the node."""
    interval = settings.backup.interval
    if not interval:
        return "no backups, because backup.interval is 0"
    hours = interval / 3600
    return f"next backup within {hours:g} h" if hours == int(hours) else f"next backup within {interval / 60:.0f} min"


def format_period(seconds: float) -> str:
    return "minute" if seconds == 60 else f"{seconds:g} s"
