"""`make aws-check` with one story, in the region of booted instances: the same program as in AWS."""

import re

from tests.lab.full.check import play
from tests.lab.full.region import FullRegion
from tests.lab.iam import ACCOUNT
from tests.tools.aws_check.stack import CHECKS


def test_it_makes_an_ensemble_kills_the_leader_reports_and_removes_everything(full_region: FullRegion) -> None:
    assert full_region.image is not None
    before, refused = set(CHECKS.glob("*.md")), list(full_region.gateway.refused)
    assert play(full_region, ["--ami", full_region.register(full_region.image), "--only", "kill"]) == 0
    # The client still asks for addresses while Terraform takes its rights away. Two commands are refused on purpose.
    full_region.gateway.refused[:] = refused + [
        call for call in full_region.gateway.refused[len(refused) :] if "-client-" not in call and "ssm:SendCommand" not in call
    ]
    assert full_region.gateway.refused == refused, "the policy that Terraform attaches is enough"
    (file,) = set(CHECKS.glob("*.md")) - before
    page = file.read_text()
    assert re.search(r"\| the leader is killed \| \d+ s \| [\d.]+ s \| 0 \|", page), page
    for held in ("A second `terraform plan`", "S3 refuses a second write", "cloud-init ends without", "IAM refuses a viewer"):
        assert f"| held | {held}" in page, page
    assert not re.search(rf"{ACCOUNT}|{file.stem}|10\.77\.|\b(i|ami)-[0-9a-f]{{8}}", page), page
    assert not file.with_suffix("").exists(), "the folder stays until everything is removed"
