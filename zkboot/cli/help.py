"""The commands and the exit codes."""

from zkboot.cli.parser import COMMANDS, EXIT_CODES

__all__ = ["COMMANDS", "EXIT_CODES"]
