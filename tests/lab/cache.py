"""The folder in which the tools keep files for later checkouts. It belongs to the user and not to a checkout."""

import os
from pathlib import Path

CACHE_DIR = Path(os.environ.get("XDG_CACHE_HOME") or Path.home() / ".cache") / "zkboot"
