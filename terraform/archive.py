#!/usr/bin/env python3
"""Writes the module as one archive that needs nothing beside it, for a private registry or a module's `source`.

`make release` runs it, with the archive's path. With a folder as its second argument, it packs that folder instead.
The same sources give the same bytes.
"""

import gzip
import io
import subprocess
import sys
import tarfile
from pathlib import Path

HERE = Path(__file__).resolve().parent
BESIDE = ("cloudinit/user-data.yaml.tftpl", "LICENSE", "NOTICE")


def files() -> dict[str, bytes]:
    """Return the archive's files by name. Only what git knows is taken, so no state and no variables of an operator."""
    known = ["git", "ls-files", "--", ".", ":!*tests/*", ":!examples", ":!*.py"]
    names = subprocess.run(known, cwd=HERE, check=True, stdout=subprocess.PIPE, text=True).stdout.splitlines()
    module = {
        name: (HERE / name).read_bytes().replace(b"${path.module}/../cloudinit/", b"${path.module}/cloudinit/") for name in names
    }
    return module | {name: (HERE.parent / name).read_bytes() for name in BESIDE}


def files_below(folder: Path) -> dict[str, bytes]:
    return {str(path.relative_to(folder.parent)): path.read_bytes() for path in folder.rglob("*") if path.is_file()}


def write(path: Path, contents: dict[str, bytes]) -> None:
    with gzip.GzipFile(path, "wb", mtime=0) as packed, tarfile.open(fileobj=packed, mode="w") as archive:
        for name, content in sorted(contents.items()):
            entry = tarfile.TarInfo(name)
            entry.size = len(content)
            archive.addfile(entry, io.BytesIO(content))


if __name__ == "__main__":
    write(Path(sys.argv[1]), files_below(Path(sys.argv[2])) if sys.argv[2:] else files())
