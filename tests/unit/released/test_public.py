"""What a released version made public still works."""

import inspect
import subprocess
import sys
from importlib import import_module

import pytest

from tests.unit.released.public import RELEASED, lost, public


def test_nothing_public_was_lost():
    assert list(lost(RELEASED, public() | {"names": RELEASED["names"]})) == []


def test_each_released_name_still_takes_its_arguments():
    entries = [(module, entry) for module, its in RELEASED["names"].items() for entry in ("__name__", *its)]
    assert [f"{module}.{entry}: {error}" for module, entry in entries if (error := broken(module, entry))] == []


def broken(module, entry):
    """Why a call of then fails today. An entry is `NAME`, or `NAME(needed optional= * by_name)`."""
    name, called, listed = entry.rstrip(")").partition("(")
    in_order, _, by_name = (part.split() for part in listed.partition("*"))
    try:
        thing = getattr(import_module(module), name)
        if called:
            today = inspect.signature(thing)
            today.bind(**{word: None for word in in_order + by_name if not word.endswith("=")})
            today.bind(**{word.rstrip("="): None for word in in_order + by_name})
            placed = today.bind_partial(*(word.rstrip("=") for word in in_order)).arguments
            if moved := [word for word, meant in placed.items() if isinstance(meant, str) and meant != word]:
                return f"{moved} took the place of other arguments"
    except (AttributeError, TypeError) as error:
        return str(error)
    return ""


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
