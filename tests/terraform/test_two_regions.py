"""examples/two-regions: its folders are valid, and a recovery needs nothing that they have not prepared."""

from typing import Any

import pytest

from tests.lab.terraform import MODULE_DIR, Stack, hcl_blocks

EXAMPLE = "examples/two-regions"


def only_block(kind: str, folder: str) -> Any:
    ((_, block),) = hcl_blocks(kind, MODULE_DIR / EXAMPLE / folder)
    return block


def test_the_copy_bucket_admits_both_regions_and_nothing_else_depends_on_productions_region() -> None:
    cluster, copies, copy_provider = (
        only_block("module", "ensemble"),
        only_block("module", "copy"),
        only_block("provider", "copy"),
    )
    providers = [only_block("provider", folder) for folder in ("production", "recovery")]
    assert copies["writers"][cluster["cluster"]] == [
        f"arn:aws:iam::{provider['allowed_account_ids'][0]}:role/zkboot-{cluster['cluster']}-{provider['region']}"
        for provider in providers
    ]
    assert cluster["settings"]["backup"] == {"copy_bucket": copies["name"], "copy_region": copy_provider["region"]}
    assert cluster["bucket_owners"] == {copies["name"]: copy_provider["allowed_account_ids"][0]}
    assert only_block("module", "production").keys() == only_block("module", "recovery").keys()
    for folder in ("recovery", "ensemble"):
        assert providers[0]["region"] not in (MODULE_DIR / EXAMPLE / folder / "main.tf").read_text()


@pytest.mark.slow
@pytest.mark.parametrize(("folder", "command"), [("recovery", "test"), ("copy", "validate")])
def test_terraform_accepts_the_folder(stack: Stack, folder: str, command: str) -> None:
    initialised = stack.init(f"{EXAMPLE}/{folder}")
    assert initialised.returncode == 0, initialised.stderr
    done = stack.run(command, folder=f"{EXAMPLE}/{folder}")
    assert done.returncode == 0 and "Warning" not in done.stdout + done.stderr, done.stdout + done.stderr
