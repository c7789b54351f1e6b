"""Two sequences for each run of CI. `make sequences` plays random ones."""

import pytest

from tests.tools.sequences import draw
from tests.tools.sequences.play import RIGHT, play


@pytest.mark.slow
@pytest.mark.parametrize(
    "words",
    [
        "alone import:done all-terminated",  # the imported tree comes back, and status still tells of the restore
        "late majority-terminated:serving all-terminated",  # a seed that serves alone leaves a last report
    ],
)
def test_a_sequence_keeps_the_promises(words: str) -> None:
    outcome = play(draw.named(1, words))
    assert outcome.verdict == RIGHT, outcome.line
