"""Tells an operator where to find the logs of this node."""

from zkboot.settings.keys import Settings


def format_troubleshooting_hint(settings: Settings) -> str:
    """Return the advice on which log to read and which command to run."""
    if settings.node.service == "systemd":
        return "see journalctl -u zkboot-recover and journalctl -u zookeeper, and run zkboot plan --why"
    return f"see {settings.node.state_dir}/zookeeper.log, and run zkboot plan --why"
