"""Run the tests that execute a mutant's line, in a fork of pytest in which the mutant replaces its function.

No file is changed. So only pytest's own process has the mutant, and a zkboot that a test starts as a program has not.
"""

import gc
import hashlib
import io
import os
import signal
from collections.abc import Iterator, Sequence
from importlib import import_module
from multiprocessing import Pipe
from types import CodeType, FunctionType
from typing import NamedTuple, NoReturn

import pytest

from tests.tools.mutants.drawing import Mutant
from tests.tools.mutants.tracing import ROOT, Trace
from tests.tools.report.played import Results

KILLED, SURVIVED, UNCOVERED, UNDECIDED = "killed", "survived", "uncovered", "undecided"


class Verdict(NamedTuple):
    name: str  # of the mutant
    outcome: str
    test: str  # the test that failed
    judges: str = ""  # a digest of the tests that were chosen. If these change, a mutant that lives is played again.


class Judge:
    """A pytest plugin that takes the place of pytest's loop over the tests."""

    def __init__(self, mutants: Sequence[Mutant], traces: Sequence[Trace], verdicts: Results[Verdict], seconds: float) -> None:
        self.mutants, self.verdicts, self.seconds = mutants, verdicts, seconds
        self.traces = sorted((trace for trace in traces if trace.passed), key=lambda trace: (trace.cpu_seconds, trace.name))
        self.failure = (SURVIVED, "")
        self.reliable: dict[str, bool] = {}

    @pytest.hookimpl(tryfirst=True)
    def pytest_runtestloop(self, session: pytest.Session) -> bool:
        self.items = {item.nodeid: item for item in session.items}
        self.functions = loaded_functions(self.mutants)
        known = self.verdicts.kept()
        for number, mutant in enumerate(self.mutants, 1):
            judges = self.judges_of(mutant)
            digest = hashlib.sha256(repr([trace[:2] for trace in judges]).encode()).hexdigest()[:16]
            earlier = known.get(mutant.name)
            if not earlier or earlier.outcome == UNDECIDED or (earlier.outcome != KILLED and earlier.judges != digest):
                verdict = self.judge(mutant, judges)._replace(judges=digest)
                self.verdicts.keep(verdict)
                print(f"{number:4}/{len(self.mutants)}  {verdict.outcome:9}  {mutant.name}", flush=True)
        return True

    def judges_of(self, mutant: Mutant) -> list[Trace]:
        """Return the tests that execute the mutant's line, as many as fit into the CPU time and at least one.

        The tests that are named after the mutant's module come first, and then the cheapest. Each further case of one test counts
        as dearer, so that its cases do not use up the time.
        """
        own_file_ending = f"_{os.path.basename(mutant.file)}::"
        places: dict[str, int] = {}
        ranked = []
        for trace in self.traces:
            if trace.name in self.items and not set(mutant.lines).isdisjoint(trace.lines.get(mutant.file, ())):
                function = trace.name.partition("[")[0]
                places[function] = places.get(function, 0) + 1
                ranked.append(((own_file_ending not in function, places[function] * (trace.cpu_seconds + 0.01)), trace))
        judges, total = [], 0.0
        for _, trace in sorted(ranked, key=lambda pair: pair[0]):
            if judges and total + trace.cpu_seconds > self.seconds:
                break
            judges.append(trace)
            total += trace.cpu_seconds
        return judges

    def judge(self, mutant: Mutant, judges: list[Trace]) -> Verdict:
        """Play one mutant. A failure counts only if the same test passes alone without the mutant."""
        if not judges:
            return Verdict(mutant.name, UNCOVERED, "")
        outcome, test = self.run_in_fork(judges, mutant)
        if outcome == KILLED and not self.passes_alone(next(trace for trace in judges if trace.name == test)):
            return self.judge(mutant, [trace for trace in judges if trace.name != test])
        return Verdict(mutant.name, outcome, test)

    def passes_alone(self, trace: Trace) -> bool:
        if trace.name not in self.reliable:
            self.reliable[trace.name] = self.run_in_fork([trace], None)[0] == SURVIVED
        return self.reliable[trace.name]

    def run_in_fork(self, judges: list[Trace], mutant: Mutant | None) -> tuple[str, str]:
        """Return the outcome and the first test that failed."""
        receiver, sender = Pipe(duplex=False)
        if not (child := os.fork()):
            try:
                if mutant:
                    self.functions[str(ROOT / mutant.file), mutant.function].__code__ = code_of(mutant)
                self.run_until_failure(judges)
                sender.send(self.failure)
            finally:
                os._exit(0)
        try:
            os.waitpid(child, 0)
        except KeyboardInterrupt:
            os.kill(child, signal.SIGINT)
            os.waitpid(child, 0)
            raise
        return receiver.recv() if receiver.poll() else (UNDECIDED, "")

    def run_until_failure(self, judges: list[Trace]) -> None:
        items = [self.items[trace.name] for trace in judges]
        session = items[0].session
        session.config.get_terminal_writer()._file = io.StringIO()  # a failure is the wanted result here, and is not printed
        signal.signal(signal.SIGPROF, fail_endless_loop)
        try:
            for trace, item, following in zip(judges, items, [*items[1:], None], strict=True):
                signal.setitimer(signal.ITIMER_PROF, 10 + 3 * trace.cpu_seconds)  # a fixture may have been shared before
                item.ihook.pytest_runtest_protocol(item=item, nextitem=following)
                if session.testsfailed:
                    break
        finally:
            signal.setitimer(signal.ITIMER_PROF, 0)
            session.config.hook.pytest_sessionfinish(session=session, exitstatus=0)  # ends the fixtures

    def pytest_runtest_makereport(self, item: pytest.Item, call: pytest.CallInfo[None]) -> None:
        """Note the first failure. A deadline that has passed may be the machine's load, so it kills no mutant."""
        if call.excinfo and not call.excinfo.errisinstance(pytest.skip.Exception) and self.failure[0] == SURVIVED:
            error = call.excinfo.value
            late = "timeout" in f"{type(error).__name__} {str(error)[:8]}".lower()
            self.failure = (UNDECIDED if late else KILLED, item.nodeid)


def fail_endless_loop(*_: object) -> NoReturn:
    pytest.fail("the test needs many times its usual CPU time")


def loaded_functions(mutants: Sequence[Mutant]) -> dict[tuple[str, str], FunctionType]:
    """Return the functions by file and qualified name, also those that a decorator hides."""
    for mutant in mutants:
        import_module(mutant.file.removesuffix(".py").replace("/", "."))
    gc.unfreeze()
    functions = [candidate for candidate in gc.get_objects() if type(candidate) is FunctionType]
    gc.freeze()
    return {(function.__code__.co_filename, function.__code__.co_qualname): function for function in functions}


def code_of(mutant: Mutant) -> CodeType:
    module = compile(mutant.source, str(ROOT / mutant.file), "exec")
    return next(code for code in codes_below(module) if code.co_qualname == mutant.function)


def codes_below(code: CodeType) -> Iterator[CodeType]:
    for constant in code.co_consts:
        if isinstance(constant, CodeType):
            yield constant
            yield from codes_below(constant)
