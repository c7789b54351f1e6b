"""List the mutants of the code in scope with mutmut's operators, and draw some of them by a seed."""

import hashlib
import re
from collections import Counter
from collections.abc import Iterable, Iterator
from typing import NamedTuple

import libcst
from libcst import matchers
from libcst.metadata import MetadataWrapper, PositionProvider
from mutmut.mutation.mutators import mutation_operators

from tests.tools.mutants.tracing import GUARDED_PACKAGES, PACKAGES, ROOT

# These modules do not decide whether data is loaded, set aside, restored, pruned or called complete.
OUT_OF_SCOPE = (
    "zkboot/actions/context.py",
    "zkboot/actions/membership_changes.py",
    "zkboot/actions/rolling_restart.py",
    "zkboot/backup/age_file.py",
    "zkboot/backup/progress.py",
    "zkboot/restore/clone_warnings.py",
    "zkboot/history/stream_coverage.py",
    "zkboot/history/reader.py",
    "zkboot/history/descendant_events.py",
    "zkboot/history/gap_events.py",
    "zkboot/history/replayed_events.py",
    "zkboot/history/restorable_events.py",
    "zkboot/history/row_finder.py",
    "zkboot/history/unrestorable_versions.py",
    "zkboot/history/znode_history.py",
    "zkboot/restore/scratch_server.py",
    "zkboot/history/tree_usage.py",
    "zkboot/history/time_parser.py",
    "zkboot/upkeep/due_checks.py",
    "zkboot/upkeep/inventory.py",
    "zkboot/upkeep/schedule.py",
    "zkboot/upkeep/backup_listing.py",
    "zkboot/zookeeper/config/dynamic_config.py",
    "zkboot/zookeeper/protocol/four_letter_words.py",
    "zkboot/zookeeper/process/jvm.py",
    "zkboot/zookeeper/process/procfs.py",
    "zkboot/zookeeper/process/systemd_service.py",
    "zkboot/zookeeper/protocol/client_session.py",
    "zkboot/zookeeper/protocol/ensemble_requests.py",
    "zkboot/zookeeper/protocol/health_probe.py",
    "zkboot/zookeeper/server.py",
    "zkboot/zookeeper/process/server_service.py",
    "zkboot/zookeeper/protocol/tcp_timeouts.py",
    "zkboot/zookeeper/data/node_state_file.py",
    "zkboot/zookeeper/config/tls_files.py",
    "zkboot/zookeeper/config/zoo_cfg.py",
)
# What alarms and advises: the metrics and their sources, the commands with --cluster, and the checks of an adoption or an import.
ADVICE = (
    "zkboot/monitoring/",
    "zkboot/backup/age_file.py",
    "zkboot/stream/upload_progress.py",
    "zkboot/tls/auth_problems.py",
    "zkboot/remote/",
    "zkboot/migrate/adoption_checks.py",
    "zkboot/migrate/former_",
    "zkboot/migrate/gap_detection.py",
    "zkboot/migrate/required_settings.py",
    "zkboot/migrate/server_lines.py",
    "zkboot/migrate/start_checks.py",
    "zkboot/migrate/unusable_acls.py",
)
# mutmut's other operators change the wording of a text, or put None where mypy refuses it.
KINDS = ("operator", "operator.unary", "keyword", "name", "number", "if_expression", "assignment.augmented")
# A guard is the call of a function with such a name, a `raise` inside such a function, or the `raise` of a refusal.
GUARD_NAME = re.compile(r"(^|\.)_?(require|refuse|check|confirm|verify|renew|before_commit)\w*$")
REFUSAL = re.compile(r"raise (\w+\.)?(CommandRefused|Halted|IncompatibleSettings|LeaseTaken|NotEnoughDiskSpace|StaleState)\b")
MESSAGE = (
    matchers.FormattedString()
    | matchers.Call(func=matchers.Name("log"))
    | matchers.Call(func=matchers.Attribute(value=matchers.Name("progress")))
)


class Mutant(NamedTuple):
    name: str  # has no line number, so that a seed draws the same mutants after an edit elsewhere
    file: str
    function: str  # the qualified name of the function or method
    lines: range  # from the beginning of the statement to the end of the change
    source: str  # of the whole mutated module


class Change(NamedTuple):
    name: str
    function: str
    lines: range
    original: libcst.CSTNode
    replacement: libcst.CSTNode


def replacements(node: libcst.CSTNode) -> Iterator[libcst.CSTNode]:
    """Yield mutmut's replacements for a node. mutmut never drops a step or a refusal, so that mutation is added."""
    for node_type, kind, operator in mutation_operators:
        if kind in KINDS and isinstance(node, node_type):
            yield from operator(node)
    is_step = isinstance(node, libcst.Expr) and isinstance(node.value, libcst.Call) and not matchers.matches(node.value, MESSAGE)
    if is_step or isinstance(node, libcst.Raise):
        yield libcst.Pass()


class Module:
    """One source file, with all changes in the bodies of its functions and methods."""

    def __init__(self, file: str) -> None:
        wrapper = MetadataWrapper(libcst.parse_module((ROOT / file).read_text()), unsafe_skip_copy=True)
        self.file, self.tree, self.positions = file, wrapper.module, wrapper.resolve(PositionProvider)
        self.occurrences = Counter[str]()
        self.changes = [
            change for name, function in functions_of(self.tree.body) for change in self.changes_below(function.body, name, 0)
        ]

    def changes_below(self, node: libcst.CSTNode, function: str, statement_line: int) -> Iterator[Change]:
        if isinstance(node, libcst.Annotation | libcst.BaseParenthesizableWhitespace) or matchers.matches(node, MESSAGE):
            return
        position = self.positions[node]
        if isinstance(node, libcst.BaseStatement):
            statement_line = position.start.line
        for replacement in replacements(node):
            old, new = (" ".join(self.tree.code_for_node(version).split()) for version in (node, replacement))
            name = f"{self.file} {function}: {old} -> {new}"
            self.occurrences[name] += 1
            lines = range(statement_line, position.end.line + 1)
            yield Change(f"{name} #{self.occurrences[name]}", function, lines, node, replacement)
        if not isinstance(node, libcst.Raise):  # its arguments are a message
            for child in node.children:
                yield from self.changes_below(child, function, statement_line)

    def removes_guard(self, change: Change) -> bool:
        if not isinstance(change.replacement, libcst.Pass):
            return False
        statement = self.tree.code_for_node(change.original)
        if isinstance(change.original, libcst.Raise):
            # With a cause, the statement only words another error anew.
            return not change.original.cause and bool(REFUSAL.match(statement) or GUARD_NAME.search(change.function))
        return bool(GUARD_NAME.search(statement.partition("(")[0]))

    def mutant(self, change: Change) -> Mutant:
        source = self.tree.deep_replace(change.original, change.replacement).code
        return Mutant(change.name, self.file, change.function, change.lines, source)


def functions_of(body: Iterable[libcst.CSTNode], prefix: str = "") -> Iterator[tuple[str, libcst.FunctionDef]]:
    for node in body:
        if isinstance(node, libcst.FunctionDef):
            yield prefix + node.name.value, node
        elif isinstance(node, libcst.ClassDef):
            yield from functions_of(node.body.body, f"{prefix}{node.name.value}.")


def files_in_scope(guards: bool) -> list[str]:
    packages = (*PACKAGES, *GUARDED_PACKAGES) if guards else PACKAGES
    files = (str(path.relative_to(ROOT)) for package in packages for path in sorted((ROOT / package).rglob("*.py")))
    return [file for file in files if guards or file not in OUT_OF_SCOPE]


def files_that_advise() -> list[str]:
    files = (str(path.relative_to(ROOT)) for path in sorted((ROOT / "zkboot").rglob("*.py")))
    return [file for file in files if file.startswith(ADVICE)]


def without_each_guard(files: Iterable[str]) -> list[Mutant]:
    """Return one mutant for each guard of these files, in which that guard is taken out."""
    return [module.mutant(change) for module in map(Module, files) for change in module.changes if module.removes_guard(change)]


def draw(files: Iterable[str], seed: int, count: int) -> list[Mutant]:
    """Return `count` mutants of these files. A larger count with the same seed begins with the same mutants."""
    changes = [(module, change) for module in map(Module, files) for change in module.changes]
    changes.sort(key=lambda pair: hashlib.sha256(f"{seed} {pair[1].name}".encode()).digest())
    return [module.mutant(change) for module, change in changes[:count]]
