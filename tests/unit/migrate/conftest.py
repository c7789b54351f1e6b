from pathlib import Path

import pytest

from tests.unit.migrate.paper_ensemble import PaperEnsemble


@pytest.fixture
def ensemble(tmp_path: Path, monkeypatch: pytest.MonkeyPatch, capsys: pytest.CaptureFixture[str]) -> PaperEnsemble:
    return PaperEnsemble(tmp_path, monkeypatch, capsys)
