"""`zkboot timers`: the timers that it switches on, and the last line of a boot."""

import json
from pathlib import Path

import pytest

from zkboot.__main__ import main
from zkboot.cli import boot_result
from zkboot.host import timers
from zkboot.settings.loading import load_settings

SYSTEMCTL = """#!/bin/sh
echo "$@" >>{calls}
case "$*" in
daemon-reload) test ! -e {calls}.full || {{ echo "not enough space available on /run" >&2; exit 1; }} ;;
"cat zkboot-backup.timer"|"cat zkboot-drill.timer") exit 1 ;;
show*) printf "LoadState=loaded\\nActiveState=inactive\\n" ;;
esac
"""
ENABLED = ["daemon-reload", "enable zkboot-recover.timer", "restart zkboot-recover.timer"]
WAITS = "continues: see"


@pytest.fixture(autouse=True)
def settings_file(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Path:
    """The settings of a machine without a server."""
    path = tmp_path / "zkboot.toml"
    folders = "".join(f'{name} = "{tmp_path}/{name}"\n' for name in ("state_dir", "conf_dir", "data_dir", "run_dir"))
    path.write_text(f'cluster = "demo"\naws.bucket = "demo-bucket"\n[node]\nservice = "process"\n{folders}')
    monkeypatch.setenv("ZKBOOT_CONFIG", str(path))
    return path


@pytest.fixture
def systemctl(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Path:
    """A replacement for systemctl that knows only the recovery's timer, and writes its arguments to a file."""
    calls = tmp_path / "calls"
    folder = tmp_path / "bin"
    folder.mkdir()
    program = folder / "systemctl"
    program.write_text(SYSTEMCTL.format(calls=calls))
    program.chmod(0o755)
    monkeypatch.setenv("PATH", str(folder))
    monkeypatch.setattr(timers, "INTERVAL_DROP_IN_PATH", f"{tmp_path}/units/zkboot-recover.timer.d/interval.conf")
    return calls


def asked(calls: Path) -> list[str]:
    """Return the calls, without those for the sending of the journal and of transactions, which come each time."""
    lines = [line for line in calls.read_text().splitlines() if not line.startswith(("cat", "show"))]
    sending = [f"enable --now --no-block zkboot-{what}.service" for what in ("logs", "stream")]
    assert [lines.count(line) for line in sending] == [lines.count("enable zkboot-recover.timer")] * 2
    return [line for line in lines if line not in sending]


def test_of_a_process_machine_they_are_a_file(tmp_path: Path, capsys: pytest.CaptureFixture[str]) -> None:
    assert main(["timers"]) == 0
    last = f" not serving; recovery every minute {WAITS} {tmp_path}/state_dir/zookeeper.log, and run zkboot plan --why\n"
    assert capsys.readouterr().out.endswith(last)
    assert main(["timers", "--set", "timing.recover_interval=4"]) == 0
    assert f" not serving; recovery every 4 s {WAITS} " in capsys.readouterr().out
    assert json.loads((tmp_path / "state_dir/timers").read_text()) == {"schema": 1, "recover_interval": 4}


def test_without_systemd_its_timers_cannot_be_switched_on(
    monkeypatch: pytest.MonkeyPatch, tmp_path: Path, capsys: pytest.CaptureFixture[str]
) -> None:
    monkeypatch.setenv("PATH", str(tmp_path))
    assert main(["timers", "--set", "node.service=systemd"]) == 1
    assert 'this machine has no systemctl, but node.service is "systemd"' in capsys.readouterr().err


def test_on_systemd_they_are_units(systemctl: Path, capsys: pytest.CaptureFixture[str]) -> None:
    assert main(["timers", "--set", "node.service=systemd"]) == 0
    assert asked(systemctl) == ENABLED
    told = capsys.readouterr().out
    assert "; recovery every minute" in told and "see journalctl -u zkboot-recover and journalctl -u zookeeper" in told


def test_the_page_for_prometheus_is_switched_on_with_its_port(systemctl: Path) -> None:
    assert main(["timers", "--set", "node.service=systemd", "--set", "zookeeper.metrics_port=7000"]) == 0
    assert asked(systemctl)[-1] == "enable --now --no-block zkboot-metrics.service"


def test_a_serving_node_tells_of_the_next_backup(monkeypatch: pytest.MonkeyPatch, settings_file: Path) -> None:
    settings = load_settings(str(settings_file), {})
    monkeypatch.setattr(boot_result, "describe_serving_role", lambda settings: "serving as leader, server 1; the voters are 1")
    serves = "serving as leader, server 1; the voters are 1; recovery every minute"
    assert boot_result.summarize_boot(settings, backups=False) == serves
    assert boot_result.summarize_boot(settings, backups=True) == f"{serves}; next backup within 24 h"
    assert (
        boot_result.summarize_boot(load_settings(None, {"backup.interval": "5400"}), backups=True)
        == f"{serves}; next backup within 90 min"
    )
    assert boot_result.summarize_boot(load_settings(None, {"backup.interval": "0"}), backups=True) == (
        f"{serves}; no backups, because backup.interval is 0"
    )


def test_an_interval_of_ones_own_is_a_drop_in(systemctl: Path) -> None:
    drop_in = Path(timers.INTERVAL_DROP_IN_PATH)
    flags = ["timers", "--set", "node.service=systemd"]
    assert main([*flags, "--set", "timing.recover_interval=3"]) == 0
    assert drop_in.read_text().splitlines()[1:] == ["[Timer]", "OnUnitActiveSec=", "OnActiveSec=0", "OnUnitActiveSec=3"]
    assert main(flags) == 0
    assert asked(systemctl) == ENABLED * 2
    assert not drop_in.exists()


def test_an_interval_that_systemd_did_not_read_is_read_the_next_time(systemctl: Path, capsys: pytest.CaptureFixture[str]) -> None:
    full = Path(f"{systemctl}.full")
    full.touch()
    flags = ["timers", "--set", "node.service=systemd", "--set", "timing.recover_interval=3"]
    assert main(flags) == 1
    assert "daemon-reload failed: not enough space available on /run; correct the cause and run" in capsys.readouterr().err
    full.unlink()
    assert main(flags) == 0
    assert asked(systemctl) == ENABLED * 2


def test_recovery_runs_although_its_interval_cannot_be_written(systemctl: Path, capsys: pytest.CaptureFixture[str]) -> None:
    Path(timers.INTERVAL_DROP_IN_PATH).parents[1].write_text("a file instead of the folder")
    assert main(["timers", "--set", "node.service=systemd", "--set", "timing.recover_interval=3"]) == 1
    assert asked(systemctl) == ENABLED[1:]
    assert "the timers run, but perhaps not at the interval of timing.recover_interval: " in capsys.readouterr().err


def test_recovery_finds_out_when_wrong_settings_are_mended(
    systemctl: Path, settings_file: Path, capsys: pytest.CaptureFixture[str]
) -> None:
    settings_file.write_text("cluster = 7\n")
    assert main(["timers"]) == 2
    assert asked(systemctl) == [*ENABLED[1:], "enable --now --no-block zkboot-metrics.service"]
    err = capsys.readouterr().err
    assert err == (
        "zkboot: no server is started: the settings cannot be used; `zkboot config` names each problem. "
        "Recovery checks every minute whether the settings are corrected\n"
    )


def test_wrong_settings_where_there_are_no_units(
    settings_file: Path, monkeypatch: pytest.MonkeyPatch, tmp_path: Path, capsys: pytest.CaptureFixture[str]
) -> None:
    monkeypatch.setenv("PATH", str(tmp_path))
    settings_file.write_text("cluster = 7\n")
    assert main(["timers"]) == 2
    assert capsys.readouterr().err.startswith("zkboot: no server is started and no timer is enabled: the settings")
