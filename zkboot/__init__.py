"""zkboot: ZooKeeper ensembles on EC2 that create and repair themselves.

The command line begins in `__main__`, one cycle of a node in `loop.cycle`, and its decisions in `policy.table`.

This package is no library. Its interface is the command line, its JSON, the settings, Terraform and the stored formats
(docs/compatibility.md).
"""

__version__ = "0.22.0"
