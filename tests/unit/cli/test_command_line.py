"""The command line: exit codes, messages, signals and the node's lock."""

import argparse
import errno
import json
import os
import pty
import shlex
import signal
import subprocess
import sys
import time
from contextlib import suppress
from pathlib import Path

import pytest

from tests.lab import processes
from zkboot import __version__, zookeeper_utils_commands
from zkboot.__main__ import main
from zkboot.cli import boot_result, history_commands, parser
from zkboot.errors import Halted, UnknownFact, UsageError, ZkbootError
from zkboot.host.clock import SystemClock
from zkboot.loop import cycle_commands
from zkboot.loop.cycle import CycleResult
from zkboot.loop.cycle_log import DeduplicatingLogger, format_json_line, format_text_line
from zkboot.loop.lock import NodeLockBusy, hold_node_lock, is_lock_awaited
from zkboot.model import Action, Decision
from zkboot.restore import planning
from zkboot.settings.keys import Aws, Settings
from zkboot.world import World


@pytest.fixture(autouse=True)
def settings_file(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Path:
    path = tmp_path / "zkboot.toml"
    path.write_text(
        f'cluster = "demo"\naws.bucket = "demo-bucket"\n[node]\nservice = "process"\nstate_dir = "{tmp_path}/state"\n'
    )
    monkeypatch.setenv("ZKBOOT_CONFIG", str(path))
    monkeypatch.delenv("REGION", raising=False)
    return path


# --- allowed arguments


def test_options_stand_before_or_after_the_command() -> None:
    options = parser.parse_command_line(
        ["--set", "cluster=a", "--json", "config", "--set", "aws.region=eu-west-1", "--config", "/x"]
    )
    assert (options.command, options.config, options.json, options.debug) == ("config", "/x", True, False)
    assert options.set == {"cluster": "a", "aws.region": "eu-west-1"}
    options = parser.parse_command_line(["--cluster", "backup", "status"])
    assert (options.command, options.cluster) == ("status", "backup")


@pytest.mark.parametrize(
    ("argv", "says"),
    [
        ([], "required: COMMAND; see zkboot --help"),
        (["statsu"], "there is no command statsu (did you mean status?); see zkboot --help"),
        (["pause", "--for", "3w"], "3w: write a time from 1m to 1d, such as 90m or 2h"),
        (["pause", "--for", "2d"], "2d: write a time from 1m to 1d, such as 90m or 2h"),
        (["recover", "--gently"], "zkboot recover does not know --gently; see zkboot recover --help"),
        (["config", "--set", "cluster"], "--set cluster: write KEY=VALUE"),
    ],
)
def test_a_wrong_command_line_ends_with_2_and_the_next_step(
    argv: list[str], says: str, capsys: pytest.CaptureFixture[str]
) -> None:
    assert main(argv) == 2
    assert says in capsys.readouterr().err


def test_a_member_is_named_by_no_shortened_address_and_without_a_port() -> None:
    for host in ("10.0.1.4", "fd00::4", "zk_1.internal."):
        assert parser.parse_command_line(["adopt", "--through", host]).through == host
    for host in ("10.0.4", "10.0.1.4:2181", "zk-1:2181"):
        with pytest.raises(UsageError, match=f"{host}: write a name or a whole IP address without a port, such as 10.0.1.4"):
            parser.parse_command_line(["adopt", "--through", host])


@pytest.mark.parametrize("typed", ["", "yesterday"])
def test_a_moment_that_is_none_is_refused_before_the_bucket_is_read(
    typed: str, monkeypatch: pytest.MonkeyPatch, capsys: pytest.CaptureFixture[str]
) -> None:
    monkeypatch.setattr(history_commands, "open_cluster_backups", lambda options: pytest.fail("the bucket is read"))
    assert main(["show", "/a", "--at", typed]) == 2
    assert f"{typed!r} is no time and no transaction" in capsys.readouterr().err


def test_wrong_settings_end_with_2(capsys: pytest.CaptureFixture[str]) -> None:
    assert main(["config", "--set", "ensemble.max_voters=0"]) == 2
    assert capsys.readouterr().err.startswith("zkboot: --set: ensemble.max_voters: must be from 1 to 255")


@pytest.mark.parametrize("name", parser.COMMANDS)
def test_help_teaches_with_an_example_and_the_exit_codes(name: str, capsys: pytest.CaptureFixture[str]) -> None:
    with pytest.raises(SystemExit) as ended:
        main([name, "--help"])
    assert ended.value.code == 0
    told = capsys.readouterr().out
    assert f"example:\n  zkboot {name}" in told and "4  halted" in told
    for example in parser.COMMANDS[name].example.splitlines():
        assert parser.parse_command_line(shlex.split(example, comments=True)[1:]).command == name


def test_help_groups_the_commands_and_imports_nothing_slow() -> None:
    command = [sys.executable, "-X", "importtime", "-m", "zkboot", "--help"]
    shown = subprocess.run(command, capture_output=True, text=True, check=True)
    parts = [part.splitlines() for part in shown.stdout.split("\n\n")[2:6]]
    groups = {heading: [line.split()[0] for line in lines] for heading, *lines in parts}
    assert list(groups) == ["look:", "repair:", "backups:", "run by systemd:"]
    assert sorted(name for names in groups.values() for name in names) == sorted(parser.COMMANDS)
    assert not {"botocore", "kazoo", "cryptography", "jinja2"} & set(shown.stderr.split())


# --- exit codes


@pytest.mark.parametrize(
    ("error", "code"),
    [(ZkbootError("a"), 1), (UsageError("a"), 2), (UnknownFact("a"), 3), (Halted("a"), 4)],
    ids=str,
)
def test_an_error_on_purpose_is_one_message_and_its_code(
    error: ZkbootError, code: int, capsys: pytest.CaptureFixture[str]
) -> None:
    assert parser.run_with_error_handling(lambda: _raise(error), []) == code
    assert capsys.readouterr().err == "zkboot: a\n"


def test_an_error_for_a_machine_is_one_object(capsys: pytest.CaptureFixture[str]) -> None:
    assert parser.run_with_error_handling(lambda: _raise(Halted("a; b", "do c; then d")), ["--json"]) == 4
    assert json.loads(capsys.readouterr().err) == {"error": "a; b; do c; then d", "next_step": "do c; then d", "exit_code": 4}


def test_a_bug_is_called_one_and_shows_its_traceback_only_on_demand(capsys: pytest.CaptureFixture[str]) -> None:
    assert parser.run_with_error_handling(lambda: _raise(KeyError("x")), []) == 1
    err = capsys.readouterr().err
    assert err.startswith("zkboot: this is a bug in zkboot: KeyError: 'x'; please report it") and "Traceback" not in err
    assert parser.run_with_error_handling(lambda: _raise(KeyError("x")), ["--debug"]) == 1
    assert "Traceback" in capsys.readouterr().err


@pytest.mark.parametrize(
    ("argv", "left"),
    [
        (["--json", "recover"], "the next cycle goes on from here"),
        (["--region", "eu-west-1"], "the next cycle goes on from here"),  # of zk-bootstrap
        (["backup"], "run the command again"),
        (["leave"], "run the command again"),
    ],
)
def test_only_what_the_timer_repeats_goes_on_by_itself(argv: list[str], left: str, capsys: pytest.CaptureFixture[str]) -> None:
    parser.run_with_error_handling(lambda: signal.raise_signal(signal.SIGTERM) or 0, argv)
    assert f"ended by SIGTERM; {left}" in capsys.readouterr().err


def test_a_restore_that_is_ended_while_it_looks_for_its_backup_has_stopped_nobody(
    capsys: pytest.CaptureFixture[str], monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(planning, "plan_restore", lambda *_: signal.raise_signal(signal.SIGINT))
    assert main(["restore", "--confirm", "demo"]) == 128 + signal.SIGINT
    assert capsys.readouterr().err == "zkboot: ended by SIGINT; nothing was done\n"


@pytest.mark.parametrize("number", [signal.SIGINT, signal.SIGTERM, signal.SIGHUP])
def test_a_signal_ends_with_one_sentence(number: signal.Signals, capsys: pytest.CaptureFixture[str]) -> None:
    inherited = signal.signal(number, signal.default_int_handler)  # the process that started the tests may ignore this signal
    try:
        assert parser.run_with_error_handling(lambda: signal.raise_signal(number) or 0, []) == 128 + number
        assert capsys.readouterr().err == f"zkboot: ended by {number.name}; the next cycle goes on from here\n"
        assert signal.getsignal(number) is signal.default_int_handler
    finally:
        signal.signal(number, inherited)


def test_ctrl_c_during_the_imports_shows_no_traceback(monkeypatch: pytest.MonkeyPatch) -> None:
    def interrupted(argv: list[str]) -> int:
        raise KeyboardInterrupt

    monkeypatch.setattr(parser, "run_command_line", interrupted)
    assert main(["status"]) == 130


def test_what_nohup_has_started_outlives_its_terminal() -> None:
    before = signal.signal(signal.SIGHUP, signal.SIG_IGN)
    try:
        assert parser.run_with_error_handling(lambda: signal.raise_signal(signal.SIGHUP) or 7, []) == 7
    finally:
        signal.signal(signal.SIGHUP, before)


def test_a_reader_that_has_gone_is_no_bug(settings_file: Path) -> None:
    """An example is `zkboot config | head -0`."""
    read, write = os.pipe()
    os.close(read)
    ended = subprocess.run([sys.executable, "-m", "zkboot", "config"], stdout=write, stderr=subprocess.PIPE, check=False)
    os.close(write)
    assert (ended.returncode, ended.stderr) == (1, b"")


def test_what_others_have_stopped_for_goes_on_when_its_reader_has_gone() -> None:
    """An example is `zkboot reseed | head -1`."""
    begun = """
import sys
from zkboot.cli import parser
from zkboot.loop import cycle_log
speak = cycle_log.DeduplicatingLogger(sys.stdout, cycle_log.format_text_line)
def work():
    for sentence in ("one", "two", "three"):
        speak(sentence)
        sys.stdin.readline()
    sys.stderr.write("done")
    return 0
raise SystemExit(parser.run_with_error_handling(work, ["reseed"]))
"""
    pipes = {"stdin": subprocess.PIPE, "stdout": subprocess.PIPE, "stderr": subprocess.PIPE}
    with subprocess.Popen([sys.executable, "-c", begun], text=True, **pipes) as process:
        assert process.stdout is not None and process.stdout.readline().endswith("one\n")
        process.stdout.close()
        _, told = process.communicate("\n\n\n")
    assert (process.returncode, told) == (0, "done")


@pytest.mark.parametrize("command", ["version", "ship"])
def test_without_any_standard_output(command: str) -> None:
    closed = ["bash", "-c", 'exec "$@" >&-', "-", sys.executable, "-m", "zkboot", command]
    ended = subprocess.run(closed, stderr=subprocess.PIPE, check=False)
    assert (ended.returncode, ended.stderr) == (0, b"")


@pytest.mark.parametrize("command", ["version", "config"])
def test_output_to_a_full_disk_is_no_bug(command: str) -> None:
    with open("/dev/full", "w") as full:
        ended = subprocess.run([sys.executable, "-m", "zkboot", command], stdout=full, stderr=subprocess.PIPE, check=False)
    assert (ended.returncode, ended.stderr) == (1, b"zkboot: standard output: No space left on device\n")


def _raise(error: Exception) -> int:
    raise error


# --- commands that need no ensemble


def test_version(capsys: pytest.CaptureFixture[str]) -> None:
    assert main(["--version"]) == 0
    assert main(["version", "--json"]) == 0
    assert capsys.readouterr().out == f'zkboot {__version__}\n{{"version": "{__version__}"}}\n'


@pytest.mark.parametrize(("flags", "warned"), [([], True), (["--set", "zookeeper.tls=off"], False)])
def test_the_boot_says_why_tls_is_off_unasked(
    flags: list[str], warned: bool, tmp_path: Path, monkeypatch: pytest.MonkeyPatch, capsys: pytest.CaptureFixture[str]
) -> None:
    monkeypatch.setattr(boot_result, "describe_serving_role", lambda settings: "serving as leader")
    monkeypatch.setattr("zkboot.host.timers.enable_timers", lambda settings: ())
    assert main(["timers", "--set", f"node.conf_dir={tmp_path}/conf", *flags]) == 0
    assert ("WARNING: TLS is off, because" in capsys.readouterr().out) == warned


def test_config_shows_no_secret(capsys: pytest.CaptureFixture[str]) -> None:
    """Operators copy this output into tickets."""
    given = {
        "zookeeper.jvm_flags": '["-Dzookeeper.ssl.trustStore.password=geheim=", "-javaagent:/a.jar=token=geheim", "-ea"]',
        "zookeeper.extra.ssl.keyStore.password": "geheim",
        "zookeeper.extra.my.Secret": "geheim",
        "zookeeper.extra.my.url": "jdbc:mysql://ann:geheim@db/users",
        "aws.endpoint_url": "https://ann:geheim@aws.example.com",
    }
    flags = [word for key, value in given.items() for word in ("--set", f"{key}={value}")]
    for form in ((), ("--json",)):
        assert main(["config", *flags, *form]) == 0
        shown = capsys.readouterr().out
        assert (
            "geheim" not in shown and "-ea" in shown and "https://***@aws.example.com" in shown and "/zkboot/demo/super" in shown
        )
        assert all(key in shown for key in given)


def test_no_error_about_the_command_line_shows_a_password(capsys: pytest.CaptureFixture[str]) -> None:
    for typed in (["--set", "aws.proxy", "http://ann:geheim@proxy:80"], ["--set", "http://ann:geheim@proxy:80"]):
        assert main(["config", "--json", *typed]) == 2
        assert "geheim" not in capsys.readouterr().err


def test_config_shows_each_key_with_value_and_origin(settings_file: Path, capsys: pytest.CaptureFixture[str]) -> None:
    flags = ["--set", "zookeeper.tick_time=500", "--set", "zookeeper.extra.a.b=7"]
    assert main(["config", "--json", *flags]) == 0
    rows = {row["key"]: (row["value"], row["origin"]) for row in map(json.loads, capsys.readouterr().out.splitlines())}
    assert rows["aws.bucket"] == ("demo-bucket", f"{settings_file}:2")
    assert rows["zookeeper.tick_time"] == (500, "--set")
    assert rows["zookeeper.extra.a.b"] == (7, "--set")
    assert rows["zookeeper.jvm_flags"] == ([], "default")
    assert main(["config", *flags]) == 0
    assert '"demo-bucket"' in capsys.readouterr().out


# --- one at a time


class Resting(SystemClock):
    """A clock whose time passes only in `sleep`."""

    def __init__(self) -> None:
        self.now_is = 0.0

    def monotonic(self) -> float:
        return self.now_is

    def sleep(self, seconds: float) -> None:
        self.now_is += seconds


def test_a_second_zkboot_ends_at_once_or_waits_and_names_the_first(tmp_path: Path) -> None:
    said: list[str] = []
    with hold_node_lock(str(tmp_path), 0, said.append, SystemClock()):
        with (
            pytest.raises(NodeLockBusy, match=rf"another zkboot \(pid {os.getpid()}\) is running") as busy,
            hold_node_lock(str(tmp_path), 0, said.append, SystemClock()),
        ):
            pass
        assert busy.value.exit_code == 3 and said == []
        with pytest.raises(NodeLockBusy), hold_node_lock(str(tmp_path), 0.1, said.append, Resting()):
            pass
        assert said == [f"waiting: another zkboot (pid {os.getpid()}) is running on this node"]
    with hold_node_lock(str(tmp_path), 0, said.append, SystemClock()):
        pass


def test_recovery_gives_way_to_what_a_person_has_typed(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    """Otherwise the timer's turns would leave no gap for the command on a halted node."""

    class Watching(Resting):
        def sleep(self, seconds: float) -> None:
            super().sleep(seconds)
            seen.append(is_lock_awaited(str(tmp_path)))

    seen: list[bool] = []
    with hold_node_lock(str(tmp_path), 0, print, SystemClock()):
        assert not is_lock_awaited(str(tmp_path))
        with pytest.raises(NodeLockBusy), hold_node_lock(str(tmp_path), 1, print, Watching()):
            pass
        assert seen and all(seen) and not is_lock_awaited(str(tmp_path))

    halted = CycleResult(None, Decision(row=12, action=Action.HALT, reason=""), "halted")
    monkeypatch.setattr(cycle_commands, "run_cycle", lambda *_: halted)
    for others_wait in (True, False):
        clock = Resting()
        world = World(*(None,) * 5, clock=clock, backups=None)  # type: ignore[arg-type]
        assert cycle_commands.recover_node(world, Settings("demo", Aws("bucket")), lambda _: None, lambda: others_wait) == 4  # noqa: B023
        assert (clock.now_is == 0) == others_wait


def test_the_lock_dies_with_its_holder_and_is_not_inherited(tmp_path: Path) -> None:
    holder = f"""
import subprocess, time
from zkboot.host.clock import SystemClock
from zkboot.loop.lock import hold_node_lock
with hold_node_lock({str(tmp_path)!r}, 0, print, SystemClock()):
    print(subprocess.Popen(["sleep", "60"], close_fds=False, stdout=subprocess.DEVNULL).pid, flush=True)
    time.sleep(60)
"""
    process = subprocess.Popen([sys.executable, "-c", holder], stdout=subprocess.PIPE, text=True)
    assert process.stdout is not None
    child = int(process.stdout.readline())
    try:
        with pytest.raises(NodeLockBusy, match=f"pid {process.pid}"), hold_node_lock(str(tmp_path), 0, print, SystemClock()):
            pass
        process.kill()
        process.wait()
        with hold_node_lock(str(tmp_path), 0, print, SystemClock()):
            pass
    finally:
        os.kill(child, signal.SIGKILL)
        process.stdout.close()


def test_a_lock_on_a_full_disk_is_held_all_the_same(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    def full(*_: object) -> int:
        raise OSError(errno.ENOSPC, os.strerror(errno.ENOSPC))

    monkeypatch.setattr(os, "pwrite", full)
    with (
        hold_node_lock(str(tmp_path), 0, print, SystemClock()),
        pytest.raises(NodeLockBusy, match="pid unknown"),
        hold_node_lock(str(tmp_path), 0, print, SystemClock()),
    ):
        pass


def test_a_lock_that_cannot_be_made_says_what_to_do(tmp_path: Path) -> None:
    (tmp_path / "file").touch()
    with (
        pytest.raises(ZkbootError, match="the node's lock cannot be opened: Not a directory; run zkboot as root"),
        hold_node_lock(str(tmp_path / "file" / "state"), 0, print, SystemClock()),
    ):
        pass


# --- output


class Lines:
    def __init__(self) -> None:
        self.written: list[str] = []

    def write(self, text: str) -> int:
        self.written.append(text.rstrip("\n"))
        return len(text)

    def flush(self) -> None:
        pass


def test_a_sentence_is_said_when_it_changes_and_each_half_minute_while_it_stays() -> None:
    lines, now = Lines(), [0.0]
    say = DeduplicatingLogger(lines, lambda _, sentence, facts: f"{sentence} {facts.get('seconds', '')}".strip(), lambda: now[0])
    for seconds, sentence in ((0, "a"), (1, "a"), (29, "a"), (30, "a"), (31, "a"), (60, "a"), (61, "b"), (62, "a"), (90, "a")):
        now[0] = seconds
        say(sentence)
    assert lines.written == ["a", "a 30", "a 60", "b", "a 28"]


def test_a_line_is_for_a_person_or_for_a_machine() -> None:
    assert format_text_line(0, "waiting", {"seconds": 30, "row": 13}) == "1970-01-01T00:00:00Z waiting (for 30 s)"
    assert json.loads(format_json_line(0, "waiting", {"row": 13})) == {
        "time": "1970-01-01T00:00:00Z",
        "message": "waiting",
        "row": 13,
    }


# --- commands of the former tool


@pytest.fixture
def called(monkeypatch: pytest.MonkeyPatch) -> list[argparse.Namespace]:
    """Collect the parsed command lines that result from the commands of zookeeper-utils."""
    calls: list[argparse.Namespace] = []

    def record(argv: list[str]) -> int:
        calls.append(parser.parse_command_line(argv))
        return 0

    monkeypatch.setattr(zookeeper_utils_commands, "main", record)
    return calls


def test_zk_bootstrap_maps_the_former_flags(called: list[argparse.Namespace], capsys: pytest.CaptureFixture[str]) -> None:
    flags = ["--region", "eu-west-1", "--conf-dir", "/conf", "--data-dir", "/data", "--log-group", "logs"]
    files = ["--id-file", "/data/myid", "--dynamic-file", "/conf/zoo.cfg.dynamic"]
    assert zookeeper_utils_commands.zk_bootstrap([*flags, *files, "--json"]) == 0
    (options,) = called
    assert (options.command, options.json) == ("bootstrap", True)
    assert options.set == {"aws.region": "eu-west-1", "aws.log_group": "logs", "node.conf_dir": "/conf", "node.data_dir": "/data"}
    assert "zk-recovery will use /var/lib/zookeeper/data, not /data; set node.data_dir" in capsys.readouterr().err


@pytest.mark.parametrize(
    ("flag", "value", "expected", "setting"),
    [
        ("--id-file", "/etc/zookeeper/myid", "/var/lib/zookeeper/data/myid", "--data-dir"),
        ("--dynamic-file", "/tmp/dynamic", "/etc/zookeeper/zoo.cfg.dynamic", "--conf-dir"),
    ],
)
def test_zk_bootstrap_refuses_files_elsewhere(
    flag: str, value: str, expected: str, setting: str, called: list[argparse.Namespace], capsys: pytest.CaptureFixture[str]
) -> None:
    assert zookeeper_utils_commands.zk_bootstrap([flag, value]) == 2
    says = f"zkboot: {flag} {value}: only {expected} is supported; give the folder with {setting}, or leave {flag} out\n"
    assert capsys.readouterr().err == says and called == []


def test_zk_recovery_takes_the_region_from_the_environment(
    called: list[argparse.Namespace], monkeypatch: pytest.MonkeyPatch
) -> None:
    assert zookeeper_utils_commands.zk_recovery([]) == 0
    monkeypatch.setenv("REGION", "eu-west-1")
    assert zookeeper_utils_commands.zk_recovery([]) == 0
    assert [(options.command, options.set) for options in called] == [("recover", {}), ("recover", {"aws.region": "eu-west-1"})]


@pytest.mark.parametrize(
    ("typed", "code", "said"),
    [
        (b"another\n", 2, "nothing was done: you typed 'another', but the cluster is "),
        (b"\x04", 2, "nothing was done: to confirm, give the cluster's name"),  # Ctrl-D
        (b"\x03", 130, "ended by SIGINT; nothing was done"),  # Ctrl-C
    ],
)
def test_backing_out_at_the_prompt_says_that_nothing_was_done(typed: bytes, code: int, said: str) -> None:
    """The command runs on a terminal of its own, as if an operator typed."""
    child, terminal = pty.fork()
    if not child:
        os.execv(sys.executable, [sys.executable, "-m", "zkboot", "reseed"])
    shown = b""
    while b"to go on: " not in shown:
        shown += os.read(terminal, 4096)
    # Between Python's question and its reading, a signal would be missed.
    while processes.state_and_parent(child)[0] not in (
        "S",
        "Z",
    ):
        time.sleep(0.01)
    os.write(terminal, typed)
    with suppress(OSError):  # Linux reports this if the other side has closed the terminal
        while piece := os.read(terminal, 4096):
            shown += piece
    _, status = os.waitpid(child, 0)
    assert (os.waitstatus_to_exitcode(status), said in shown.decode()) == (code, True), shown.decode()


def test_the_question_is_seen_although_the_output_goes_into_a_file(tmp_path: Path) -> None:
    terminal, side = pty.openpty()
    os.write(terminal, b"another\n")
    with open(tmp_path / "output", "wb") as output:
        child = subprocess.Popen([sys.executable, "-m", "zkboot", "reseed"], stdin=side, stdout=output, stderr=side)
    os.close(side)
    shown = b""
    with suppress(OSError):  # Linux reports this if the other side has closed the terminal
        while piece := os.read(terminal, 4096):
            shown += piece
    os.close(terminal)
    assert child.wait(60) == 2
    assert b"Type the cluster's name to go on: " in shown and (tmp_path / "output").read_bytes() == b""


def test_the_question_comes_after_what_it_is_about() -> None:
    program = "from zkboot.cli import command_support; print('to delete: /a'); command_support.prompt_operator('Go on? ')"
    typed = subprocess.run(
        [sys.executable, "-c", program],
        env=os.environ | {"PYTHONUNBUFFERED": ""},
        stdin=subprocess.DEVNULL,
        stdout=subprocess.PIPE,
        stderr=subprocess.STDOUT,
        check=True,
    )
    assert typed.stdout == b"to delete: /a\nGo on? \n"
