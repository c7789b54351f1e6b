"""Two built images, file by file: .venv/bin/python -m tests.image.compare ONE OTHER

Type, mode, owner, size and content of each file count; times do not. Exit codes: 0 the same, 1 not, 2 usage.
"""

import hashlib
import os
import re
import stat
import sys
from collections.abc import Iterator
from pathlib import Path
from typing import NamedTuple

# Files that may differ, each as a pattern of the path, with the reason.
EXCLUDED = {
    r"usr/share/zkboot/image": "it has the time of the build",
    r"opt/zookeeper-[^/]+/zookeeper\.jsa": "the JVM's own memory: random addresses, classes as threads loaded them",
    r"etc/ssl/certs/java/cacerts": "keytool's store holds the moment at which each certificate was added",
}


class FileProperties(NamedTuple):
    """The properties of a file that must be the same. `content` is a hash, a link's target, or empty."""

    mode: int
    owner: int
    group: int
    size: int
    content: str


def image_differences(first_image: Path, second_image: Path) -> list[str]:
    """Return a line for each file that differs between the images and is not excluded."""
    first, second = dict(scan_files(first_image)), dict(scan_files(second_image))
    return [
        f"{path}: {first.get(path, 'absent')} / {second.get(path, 'absent')}"
        for path in sorted(first.keys() | second.keys())
        if first.get(path) != second.get(path) and not any(re.fullmatch(pattern, path) for pattern in EXCLUDED)
    ]


def scan_files(root: Path) -> Iterator[tuple[str, FileProperties]]:
    for folder, folders, names in os.walk(root):
        for name in (*folders, *names):
            path = Path(folder, name)
            status = path.lstat()
            size, content = 0, ""
            if stat.S_ISREG(status.st_mode):
                size, content = status.st_size, hashlib.sha256(path.read_bytes()).hexdigest()
            elif stat.S_ISLNK(status.st_mode):
                content = os.readlink(path)
            yield str(path.relative_to(root)), FileProperties(status.st_mode, status.st_uid, status.st_gid, size, content)


def main(arguments: list[str]) -> int:
    if len(arguments) != 2:
        print(__doc__, file=sys.stderr)
        return 2
    lines = image_differences(*map(Path, arguments))
    print("\n".join(lines) or "the same but for what is excluded:")
    for pattern, reason in EXCLUDED.items():
        print(f"  not compared: {pattern} ({reason})")
    return 1 if lines else 0


if __name__ == "__main__":
    sys.exit(main(sys.argv[1:]))
