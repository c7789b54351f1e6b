"""An alarm about one member stays on while the fault lasts, although some minutes have only the others' values."""

import pytest

from tests.lab.alarms import Document, load_alarms
from zkboot.monitoring import metrics

WELL = {"Halted": 0, "Impaired": 0, "StreamStalled": 0, "DiskUsed": 10, "CertificateDays": 30}


@pytest.mark.parametrize("turn", [61, 75])
@pytest.mark.parametrize(
    ("name", "bad"), [("halted", 1), ("impaired", 1), ("stream-stalled", 1), ("disk-filling", 99), ("certificates-expiring", 1)]
)
def test_an_alarm_about_one_member_does_not_flap(name: str, bad: float, turn: int) -> None:
    alarm = load_alarms()[name]
    minutes: list[list[Document]] = [[metrics.build_emf_document("zk", "i-well", 0, WELL, {})] for _ in range(120)]
    for second in range(0, 90 * 60, turn):
        minutes[second // 60].append(metrics.build_emf_document("zk", "i-ill", second, WELL | {alarm.metric: bad}, {}))
    assert all(alarm.fires("zk", minutes[:now]) for now in range(30, 90))
    assert not alarm.fires("zk", minutes[:97])
