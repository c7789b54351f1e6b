"""Tells whether a disk is blank, so that it may be formatted.

    python -m zkboot.host.blank DISK     prints `blank` or `data`; zkboot-volume runs it

A new volume reads as zeros, but an encrypted one need not: EC2 decrypts blocks that were never written, into random bytes.
"""

import subprocess
import sys
from collections.abc import Iterable

START = 1 << 20  # this much is read from the disk's start, where a blank disk has only zeros or random bytes
SECTOR = 512
# A random sector has 221 different byte values on average. A file system's structures are mostly zeros.
RANDOM = 180
# wipefs finds these signatures in random bytes on about one of 3,000 disks. A real file system or partition table of these types
# also has sectors that are not random.
BY_CHANCE = {"atari", "hfsplus"}


def is_blank(start: bytes, signatures: Iterable[str]) -> bool:
    """Whether a disk that begins with `first_bytes` is blank. `signatures` are the types that wipefs found anywhere on it."""
    sectors = (start[place : place + SECTOR] for place in range(0, len(start), SECTOR))
    return set(signatures) <= BY_CHANCE and all(not any(sector) or len(set(sector)) >= RANDOM for sector in sectors)


def main(disk: str) -> None:
    with open(disk, "rb") as file:
        start = file.read(START)
    found = subprocess.run(["wipefs", "--noheadings", "--output", "TYPE", disk], check=True, stdout=subprocess.PIPE, text=True)
    print("blank" if is_blank(start, found.stdout.split()) else "data")


if __name__ == "__main__":
    main(sys.argv[1])
