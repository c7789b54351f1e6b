"""An operator who has got an alarm's mail, and knows only what the mail and the manual say."""

import re
import shlex
from collections.abc import Callable, Mapping

from tests.lab.laptop import CLUSTER
from tests.lab.machines import CHECKOUT
from tests.lab.manual import read_section
from tests.lab.on_call import run_and_confirm

MAX_ATTEMPTS = 20  # of a command that does not show yet what the reader looks for


class AlarmReader:
    """The reader begins at the alarm's section of docs/alarms.md, and goes on only by its links.

    `wait_one_period` lets the members send their next metrics and log lines.
    """

    def __init__(self, alarm: str, wait_one_period: Callable[[], None]) -> None:
        stack = (CHECKOUT / "terraform/alarms.tf").read_text(encoding="utf-8")
        (mail,) = re.findall(rf'= "(.*) See docs/alarms.md#{alarm}"', stack)
        self._mail = mail.replace(" --cluster ${var.cluster}", "")
        self._wait_one_period = wait_one_period
        self._page = CHECKOUT / "docs/alarms.md"
        self._section, self._read_so_far = "", self._mail
        self._read(alarm)

    def follow(self, link: str) -> None:
        """Follow a link of the present section."""
        assert f"]({link})" in self._section, f"the section has no link to {link}: {self._section}"
        page, _, name = link.partition("#")
        self._page = self._page.parent / page if page else self._page
        self._read(name)

    def _read(self, name: str) -> None:
        self._section = " ".join(read_section(self._page, name).replace(f" --cluster {CLUSTER}", "").split())
        self._read_so_far += self._section

    def run_the_mails_command(self, *promised: str) -> str:
        """Run the mail's first command of zkboot, and return its output. That must have what the mail has `promised`."""
        return self._repeat_until_shown(re.findall("`(zkboot .*?)`", self._mail)[0], promised)

    def run_the_warnings_command(self, status: str, *promised: str) -> str:
        """Run the command that a warning in the output of `status` names, and return its output."""
        (command,) = re.findall(f"WARNING: .*`(zkboot .*?) --cluster {CLUSTER}`", status)
        return self._repeat_until_shown(command, promised)

    def look(self, command: str, *quotes: str, promised: tuple[str, ...] = ()) -> str:
        """Run a command that the manual has named, and return its output.

        The output must have the `quotes`, which the present section tells the reader to look for. It must also have what the
        section has `promised` in other words, such as an instance's id.
        """
        self._require_command(command)
        output = self._repeat_until_shown(command, (*quotes, *promised))
        self.find(output, *quotes)
        return output

    def find(self, output: str, *quotes: str) -> None:
        """Find the present section's quotes in the output of an earlier command."""
        for quote in quotes:
            assert f"`{quote}`" in self._section, f"the section does not quote `{quote}`: {self._section}"
        assert not _list_missing(quotes, output), output

    def type(self, command: str, own_values: Mapping[str, str] | None = None) -> str:
        """Run a command that the manual has named, once, and return its output. It must succeed."""
        self._require_command(command)
        for example, value in (own_values or {}).items():
            command = command.replace(example, value)
        code, output = _run(command, "5m")
        print(f"$ {command}\n{output}")
        assert code == 0, output
        return output

    def _require_command(self, command: str) -> None:
        assert re.search(rf"{re.escape(command)}(?! --|\w)", self._read_so_far), f"the manual has not named `{command}`"

    def _repeat_until_shown(self, command: str, texts: tuple[str, ...]) -> str:
        for _ in range(MAX_ATTEMPTS):
            self._wait_one_period()
            _, output = _run(command, "1m")
            if not (missing := _list_missing(texts, output)):
                break
        print(f"$ {command}\n{output}")
        assert not missing, f"`{command}` does not show {missing}"
        return output


def _list_missing(texts: tuple[str, ...], output: str) -> list[str]:
    """Return the texts that no line of the output has. As in the manual, `…` stands for words that vary."""
    return [text for text in texts if not re.search(".*".join(map(re.escape, text.split(" … "))), output)]


def _run(command: str, timeout: str) -> tuple[int, str]:
    result = run_and_confirm([*shlex.split(command)[1:], "--cluster", CLUSTER], timeout)
    return result.code, result.err + result.out
