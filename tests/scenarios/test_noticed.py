"""What a member notices at once. The timer runs so rarely here that no step of the story can have waited for it."""

import pytest

from tests.lab.region import Region
from tests.lab.scenario_helpers import LONG_TIMEOUT_SECONDS
from tests.lab.settings import ALLOW_LOSS
from tests.lab.survivors import create_reported_ensemble, terminate_without_replacement, wait_for_replacements

RARELY = {"timing": {"recover_interval": 3600}}


@pytest.mark.slow
def test_a_lost_majority_and_a_command_on_another_member(region: Region) -> None:
    zk = create_reported_ensemble(region, 3, settings=RARELY | ALLOW_LOSS)
    _, *gone = zk.living
    terminate_without_replacement(region, gone)
    wait_for_replacements(zk, 3, 2)
    done = zk.followers()[0].zkboot("reseed", "--replace-live", "--confirm", zk.plan.cluster, timeout=LONG_TIMEOUT_SECONDS)
    assert done.returncode == 0, done.stdout
    wait_for_replacements(zk, 3, 3)
