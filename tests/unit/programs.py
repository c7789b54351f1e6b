"""Stand-ins for the programs that zkboot calls."""

from pathlib import Path


def write_shell_script(path: Path, text: str) -> None:
    path.write_text(f"#!/bin/sh\n{text}\n")
    path.chmod(0o755)
