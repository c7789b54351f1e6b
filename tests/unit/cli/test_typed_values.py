"""What people and their scripts type in many countries is understood as it was meant, or refused. It is never called a bug."""

import json
import random
import re
import shlex
import time
from argparse import ArgumentTypeError
from collections.abc import Callable, Iterator
from contextlib import suppress
from datetime import UTC, datetime, timedelta, timezone
from pathlib import Path

import pytest

from tests.lab.laptop import run_zkboot_cli
from zkboot.cli import parser
from zkboot.cli.command import parse_duration
from zkboot.cli.command_hints import HintRewriter
from zkboot.errors import EXIT_USAGE, SettingsError, UsageError
from zkboot.history.time_parser import TimeOrZxid, parse_time_or_zxid
from zkboot.settings import sizing
from zkboot.settings.keys import KEYS
from zkboot.settings.loading import load_settings
from zkboot.subtree.deletion import parse_deletable_path
from zkboot.text import format_time, quote_for_shell
from zkboot.zxids import make_zxid

MOMENT = datetime(2026, 11, 4, 22, 47, 5, 250_000, UTC).timestamp()
NOW = MOMENT + 7200
REQUIRED = {"cluster": "orders", "aws.bucket": "bucket"}

# What programs print for `MOMENT` on a machine in Berlin, and how many seconds of it they leave out.
UNDERSTOOD_OUTPUTS = {
    "2026-11-04T23:47:05+01:00": 0.25,  # date -Iseconds
    "2026-11-04T23:47:05,250000000+01:00": 0,  # date -Ins
    "2026-11-04T23+01:00": 2825.25,  # date -Ihours
    "2026-11-04 23:47:05.250000000+01:00": 0,  # date --rfc-3339=ns
    "2026-11-04-22:47:05": 0.25,  # date -u +%F-%T
    "2026-11-04_22:47:05": 0.25,
    "20261104-224705": 0.25,
    "1793832425": 0.25,  # date +%s
    "1793832425250": 0,  # date +%s%3N, and CloudWatch's API
    "2026-11-04T23:47:05.250+01:00": 0,  # CloudWatch's console
    "2026-11-04 22:47:05.250": 0,  # CloudWatch Logs Insights
    "2026-11-04T22:47:05.250Z": 0,  # Java's Instant
    "2026-11-04 22:47:05:250": 0,  # Java's HH:mm:ss:SSS
    "2026-11-04 22:47:05,250": 0,  # ZooKeeper's log on a member
    "2026-11-04 23:47:05.250000000 +0100": 0,  # stat -c %y
    "2026-11-04 22:47:05.25 +0000 UTC": 0,  # Go
    "2026-11-04T23:47:05.2500000+01:00": 0,  # Get-Date -Format o
    "2026-11-04 22:47:05Z\r\n": 0.25,  # Get-Date -AsUTC -Format u
    "20261104T2247052500Z": 0,  # Get-Date -Format FileDateTimeUniversal
}
OTHER_OUTPUTS = (
    "Wed Nov  4 23:47:05 CET 2026",  # date, and the mtime of zkCli.sh's stat
    "Mi 4. Nov 23:47:05 CET 2026",
    "mer. 04 nov. 2026 23:47:05 CET",
    "ke 4.11.2026 23.47.05 +0100",
    "2026年 11月  4日 水曜日 23:47:05 CET",
    "พ.  4 พ.ย. 2569 23:47:05 CET",
    "Wed, 04 Nov 2026 23:47:05 +0100",
    "11/04/2026 11:47:05 PM",
    "2026-11-04 24:00:00",  # Java's kk:mm:ss at the beginning of that day
    "04/11/26 23:47:05",
    "04.11.2026 23:47:05",
    "2026-11-04 11:47:05 PM",
    "2569-11-04 23:47",  # date '+%Ey-%Om-%Od %OH:%OM' in Thailand
    "1405-08-13 23:47",  # the Persian calendar
    "2026-11-04 23.47",
    "2026-11-04 13-08 UTC",
    "2026-11-04 10.15",
    "2810202617",  # the day first, and the hour
    "2026-11-04 23 h 47",
    "2026-11-04 23:47:05 CET",
    "2026-11-04 23:47:05.25 +0100 CET",  # Go
    "2026-11-04T23:47:05.250+01:00[Europe/Berlin]",  # Java's ZonedDateTime
    "2026-11-04+01:00",  # Java's ISO_OFFSET_DATE
    "20261104+0100",  # Java's BASIC_ISO_DATE
    "2026-W45-3+01:00",  # Java's ISO_WEEK_DATE
    "Wed Nov 04 2026 23:47:05 GMT+0100 (Central European Standard Time)",
    "1793832425,25",  # Get-Date -UFormat %s
    "1,793,832,425",
    "1.793.832.425",
    "1.79383E+12",
    "1793832425250000000",  # date +%s%N
    "639294292252500000",  # (Get-Date).Ticks
    "134383060252500000",  # (Get-Date).ToFileTime()
    "/Date(1793832425250)/",
)

# Zones with their names, also the two of the hour that occurs twice when daylight saving ends.
ZONES = [
    timezone(timedelta(hours=hours), name)
    for hours, name in [(0, "UTC"), (1, "CET"), (2, "CEST"), (-5, "EST"), (-4, "EDT"), (5.5, "IST"), (-3.5, "NST"), (13, "NZDT")]
]
DAY_FORMATS = ("%Y-%m-%d",) * 6 + (
    "%Y%m%d",
    "%Y/%m/%d",
    "%d.%m.%Y",
    "%d-%m-%Y",
    "%m/%d/%Y",
    "%y-%m-%d",
    "%d%m%Y",
    "%m%d%Y",
    "%y%m%d",
)
# Each form of a time of day, with the seconds that it cannot show.
CLOCK_FORMATS = {"%H": 3600} | {f"%H{mark}%M": 60 for mark in ("", *":.-h")} | {f"%H{mark}%M{mark}%S": 1 for mark in ("", *":.-")}
CLOCK_FORMATS |= {"%I:%M %p": 60, "%H:%M:%S,%f": 1, "%H:%M:%S.%f": 1}
ZONE_FORMATS = ("%z", " %z", "{offset}", " {offset}", " %Z", " %z %Z", " GMT%z", " UTC{offset}")
DIGITS_OF_OTHER_SCRIPTS = [{ord("0") + digit: zero + digit for digit in range(10)} for zero in (0x660, 0x6F0, 0x966, 0xFF10)]


def mangle(text: str, rng: random.Random) -> str:
    """Return the text as a chat, a word processor, Windows or another script may hand it over."""
    changes: list[Callable[[str], str]] = [
        lambda text: text.replace(" ", rng.choice("\u00a0\u202f\t")),
        lambda text: text.replace("-", rng.choice("\u2010\u2013\u2212")),
        lambda text: rng.choice(["\u201c{}\u201d", "\u2018{}\u2019", "'{}'", "\ufeff{}", "{}\u200e", "{}\r", " {} "]).format(
            text
        ),
        lambda text: text.translate(rng.choice(DIGITS_OF_OTHER_SCRIPTS)),
    ]
    return rng.choice(changes)(text) if rng.random() < 0.3 else text


def read(text: str) -> TimeOrZxid | None:
    with suppress(UsageError):
        return parse_time_or_zxid(text, NOW)
    return None


def generate_times(rng: random.Random) -> Iterator[tuple[str, float, int]]:
    """Yield spellings of the last days, each with its moment and its precision. A time without a zone is written in UTC."""
    for _ in range(6000):
        zone_format = rng.choice(ZONE_FORMATS) if rng.random() < 0.5 else ""
        moment = datetime.fromtimestamp(NOW - rng.randrange(30 * 86400), rng.choice(ZONES) if zone_format else UTC)
        clock_format, precision = rng.choice(list(CLOCK_FORMATS.items()))
        day_format = rng.choice(DAY_FORMATS)
        form = day_format + rng.choice("TT  _-") + clock_format
        if rng.random() < 0.1:
            form, precision = day_format, 86400
        elif "-" not in day_format and rng.random() < 0.3:
            form = day_format + clock_format
        text = moment.strftime(form + zone_format.format(offset=moment.isoformat()[-6:]))
        if precision == 86400:
            moment, precision = moment.replace(hour=0, minute=0, second=0), 1
        yield mangle(text, rng), moment.timestamp(), precision


@pytest.mark.parametrize(("typed", "left_out"), UNDERSTOOD_OUTPUTS.items())
def test_the_output_of_a_program_is_understood(typed: str, left_out: float) -> None:
    assert read(typed) == (None, MOMENT - left_out)


@pytest.mark.parametrize("typed", OTHER_OUTPUTS)
def test_the_output_of_a_program_is_refused_rather_than_guessed(typed: str) -> None:
    assert read(typed) is None


def test_no_spelling_of_a_time_becomes_another_time_or_a_zxid() -> None:
    results = [(text, read(text), moment, precision) for text, moment, precision in generate_times(random.Random(1))]
    understood = [(text, parsed.timestamp, moment, precision) for text, parsed, moment, precision in results if parsed]
    misread = [text for text, found, moment, precision in understood if found is None or not 0 <= moment - found < precision]
    assert all(re.match(r" ?1[5-8][0-9]{8}\b", text) for text in misread), "only what is also a Unix time of these years"
    assert len(understood) > 300


def test_each_unix_time_of_these_years_is_understood() -> None:
    rng = random.Random(2)
    for second in (rng.randrange(1_500_000_000, int(NOW) + 365 * 86400) for _ in range(1000)):
        assert read(str(second)) == read(f"{second}000") == (None, second)
    assert parse_time_or_zxid("1800000123", now=1_800_000_200) == (None, 1_800_000_123), "although it looks like a zxid"


@pytest.mark.parametrize("form", ["%Y-%m-%d-%H:%M", "%Y%m%d-%H%M", "%Y-%m-%d-%H", "%Y-%m-%d+%H:%M:%S", "%Y-%m-%dT%H%z"])
def test_the_format_of_a_script_is_understood_at_each_time_of_day(form: str) -> None:
    midnight = datetime(2026, 11, 4, tzinfo=timezone(timedelta(hours=-8)) if "%z" in form else UTC)
    for minutes in range(0, 24 * 60, 15 if "%M" in form else 60):
        moment = midnight + timedelta(minutes=minutes)
        assert read(moment.strftime(form)) == (None, moment.timestamp())


def test_a_day_with_a_western_zone_is_its_midnight() -> None:
    assert read("2026-11-04-05:00") == read("2026-11-04T00:00-05:00") is not None


def test_no_spelling_of_a_time_ago_becomes_another_time() -> None:
    rng = random.Random(3)
    units = {
        "ms": 0.001,
        "s": 1,
        " sek": 1,
        "m": 60,
        "M": 60,
        " Min": 60,
        " minutes": 60,
        "H": 3600,
        " Std": 3600,
        "d": 86400,
        "w": 604800,
    }
    units |= dict.fromkeys(("mo", " months", " mes"), 30 * 86400)
    numbers = {"1": 1, "010": 10, "1.5": 1.5, "1,5": 1.5, "1,000": 1000, "1.000": 1000, "1 000": 1000, "1e3": 1000, "-5": 5}
    for number, count in (numbers | {"9" * digits: 10**digits - 1 for digits in (5, 10, 11, 30)}).items():
        for unit, seconds in units.items():
            for text in (number + unit, f"{number}{unit} ago", mangle(f"{number}{unit} ago", rng)):
                if parsed := read(text):
                    assert parsed == (None, NOW - count * seconds), text
                    assert format_time(parsed.timestamp or 0)
    assert all(read(f"010{unit} ago") for unit in ("s", "m", "M", " Min", " minutes", "H", "d"))


def test_no_spelling_of_a_zxid_becomes_another_value() -> None:
    rng = random.Random(4)
    for _ in range(1500):
        zxid = make_zxid(rng.randrange(4) * 65536 + rng.randrange(1, 21), rng.randrange(1, 1 << rng.randrange(4, 24)))
        assert read(hex(zxid)) == read(f"0X{zxid:016X}") == read(str(zxid)) == (zxid, None)
        for text in (str(zxid), f"{zxid:x}", f"{zxid:016x}", f"{zxid:,}", f"{zxid:_}", f"{zxid:x}h", f"{zxid:#x}L", f"{zxid:e}"):
            assert read(mangle(text, rng)) in (None, (zxid, None)), text


@pytest.mark.parametrize("zxid", [90200183427, 4300123456, 0x1000100000007, 2**64 - 1])
def test_a_zxid_is_understood_whatever_else_its_digits_resemble(zxid: int) -> None:
    assert read(str(zxid) if zxid < 2**63 else hex(zxid)) == (zxid, None)


@pytest.mark.parametrize("typed", ["500000031", "1000100000007", "2026110422", "041120262247", "2810261030"])
def test_both_spellings_that_a_refusal_offers_are_understood(typed: str) -> None:
    with pytest.raises(UsageError) as refusal:
        parse_time_or_zxid(typed, NOW)
    offered = re.findall(r" as (\S+?),?(?: |$)", refusal.value.next_step)
    assert len(offered) == 2 and all(read(text) for text in offered if not text.startswith("YYYY"))


@pytest.mark.parametrize("typed", ["0x" + "f" * 17, "0x" + "f" * 5000, "0x", "0x-1"], ids=lambda text: text[:20])
def test_a_zxid_has_64_bits(typed: str) -> None:
    assert read(typed) is None


@pytest.fixture
def berlin(monkeypatch: pytest.MonkeyPatch) -> Iterator[None]:
    with monkeypatch.context() as patch:
        patch.setenv("TZ", "CET-1CEST,M3.5.0,M10.5.0/3")
        time.tzset()
        yield
    time.tzset()


@pytest.mark.usefixtures("berlin")
@pytest.mark.parametrize(
    ("typed", "offset"),
    [
        ("2026-11-04 10:47", "+0100"),
        ("2026-07-04 10:47", "+0200"),
        ("2026-11-04 10:47Z", ""),
        ("10m", ""),
        ("2026-03-29 01:59", "+0100"),
        ("2026-03-29 02:00", "exist +0100 +0200"),
        ("2026-03-29 03:00", "+0200"),
        ("2026-10-25 01:59", "+0200"),
        ("2026-10-25 02:00", "twice +0200 +0100"),
        ("2026-10-25 03:00", "+0100"),
    ],
)
def test_a_time_without_a_zone_does_not_silently_pass_for_local_time(typed: str, offset: str) -> None:
    errors = run_zkboot_cli("show", "/a", "--at", typed, "--config", "/nowhere", cluster="").err
    assert re.findall(r"exist|twice|[-+]\d{4}", "".join(re.findall("read as UTC.*", errors))) == offset.split()


@pytest.mark.parametrize(
    ("typed", "reading"),
    [
        ("90200183427", "the zxid 0x1500599283"),
        ("1793832425", "2026-11-04T22:47:05.000Z"),
        ("2026-11-04-10:00", "2026-11-04T10:00:00.000Z"),
        ("2026-11-04T23-0800", "2026-11-05T07:00:00.000Z"),
        ("10M", "20"),
        ("0x1500599283", ""),
        ("2026-11-04T10:00:00Z", ""),
        ("10m ago", ""),
    ],
)
def test_a_command_says_how_it_has_read_a_doubtful_spelling(typed: str, reading: str) -> None:
    errors = run_zkboot_cli("show", "/a", "--at", typed, "--config", "/nowhere", cluster="").err
    assert f"zkboot: {typed!r} is read as {reading}" in errors if reading else "is read as" not in errors


def test_no_spelling_of_a_heap_or_a_duration_becomes_another_value() -> None:
    rng = random.Random(5)
    numbers = {"2": 2, "02": 2, "1500": 1500, "1.5": 1.5, "1,5": 1.5, "1,500": 1500, "1.500": 1500, "1 500": 1500, "9" * 5000: 0}
    sizes = {"m": 1 << 20, "G": 1 << 30, "MB": 10**6, "MiB": 1 << 20, " GB": 10**9, "Gi": 1 << 30, "Go": 10**9, "": 0, "%": 0}
    durations = {"m": 60, "h": 3600, "M": 30 * 86400, "ms": 0.001, " min": 60, "h30": 0, "": 0}
    understood = set()
    for number, count in numbers.items():
        for unit, size in sizes.items():
            for text in (number + unit, mangle(number + unit, rng)):
                with suppress(SettingsError):
                    assert sizing.parse_jvm_size(
                        load_settings("/dev/null", REQUIRED | {"zookeeper.heap": text}).zookeeper.heap
                    ) == (count * size)
                    understood.add(("heap", text))
        for unit, seconds in durations.items():
            for text in (number + unit, mangle(number + unit, rng)):
                with suppress(ArgumentTypeError):
                    assert parse_duration(text) == count * seconds
                    understood.add(("duration", text))
    assert {("heap", "2G"), ("heap", "1500m"), ("duration", "2m"), ("duration", "2h")} <= understood


HUGE = "9" * 5000


@pytest.mark.parametrize(
    "argv",
    [
        ["heap", f"{HUGE}m"],
        ["config", "--set", f"zookeeper.heap={HUGE}g"],
        ["config", "--set", f"zookeeper.snap_count=0x{HUGE}"],
        ["config", "--set", f"zookeeper.jvm_flags=[0x{HUGE}]"],
        ["config", "--set", "zookeeper.max_client_cnxns=4294967296"],
        ["config", "--set", "timing.ask_timeout=1e18"],
        ["backups", "--from", f"s3://bucket@{HUGE}/backups/"],
        ["backups", "--from", "s3://bucket@1793832425250/backups/"],
        ["show", "/a", "--before", f"0x{HUGE}"],
    ],
    ids=lambda argv: " ".join(argv)[:50],
)
def test_a_huge_number_is_refused(argv: list[str]) -> None:
    overrides = (f"--set={key}={value}" for key, value in REQUIRED.items())
    assert run_zkboot_cli(*argv, *overrides, "--config", "/dev/null", cluster="").code == EXIT_USAGE


def test_a_huge_number_in_the_file_is_refused_for_each_setting(tmp_path: Path) -> None:
    for key in (*KEYS, "zookeeper.extra.maxCnxns"):
        (tmp_path / "zkboot.toml").write_text(f"{key} = 0x{HUGE}")
        with pytest.raises(SettingsError, match=key.rpartition(".")[2]):
            load_settings(str(tmp_path / "zkboot.toml"))


def test_a_folder_as_the_settings_file_gets_its_true_cause(tmp_path: Path) -> None:
    error = json.loads(run_zkboot_cli("config", "--config", str(tmp_path), "--json", cluster="").err)
    assert "Is a directory" in error["error"] and "root" not in error["next_step"]


def test_a_path_is_deleted_as_it_is_typed_or_not_at_all_and_its_undo_names_it() -> None:
    rng = random.Random(6)
    names = [
        "tables",
        "",
        ".",
        "..",
        "a b",
        "é",
        "e\u0301",
        "表",
        "it's",
        '"',
        "$x",
        "*",
        "a;b",
        "a`b",
        "a.",
        "\\",
        "\u00a0",
        "a\r",
    ]
    undone = 0
    for _ in range(150):
        typed = mangle("/" + "/".join(rng.choices(names, k=rng.randrange(1, 4))), rng)
        with suppress(UsageError):
            assert parse_deletable_path(typed) == typed
            undo = HintRewriter("orders").rewrite_text(f"run `zkboot restore --path {quote_for_shell(typed)} --before 0x5`")
            assert undo.endswith(" --before 0x5 --cluster orders`")
            if typed.isprintable():  # shlex does not know the shell's $'…'
                assert shlex.split(undo[5:-1])[3] == typed
                undone += 1
    assert undone > 30


@pytest.mark.parametrize("cluster", ["", "orders"])
@pytest.mark.parametrize(
    ("line", "problem"),
    [
        ("delete /tables/", "ends with a slash"),
        ("delete /tables//", "ends with a slash"),
        ("restore --path /tables/ --before 0x5 --delete-newer", "ends with a slash"),
        ("restore --path // --before 0x5 --delete-newer", "ends with a slash"),
        ("restore '' --replace-live", "name is empty"),
        ("restore --before 2026-11-04+01:00 --replace-live", "is no time"),
    ],
)
def test_an_empty_variable_or_a_doubtful_time_reaches_no_member(line: str, problem: str, cluster: str) -> None:
    refused = run_zkboot_cli(*shlex.split(line), "--confirm", "orders", cluster=cluster)
    assert refused.code == EXIT_USAGE and problem in refused.err


@pytest.mark.parametrize("line", ["--path /tables/", "--path /tables/ --delete-newer --dry-run", "--path / --delete-newer"])
def test_a_restore_that_deletes_nothing_below_a_final_slash_is_sent(line: str) -> None:
    options = parser.parse_command_line(["restore", "--before", "0x5", *line.split()])
    options.definition.on_member.check_options(options)
