"""Reads the names of the alarms from the Terraform module."""

import re
from pathlib import Path


def read_alarm_names() -> set[str]:
    """The names of the stack's alarms, without the cluster's name."""
    stack = (Path(__file__).parents[2] / "terraform/alarms.tf").read_text(encoding="utf-8")
    return {
        *re.findall(r"^      ([a-z-]+) = \{$", stack, re.MULTILINE),
        *re.findall(r'"\$\{local\.name\}-([a-z]+-[a-z]+)"', stack),
    }
