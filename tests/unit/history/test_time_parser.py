"""All commands read times alike."""

import pytest

from zkboot.cli.log_search import parse_time_to_ms
from zkboot.errors import UsageError
from zkboot.history.restore_point_parser import parse_restore_point
from zkboot.history.time_parser import parse_time_or_zxid


@pytest.mark.parametrize(
    "typed", ["2023-11-14 22:13:20.25 UTC", "2023-11-15T03:43:20.25+05:30", "1700000000.25", "@1700000000.25", "1700000000250"]
)
def test_a_time_means_the_same_for_the_logs_and_for_the_backups(typed: str) -> None:
    assert (parse_restore_point(typed).timestamp, parse_time_to_ms(typed, 0)) == (1700000000.25, 1700000000250)


@pytest.mark.parametrize("typed", ["10m", "10m ago", "10 Minutes ago"])
def test_the_logs_take_how_long_ago(typed: str) -> None:
    assert parse_time_to_ms(typed, 1000) == 400_000


@pytest.mark.parametrize("zxid", [0x100000000, 0x100000A31, 0xFF00000001, 0x1000200000007])
def test_a_zxid_may_be_decimal_as_clients_show_it(zxid: int) -> None:
    assert parse_restore_point(str(zxid))[1:] == parse_restore_point(hex(zxid))[1:] == (zxid, None)
    with pytest.raises(UsageError, match="is a transaction, not a time"):
        parse_time_to_ms(str(zxid), 1_700_000_000)


@pytest.mark.parametrize("typed", ["", "4294969905.5", "@4294969905", "9" * 5000, "9" * 400 + "d"], ids=lambda text: text[:12])
def test_what_is_neither_is_refused(typed: str) -> None:
    with pytest.raises(UsageError, match="is no time and no transaction"):
        parse_restore_point(typed)


@pytest.mark.parametrize(
    "typed", ["202311142213", "20231114221300", "231114221300", "20231114221300250", "1699999980000000", "1699999980000000000"]
)
def test_digits_that_are_a_date_are_not_taken_for_a_zxid(typed: str) -> None:
    with pytest.raises(UsageError, match=f"write the time as 2023-11-14T22:13:00Z .* or the zxid as {int(typed):#x}"):
        parse_time_or_zxid(typed, now=1_700_000_000)


def test_digits_that_only_begin_like_a_date_are_a_zxid() -> None:
    assert parse_time_or_zxid("20231314221300").zxid == 20231314221300
