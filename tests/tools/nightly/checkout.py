"""What a result counts for: the checkout's files, the ZooKeeper that runs, and the manual's pages that the test or run reads."""

import ast
import hashlib
import os
import subprocess
from collections.abc import Iterable, Iterator
from functools import cache
from pathlib import Path

from tests.tools.report.code import statements

# A correction of a page must not cost a night, so it repeats only what names that page.
PAGE_SUFFIXES = (".md", ".svg")


class Checkout:
    """The checkout as it is now. `commit` ends with "+" if files have changed since."""

    def __init__(self, root: Path) -> None:
        def git(*arguments: str) -> str:
            return subprocess.run(["git", *arguments], cwd=root, capture_output=True, text=True, check=True).stdout

        self.root = root
        self.commit = git("rev-parse", "--short=8", "HEAD").strip() + "+" * bool(git("status", "--porcelain"))
        names = sorted(set(git("ls-files", "-z", "--cached", "--others", "--exclude-standard").split("\0")))
        files = {name: digest_of_file(name, root / name) for name in names if (root / name).is_file()}
        self._pages = {name: digest for name, digest in files.items() if name.endswith(PAGE_SUFFIXES)}
        self._all_but_pages = combine([*(files[name] for name in files if name not in self._pages), *digests_of_own_zookeeper()])
        self._codes: dict[str, str] = {}

    def code_of(self, name: str) -> str:
        """Return the digest of all that a test or a run depends on. `name` is the test's node id, or the run's name."""
        file = name.partition("::")[0]
        if file not in self._codes:
            tool = self.root / "tests/tools" / file.replace("-", "_")
            modules = with_imported_modules(self.root, [self.root / file] if "::" in name else tool.glob("*.py"))
            sources = "".join(statements(module.read_text(encoding="utf-8")) for module in modules)
            pages = (digest for page, digest in self._pages.items() if os.path.basename(page) in sources)
            self._codes[file] = combine([self._all_but_pages, *pages])
        return self._codes[file]


def digest_of_file(name: str, file: Path) -> str:
    return hashlib.sha256(name.encode() + file.read_bytes()).hexdigest()


def combine(digests: Iterable[str]) -> str:
    return hashlib.sha256("".join(digests).encode()).hexdigest()


def digests_of_own_zookeeper() -> list[str]:
    """Return the digests of the jars in ZOOKEEPER_HOME. Without that variable, a file of the checkout pins the jars."""
    home = os.environ.get("ZOOKEEPER_HOME")
    return [digest_of_file(jar.name, jar) for jar in sorted(Path(home).glob("lib/*.jar"))] if home else []


def with_imported_modules(root: Path, modules: Iterable[Path]) -> set[Path]:
    """Return these modules, and all modules in tests/ that they import, also indirectly."""
    found, waiting = set[Path](), list(modules)
    while waiting:
        if (module := waiting.pop()) not in found and module.is_file():
            found.add(module)
            waiting += (root / f"{name.replace('.', '/')}.py" for name in imported_names(module))
    return found


@cache
def imported_names(module: Path) -> list[str]:
    def names_in(node: ast.AST) -> Iterator[str]:
        if isinstance(node, ast.Import):
            yield from (alias.name for alias in node.names)
        elif isinstance(node, ast.ImportFrom):
            yield from (f"{node.module}", *(f"{node.module}.{alias.name}" for alias in node.names))

    nodes = ast.walk(ast.parse(module.read_text(encoding="utf-8")))
    return [name for node in nodes for name in names_in(node) if name.startswith("tests.")]
