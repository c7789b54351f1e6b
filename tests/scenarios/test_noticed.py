"""What a member notices at once. The timer runs so rarely here that no step of the story can have waited for it."""

import pytest

from tests.lab.region import Region
from tests.lab.story import LONG
from tests.lab.survivors import end, ensemble_of, replaced

RARELY = {"timing": {"recover_interval": 3600}}


@pytest.mark.slow
def test_a_lost_majority_and_a_command_on_another_member(region: Region) -> None:
    zk = ensemble_of(region, 3, settings=RARELY)
    _, *gone = zk.living
    end(region, gone)
    replaced(zk, 3, 2)
    done = zk.followers()[0].zkboot("reseed", "--replace-live", "--confirm", zk.plan.cluster, timeout=LONG)
    assert done.returncode == 0, done.stdout
    replaced(zk, 3, 3)
