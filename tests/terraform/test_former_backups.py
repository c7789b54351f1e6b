"""What the manual says about old backups: which of them a move leaves to delete, and how long they keep a secret."""

import json
import os
import re
from pathlib import Path

import pytest

from tests.lab.manual import code_blocks, read_section
from tests.lab.programs import require_program, run_program
from tests.lab.terraform import CHECKOUT, MODULE_DIR, hcl_blocks, hcl_resources
from zkboot.settings.keys import Backup

STAND_INS = 'zkboot() { [ "$1" != "$FAILING" ]; }; aws() { [ aws != "$FAILING" ] && echo "$PARAMETER"; }'
NEW_PREFIX = "backups/orders-2/"


def parameter(cluster: str = "orders", stack_bucket: str = "first", **backup: str | None) -> str:
    return json.dumps({"cluster": cluster, "aws": {"bucket": stack_bucket}, "backup": backup})


def list_deletions(folder: Path, before: str, now: str, failing: str = "") -> list[str]:
    require_program("jq")
    (folder / "orders").mkdir()
    (folder / "orders/before-move.json").write_text(before)
    _, command = code_blocks(read_section(MODULE_DIR / "README.md", "delete-the-backups-that-a-move-has-left"), "sh")
    environment = os.environ | {"PARAMETER": now, "FAILING": failing}
    done = run_program("bash", "-c", f"{STAND_INS}\n{command}", cwd=folder / "orders", env=environment)
    return re.findall(r"s3://(\S+)", done.stdout)


@pytest.mark.parametrize(
    ("before", "now", "left"),
    [
        (parameter(), parameter(prefix=NEW_PREFIX), "first/{}/orders/"),
        (parameter(prefix="", bucket="", copy_bucket="copies"), parameter(bucket="other"), "first/{}/orders/"),
        (parameter(prefix=NEW_PREFIX, bucket="other"), parameter(prefix=None, bucket="other"), "other/{}/orders-2/"),
    ],
    ids=("prefix", "bucket", "back to the default prefix"),
)
def test_a_location_that_was_left_is_named(tmp_path: Path, before: str, now: str, left: str) -> None:
    assert list_deletions(tmp_path, before, now) == [left.format("backups"), left.format("streams")]


NOTHING_TO_DELETE = {
    "not applied, or rolled back": (parameter(), parameter()),
    "only another copy bucket": (parameter(copy_bucket="copies"), parameter(copy_bucket="other")),
    "the defaults written out": (parameter(), parameter(prefix="backups/orders/", bucket="first")),
    "the defaults as empty strings": (parameter(), parameter(prefix="", bucket="")),
    "a prefix inside the former": (parameter(), parameter(prefix="backups/orders/new/")),
    "the former bucket takes the copies": (parameter(), parameter(bucket="other", copy_bucket="first")),
    "another cluster's file": (parameter("billing"), parameter()),
    "another region's file": (parameter(stack_bucket="elsewhere"), parameter()),
    "an empty file": ("", parameter(prefix=NEW_PREFIX)),
    **{f"{failing} fails": (parameter(), parameter(prefix=NEW_PREFIX), failing) for failing in ("status", "verify", "aws")},
}


@pytest.mark.parametrize("case", NOTHING_TO_DELETE)
def test_backups_that_may_be_live_are_never_named(tmp_path: Path, case: str) -> None:
    assert list_deletions(tmp_path, *NOTHING_TO_DELETE[case]) == []


def test_each_page_that_types_the_default_prefix_names_the_setting() -> None:
    pages = {page.name: page.read_text() for page in CHECKOUT.glob("docs/*.md")}
    assert [name for name, text in pages.items() if "backups/orders/" in text and "`backup.prefix`" not in text] == []


def test_the_days_of_a_secret_follow_from_the_defaults_and_the_lifecycle_rules() -> None:
    (undo_days,) = re.findall(r"undo_days += optional\(number, (\d+)\)", (MODULE_DIR / "objects/variables.tf").read_text())
    rules = {rule["id"]: rule for rule in hcl_resources()["aws_s3_bucket_lifecycle_configuration.this"]["rule"]}
    stream_undo_days = rules["stream-undo"]["noncurrent_version_expiration"][0]["noncurrent_days"]
    copy_days = dict(hcl_blocks("variable", MODULE_DIR / "copy"))["days"]["default"]
    kept_days = (Backup().keep_days, Backup().stream_days) * 2
    version_days = (int(undo_days), stream_undo_days, copy_days, copy_days)
    section = read_section(CHECKOUT / "docs/secrets.md", "a-secret-was-written-into-a-znode")
    rows = [tuple(map(int, row)) for row in re.findall(r"\| (\d+)[^|]*\| (\d+)[^|]*\| (\d+) \|", section)]
    assert rows == [(kept, versions, kept + versions) for kept, versions in zip(kept_days, version_days, strict=True)]
