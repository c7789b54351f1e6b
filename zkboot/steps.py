"""Every external effect of an action runs in a named step, so that a test can interrupt zkboot right before or after it."""

from collections.abc import Callable, Iterator
from contextlib import contextmanager


def _no_op_hook(when: str, name: str) -> None:
    """Do nothing. Only tests install another hook."""


hook: Callable[[str, str], None] = _no_op_hook


@contextmanager
def step(name: str) -> Iterator[None]:
    """Run one effect. `hook("before", name)` is called before it, and `hook("after", name)` after it if it succeeded."""
    hook("before", name)
    yield
    hook("after", name)
