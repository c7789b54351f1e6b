"""The module as Git for Windows writes it where no .gitattributes applies, such as in a copy inside a company's repository."""

import shutil
from pathlib import Path

from tests.lab.terraform import MODULE_FOLDERS, Stack


def convert_to_crlf(root: Path) -> None:
    """Give each file of the module in `root` the line endings of Windows."""
    for path in (path for name in MODULE_FOLDERS for path in (root / name).rglob("*")):
        if path.suffix in (".tf", ".tftpl", ".json", ".sh") and ".terraform" not in path.parts:
            path.write_bytes(path.read_bytes().replace(b"\n", b"\r\n"))


def copy_with_crlf(stack: Stack, root: Path) -> Stack:
    """Return a copy of the initialised module in `root`, with the line endings of Windows."""
    for name in MODULE_FOLDERS:
        shutil.copytree(stack.folder.parent / name, root / name, symlinks=True, ignore=shutil.ignore_patterns("providers"))
    (root / "terraform/.terraform/providers").symlink_to(stack.folder / ".terraform/providers")
    convert_to_crlf(root)
    return stack._replace(folder=root / "terraform")
