"""zkboot's units, checked by the image's own systemd."""

import re
from pathlib import Path

import pytest

from tests.lab.programs import PACKER, run_in_image, run_program
from zkboot.settings import sizing

HIGHEST_EXPOSURE = 3.0
IDLE_STREAM, COPIES = 70 << 20, 3.5  # the stream needs so many bytes, and so many times the size of a transaction
UNITS = sorted(path.name for path in (PACKER / "files").iterdir() if path.suffix in (".service", ".timer", ".path"))
SERVICES = [name for name in UNITS if name.endswith(".service")]


def test_they_are_right(image: Path) -> None:
    done = run_in_image(image, "systemd-analyze", "verify", "--man=no", *UNITS)
    assert (done.returncode, done.stdout) == (0, "")


@pytest.mark.parametrize("unit", SERVICES)
def test_they_are_hardened(image: Path, unit: str) -> None:
    threshold = f"--threshold={round(HIGHEST_EXPOSURE * 10)}"
    done = run_in_image(image, "systemd-analyze", "security", "--no-pager", "--offline=true", threshold, unit)
    assert done.returncode == 0, done.stdout
    told = re.search(r"Overall exposure level for \S+: ([\d.]+)", done.stdout)
    assert told and float(told[1]) <= HIGHEST_EXPOSURE


def test_nothing_of_ours_starts_before_zkboot_timers(image: Path) -> None:
    for unit in (*SERVICES, *(name for name in UNITS if name not in SERVICES)):
        assert run_program("systemctl", f"--root={image}", "is-enabled", unit).stdout.strip() in ("static", "disabled"), unit


def test_none_waits_for_the_end_of_cloud_init() -> None:
    for unit in UNITS:
        assert not re.search(
            r"^(After|Requires|Wants)=.*(cloud|network-online|multi-user)", (PACKER / "files" / unit).read_text(), re.MULTILINE
        )


@pytest.mark.parametrize("name", ["recover", "backup", "drill", "volume", "ended"])
def test_a_repeated_job_does_not_fail_if_a_shutdown_ends_it(name: str) -> None:
    """For a oneshot unit, systemd counts even SIGTERM as a failure. zkboot catches the signal as soon as it has started."""
    unit = (PACKER / f"files/zkboot-{name}.service").read_text()
    successes = {word for line in re.findall(r"\nSuccessExitStatus=(.+)", unit) for word in line.split()}
    assert successes == ({"3", "143", "SIGTERM"} if "ExecStart=/usr/local/bin/zkboot " in unit else {"SIGTERM"})


def test_none_is_stalled_at_a_soft_memory_limit() -> None:
    assert [unit for unit in SERVICES if "\nMemoryHigh=" in (PACKER / "files" / unit).read_text()] == []


@pytest.mark.parametrize(
    ("memory", "jute_maxbuffer"), [(450, 1), (930, 1), (1900, 1), (7700, 1), (7700, 256)], ids=lambda size: f"{size} MiB"
)
def test_the_stream_has_memory_for_the_largest_transaction_of_its_server(memory: int, jute_maxbuffer: int) -> None:
    memory, request = memory << 20, jute_maxbuffer << 20
    largest = request + sizing.compute_jute_extrasize(request, sizing.parse_jvm_size(sizing.compute_heap_size(memory)))
    (limit,) = re.findall(r"\nMemoryMax=(.+)", (PACKER / "files/zkboot-stream.service").read_text())
    allowed = memory * int(limit[:-1]) / 100 if limit.endswith("%") else sizing.parse_jvm_size(limit)
    assert allowed >= IDLE_STREAM + COPIES * largest
