"""A question about a recent moment needs hardly more requests in an old bucket than in a new one."""

from pathlib import Path

import pytest

from tests.tools.bench import aged


@pytest.mark.parametrize("load", aged.LOADS)
def test_the_age_of_the_bucket_costs_few_requests(tmp_path: Path, load: str) -> None:
    old, new = (aged.AgedBucket(tmp_path / str(days), days, aged.LOADS[load]) for days in (60, 1))
    for question in aged.QUESTIONS.values():
        assert aged.count_requests(question, old) <= 1.5 * aged.count_requests(question, new)
        assert old.requests.count(aged.STREAM_FOLDER) == new.requests.count(aged.STREAM_FOLDER), "earlier days are not listed"
