"""zkboot: ZooKeeper ensembles on EC2 that create and repair themselves.

This package is no library. Its interface is the command line, its JSON, the settings, Terraform and the stored formats
(docs/compatibility.md). The import paths and names of 0.7.0 keep working (`legacy.names`). No newer name is public.
"""

import sys
from collections.abc import Callable, Sequence
from importlib.machinery import ModuleSpec, PathFinder, SourceFileLoader
from types import ModuleType

__version__ = "0.10.0"


def old_names(module: str) -> Callable[[str], object]:
    """The `__getattr__` of a module: it finds the former names. zkboot's own imports never load their table."""

    def find(name: str) -> object:
        # Python asks a package for a submodule before it imports the submodule.
        if name.startswith("_") or PathFinder.find_spec(name, getattr(sys.modules[module], "__path__", [])):
            raise AttributeError(f"module {module!r} has no attribute {name!r}")
        from zkboot.legacy import names

        return names.find(module, name)

    return find


class _Importer(SourceFileLoader):
    """Gives each module of zkboot its former names, and finds the modules that have moved."""

    @classmethod
    def find_spec(cls, name: str, path: Sequence[str] | None = None, target: object = None) -> ModuleSpec | None:
        if not name.startswith("zkboot."):
            return None
        spec = PathFinder.find_spec(name, path)
        if spec is None or spec.origin is None:  # without an origin: a folder in which only __pycache__ is left
            from zkboot.legacy import names

            return names.find_spec(name)
        if isinstance(spec.loader, SourceFileLoader):
            spec.loader = cls(name, spec.origin)
        return spec

    def exec_module(self, module: ModuleType) -> None:
        super().exec_module(module)
        vars(module).setdefault("__getattr__", old_names(module.__name__))


sys.meta_path.insert(0, _Importer)
