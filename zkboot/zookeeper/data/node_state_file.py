"""Reads and writes the file with the node state (`zkboot.loop.node_state`).

The node state only saves work and measures time, so no cycle fails because of this file. If the root disk is full or read-only,
the file is in `node.run_dir`, which is in memory: its timers must go on, because they count the time until a replacement.
"""

from collections.abc import Mapping
from contextlib import suppress
from typing import Any

from zkboot import files, versioned_json
from zkboot.settings.keys import Node

STATE_FILE = "state.json"
FALLBACK_STATE_FILE = "state-unsaved.json"


def read_node_state(node: Node) -> dict[str, Any]:
    """Return the node state; {} if the file is missing or damaged. All timers then start again from now."""
    try:
        text = files.read_text(f"{node.run_dir}/{FALLBACK_STATE_FILE}") or files.read_text(f"{node.state_dir}/{STATE_FILE}")
    except (OSError, ValueError):
        return {}
    return versioned_json.parse_or_empty(text)


def write_node_state(node: Node, state: Mapping[str, object]) -> None:
    """Write the node state to `node.state_dir`, or else to `node.run_dir`. Raises OSError if neither folder can be written."""
    text = versioned_json.dump(state, multiline=True)
    with suppress(OSError):
        files.make_folder(node.state_dir)
        files.write_atomically(f"{node.state_dir}/{STATE_FILE}", text)
        files.remove_if_exists(f"{node.run_dir}/{FALLBACK_STATE_FILE}")
        return
    files.make_folder(node.run_dir)
    files.write_atomically(f"{node.run_dir}/{FALLBACK_STATE_FILE}", text)
