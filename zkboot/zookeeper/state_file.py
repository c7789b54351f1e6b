"""The file with the loop's notes (`zkboot.loop.memory`). They only save work and measure time, so no turn fails for them.

If the root disk is full or read-only, they are in `node.run_dir`, which is in memory. They count the time until a replacement.
"""

import json
from collections.abc import Mapping
from contextlib import suppress
from typing import Any

from zkboot import files
from zkboot.settings.keys import Node

NAME, SPARE = "state.json", "state-unsaved.json"


def read(node: Node) -> dict[str, Any]:
    """The notes; {} if there are none, or if they are damaged. Then each time is measured again from now."""
    try:
        found = json.loads(files.read_text(f"{node.run_dir}/{SPARE}") or files.read_text(f"{node.state_dir}/{NAME}") or "{}")
    except (OSError, ValueError):
        return {}
    return found if isinstance(found, dict) and found.get("schema", 1) == 1 else {}


def write(node: Node, state: Mapping[str, object]) -> None:
    """Raises OSError if neither folder takes the notes."""
    text = json.dumps(state, sort_keys=True, indent=1) + "\n"
    with suppress(OSError):
        files.make_folder(node.state_dir)
        files.write(f"{node.state_dir}/{NAME}", text)
        files.remove(f"{node.run_dir}/{SPARE}")
        return
    files.make_folder(node.run_dir)
    files.write(f"{node.run_dir}/{SPARE}", text)
