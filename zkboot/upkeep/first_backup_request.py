"""The seed of a generation makes the generation's first backup. With this request, its cycles hand that work to its backup unit.

The request is a file in the state folder that names the generation. The backup unit takes the request by renaming the file. So
each generation gets one attempt out of turn, and after a failure the backup timers continue in their usual order.
"""

import os
from contextlib import suppress

from zkboot import files
from zkboot.model import ClusterIdentity

OPEN_FILE = "first-backup.open"
TAKEN_FILE = "first-backup.taken"


def write_unless_taken(state_dir: str, identity: ClusterIdentity) -> bool:
    """Request the first backup of this generation, and return False if that request was taken already. Raises OSError."""
    request = f"{identity.cluster_id} {identity.generation}\n"
    if files.read_text(f"{state_dir}/{TAKEN_FILE}") == request:
        return False
    files.write_atomically(f"{state_dir}/{OPEN_FILE}", request)
    return True


def take(state_dir: str) -> bool:
    """Take the open request. Return False if there is none, or if it cannot be taken."""
    with suppress(OSError):
        os.rename(f"{state_dir}/{OPEN_FILE}", f"{state_dir}/{TAKEN_FILE}")
        return True
    return False
