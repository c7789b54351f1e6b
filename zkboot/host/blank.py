"""Tells whether a disk is blank, so that it may be formatted.

    python -m zkboot.host.blank DISK     prints `blank` or `data`; zkboot-volume runs it

A new volume reads as zeros, but an encrypted one need not: EC2 decrypts blocks that were never written, into random bytes.
"""

import subprocess
import sys
from collections.abc import Iterable

SAMPLE_BYTES = 1 << 20  # this much is read from the disk's start, where a blank disk has only zeros or random bytes
SECTOR_BYTES = 512
# A random sector has 221 different byte values on average. A file system's structures are mostly zeros.
MIN_DISTINCT_BYTES_IN_RANDOM_SECTOR = 180
# wipefs finds these signatures in random bytes on about one of 3,000 disks. A real file system or partition table of these types
# also has sectors that are not random.
FALSE_POSITIVE_SIGNATURES = {"atari", "hfsplus"}


def is_disk_blank(first_bytes: bytes, signatures: Iterable[str]) -> bool:
    """Whether a disk that begins with `first_bytes` is blank. `signatures` are the types that wipefs found anywhere on it."""
    sectors = (first_bytes[offset : offset + SECTOR_BYTES] for offset in range(0, len(first_bytes), SECTOR_BYTES))
    return set(signatures) <= FALSE_POSITIVE_SIGNATURES and all(
        not any(sector) or len(set(sector)) >= MIN_DISTINCT_BYTES_IN_RANDOM_SECTOR for sector in sectors
    )


def main(disk: str) -> None:
    with open(disk, "rb") as file:
        first_bytes = file.read(SAMPLE_BYTES)
    wipefs = subprocess.run(["wipefs", "--noheadings", "--output", "TYPE", disk], check=True, stdout=subprocess.PIPE, text=True)
    print("blank" if is_disk_blank(first_bytes, wipefs.stdout.split()) else "data")


if __name__ == "__main__":
    main(sys.argv[1])
