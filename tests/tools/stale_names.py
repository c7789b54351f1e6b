"""Finds the exceptions, modules and functions that zkboot's docstrings and comments name, but that do not exist: `make lint`."""

import ast
import builtins
import io
import re
import sys
import tokenize
from collections.abc import Iterator
from pathlib import Path

PACKAGE = Path(__file__).parents[2] / "zkboot"
RAISES_CLAUSE = re.compile(r"\b[Rr]aises?\b.*?(?:\.\s|$)", re.DOTALL)
# In such a clause, an exception follows the verb, a comma, "and" or "or".
EXCEPTION = re.compile(r"(?:[Rr]aises?|[,;]|\band|\bor)\s+`?([A-Z][a-z]\w*)")
DOTTED_NAME = re.compile(r"`(\w+(?:\.\w+)+)`")
PROPER_NOUNS = {"Auto", "Java", "ZooKeeper"}


def read_prose_and_words(source: str) -> tuple[list[tuple[int, str]], set[str], set[str]]:
    """Return a file's docstrings and comments with their lines, the names in its code, and the words in its other strings."""
    docstrings = {
        node.lineno for node in ast.walk(ast.parse(source)) if isinstance(node, ast.Expr) and isinstance(node.value, ast.Constant)
    }
    prose, names, words = [], set(), set()
    for token in tokenize.generate_tokens(io.StringIO(source).readline):
        if token.type == tokenize.COMMENT or (token.type == tokenize.STRING and token.start[0] in docstrings):
            prose.append((token.start[0], token.string))
        elif token.type == tokenize.NAME:
            names.add(token.string)
        else:
            words.update(re.findall(r"\w+\.[\w.]*\w", token.string))
    return prose, names, words


def find_stale_names(package: Path) -> Iterator[str]:
    paths = sorted(package.rglob("*.py"))
    files = {path: read_prose_and_words(path.read_text(encoding="utf-8")) for path in paths}
    modules = {name for path in paths for name in (path.stem, path.parent.name)}
    known = modules.union(dir(builtins), PROPER_NOUNS, *(names for _, names, _ in files.values()))
    # File names and ZooKeeper's properties look like dotted names.
    quoted = set().union(*(words for _, _, words in files.values()))
    for path, (prose, _, _) in files.items():
        for line, text in prose:
            named = [name for clause in RAISES_CLAUSE.findall(text) for name in EXCEPTION.findall(clause)]
            named += [name for name in DOTTED_NAME.findall(text) if name.partition(".")[0] in modules and name not in quoted]
            for name in named:
                if not known.issuperset(re.sub(r"\.(py|jute)$", "", name).split(".")):
                    yield f"{path.relative_to(package.parent)}:{line}: {name} does not exist; write its present name"


if __name__ == "__main__":
    sys.exit("\n".join(find_stale_names(PACKAGE)) or 0)
