"""What a released version made public still works."""

import subprocess
import sys
from importlib import import_module

import pytest

from tests.unit.released.public import RELEASED, lost, public


def test_nothing_public_was_lost():
    assert list(lost(RELEASED, public() | {"names": RELEASED["names"]})) == []


def test_each_released_module_still_has_its_names():
    names = [(module, name) for module, its in RELEASED["names"].items() for name in ("__name__", *its)]
    assert [f"{module}.{name}" for module, name in names if not hasattr(import_module(module), name)] == []


def test_zkboot_itself_uses_no_former_name():
    program = """
import importlib, pkgutil, sys, zkboot
for module in pkgutil.walk_packages(zkboot.__path__, "zkboot."):
    if not module.name.startswith("zkboot.legacy"):
        importlib.import_module(module.name)
        assert "zkboot.legacy.names" not in sys.modules, module.name
"""
    subprocess.run([sys.executable, "-c", program], check=True)


def test_an_old_path_gives_the_very_thing_of_today():
    from zkboot.reconcile import Turn as Old

    from zkboot.loop.turn import Turn

    assert Old is Turn


def test_a_name_that_never_was_is_an_ordinary_import_error():
    with pytest.raises(ImportError):
        import_module("zkboot.nothing_of_this_name")
    with pytest.raises(ImportError):
        exec("from zkboot.reconcile import nothing_of_this_name", {})
