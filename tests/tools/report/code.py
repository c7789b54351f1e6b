"""A digest of zkboot's code. A result counts only for the code that was played."""

import ast
import hashlib
from functools import cache
from pathlib import Path

PACKAGE = Path(__file__).parents[3] / "zkboot"


def digest(package: Path = PACKAGE) -> str:
    """Return a hash of everything that decides zkboot's behaviour: its statements and templates."""
    modules = [statements(file.read_text()) for file in sorted(package.rglob("*.py"))]
    templates = [file.read_text() for file in sorted(package.rglob("*.j2"))]
    return hashlib.sha256("".join(modules + templates).encode()).hexdigest()


@cache
def statements(source: str) -> str:
    """Return the source without comments and docstrings, because these may change while cases are played for hours."""
    tree = ast.parse(source)
    for node in ast.walk(tree):
        if isinstance(node, ast.Module | ast.ClassDef | ast.FunctionDef) and ast.get_docstring(node) is not None:
            del node.body[0]
    return ast.dump(tree)
