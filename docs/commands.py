"""The text of commands.md and of each page in commands/, from the definitions of the commands in zkboot/cli/."""

import re
import textwrap
from argparse import Action

from zkboot.cli.command import Command, HelpGroup
from zkboot.cli.parser import COMMANDS, EXIT_CODES_HELP, Parser, _add_command_options

HEAD = """\
# Commands

<!-- Written from the definitions in zkboot/cli/: change them there, then run `make docs`. -->

This page lists every command of `zkboot`. Each command's page has its flags and examples, as `zkboot COMMAND --help` does.
[The glossary](glossary.md) explains the terms.

You can run commands in two places:

- **On an instance**, run them with `sudo`. The commands under "Run by systemd" run there by themselves.
- **[On your own machine](remote.md)**, add `--cluster NAME`, and `--region REGION` if you need it. This works for each command
  that has `--cluster` among its flags. `clusters`, `version` and `completion` need no `--cluster`.

These commands run only on your own machine: `authority`, `cleanup`, `client` except `client list`, and `restart` with
`--new-password` or `--wait`.

Every command takes `--help`, `--debug`, [`--json`](json.md), and [`--config FILE` and `--set KEY=VALUE`](settings.md)."""
ESCAPED_BAR = "\\|"
STATUS_EXIT_CODES = """\
`zkboot status --cluster NAME` also exits with 3 if [the cluster's health](remote.md) is `degraded`, `down` or `off`. So a
monitoring script must treat the exit code 3 as a problem."""


def page() -> str:
    lines = [HEAD]
    for group in HelpGroup:
        lines += ["", f"## {group.capitalize()}", "", "| command | what it does |", "|---|---|"]
        lines += [
            f"| [`{one.name}`](commands/{one.name}.md) | {one.summary} |" for one in COMMANDS.values() if one.group is group
        ]
    exit_codes = [line.removeprefix("  ") for line in EXIT_CODES_HELP.splitlines()[1:]]
    return "\n".join([*lines, "", "## Exit codes", "", "```text", *exit_codes, "```", "", STATUS_EXIT_CODES, ""])


def command_page(command: Command) -> str:
    """Return the command's `--help` as a page. argparse's own layout is not used: it differs between versions of Python."""
    paragraphs = [command.summary, *command.details.splitlines()]
    parts = [
        f"# zkboot {command.name}",
        "<!-- Written from the definition in zkboot/cli/: change it there, then run `make docs`. -->",
        *(textwrap.fill(as_markdown(text), 130, break_on_hyphens=False, break_long_words=False) for text in paragraphs),
        "## Examples",
        f"```sh\n{command.example}\n```",
        "## Arguments and flags",
        "\n".join(["| name | meaning |", "|---|---|", *map(argument_row, _add_command_options(Parser(), command)._actions[1:])]),
        "See also [the exit codes](../commands.md#exit-codes), and [where a command runs](../commands.md).",
    ]
    return "\n\n".join(parts) + "\n"


def argument_row(action: Action) -> str:
    value = f"[{action.metavar}]" if action.nargs == "?" else str(action.metavar or "")
    cells = f"`{' '.join([*action.option_strings, value]).strip()}`", as_markdown((action.help or "") % vars(action))
    return f"| {' | '.join(cell.replace('|', ESCAPED_BAR) for cell in cells)} |"


def as_markdown(text: str) -> str:
    """Set the flags of a help text as code, and turn the pages that it names into links."""
    text = re.sub(r"`[^`]*`|(?<![\w-])(--[a-z][a-z-]*)", lambda match: f"`{match[1]}`" if match[1] else match[0], text)
    return re.sub(r"docs/([a-z-]+\.md(?:#[a-z0-9-]+)?)", r"[\1](../\1)", text)
