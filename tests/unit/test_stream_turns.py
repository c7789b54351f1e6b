"""When a node sends its transactions."""

from pathlib import Path
from types import SimpleNamespace
from typing import Any

import pytest

from zkboot.model import Identity
from zkboot.settings.keys import Aws, Node, Settings
from zkboot.stream import ship
from zkboot.zookeeper.generation import Generation


def test_after_a_long_turn_the_next_one_is_not_later(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    """Each turn sends for five seconds."""
    now, turns = 0.0, list[float]()

    def wait(seconds: float) -> bool:
        nonlocal now
        now += seconds
        return len(turns) == 4

    def send(served: ship.Served) -> bool:
        nonlocal now
        turns.append(now)
        now += 5
        return True

    monkeypatch.setattr(ship, "time", SimpleNamespace(time=lambda: now))
    monkeypatch.setattr(ship, "look", lambda settings: ship.Served(Identity("c", 1), 1, 1, 0, 3))
    monkeypatch.setattr(ship, "Shipper", lambda *_: SimpleNamespace(ship=send))
    stop: Any = SimpleNamespace(wait=wait)
    bucket: Any = None
    ship.run(Settings("demo", Aws("b"), node=Node(run_dir=str(tmp_path))), [bucket], lambda text: None, stop)
    assert turns[:4] == [ship.AWAIT, *(ship.INTERVAL * number for number in (1, 2, 3))]


@pytest.mark.parametrize("voters", [1, 2, 3, 5])
def test_some_voter_has_its_turn_within_three_seconds(voters: int) -> None:
    all_served = [ship.Served(Identity("c", 1), 1, 1, place, voters) for place in range(voters)]
    assert max(min(ship.pause(now / 4, served) for served in all_served) for now in range(100)) <= 3


@pytest.mark.parametrize(("generation", "seconds"), [(1, 9), (2, 1)])
def test_a_new_generation_does_not_wait_for_its_turn(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, generation: int, seconds: int
) -> None:
    monkeypatch.setattr(ship, "time", SimpleNamespace(time=lambda: 0))
    Generation(Identity("c", generation), 1, seeded=True).write(str(tmp_path))
    waited = list[float]()
    stop: Any = SimpleNamespace(wait=waited.append)
    settings = Settings("demo", Aws("b"), node=Node(data_dir=str(tmp_path)))
    ship.wait_for_turn(settings, ship.Served(Identity("c", 1), 1, 1, 0, 3), stop)
    assert sum(waited) == seconds
