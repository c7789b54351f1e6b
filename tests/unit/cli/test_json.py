"""The output of --json is what docs/json.schema.json says, and has all that 0.7.0 printed, apart from three doubled keys."""

import json
import os
import re
from collections.abc import Iterator
from pathlib import Path
from typing import Any

import pytest
from jsonschema import Draft202012Validator

from tests.lab.sample_cycle import CONFIGURATION, CYCLE_RESULT, DATA, IDENTITY, RECORD, SERVER_STATS, SERVING_OBSERVATION
from tests.lab.schema import SCHEMA, STRICT_SCHEMA, parse_and_validate
from zkboot.__main__ import main
from zkboot.aws.cloudwatch_logs import StoredLogEvent
from zkboot.cli import log_search, node_status_output
from zkboot.cli.node_status import Status, StreamStatus, UpcomingTasks
from zkboot.loop.pause import Pause
from zkboot.migrate import former_server
from zkboot.model import (
    BackupSummary,
    CanaryComparison,
    ConditionAge,
    DataLoss,
    ForeignLeader,
    GenerationOrigin,
    Intent,
    QuarantineEntry,
    Report,
    ReportedState,
    Unknown,
)
from zkboot.tls.status import TlsStatus

HERE = Path(__file__).parent


def with_every_part() -> Status:
    """A status in which no object is null or empty."""
    data, archives = DATA._replace(pending=CONFIGURATION), (QuarantineEntry("a", IDENTITY, 2, 7),)
    seen = SERVING_OBSERVATION._replace(
        record=RECORD._replace(
            intent=Intent("reseed", "i-1", "", 5.0), origin=GenerationOrigin(0.0, 7), losses=(DataLoss(1, 0.0, 5),)
        ),
        reports={"i-1": Report("i-1", "10.0.0.1", ReportedState.DATA, IDENTITY, 1, 17, data, archives)},
        backup=BackupSummary("20261122T104700Z", IDENTITY, 3, 9, 60.0),
        disk=SERVING_OBSERVATION.disk._replace(data=data, archives=archives),
        foreign=ForeignLeader("10.0.0.9", "c2"),
        condition_ages={"no quorum": ConditionAge(3.0, 997.0)},
        comparison=CanaryComparison("3.9.7", "3.9.6", 0, 0),
    )
    tls, due = TlsStatus({1: 3}, "on", 29.0), UpcomingTasks(60.0, Unknown("no answer"), 0.0)
    return Status(
        CYCLE_RESULT._replace(observation=seen), SERVER_STATS, tls, due, StreamStatus(4.0, ""), Pause(2000.0, 1000.0, "i-1")
    )


def leaves(value: Any, path: str = "") -> Iterator[tuple[str, Any]]:
    if value and isinstance(value, dict | list):
        for key, part in value.items() if isinstance(value, dict) else enumerate(value):
            yield from leaves(part, f"{path}.{key}")
    else:
        yield path, json.dumps(value)


def test_the_status_has_each_key_and_value_that_0_7_0_printed_for_the_same_facts() -> None:
    (now,) = parse_and_validate(node_status_output.format_status_json(with_every_part()), "status", STRICT_SCHEMA)
    assert set(leaves(json.loads((HERE / "status-0.7.0.json").read_text()))) - set(leaves(now)) == set()


def test_the_plan_is_the_decision_of_the_status() -> None:
    assert parse_and_validate(node_status_output.format_plan_json(CYCLE_RESULT), "decision", STRICT_SCHEMA) == [
        json.loads(node_status_output.format_status_json(Status(CYCLE_RESULT)))["decision"]
    ]
    assert parse_and_validate(node_status_output.format_unmatched_rows_json(CYCLE_RESULT), "why", STRICT_SCHEMA)[0]


@pytest.mark.parametrize(
    ("quorum", "tolerance"),
    [
        (SERVING_OBSERVATION.quorum._replace(serving=frozenset({1, 2, 3})), 1),
        (SERVING_OBSERVATION.quorum, 0),
        (None, None),
        (Unknown("silent"), None),
    ],
)
def test_the_tolerance_tells_of_a_voter_that_is_down(quorum: Any, tolerance: int | None) -> None:
    unknown = dict.fromkeys(("record", "reports", "group", "witnesses", "backup", "terminating"), Unknown("no answer"))
    turn = CYCLE_RESULT._replace(observation=SERVING_OBSERVATION._replace(quorum=quorum, **unknown))
    (told,) = parse_and_validate(node_status_output.format_status_json(Status(turn)), "status", STRICT_SCHEMA)
    assert (told["tolerance"], told["observation"]["group"]) == (tolerance, {"unknown": "no answer"})


@pytest.mark.parametrize(
    ("command", "kind"), [("version", "version"), ("config", "setting"), ("ship", "message"), ("show", "error")]
)
def test_commands_that_need_no_ensemble(command: str, kind: str, tmp_path: Path, capsys: pytest.CaptureFixture[str]) -> None:
    (tmp_path / "zkboot.toml").write_text('cluster = "orders"\naws.bucket = "orders"')
    main([command, "--json", "--config", f"{tmp_path}/zkboot.toml"])
    assert parse_and_validate("".join(capsys.readouterr()), kind, STRICT_SCHEMA)


def test_a_log_message() -> None:
    assert parse_and_validate(
        log_search.format_event_json(StoredLogEvent("1", "i-1/zookeeper", 0, "two\nlines")), "log", STRICT_SCHEMA
    )


def test_the_page_names_each_kind_of_line_with_keys_that_it_has() -> None:
    Draft202012Validator.check_schema(SCHEMA)
    rows = dict(re.findall(r"^\|.*\| \*(\w+)\* \|(.*)\|$", (HERE.parents[2] / "docs/json.md").read_text(), re.MULTILINE))
    assert set(rows) == {kind["$ref"].rpartition("/")[2] for kind in SCHEMA["anyOf"]}
    for kind, text in rows.items():
        assert set(re.findall(r"`(\w+)`", text)) <= set(SCHEMA["$defs"]["unmet" if kind == "why" else kind]["properties"])


def test_the_check_before_an_adoption(
    tmp_path: Path, capsys: pytest.CaptureFixture[str], monkeypatch: pytest.MonkeyPatch
) -> None:
    (tmp_path / "zkboot.toml").touch()
    (tmp_path / "conf").mkdir()
    (tmp_path / "conf/zoo.cfg").touch()
    former = former_server.FormerServer(1, os.geteuid(), (), f"{tmp_path}/conf/zoo.cfg", {"dataDir": f"{tmp_path}/data"}, "", "")
    monkeypatch.setattr(former_server, "find_former_server", lambda node: former)
    main(["adopt", "--check", "--json", "--config", f"{tmp_path}/zkboot.toml"])
    (told,) = parse_and_validate("".join(capsys.readouterr()), "adoption", STRICT_SCHEMA)
    assert told["obstacles"] and "data_dir" in told["settings"]
