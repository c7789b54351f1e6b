"""From the image's own file, through a member's metric, to the stack's alarm."""

import time
from pathlib import Path

import pytest

from tests.lab.alarms import load_alarms
from zkboot.host import image
from zkboot.monitoring import metrics, metrics_collector
from zkboot.settings.keys import Aws, Node, Settings


@pytest.mark.parametrize(
    ("built", "fires"),
    [("BUILT={old}", True), ("BUILT={new}", False), ("", None), ("BUILT=yesterday", None)],
)
def test_one_overdue_member_fires_the_alarm(
    built: str, fires: bool | None, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    """`fires` is None if the age is unknown: then it is not sent."""
    now = int(time.time())
    (tmp_path / "image").write_text(
        "JAVA_VERSION=21\n" + built.format(old=now - 91 * image.SECONDS_PER_DAY, new=now - 89 * image.SECONDS_PER_DAY)
    )
    monkeypatch.setattr(image, "IMAGE_INFO_PATH", str(tmp_path / "image"))
    node = Node(**dict.fromkeys(("conf_dir", "data_dir", "state_dir", "run_dir"), str(tmp_path)))
    measured = metrics_collector.collect_metrics(
        Settings("orders", Aws("orders"), node=node), metrics_collector.HEALTHY_OUTCOME, "127.0.0.1"
    )
    values = {name: value for name, value in measured if value is not None}
    assert ("ImageDays" in values) == (fires is not None)
    minute = [
        metrics.build_emf_document("orders", "i-1", now, values, {}),
        metrics.build_emf_document("orders", "i-2", now, {"ImageDays": 1}, {}),
    ]
    alarm = load_alarms()["image-overdue"]
    assert alarm.fires("orders", [minute] * alarm.minutes) == bool(fires)
