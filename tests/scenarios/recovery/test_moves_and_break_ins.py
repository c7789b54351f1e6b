"""Moves, break-ins and restores from the copy bucket, typed on an operator's machine, and what may follow them."""

import re
import shlex
import time
from collections.abc import Iterator
from uuid import uuid4

import pytest
from botocore.exceptions import ClientError
from kazoo.security import make_acl

from tests.lab import break_in, ensemble, faults, laptop, vault
from tests.lab.faults import Fault
from tests.lab.group import BUCKET, Group
from tests.lab.iam import ADMIN
from tests.lab.ledger import LEDGER_ZNODE, Ledger
from tests.lab.region import REGION, Region
from tests.lab.restores import CONFIRM, ensure_current_backup, lose_all_disks
from tests.lab.scenario_helpers import LONG_TIMEOUT_SECONDS, read_cluster_record, read_row_name, wait_for_log_line
from tests.lab.settings import ALLOW_LOSS
from tests.lab.stage import Stage
from tests.lab.vault import VAULT_BUCKET, VAULT_REGION
from tests.scenarios.copies import ADOPT_ID_FLAGS, COPY_BUCKET, create_ensemble_with_copies, terminate_all
from tests.scenarios.regions import IN_VAULT, NEW_BUCKET, NO_RECORD, TO_VAULT, applied, launched, production, seen, typed, write
from zkboot.stream import segments


@pytest.fixture
def region(stage: Stage) -> Iterator[Region]:
    stage.close()  # one process can emulate only one region at a time
    with laptop.open_stack_region() as region, pytest.MonkeyPatch.context() as patch:
        laptop.SsmAgents(region, patch)
        patch.setattr(laptop, "CLUSTER", "zk")
        yield region


def with_copies_as_its_bucket(region: Region, size: int, halted: str) -> Group:
    new = launched(region.group(0, aws_region=VAULT_REGION, bucket=COPY_BUCKET, settings=ALLOW_LOSS), size)
    for machine in new.living:
        wait_for_log_line(machine, halted, region, LONG_TIMEOUT_SECONDS)
    assert read_cluster_record(new) == {}
    return new


@pytest.mark.long
def test_two_regions_that_share_a_bucket_never_mix_their_histories(region: Region) -> None:
    """The old region returns with one disk and halts, but an operator reseeds it. Later the new one loses all disks."""
    old = create_ensemble_with_copies(region)
    ensure_current_backup(old, old.living[0])
    write(old, "both", 5, COPY_BUCKET)
    for machine in old.living:
        machine.power_cut()
    new = with_copies_as_its_bucket(region, 1, NO_RECORD)
    typed(new, "restore", *ADOPT_ID_FLAGS)
    write(new, "new", 20, COPY_BUCKET)
    survivor, *gone = old.living
    for machine in gone:
        region.lose(machine)
    survivor.power_on()
    wait_for_log_line(
        survivor,
        f"halted: too few voters .* restored in cluster {read_cluster_record(new)['cluster_id']}",
        region,
        LONG_TIMEOUT_SECONDS,
    )
    assert read_cluster_record(old)["generation"] == 1
    done = survivor.zkboot("reseed", *CONFIRM, timeout=LONG_TIMEOUT_SECONDS)
    assert done.returncode == 0, done.stdout
    old.wait_serving(3, LONG_TIMEOUT_SECONDS)
    write(old, "old", 200, COPY_BUCKET)
    assert read_cluster_record(old)["zk_epoch"] < read_cluster_record(new)["zk_epoch"]
    for machine in old.living:
        machine.power_cut()
    lose_all_disks(new)
    new.wait_serving(1, LONG_TIMEOUT_SECONDS)
    assert seen(new) == {"both": 5, "new": 20, "old": 0}


def moved_to_the_other_region(region: Region, purpose: str) -> tuple[Group, str]:
    vault.put_vault_policy(region, [vault.node_role_arn(REGION), vault.node_role_arn(VAULT_REGION)], [ADMIN.arn])
    new = applied(region, 1, VAULT_REGION, **TO_VAULT)
    wait_for_log_line(
        new.living[0], f"{NO_RECORD}, but there is .* `zkboot restore --from {IN_VAULT} --of ", region, LONG_TIMEOUT_SECONDS
    )
    refusal = typed(new, "restore", "--from", IN_VAULT, *CONFIRM, code=2)
    assert purpose in refusal and read_cluster_record(new) == {}
    assert [key for key in region.objects(bucket=VAULT_BUCKET) if "moved" in key] == []
    return new, typed(new, "restore", "--from", IN_VAULT, purpose, *CONFIRM)


def warning(zk: Group) -> str:
    """Return what the backup timer says about a move."""
    said = zk.living[0].zkboot("backup", "--scheduled", timeout=LONG_TIMEOUT_SECONDS).stdout
    return next((line for line in said.splitlines() if "WARNING: this cluster's data was restored" in line), "")


@pytest.mark.slow
def test_the_old_region_returns_and_the_data_moves_back(region: Region) -> None:
    old = production(region, 1)
    old.living[0].power_cut()
    new, told = moved_to_the_other_region(region, "--clients-stay-here")
    assert "nothing was lost" not in told and seen(new)["both"] == 5
    write(new, "new", 3, VAULT_BUCKET)
    old.living[0].power_on()
    old.wait_serving(1, LONG_TIMEOUT_SECONDS)
    write(old, "old", 2, VAULT_BUCKET)
    listed = typed(None, *shlex.split(warning(old).split("`")[1])[1:])
    assert set(re.findall(r"/(?:old|new|both)-\d", listed)) == {"/old-0", "/old-1"} and not warning(new)

    move_back = "restore", "--from", IN_VAULT, *CONFIRM  # the marker tells which of the two clusters there is the active one
    typed(old, *move_back, "--replace-live", "--rehearsal")
    assert seen(old) == {"both": 5, "new": 3, "old": 0} and not warning(new), "a rehearsal does not mark the other cluster"
    write(old, "old", 4, VAULT_BUCKET)
    generation = read_cluster_record(old)["generation"]
    assert "that is a rehearsal" in typed(old, *move_back, "--clients-stay-here", code=1)
    typed(old, "restore", "--clients-stay-here", *CONFIRM)
    assert seen(old) == {"both": 5, "new": 3, "old": 4} and read_cluster_record(old)["generation"] == generation
    assert warning(new) and not warning(old)
    assert [key for key in region.objects(bucket=VAULT_BUCKET) if "moved" in key] == [
        f"backups/zk/{read_cluster_record(new)['cluster_id']}.moved.json"
    ]
    assert [refusal for refusal in region.gateway.refused if "s3:" in refusal] == []


@pytest.mark.slow
def test_a_planned_move_loses_nothing_and_says_so(region: Region) -> None:
    old = production(region, 3)
    with ensemble.client(old.leader().address, **old.client_options) as session:
        session.create("/queue/n-", sequence=True, makepath=True)
    old.scale(0)
    old.wait_until(
        lambda: not old.living and not any(machine.on for machine in old.machines.values()), "all have gone", LONG_TIMEOUT_SECONDS
    )
    new, told = moved_to_the_other_region(region, "--planned-move")
    assert "Nothing is lost" in told and "; nothing was lost" in told and "skipped" not in told
    with ensemble.client(new.leader().address, **new.client_options) as session:
        assert session.create("/queue/n-", sequence=True) == "/queue/n-0000000001"


@pytest.mark.slow
def test_a_cluster_halts_if_only_the_copy_has_its_last_writes(region: Region) -> None:
    zk = production(region, 1, settings=ALLOW_LOSS)
    to_the_first_bucket = Fault(faults.unavailable, (), "s3:*", 0, lambda environ: f"{BUCKET}/streams/" in environ["PATH_INFO"])
    with region.gateway.add(to_the_first_bucket):
        for _ in range(4):  # each round waits for the next segment
            write(zk, f"new-{uuid4().hex}", 1, VAULT_BUCKET)
        region.lose(zk.living[0])
    (successor,) = zk.wait_until(lambda: zk.living, "it is replaced", LONG_TIMEOUT_SECONDS)
    wait_for_log_line(
        successor, f"halted: .*`zkboot restore --from {IN_VAULT} .* the copy has the newest data", region, LONG_TIMEOUT_SECONDS
    )
    typed(zk, "restore", "--from", IN_VAULT, "--of", read_cluster_record(zk)["cluster_id"], *CONFIRM)
    assert seen(zk) == {"both": 5, "new": 4, "old": 0}


def next_second(region: Region) -> str:
    """Return a time after all that has happened, and before all that follows, by a clock with whole seconds."""
    second = int(time.time()) + 1
    region.wait_until(lambda: time.time() > second, "the next second begins")
    return str(second)


@pytest.mark.long
@pytest.mark.parametrize("source", [f"--from s3://{COPY_BUCKET}/backups/zk/", "--adopt-cluster-id"], ids=["advised", "adopted"])
def test_no_empty_cluster_begins_over_hidden_copies(region: Region, source: str) -> None:
    old, s3 = create_ensemble_with_copies(region), region.client("s3", VAULT_REGION)
    s3.put_bucket_versioning(Bucket=COPY_BUCKET, VersioningConfiguration={"Status": "Enabled"})
    ensure_current_backup(old, old.living[0])
    write(old, "both", 5, COPY_BUCKET)
    terminate_all(old)
    before = next_second(region)
    for key in region.objects(bucket=COPY_BUCKET):
        s3.delete_object(Bucket=COPY_BUCKET, Key=key)
    advised = f"restore --from s3://{COPY_BUCKET}/backups/zk/ --as-of"
    new = with_copies_as_its_bucket(region, 1, f"{NO_RECORD}, but there is a deleted backup .*`zkboot {advised} TIME`")
    assert "zkboot backups --as-of TIME" in typed(new, "restore", *ADOPT_ID_FLAGS, code=1)
    assert read_row_name(new.living[0]) == "record_lost"
    typed(new, "restore", *source.split(), "--as-of", before, "--clients-stay-here", *CONFIRM)
    assert seen(new)["both"] == 5


@pytest.mark.slow
def test_the_data_outlives_a_break_in(region: Region) -> None:
    old = production(region, 3)
    cluster_id = read_cluster_record(old)["cluster_id"]
    with Ledger(old) as ledger:
        ledger.wait_writing()
        copied = set(ledger.numbers)
        write(old, "old", 1, VAULT_BUCKET)
        began = next_second(region)
        write(old, "new", 1, VAULT_BUCKET)
    terminate_all(old)
    break_in.delete_bucket(region, BUCKET)
    break_in.corrupt_copies(region, vault.node_role_arn(REGION), VAULT_BUCKET, "zk")

    vault.put_vault_policy(region, [], [vault.node_role_arn(VAULT_REGION), ADMIN.arn])
    place = ("--from", IN_VAULT, "--as-of", began)
    assert "DAMAGED" not in typed(None, "backups", *place) and "verified" in typed(None, "verify", *place)
    assert "created" in typed(None, "history", "/both-4", *place) and "1 bytes" in typed(None, "show", "/both-4", *place)
    new = applied(region, 3, VAULT_REGION, more=vault.read_statements(VAULT_BUCKET))
    new.wait_serving(3, LONG_TIMEOUT_SECONDS)
    typed(new, "restore", *place, "--replace-live", "--clients-stay-here", *CONFIRM)
    new.wait_serving(3, LONG_TIMEOUT_SECONDS)
    assert seen(new) == {"both": 5, "old": 1, "new": 0}, "exactly what the copy had before the break-in is back"
    with ensemble.client(new.leader().address) as session:
        assert copied <= set(map(int, session.get_children(f"{LEDGER_ZNODE}/{ledger.name}")))
    assert not list(
        segments.parse_segment_keys(((key, 0) for key in region.objects(bucket=NEW_BUCKET)), "streams/zk/", cluster_id)
    )


@pytest.mark.long
def test_staging_gets_a_copy_and_cannot_write_to_production(region: Region, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(laptop, "CLUSTER", "staging")
    zk = applied(region, 1, tls="on")
    staging = applied(region, 1, name="staging", more=vault.read_statements(BUCKET))
    zk.wait_serving(1, LONG_TIMEOUT_SECONDS)
    only_kafka = [make_acl("x509", "CN=kafka,O=zk", all=True)]
    with ensemble.client(zk.leader().address, **zk.client_options) as session:
        session.create("/kafka", acl=only_kafka)
        session.create("/deleted", acl=only_kafka)
        ensure_current_backup(zk, zk.living[0])
        session.delete("/deleted")
        session.create("/later", acl=[*only_kafka, make_acl("world", "anyone", read=True)])
    write(zk, "both", 5, BUCKET)
    staging.wait_serving(1, LONG_TIMEOUT_SECONDS)
    own, before = read_cluster_record(staging)["cluster_id"], region.objects("backups/zk/")
    told = typed(staging, "restore", "--from", f"s3://{BUCKET}/backups/zk", "--replace-live", "--confirm", "staging")
    assert "may hold secrets and addresses of zk" in told and "cannot read or change 2 znodes, such as '/kafka'" in told
    assert seen(staging)["both"] == 5 and read_cluster_record(staging)["cluster_id"] == own
    assert region.objects("backups/zk/").keys() == before.keys() and region.gateway.refused == []
    with pytest.raises(ClientError, match="AccessDenied"):
        break_in.s3_client_as_role(region, vault.node_role_arn(REGION, "staging")).put_object(Bucket=BUCKET, Key="backups/zk/a")
