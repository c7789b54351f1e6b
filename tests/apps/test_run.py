"""`make apps` with kazoo and Curator, and what its cells say."""

from pathlib import Path

import pytest
from kazoo.security import make_acl

from tests.apps.faults import FAULTS, three
from tests.apps.libraries import Curator, CuratorDefaults, Kazoo
from tests.apps.program import built
from tests.apps.run import experienced, play
from tests.lab import ensemble
from tests.lab.errors import NotPossibleHere
from tests.lab.region import Region


@pytest.mark.parametrize(
    ("results", "text"),
    [
        ([(2.0, False), (11.0, True), (12.0, True)], "unnoticed"),
        ([(11.0, False), (12.0, True)], "reconnects in 2 s"),
        ([(11.0, True), (20.0, True), (21.0, True)], "reconnects in 9 s"),
    ],
)
def test_an_error_or_a_pause_is_noticed(results: list[tuple[float, bool]], text: str) -> None:
    assert experienced(10.0, results) == text


@pytest.mark.slow
def test_kazoo_and_curator_stay_correct_when_a_majority_is_lost_with_writes(tmp_path: Path) -> None:
    try:
        built(Curator.source)
    except NotPossibleHere as error:
        pytest.skip(f"SKIPPED, NOT PROVED: Curator cannot be built here: {error}")
    with Region() as region:
        (cells,) = play(three(region), [Kazoo, Curator], [fault for fault in FAULTS if fault.name == "majority"], tmp_path)
    assert all(cell.text.startswith("reconnects") for cell in cells), cells


@pytest.mark.long
def test_curator_with_its_defaults_keeps_the_names_if_it_cannot_read_the_configuration(tmp_path: Path) -> None:
    """The ACL of docs/clients.md. The lab's own clients read the configuration as the super user."""
    with Region() as region:
        zk = three(region)
        password = region.client("ssm").get_parameter(Name="/zkboot/zk/super", WithDecryption=True)["Parameter"]["Value"]
        zk.client_options["auth_data"] = [("digest", f"super:{password}")]
        with ensemble.client(zk.leader().address, **zk.client_options) as client:
            client.set_acls("/zookeeper/config", [make_acl("world", "anyone")])
        ((cell,),) = play(zk, [CuratorDefaults], [fault for fault in FAULTS if fault.name == "terminated"], tmp_path)
    assert cell.text.startswith("reconnects")
