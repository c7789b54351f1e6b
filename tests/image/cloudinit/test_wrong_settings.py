"""Boots with a wrong value for each setting in turn. cloud-init's log gets the sentence, and the boot changes nothing."""

import json
from collections.abc import Mapping
from pathlib import Path
from typing import Any

import pytest

from tests.lab.settings import deep_merge
from tests.lab.settings_cases import INVALID_VALUES, UNKNOWN_KEYS
from tests.lab.user_data import render_zkboot_toml
from zkboot.__main__ import main
from zkboot.settings.keys import KEYS


def test_each_setting_has_its_wrong_value() -> None:
    assert list(INVALID_VALUES) == list(KEYS)


class Boot:
    """A node with a given zkboot.toml. The test would notice everything that zkboot could start there."""

    def __init__(self, folder: Path, settings: Mapping[str, Any], capsys: pytest.CaptureFixture[str]) -> None:
        self.path = folder / "zkboot.toml"
        self.path.write_text(render_zkboot_toml(settings))
        self._folder, self._capsys = folder, capsys

    def zkboot(self, command: str) -> str:
        """Return zkboot's output. For every command, it must be an error of the settings, and nothing may have started."""
        assert main([command, "--config", str(self.path)]) == 2
        told = self._capsys.readouterr()
        assert told.out == "" and "Traceback" not in told.err
        assert list(self._folder.iterdir()) == [self.path]
        return told.err


@pytest.fixture(autouse=True)
def nobody_answers(monkeypatch: pytest.MonkeyPatch) -> None:
    """Remove systemd, and make AWS unreachable."""
    monkeypatch.setenv("PATH", "/nowhere")
    monkeypatch.delenv("ZKBOOT_CONFIG", raising=False)


def good(folder: Path) -> dict[str, Any]:
    return {
        "cluster": "orders",
        "aws": {"bucket": "my-zookeeper", "endpoint_url": "http://127.0.0.1:9", "metadata_endpoint": "http://127.0.0.1:9"},
        "node": {"state_dir": f"{folder}/state"},
    }


@pytest.mark.parametrize("key", INVALID_VALUES)
def test_a_wrong_value(key: str, tmp_path: Path, capsys: pytest.CaptureFixture[str]) -> None:
    value, sentence = INVALID_VALUES[key]
    section, _, name = key.rpartition(".")
    boot = Boot(tmp_path, deep_merge(good(tmp_path), {section: {name: value}} if section else {name: value}), capsys)
    named = key if key != "zookeeper.extra" else "zookeeper.extra.dataDir"
    first = boot.zkboot("wait")
    place, _, rest = first.partition(f": {named}: ")
    assert rest.startswith(sentence) and rest.count("\n") == 1, first
    file, _, line = place.removeprefix("zkboot: ").rpartition(":")
    assert file == str(boot.path)
    assert json.dumps(value, ensure_ascii=False, separators=(",", ":")) in boot.path.read_text().splitlines()[int(line) - 1] or (
        isinstance(value, dict)
    )
    assert boot.zkboot("recover") == boot.zkboot("bootstrap") == first
    last = boot.zkboot("timers")
    assert last.startswith("zkboot: no server is started and no timer is enabled: the settings cannot be used")
    assert first not in last, "no sentence twice"


@pytest.mark.parametrize("key", ["cluster", "aws.bucket"])
def test_what_is_required_is_missing(key: str, tmp_path: Path, capsys: pytest.CaptureFixture[str]) -> None:
    settings = good(tmp_path)
    section, _, name = key.rpartition(".")
    del (settings[section] if section else settings)[name]
    boot = Boot(tmp_path, settings, capsys)
    said = boot.zkboot("wait")
    assert said.startswith(f"zkboot: {boot.path}: {key}: is required and missing (")
    assert f"write it into {boot.path} or give --set {key}=..." in said


@pytest.mark.parametrize(("settings", "sentence"), UNKNOWN_KEYS, ids=str)
def test_what_no_key_is_for(settings: dict[str, Any], sentence: str, tmp_path: Path, capsys: pytest.CaptureFixture[str]) -> None:
    assert sentence in Boot(tmp_path, deep_merge(good(tmp_path), settings), capsys).zkboot("bootstrap")


def test_all_that_is_wrong_is_said_at_once(tmp_path: Path, capsys: pytest.CaptureFixture[str]) -> None:
    settings = deep_merge(good(tmp_path), {"cluster": "", "zookeeper": {"tick_time": 1, "snap_count": 1}, "timing": {"a": 1}})
    said = Boot(tmp_path, settings, capsys).zkboot("wait").splitlines()
    assert said[0] == "zkboot: the settings have 4 problems:"
    named = {line.split(": ")[1] for line in said[1:]}
    assert named == {"cluster", "zookeeper.tick_time", "zookeeper.snap_count", "timing.a"}


def test_a_file_that_is_no_toml(tmp_path: Path, capsys: pytest.CaptureFixture[str]) -> None:
    boot = Boot(tmp_path, good(tmp_path), capsys)
    boot.path.write_text('cluster = "orders\n')
    assert boot.zkboot("wait").startswith(f"zkboot: {boot.path}: not valid TOML: ")
