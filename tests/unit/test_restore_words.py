"""What a restore says at its end."""

from unittest.mock import Mock

from zkboot.restore.plans import Chosen
from zkboot.stream.point_in_time import behind


def test_the_last_line_tells_of_a_gap_because_confirm_skips_the_question() -> None:
    chosen = Chosen("", Mock(last=1, bytes=1), 5, None, behind(5), 1.0, had_all=True, differed=False, recorded=True)
    assert f"nothing later was restored, because {behind(5)}" in chosen.done
    assert "nothing later" not in chosen._replace(gap="").done
