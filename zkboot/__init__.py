"""zkboot: ZooKeeper ensembles on EC2 that create and repair themselves.

The command line begins in `__main__`, one cycle of a node in `loop.cycle`, and its decisions in `policy.table`.

This package is no library. Its interface is the command line, its JSON, the settings, Terraform and the stored formats
(docs/compatibility.md). Other programs also get the Python names of former releases, from `legacy`. zkboot itself does not.
"""

import os
import sys

__version__ = "0.12.0"


def _is_own_process() -> bool:
    """Whether Python runs one of zkboot's commands or modules. The tests and build scripts say so in the environment."""
    is_module = sys.argv[:1] == ["-m"]
    program = sys.orig_argv[-len(sys.argv)].partition(".")[0] if is_module else os.path.basename("".join(sys.argv[:1]))
    return program in ("zkboot", "zk-bootstrap", "zk-recovery") or os.environ.get("ZKBOOT_FORMER_NAMES") == "0"


if not _is_own_process():
    from zkboot.legacy.importer import install_former_names

    install_former_names()
