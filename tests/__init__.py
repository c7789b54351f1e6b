"""The tests run zkboot as production does, without its former names. `tests/unit/released` switches them on for its checks."""

import os

os.environ.setdefault("ZKBOOT_FORMER_NAMES", "0")
