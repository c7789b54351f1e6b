"""A cluster's life in an account that denies each upload unless it names its bucket's KMS key.

test_help_examples.py runs every command under the same rule for AES256.
"""

import pytest

from tests.lab.faults import EncryptionRule
from tests.lab.group import BUCKET
from tests.lab.laptop import LOG_GROUP, open_stack_region, run_zkboot_cli
from tests.lab.scenario_helpers import LONG_TIMEOUT_SECONDS, assert_no_write_lost, read_cluster_record
from tests.lab.settings import LONG_TIMEOUTS
from tests.lab.stage import Stage
from tests.scenarios import regions
from tests.scenarios.copies import COPY_BUCKET, COPY_REGION, COPY_SETTINGS
from tests.scenarios.typed_examples import allow_copies


@pytest.mark.slow
def test_each_writer_names_the_key_of_its_bucket(stage: Stage) -> None:
    stage.close()
    with open_stack_region() as region:
        region.gateway.add(rule := EncryptionRule("aws:kms", {BUCKET: "alias/first", COPY_BUCKET: "alias/copies"}))
        where = {"LocationConstraint": COPY_REGION}
        region.client("s3", COPY_REGION).create_bucket(Bucket=COPY_BUCKET, CreateBucketConfiguration=where)
        backup = COPY_SETTINGS | {"sse": "aws:kms", "kms_key": "alias/first", "copy_kms_key": "alias/copies"}
        zk = region.cluster(0, settings=LONG_TIMEOUTS | {"backup": backup})
        allow_copies(zk)
        region.client("logs").delete_log_group(logGroupName=LOG_GROUP)  # `launched` creates it
        regions.launched(zk, 1).wait_until(lambda: zk.in_service(1), "the member serves", LONG_TIMEOUT_SECONDS)
        for command in ("pause", "resume"):
            done = run_zkboot_cli(command)
            assert done.code == 0, done
        zk.wait_until(lambda: zk.leader().zkboot("backup").returncode == 0, "a backup is made", LONG_TIMEOUT_SECONDS)

        with assert_no_write_lost(zk) as ledger:
            ledger.wait_writing()
            region.terminate(zk.leader())
            zk.wait_until(lambda: read_cluster_record(zk)["generation"] == 2, "the restore begins", LONG_TIMEOUT_SECONDS)
            zk.wait_serving(1, LONG_TIMEOUT_SECONDS)

        assert zk.leader().said("nothing was lost")
        zk.wait_until(rule.has_cost_no_object, "each refused upload is repeated with its encryption")
    assert all(path.startswith(f"{BUCKET}/control/") for path in rule.refused)
    folders = {tuple(path.split("/")[:2]) for path in rule.accepted}
    assert folders >= {(bucket, folder) for bucket in (BUCKET, COPY_BUCKET) for folder in ("backups", "streams")}
