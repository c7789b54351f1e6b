"""The user data: the text that the real Terraform makes from the template, and the effect of its commands."""

import base64
import json
import shutil
import subprocess
import tomllib
from pathlib import Path
from typing import Any

import pytest
import yaml

from tests.image.cloudinit.examples import MINIMAL_SETTINGS, hard_to_quote_settings, settings_with_every_key
from tests.lab.user_data import TEMPLATE, render_user_data, render_zkboot_toml, runcmd_script
from zkboot.host import timers
from zkboot.settings import loading as zkboot_settings


@pytest.fixture(scope="session")
def rendered(tmp_path_factory: pytest.TempPathFactory) -> Any:
    """The template, rendered by the real Terraform."""
    terraform = shutil.which("terraform")
    if terraform is None:
        pytest.skip("the program terraform is not on the PATH")
    folder = tmp_path_factory.mktemp("terraform")

    def render(settings: dict[str, Any]) -> str:
        (folder / "settings.json").write_text(json.dumps(settings))
        text = f'jsonencode(templatefile("{TEMPLATE}", {{ settings = jsondecode(file("{folder}/settings.json")) }}))\n'
        done = subprocess.run([terraform, "console"], cwd=folder, input=text, capture_output=True, text=True, check=True)
        return str(json.loads(json.loads(done.stdout)))

    return render


@pytest.mark.parametrize(
    "settings", [MINIMAL_SETTINGS, hard_to_quote_settings(), settings_with_every_key()], ids=["small", "odd", "every key"]
)
def test_terraform_makes_the_bytes_that_the_lab_boots_with(rendered: Any, settings: dict[str, Any]) -> None:
    assert rendered(settings) == render_user_data(settings)


def content(settings: dict[str, Any]) -> str:
    """Return the zkboot.toml that cloud-init would write."""
    (file,) = yaml.safe_load(render_user_data(settings))["write_files"]
    assert (file["path"], file["owner"], file["permissions"]) == (zkboot_settings.DEFAULT_SETTINGS_PATH, "root:root", "0600")
    return base64.b64decode(file["content"], validate=True).decode()


def test_every_value_arrives_as_it_was() -> None:
    given = hard_to_quote_settings()
    arrived = tomllib.loads(content(given))
    assert arrived == without_nothing(given)


def without_nothing(tables: dict[str, Any]) -> dict[str, Any]:
    return {k: without_nothing(v) if isinstance(v, dict) else v for k, v in tables.items() if v is not None}


def test_the_file_is_one_that_a_person_reads(tmp_path: Path) -> None:
    settings = {**MINIMAL_SETTINGS, "zookeeper": {"tick_time": 1000, "extra": {"a.b": 7}}, "timing": {"recover_interval": None}}
    assert content(settings) == render_zkboot_toml(settings)
    path = tmp_path / "zkboot.toml"
    path.write_text(content(settings))
    assert path.read_text().splitlines() == [
        'cluster = "orders"',
        "",
        "[aws]",
        'bucket = "my-zookeeper"',
        "",
        "[timing]",
        "",
        "[zookeeper]",
        "tick_time = 1000",
        "",
        "[zookeeper.extra]",
        '"a.b" = 7',
    ]
    loaded = zkboot_settings.load_settings(str(path))
    assert (loaded.cluster, loaded.zookeeper.tick_time, loaded.zookeeper.extra) == ("orders", 1000, {"a.b": 7})
    origin = zkboot_settings.load_settings_with_origins(str(path), {}).describe_origin
    assert origin("zookeeper.tick_time") == f"{path}:9"


def test_it_is_far_below_what_ec2_takes() -> None:
    assert len(render_user_data(MINIMAL_SETTINGS)) < 2000
    assert len(render_user_data(settings_with_every_key())) < 12288, "EC2 takes 16,384 bytes"


# --- the commands


STANDIN = """#!/bin/sh
echo "$*" >>"{folder}/called"
read -r code <"{folder}/$1" || code=0
exit "$code"
"""


class Calls:
    """The user data's commands, with a replacement for zkboot that notes its calls."""

    def __init__(self, folder: Path) -> None:
        self._folder = folder
        for name in ("zkboot", "systemctl"):
            (folder / name).write_text(STANDIN.format(folder=folder))
            (folder / name).chmod(0o755)
        (folder / "sync").write_text(f'#!/bin/sh\necho sync "$@" >>"{folder}/called"\n')
        (folder / "sync").chmod(0o755)

    def run(self, **codes: int) -> tuple[list[str], int]:
        """Run the commands. Returns the zkboot calls in order, and the exit code that cloud-init reports."""
        for name in ("bootstrap", "timers", "start"):
            (self._folder / name).write_text(f"{codes.get(name, 0)}\n")
        (self._folder / "called").write_text("")
        script = self._folder / "runcmd"
        script.write_text(f"#!/bin/sh\n{runcmd_script()}\n")  # cloud-init's runcmd writes the script in this form
        script.chmod(0o700)
        done = subprocess.run([script], env={"PATH": f"{self._folder}:/usr/bin:/bin"}, check=False)
        enabled, enabled_too, started, stream, synced, *calls = (self._folder / "called").read_text().splitlines()
        assert enabled == f"--quiet enable {' '.join(timers.TIMER_UNITS)} {timers.LOGS_SERVICE}", (
            "what `zkboot timers` switches on"
        )
        assert enabled_too == f"--quiet enable {timers.STREAM_SERVICE} {timers.METRICS_SERVICE}"
        assert started == "start zkboot-volume.service zkboot-logs.service"
        assert stream == f"start --no-block {timers.STREAM_SERVICE}"
        assert synced == "sync", "all files are on the disk before zkboot can end the launch hook"
        return calls, done.returncode


@pytest.mark.parametrize(
    ("codes", "called", "result"),
    [
        ({}, ["bootstrap", "timers"], 0),
        ({"bootstrap": 1}, ["bootstrap", "timers"], 1),
        ({"bootstrap": 4}, ["bootstrap", "timers"], 4),
        ({"bootstrap": 137}, ["bootstrap", "timers"], 137),
        ({"start": 1}, ["bootstrap", "timers"], 0),
        ({"timers": 1}, ["bootstrap", "timers"], 1),
        ({"bootstrap": 2, "timers": 2}, ["bootstrap", "timers"], 2),
    ],
    ids=str,
)
def test_timers_are_switched_on_whatever_came_before_and_cloud_init_hears_the_result(
    codes: dict[str, int], called: list[str], result: int, tmp_path: Path
) -> None:
    calls = Calls(tmp_path)
    assert calls.run(**codes) == (called, result)
    assert calls.run() == (["bootstrap", "timers"], 0), "run again"
