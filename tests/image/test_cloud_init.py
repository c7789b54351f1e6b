"""The image's cloud-init accepts the user data of the stack."""

import re
from pathlib import Path
from typing import Any

import pytest

from tests.image.cloudinit.examples import MINIMAL_SETTINGS, hard_to_quote_settings, settings_with_every_key
from tests.lab.programs import PACKER, run_in_image, run_program
from tests.lab.user_data import render_user_data

CHECK = 'printf %s "$1" >/tmp/user-data; cloud-init schema --config-file /tmp/user-data'


@pytest.mark.parametrize(
    "settings", [MINIMAL_SETTINGS, hard_to_quote_settings(), settings_with_every_key()], ids=["small", "odd", "every key"]
)
def test_it_is_valid(settings: dict[str, Any], image: Path) -> None:
    done = run_in_image(image, "sh", "-euc", CHECK, "sh", render_user_data(settings))
    assert done.returncode == 0 and "Valid" in done.stdout, done.stdout


def test_what_it_does_not_know_it_refuses(image: Path) -> None:
    done = run_in_image(
        image, "sh", "-euc", CHECK, "sh", render_user_data(MINIMAL_SETTINGS).replace("runcmd:", "runcmd: 7\nother:")
    )
    assert done.returncode != 0, done.stdout


@pytest.mark.parametrize("synced", [False, True])
def test_only_a_first_boot_that_ended_before_the_sync_is_repeated(synced: bool, tmp_path: Path) -> None:
    """`make vm ONLY=button` plays both with real power cuts."""

    def before(unit: str) -> None:
        (script,) = re.findall(r"(?m)^ExecStartPre=-/bin/sh -ec '(.*)'$", (PACKER / f"files/{unit}.conf").read_text())
        here = script.replace("$$", "$").replace("/var/lib/cloud", ".")
        assert run_program("sh", "-ec", f"sync() {{ :; }}; {here}", cwd=tmp_path).returncode == 0

    before("cloud-init-local")
    for folder in ("data", "instances/i-0a1/sem"):
        (tmp_path / folder).mkdir(parents=True)
    (tmp_path / "instance").symlink_to("instances/i-0a1")
    if synced:
        before("cloud-final")
    before("cloud-init-local")
    assert [(tmp_path / name).exists() for name in ("data", "instance", "instances/i-0a1")] == [synced] * 3
