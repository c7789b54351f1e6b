"""Replace names of zkboot in tests.

A name must be replaced in each module that uses it, because a replacement elsewhere would have no effect.
"""

from functools import cached_property
from importlib import import_module
from pkgutil import iter_modules
from types import ModuleType
from typing import Any


def patches_in_package(package: ModuleType, name: str, new: Any) -> list[tuple[object, str, Any]]:
    """Return the patches that replace a name in each module of a package that has it, whether it defines or imports the name."""
    modules = [package, *(import_module(f"{package.__name__}.{module.name}") for module in iter_modules(package.__path__))]
    holders = [module for module in modules if name in vars(module)]
    assert len({id(vars(module)[name]) for module in holders}) == 1, f"{package.__name__} has not one {name}, but {holders}"
    return [(module, name, new) for module in holders]


class LockFreeCachedProperty(cached_property[Any]):
    """A `cached_property` as in Python 3.12 and later: without a lock, which takes more time than most facts."""

    def __get__(self, instance: Any, owner: Any = None) -> Any:
        if instance is None:
            return self
        value = instance.__dict__[self.attrname] = self.func(instance)
        return value


def make_properties_lock_free(cls: type) -> None:
    """Replace the cached properties of a class for good, if a test uses very many of its instances."""
    for part in cls.__mro__:
        for name, fact in list(vars(part).items()):
            if isinstance(fact, cached_property):
                replacement = LockFreeCachedProperty(fact.func)
                replacement.__set_name__(part, name)
                setattr(part, name, replacement)
