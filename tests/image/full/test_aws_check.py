"""`make aws-check` with one story, in the region of booted instances: the same program as in AWS."""

import json

from tests.lab.full.check import play
from tests.lab.full.region import FullRegion
from tests.tools.aws_check.stack import CHECKS


def test_it_makes_an_ensemble_kills_the_leader_reports_and_removes_everything(full_region: FullRegion) -> None:
    assert full_region.image is not None
    before, refused = set(CHECKS.glob("*.json")), list(full_region.gateway.refused)
    assert play(full_region, ["--ami", full_region.register(full_region.image), "--only", "kill"]) == 0
    # The client still asks for addresses while Terraform takes its rights away. Two commands are refused on purpose.
    full_region.gateway.refused[:] = refused + [
        call for call in full_region.gateway.refused[len(refused) :] if "-client-" not in call and "ssm:SendCommand" not in call
    ]
    assert full_region.gateway.refused == refused, "the policy that Terraform attaches is enough"
    (file,) = set(CHECKS.glob("*.json")) - before
    report = json.loads(file.read_text())
    assert [played["lost"] for played in report["played"]] == [None, 0]
    verdicts = {finding["name"]: finding["holds"] for finding in report["findings"]}
    assert verdicts["second-plan"] and verdicts["conditional-write"] and verdicts["boot"] and verdicts["policies"], report[
        "findings"
    ]
    assert not (CHECKS / report["name"]).exists(), "the folder stays until everything is removed"
