"""The journal entries that zkboot sends, their batches, and the options of `zkboot logs`."""

import json
import time
from collections.abc import Iterator, Sequence
from contextlib import suppress
from pathlib import Path
from types import SimpleNamespace
from typing import Any

import pytest
from hypothesis import given, settings
from hypothesis import strategies as st

from zkboot.aws.cloudwatch_logs import StoredLogEvent
from zkboot.cli import log_search, parser
from zkboot.errors import SettingsError, UnknownFact, UsageError, ZkbootError
from zkboot.monitoring.logs import batches, journal, log_shipper
from zkboot.monitoring.logs.batches import LogEvent
from zkboot.monitoring.logs.journal import JournalPosition
from zkboot.monitoring.logs.log_shipper import CollectedEntries, JournalShipper, load_position
from zkboot.settings.keys import Aws

NOW = 1_795_354_282_127  # milliseconds since 1970

# --- the stream of each entry

ENTRY = {
    "__CURSOR": "s=1;i=2a",
    "__SEQNUM": "42",
    "__SEQNUM_ID": "abc",
    "__REALTIME_TIMESTAMP": "1795354282127819",
    "MESSAGE": "one",
    "PRIORITY": "6",
}


@pytest.mark.parametrize(
    ("fields", "stream"),
    [
        ({"_SYSTEMD_UNIT": "zookeeper.service"}, "zookeeper"),
        ({"_SYSTEMD_UNIT": "zkboot-recover.service", "PRIORITY": "7"}, "zkboot-recover"),
        ({"_SYSTEMD_UNIT": "cloud-init-main.service"}, "cloud-init-main"),
        ({"_SYSTEMD_UNIT": "zkboot-recover.service", "SYSLOG_IDENTIFIER": "zkboot-metrics"}, "metrics"),
        ({"_SYSTEMD_UNIT": "init.scope", "_PID": "1", "UNIT": "zookeeper.service", "PRIORITY": "5"}, "zookeeper"),
        ({"_SYSTEMD_UNIT": "init.scope", "_PID": "1", "UNIT": "zkboot-recover.service"}, ""),
        ({"_SYSTEMD_UNIT": "cron.service", "_PID": "7", "UNIT": "zookeeper.service", "PRIORITY": "5"}, ""),
        ({"_TRANSPORT": "kernel", "PRIORITY": "4"}, "kernel"),
        ({"_TRANSPORT": "kernel", "PRIORITY": "5"}, ""),
        ({"_SYSTEMD_UNIT": "chrony.service", "PRIORITY": "3"}, "system"),
        ({"_SYSTEMD_UNIT": "chrony.service"}, ""),
        ({"_SYSTEMD_UNIT": "systemd-journald.service", "_TRANSPORT": "driver", "PRIORITY": "4"}, "system"),
        ({"PRIORITY": ["3", "4"]}, ""),
        ({}, ""),
    ],
    ids=str,
)
def test_an_entry_belongs_to_its_unit_or_to_the_trouble(fields: dict[str, Any], stream: str) -> None:
    assert journal.choose_log_stream({**ENTRY, **fields}) == stream


@pytest.mark.parametrize(
    ("message", "text"),
    [("a\nb", "a\nb"), ([104, 105, 255], "hi\ufffd"), (["a", [98]], "a\nb"), (None, ""), ([], "")],
    ids=str,
)
def test_a_message_is_text_bytes_or_several(message: object, text: str) -> None:
    entry = journal.parse_entry(json.dumps({**ENTRY, "MESSAGE": message}).encode())
    assert (entry.message, entry.timestamp_ms, entry.position) == (text, NOW, JournalPosition("s=1;i=2a", 42, "abc"))


@pytest.mark.parametrize("line", [b"", b"{}", b"[]", b"-- No entries --", b'{"__CURSOR": "a", "__REALTIME_TIMESTAMP": "x"}'])
def test_what_is_no_entry_is_told(line: bytes) -> None:
    with pytest.raises(ZkbootError, match="journalctl printed a line that is not a journal entry"):
        journal.parse_entry(line)


def test_what_was_deleted_unshipped_is_counted_where_somebody_counts() -> None:
    assert journal.count_missing_entries(JournalPosition("", 10, "a"), JournalPosition("", 11, "a")) == 0
    assert journal.count_missing_entries(JournalPosition("", 10, "a"), JournalPosition("", 51, "a")) == 40
    assert journal.count_missing_entries(JournalPosition("", 10, "a"), JournalPosition("", 51, "b")) == 0
    assert journal.count_missing_entries(JournalPosition("", 0, ""), JournalPosition("", 51, "")) == 0


# --- batches

TEXTS = st.text(max_size=40) | st.sampled_from([131_060, 499_987, 499_988]).map("é".__mul__)
TIMES = st.integers(NOW - 3 * batches.MAX_BATCH_SPAN_MS, NOW)


SIZES = st.integers(0, 10) | st.sampled_from([200_000, 48_524, 48_525, 999_974])


@settings(max_examples=30)  # each example has up to a megabyte
@given(st.lists(st.builds(LogEvent, TIMES, SIZES.map("x".__mul__)), max_size=30))
def test_every_batch_keeps_every_limit_and_nothing_is_left_out(events: list[LogEvent]) -> None:
    made = list(batches.split_into_batches(events))
    assert [each for batch in made for each in batch] == sorted(events, key=lambda e: e.timestamp_ms)
    for batch in made:
        assert 0 < len(batch) <= 10_000
        assert batch[-1].timestamp_ms - batch[0].timestamp_ms < 24 * 3600 * 1000
        assert sum(len(each.message.encode()) + 26 for each in batch) <= 1_048_576


def test_ten_thousand_and_one_events_are_two_batches() -> None:
    made = list(batches.split_into_batches([LogEvent(NOW, str(number)) for number in range(10_001)]))
    assert [len(batch) for batch in made] == [10_000, 1]
    assert [each.message for each in made[0][:3]] == ["0", "1", "2"], "the same time keeps the journal's order"


@settings(max_examples=30)
@given(TEXTS, TIMES)
def test_an_event_is_never_too_large(message: str, at: int) -> None:
    made = batches.build_log_event(at, message)
    if made is None:
        assert not message.strip()
        return
    assert made.size_bytes <= 1_000_000
    if len(message.encode()) <= 1_000_000 - 26:
        assert made.message == message
    else:
        assert made.message.endswith(f"[cut: {len(message.encode())} bytes in all]") and made.message[:1000] == message[:1000]


def test_nothing_said_is_no_event_and_none_lies_ahead() -> None:
    assert batches.build_log_event(NOW, " \n") is None
    assert batches.build_log_event(NOW, "\ud800") == LogEvent(NOW, "?")
    assert batches.clamp_future_timestamps([LogEvent(NOW - 1, "one"), LogEvent(NOW + 9_000_000, "two")], NOW) == (
        LogEvent(NOW - 1, "one"),
        LogEvent(NOW, "two"),
    )


# --- where sending continues


def test_a_place_that_cannot_be_understood_is_the_beginning(tmp_path) -> None:
    told: list[str] = []
    path = tmp_path / "shipped.json"
    assert load_position(str(path), told.append) is None and not told
    for text in ("", "{}", "[1]", '{"cursor": "a", "number": "x", "numbers": ""}'):
        path.write_text(text)
        assert load_position(str(path), told.append) is None
        assert told.pop().endswith("does not say how far the journal was sent: all of it is sent again")
    path.write_text('{"schema": 1, "cursor": "a", "number": 7, "numbers": "b"}')
    assert load_position(str(path), told.append) == JournalPosition("a", 7, "b")


def test_without_a_journal_it_says_so(tmp_path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setenv("PATH", str(tmp_path))
    with pytest.raises(ZkbootError, match="there is no journal to send without systemd"):
        JournalShipper(None, "", str(tmp_path / "place"), print, lambda: False).ship_until_stopped()  # type: ignore[arg-type]


def shipped(
    folder: Path, monkeypatch: pytest.MonkeyPatch, following: str, rest: str, place: str = "shipped.json"
) -> tuple[list[str], list[str]]:
    """Ship a journal until something was sent, and return what the shipper says, and the messages that it sends.

    The test replaces journalctl by a script. `following` are its commands while it follows the journal, `rest` those without
    --follow.
    """
    (folder / "journalctl").write_text(f'#!/bin/sh\ncase "$*" in *--follow*) {following}; exec sleep 60 ;; esac\n{rest}\n')
    (folder / "journalctl").chmod(0o755)
    monkeypatch.setenv("PATH", f"{folder}:/usr/bin:/bin")
    monkeypatch.setattr(log_shipper, "BATCH_WINDOW_SECONDS", 0.0)
    told: list[str] = []
    sent: list[str] = []

    class Target:
        def put_events(self, stream: str, events: Any) -> int:
            assert stream == "i-1/zookeeper"
            sent.extend(event.message for event in events)
            return 0

    JournalShipper(Target(), "i-1/", str(folder / place), told.append, lambda: bool(sent)).ship_until_stopped()
    return told, sent


def line(message: str, number: int) -> str:
    """Return a command that prints an entry like systemd 254 and later, which numbers the entries."""
    return f"echo '{json.dumps({**ENTRY, 'MESSAGE': message, '__SEQNUM': str(number), '_SYSTEMD_UNIT': 'zookeeper.service'})}'"


def test_a_journal_that_deleted_entries_is_told_of(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    path = tmp_path / "shipped.json"
    path.write_text('{"schema": 1, "cursor": "s=1;i=2a", "number": 42, "numbers": "abc"}')
    # The first entry comes only after a while.
    told, sent = shipped(tmp_path, monkeypatch, f"sleep 1; {line('one', 50)}", ":")
    assert told == ["7 entries of the journal were deleted before they could be sent, and are lost"]
    assert sent == ["one"] and json.loads(path.read_text())["number"] == 50


def test_the_last_words_are_sent_however_slow_the_machine_is(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    slow = f"sleep 1; {line('last words', 43)}"
    assert shipped(tmp_path, monkeypatch, f"{line('one', 42)}; {slow}", slow) == ([], ["one", "last words"])


def test_shipping_goes_on_if_its_place_cannot_be_stored(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    """For example on a full disk. The figures that tell of it are shipped too."""
    told, sent = shipped(tmp_path, monkeypatch, line("one", 42), line("two", 43), place="no/folder/shipped.json")
    assert sent == ["one", "two"]
    assert len(told) == 1 and told[0].endswith("; after a restart, the entries from now on are sent again")


def test_a_place_that_cannot_be_stored_is_told_of_at_once(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    (told,), _ = shipped(tmp_path, monkeypatch, line("one", 42), ":", place="no/folder/shipped.json")
    assert "how far the journal was sent cannot be written" in told


def test_an_entry_that_is_longer_than_a_read_arrives_whole(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(journal, "CHUNK_BYTES", 16)
    assert shipped(tmp_path, monkeypatch, line("one", 42), line("two", 43)) == ([], ["one", "two"])


def test_a_flood_of_entries_is_held_in_memory_only_up_to_one_batch(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    entry = journal.parse_entry(json.dumps({**ENTRY, "_SYSTEMD_UNIT": "zookeeper.service", "MESSAGE": "x" * 300_000}).encode())
    flood = [entry] * 10
    monkeypatch.setattr(log_shipper, "BATCH_WINDOW_SECONDS", 600.0)
    monkeypatch.setattr(JournalShipper, "_read_entries", lambda _: [flood.pop()] if flood else [])
    shipper = JournalShipper(None, "", str(tmp_path / "shipped.json"), print, lambda: True)  # type: ignore[arg-type]
    assert len(shipper._collect_entries().entries) == 4


def test_entries_from_before_the_clock_was_set_back_are_not_sent_as_future_ones(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    """AWS refuses all calls while the clock is ahead. So the batch is made before the clock is set, and sent after that."""
    clock, sent = [NOW / 1000, NOW / 1000 - 86_400], list[LogEvent]()

    class Target:
        def put_events(self, stream: str, events: Sequence[LogEvent]) -> int:
            if len(clock) == 2:
                del clock[0]
                raise UnknownFact("RequestTimeTooSkewed")
            sent.extend(events)
            return 0

    monkeypatch.setattr(log_shipper, "INITIAL_BACKOFF_SECONDS", 0.0)
    monkeypatch.setattr(log_shipper, "time", SimpleNamespace(time=lambda: clock[0], monotonic=time.monotonic, sleep=time.sleep))
    shipper = JournalShipper(Target(), "", str(tmp_path / "shipped.json"), lambda _: None, lambda: False)
    shipper._send_with_retries(
        CollectedEntries((journal.parse_entry(json.dumps({**ENTRY, "_SYSTEMD_UNIT": "zookeeper.service"}).encode()),), None)
    )
    assert sent == [LogEvent(NOW - 86_400_000, "one")]


# --- following the logs


class Group:
    """A log group in which a new event arrives between any two reads, until all have arrived."""

    def __init__(self, *events: StoredLogEvent) -> None:
        self.coming, self.there = list(events), list[StoredLogEvent]()
        self.looks: list[int] = []

    def read_events(self, since: int, until: int | None, prefix: str) -> Iterator[StoredLogEvent]:
        self.looks.append(since)
        yield from sorted((event for event in self.there if event.timestamp_ms >= since), key=lambda event: event.timestamp_ms)

    def sleep(self, seconds: float) -> None:
        if not self.coming:
            raise KeyboardInterrupt
        self.there.append(self.coming.pop(0))


def followed(group: Group, monkeypatch: pytest.MonkeyPatch) -> list[str]:
    """Return the printed events. Each event arrives right before a read, and the machine's clock stands still at NOW."""
    monkeypatch.setattr(log_search, "LogGroup", lambda *_: group)
    monkeypatch.setattr(log_search, "time", SimpleNamespace(time=lambda: NOW / 1000, sleep=group.sleep))
    told: list[str] = []
    with suppress(KeyboardInterrupt):
        for event in log_search.search_events(log_search.LogQuery(Aws("b"), "g", NOW - 3_600_000, None, "", "", True)):
            told.append(event.id)
    return told


def test_an_instance_whose_clock_is_ahead_hides_nobody(monkeypatch: pytest.MonkeyPatch) -> None:
    ahead = StoredLogEvent("ahead", "i-1/zookeeper", NOW + 3_600_000, "")
    right = [StoredLogEvent(str(number), "i-2/zookeeper", NOW + number, "") for number in range(5)]
    assert followed(Group(ahead, *right), monkeypatch) == ["ahead", "0", "1", "2", "3", "4"]


def test_what_arrives_minutes_late_is_told_and_nothing_twice(monkeypatch: pytest.MonkeyPatch) -> None:
    late = [StoredLogEvent(str(number), f"i-{number}/zookeeper", NOW - number * 60_000, "") for number in range(5)]
    group = Group(*late)
    assert followed(group, monkeypatch) == ["0", "1", "2", "3", "4"]
    assert group.looks[-1] == NOW - 300_000, "no more is read again than that"


def test_a_request_that_fails_does_not_end_what_is_followed(
    monkeypatch: pytest.MonkeyPatch, capsys: pytest.CaptureFixture[str]
) -> None:
    events = [StoredLogEvent(str(number), "i-2/zookeeper", NOW + number, "") for number in range(4)]
    group = Group(*events)
    read = group.read_events

    def sometimes(since: int, until: int | None, prefix: str) -> Iterator[StoredLogEvent]:
        if len(group.there) in (2, 3):
            raise UnknownFact("no answer")
        return read(since, until, prefix)

    group.read_events = sometimes  # type: ignore[method-assign]
    assert followed(group, monkeypatch) == ["0", "1", "2", "3"]
    assert capsys.readouterr().err == "zkboot: no answer\n", "once"


# --- printed lines

SERVER, BOOT = "i-1/zookeeper", "i-1/cloud-init-main"
AT = "2026-12-23 15:07:26,235 [myid:1]"
TROUBLE = (
    (BOOT, "zkboot: the settings have 2 problems:"),
    (BOOT, "  /etc/zkboot/zkboot.toml:9: zookeeper.tick_time: must be from 50 to 60000"),
    (BOOT, "2026-12-23 15:07:03,001 - cc_scripts_user.py[WARNING]: Failed to run module scripts_user"),
    (BOOT, "2026-12-23T15:07:02Z joined as server 4, replacing 2 (i-0abc is terminated)"),
    ("i-1/zkboot-recover", "2026-12-23T15:07:12Z restarted the server: it did not serve for 60 s"),
    (SERVER, f"{AT} WARN  [SyncThread:1:o.a.z.s.p.FileTxnLog@448] fsync-ing the write ahead log took 2219ms"),
    (SERVER, "java.io.IOException: No space left on device"),
    (SERVER, "Terminating due to java.lang.OutOfMemoryError: Java heap space"),
    (SERVER, "zookeeper.service: Main process exited, code=killed, status=9/KILL"),
    ("i-1/kernel", "Out of memory: Killed process 700 (java)"),
)
REST = (
    (BOOT, "Generating locales (this might take a while)..."),
    (BOOT, "new group: name=admin, GID=1000"),
    (BOOT, "-----BEGIN SSH HOST KEY FINGERPRINTS-----"),
    ("i-1/cloud-final", "Completed socket interaction for boot stage final"),
    (SERVER, f"{AT} INFO  [main:o.a.z.s.ZooKeeperServer@588] Snapshot taken in 7 ms"),
    (SERVER, "\tat java.base/java.lang.Thread.run(Thread.java:840)"),
    (SERVER, "\t... 5 more"),
    (BOOT, "ci-info: | ens5  | True | 10.0.0.4 | 255.255.255.0 | global |"),
)


@pytest.mark.parametrize(
    ("chosen", "messages"),
    [
        ({}, TROUBLE),
        ({"all": True}, TROUBLE + REST),
        ({"unit": "zookeeper"}, [line for line in TROUBLE + REST if line[0] == SERVER]),
        ({"unit": "cloud-init-main"}, [line for line in TROUBLE if line[0] == BOOT]),
        ({"unit": "cloud-init-main", "all": True}, [line for line in TROUBLE + REST if line[0] in (BOOT, "i-1/cloud-final")]),
    ],
    ids=str,
)
def test_decisions_and_trouble_are_told_unless_more_is_asked_for(
    chosen: dict[str, Any], messages: Sequence[tuple[str, str]], monkeypatch: pytest.MonkeyPatch
) -> None:
    group = Group()
    group.there = [StoredLogEvent(str(at), stream, NOW + at, said) for at, (stream, said) in enumerate(TROUBLE + REST)]
    monkeypatch.setattr(log_search, "LogGroup", lambda *_: group)
    question = log_search.LogQuery(Aws("b"), "g", 0, None, "", "", follow=False)._replace(**chosen)
    assert [(told.stream, told.message) for told in log_search.search_events(question)] == list(messages)


# --- allowed options


def asked(*argv: str) -> log_search.LogQuery:
    return log_search.build_log_query(parser.parse_command_line(["logs", *argv]))


def test_anywhere_the_cluster_and_the_region_are_enough(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.delenv("ZKBOOT_CONFIG", raising=False)
    monkeypatch.setenv("AWS_REGION", "eu-west-2")
    found = asked("--cluster", "orders", "--unit", "zookeeper.service", "--instance", "i-0a")
    assert (found.aws.region, found.group, found.unit, found.instance) == ("eu-west-2", "/zkboot/orders", "zookeeper", "i-0a")
    assert asked("--cluster", "orders", "--region", "us-east-1", "--log-group", "x").group == "x"


@pytest.mark.parametrize(
    ("argv", "error", "says"),
    [
        (["--cluster", "Orders!"], UsageError, "--cluster Orders!: a cluster's name is 1 to 40 of a-z"),
        (["--cluster", "orders"], UsageError, "name the region of the cluster: --region, or AWS_REGION"),
        ([], SettingsError, "zkboot logs --cluster NAME --region REGION"),
        (["--cluster", "a", "--region", "b", "--since", "yesterday"], UsageError, "'yesterday' is no time; write a time such as"),
        (["--cluster", "a", "--region", "b", "--follow", "--until", "1h"], UsageError, "--follow has no end"),
        (["--cluster", "a", "--region", "b", "--until", "2h"], UsageError, "--until 2h is not after --since 1h: name an earlier"),
        (["--set", "cluster=a", "--set", "aws.bucket=abc"], UsageError, "aws.log_group is not set"),
    ],
    ids=str,
)
def test_what_cannot_be_asked_is_said_with_the_next_step(
    argv: list[str], error: type[Exception], says: str, monkeypatch: pytest.MonkeyPatch
) -> None:
    for name in ("ZKBOOT_CONFIG", "AWS_REGION", "AWS_DEFAULT_REGION", "AWS_PROFILE"):
        monkeypatch.delenv(name, raising=False)
    monkeypatch.setenv("AWS_CONFIG_FILE", "/dev/null")
    with pytest.raises(error) as raised:
        asked(*argv)
    assert says in str(raised.value)


@pytest.mark.parametrize(
    ("text", "ago"),
    [("90s", 90), ("30m", 1800), ("2h", 7200), ("3d", 259_200), ("2026-11-22T13:31:22Z", 0.127), ("2026-11-22T13:31:22", 0.127)],
)
def test_an_instant_is_a_time_ago_or_itself(text: str, ago: float) -> None:
    assert log_search.parse_time_to_ms(text, NOW / 1000) == NOW - round(ago * 1000)


@pytest.mark.parametrize("text", ["99999d", "1966-11-22"])
def test_before_1970_there_are_no_logs(text: str) -> None:
    assert log_search.parse_time_to_ms(text, NOW / 1000) == 0


def test_without_a_line_the_operator_learns_what_to_check(
    monkeypatch: pytest.MonkeyPatch, capsys: pytest.CaptureFixture[str]
) -> None:
    monkeypatch.setattr(log_search, "search_events", lambda asked: iter(()))
    assert parser.run_command_line(["logs", "--cluster", "orders", "--region", "eu-west-1", "--unit", "zkboot"]) == 0
    printed = capsys.readouterr()
    assert printed.out == "" and "log group /zkboot/orders matches, with --since 1h: go further back" in printed.err


def test_each_line_says_whose_it_is_and_has_its_time_once() -> None:
    told = StoredLogEvent("1", "i-1/zookeeper", 0, "2026-11-22 13:31:22,127 [myid:] WARN  a\n1970-01-01T00:00:00.000Z i-2 b")
    begins = "1970-01-01T00:00:00.000Z i-1 zookeeper: "
    assert log_search.format_event_text(told).splitlines() == [f"{begins}WARN  a", f"{begins}1970-01-01T00:00:00.000Z i-2 b"]


@pytest.mark.parametrize("everything", [False, True])
def test_the_warnings_of_each_election_need_all(everything: bool, monkeypatch: pytest.MonkeyPatch) -> None:
    warns = "2026-11-22 13:31:22,127 [myid:] WARN  [RecvWorker:1:QuorumCnxManager$RecvWorker@1402] "
    routine = [f"{warns}Connection broken for id 1, my id = 2", "java.io.EOFException: null"]
    routine += [f"{warns}Cannot open channel to 1", "java.net.ConnectException: Connection refused (connect failed)"]
    trouble = [f"{warns}Cannot open channel to 1", "java.net.SocketTimeoutException: Connect timed out"]
    events = [StoredLogEvent(text, "i-1/zookeeper", 0, text) for text in routine + trouble]
    monkeypatch.setattr(log_search.LogGroup, "read_events", lambda *_: events)
    asked = log_search.LogQuery(Aws("", region="eu-west-1"), "group", 0, None, "", "", False, everything)
    assert [told.message for told in log_search.search_events(asked)] == routine * everything + trouble
