"""Gives a program that imports zkboot the modules, names, members and arguments of all former releases.

This changes zkboot's modules and classes in that program. zkboot's own processes never import this module.
"""

import sys
from collections.abc import Callable, Sequence
from importlib import import_module
from importlib.machinery import ModuleSpec, PathFinder
from types import ModuleType

from zkboot.legacy import in_place, members, names, releases
from zkboot.legacy.arguments import with_former_keywords


def install_former_names() -> None:
    sys.meta_path.insert(0, FormerModuleFinder)
    for module_name, kept_names in releases.read_kept_names().items():
        _extend_module(import_module(module_name), sorted(kept_names))
    in_place.add_former_variants()
    members.add_former_members()


class FormerModuleFinder:
    """The import hook, which finds the modules that no longer have a file."""

    @staticmethod
    def find_spec(name: str, path: Sequence[str] | None = None, target: object = None) -> ModuleSpec | None:
        if not name.startswith("zkboot."):
            return None
        spec = PathFinder.find_spec(name, path)
        # A spec without an origin is a folder in which only __pycache__ is left.
        return names.find_spec(name) if spec is None or spec.origin is None else None


def old_names(module: str) -> Callable[[str], object]:
    """Return a `__getattr__` for a module, which finds the module's former names."""
    return lambda name: with_former_keywords(names.find(module, name))


def _extend_module(module: ModuleType, kept_names: list[str]) -> None:
    """Let a module answer to its kept names, also in `import *`.

    A former name does not become a global of the module, where it could hide a built-in name from the module's own code.
    """
    namespace = vars(module)
    exported = namespace.get("__all__", [name for name in namespace if not name.startswith("_")])
    # A module may load some of its present names on first use.
    namespace.update({name: getattr(module, name) for name in exported})
    namespace.update(__getattr__=old_names(module.__name__), __all__=sorted({*exported, *kept_names}))
    for name in kept_names:
        target = with_former_keywords(getattr(module, name, None))
        if name in namespace:
            namespace[name] = target
