"""An operator who does only and exactly what `zkboot adopt --check` prints, in the order in which it is printed.

The operator knows nothing about the ensemble's shape. A step that the operator does not understand fails the test.
"""

import re
import subprocess
import tomllib
from collections.abc import Callable, Mapping, Sequence
from itertools import takewhile
from pathlib import Path
from typing import Any, Protocol

STACK_STEP = "AWS was not checked"
RESTART_ORDER = "one after the other: first any that does not serve, then the followers, and the leader last"
MAX_ROUNDS = 20


class OldServer(Protocol):
    """A server that was started without zkboot, with its machine."""

    id: int
    root: Path
    file: Path

    def check(self) -> str:
        """Return the output of `zkboot adopt --check`."""

    def mode(self) -> str:
        """Return the mode in the answer to `srvr`, or ""."""

    def restart(self) -> None:
        """Restart the server, and wait until it serves."""

    def set(self, changes: Mapping[str, Any]) -> None:
        """Add lines to zkboot.toml."""


def list_steps(output: str) -> list[str]:
    return output.partition("Do this first:")[2].partition("\n\n")[0].split("\n- ")[1:]


def parse_printed_settings(output: str) -> dict[str, Any]:
    return tomllib.loads("\n".join(re.findall(r"^(?:\[.*\]|(?!settings)\S+ = .*)$", output, re.MULTILINE)))


class CannotGoOn(AssertionError):
    """The checks leave no step that would change anything."""


class ObedientOperator:
    """`after_step` is called after each restart, and after each change of the files that needs none."""

    def __init__(self, servers: Sequence[OldServer], after_step: Callable[[], None]) -> None:
        self._servers = {server.id: server for server in servers}
        self._after_step = after_step
        self._visiting: list[OldServer] = []
        self._change_count = 0
        self._line_actions: Mapping[str, Callable[..., None]] = {
            r"in /etc/hosts, give that name the address (\S+) instead": self._correct_hosts,
            r"Run this check on the machine of server ([\d, ]+), and do what it says there": self._visit,
            r"on this machine, write (\S+) as the address in the line (\S+) of (\S+)\. Then run this check again": self._own_line,
            r"On the machine of server ([\d, ]+), write (\S+) as the address in the line (\S+) of (\S+)\. Then run this check"
            " there": self._other_lines,
            r": restart this server, and wait until it serves again": lambda server: self._restart([server]),
            r"If it no longer exists, remove its line from the file on every machine": self._remove_lines_of_retired_servers,
            r"Correct each file that is wrong, but leave its server running": lambda _: None,
            r"stop no other server until it answers there(?!.*remove its line)": lambda _: None,
        }
        self._actions: Mapping[str, Callable[..., None]] = {
            **self._line_actions,
            r"go on only when no check prints a step about the server lines\. "
            rf"Then remove (\S+) on every machine, and restart the servers {RESTART_ORDER}": self._remove_property,
            r": sudo ((?:chown|cp) .*)": self._run_command,
            r"First run `sudo zkboot adopt --check` on every machine, and go on only when each check prints this step first.*"
            r"set (\S+) and 4lw.commands.whitelist=(.*) in the server's configuration file, and keep your other four-letter"
            f" words in that line. When all files have both lines, restart the servers {RESTART_ORDER}": self._enable_reconfig,
            r"stop no other server until it serves there": lambda _: None,
        }

    def prepare(self) -> None:
        """Go from machine to machine, until each check misses only the stack. Raises CannotGoOn."""
        for _ in range(MAX_ROUNDS):
            change_count = self._change_count
            waiting = [server for server in self._servers.values() if self.obey(server)]
            if not waiting:
                return
            if change_count == self._change_count:
                raise CannotGoOn(waiting[0].check())
        raise AssertionError(f"the steps do not end:\n{waiting[0].check()}")

    def obey(self, server: OldServer) -> bool:
        """Run the check, and do its steps. Returns whether there was a step."""
        output = server.check()
        if "Leave the servers as they are" in output:
            raise CannotGoOn(output)
        assert "Not ready: leave the server running" in output, output
        self._visiting.append(server)
        steps = list(takewhile(lambda step: STACK_STEP not in step, list_steps(output)))
        for step in steps:
            matches = [(action, match) for pattern, action in self._actions.items() if (match := re.search(pattern, step))]
            assert len(matches) == 1, f"the operator does not understand: {step}"
            matches[0][0](server, *matches[0][1].groups())
        server.set(parse_printed_settings(output))
        self._visiting.pop()
        return bool(steps)

    def _named(self, ids: str) -> list[OldServer]:
        return [self._servers[int(number)] for number in ids.split(",") if int(number) in self._servers]

    def _visit(self, _: OldServer, ids: str) -> None:
        for other in self._named(ids):
            if other not in self._visiting:
                self.obey(other)

    def _edit(self, file: Path, pattern: str, replacement: str) -> None:
        before = file.read_text()
        replace_in_file(file, pattern, replacement)
        self._change_count += file.read_text() != before

    def _run_command(self, _: OldServer, command: str) -> None:
        subprocess.run(command, shell=True, check=True)
        self._change_count += 1

    def _correct_hosts(self, server: OldServer, address: str) -> None:
        self._edit(server.root / "hosts", r"^127\.0\.1\.1", address)
        self._after_step()

    def _own_line(self, server: OldServer, address: str, key: str, path: str) -> None:
        self._edit(Path(path), rf"(?<=^{key}=)[^:\\]+", address)

    def _other_lines(self, server: OldServer, ids: str, address: str, key: str, path: str) -> None:
        for other in self._named(ids):
            self._own_line(other, address, key, str(other.root / Path(path).relative_to(server.root)))
        self._visit(server, ids)

    def _remove_lines_of_retired_servers(self, _: OldServer) -> None:
        existing = "|".join(map(str, self._servers))
        for server in self._servers.values():
            dynamic_files = re.findall(r"^dynamicConfigFile=(.*)", server.file.read_text(), re.MULTILINE)
            self._edit(Path(*dynamic_files or [server.file]), rf"^server\.(?!({existing})=).*\n", "")

    def _list_first_steps(self) -> list[str]:
        """A refusal stands for the step of its check."""
        return [[*list_steps(output), output][0] for output in (server.check() for server in self._servers.values())]

    def _remove_property(self, _: OldServer, name: str) -> None:
        stops = [*self._line_actions, "Leave the servers as they are"]
        if not any(re.search(pattern, step) for step in self._list_first_steps() for pattern in stops):
            for server in self._servers.values():
                replace_in_file(server.file, rf"^{name}=.*\n", "")
            self._restart(list(self._servers.values()))

    def _enable_reconfig(self, _: OldServer, line: str, words: str) -> None:
        if not all(line in step for step in self._list_first_steps()):
            return
        for server in self._servers.values():
            file = server.file
            kept = re.findall(r"^4lw.commands.whitelist=(.*)", file.read_text(), re.MULTILINE)
            replace_in_file(file, r"^(reconfigEnabled|4lw.commands.whitelist)=.*\n", "")
            replace_in_file(file, r"\Z", f"{line}\n4lw.commands.whitelist={', '.join([words, *kept])}\n")
        self._after_step()
        self._restart(list(self._servers.values()))

    def _restart(self, servers: list[OldServer]) -> None:
        while servers:
            server = min(servers, key=lambda one: ["", "observer", "follower", "leader"].index(one.mode()))
            servers.remove(server)
            server.restart()
            self._change_count += 1
            self._after_step()


def replace_in_file(file: Path, pattern: str, replacement: str) -> None:
    file.write_text(re.sub(pattern, replacement, file.read_text(), flags=re.MULTILINE))
