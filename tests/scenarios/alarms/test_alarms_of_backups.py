"""The alarms of the backups, the stream, the drills and the copy bucket."""

import pytest

from tests.lab import break_in, ensemble, vault
from tests.lab.backups import corrupt_backup, newest_backup_name
from tests.lab.group import BUCKET, Group
from tests.lab.iam import OTHER_ACCOUNT
from tests.lab.laptop import CLUSTER
from tests.lab.region import REGION
from tests.lab.scenario_helpers import LONG_TIMEOUT_SECONDS, wait_for_log_line
from tests.lab.vault import VAULT_BUCKET, VAULT_REGION
from tests.scenarios.alarms.skipped_time import HOUR, MINUTE
from tests.scenarios.alarms.story import AlarmStory
from tests.scenarios.regions import NEW_BUCKET, TO_VAULT

pytestmark = pytest.mark.long

CAUSES = "#why-nothing-reaches-the-bucket"
STREAM_LOG = "zkboot logs --unit zkboot-stream"


def write_znode(zk: Group) -> None:
    with ensemble.client(zk.leader().address, 30) as client:
        client.create("/write-", sequence=True)


def skip_with_backup_timer(story: AlarmStory, hours: int) -> None:
    """Skip in several steps, so that the age has to outlast several runs of the timer."""
    for _ in range(4):
        story.run_timer("backup")
        story.skip(hours * HOUR / 4)
    story.run_timer("backup")


def allow_copies(story: AlarmStory, *aws_regions: str) -> None:
    """Give the copy bucket the roles of the clusters in these regions as its `writers`."""
    vault.put_vault_policy(story.region, [vault.node_role_arn(name, CLUSTER) for name in aws_regions], cluster=CLUSTER)


def grant_copies(story: AlarmStory, aws_region: str) -> None:
    """Give the role what the module adds if the settings name a copy bucket."""
    owner = vault.render_statements("policies/owner", bucket=VAULT_BUCKET, owner=OTHER_ACCOUNT)
    statements = vault.write_statements(VAULT_BUCKET, CLUSTER) + owner
    vault.grant_to_role(story.region, vault.node_role_arn(aws_region, CLUSTER), statements)


def launch_with_copy_bucket(story: AlarmStory) -> Group:
    vault.create_locked_bucket(story.region)
    story.create_group({"backup": TO_VAULT})
    grant_copies(story, REGION)
    allow_copies(story, REGION)
    return story.scale_and_back_up(1)


def test_a_new_cluster_never_gets_a_backup(story: AlarmStory) -> None:
    zk = story.create_group()
    zk.scale(1)
    zk.wait_serving(1, LONG_TIMEOUT_SECONDS)
    denial = story.region.deny("s3:PutObject")
    denial.only = lambda request: "/backups/" in request["PATH_INFO"]
    story.run_timer("backup")
    story.wait_until_silent("no-fresh-backup")
    skip_with_backup_timer(story, 51)
    with story.alarm("no-fresh-backup") as reader:
        reader.run_the_mails_command("s3:PutObject")
        reader.follow(CAUSES)
        reader.look("zkboot logs --unit zkboot-backup", "the instance role needs the permission")
        denial.end()
        reader.type("zkboot backup")


def test_the_way_to_s3_is_lost(story: AlarmStory) -> None:
    zk = story.launch(1)
    outage = story.region.aws_outage(*zk.living)
    outage.calls = "s3:*"
    write_znode(zk)
    wait_for_log_line(zk.leader(), "is interrupted", story.region)
    story.skip(15 * MINUTE)
    with story.alarm("stream-interrupted") as stream_reader:
        stream_reader.run_the_mails_command("is interrupted")
        story.skip(51 * HOUR)
        story.run_timer("backup")
        with story.alarm("no-fresh-backup") as reader:
            reader.follow(CAUSES)
            reader.look("zkboot backup", "check name resolution, routes")
            reader.look("zkboot logs --unit zkboot-backup", "check name resolution, routes")
            stream_reader.look(STREAM_LOG, promised=("check name resolution, routes",))  # also for a reader who comes late
            outage.end()
            stream_reader.look(STREAM_LOG, "the stream to … goes on")
            reader.type("zkboot backup")


def test_the_role_may_no_longer_write_to_the_bucket(story: AlarmStory) -> None:
    zk = story.launch(1)
    denial = story.region.deny("s3:PutObject")
    write_znode(zk)
    wait_for_log_line(zk.leader(), "is interrupted", story.region)
    story.skip(15 * MINUTE)
    with story.alarm("stream-interrupted") as reader:
        reader.run_the_mails_command("s3:PutObject")
        reader.follow(CAUSES)
        reader.look(STREAM_LOG, "the instance role needs the permission")
        denial.end()
        reader.look(STREAM_LOG, promised=("the stream to … goes on",))
        reader.type("zkboot backup")


def test_the_bucket_is_deleted(story: AlarmStory) -> None:
    zk = story.launch(1)
    s3 = story.region.client("s3")

    with story.region.deny("s3:PutObject"):  # so that the bucket stays empty
        break_in.delete_bucket(story.region, BUCKET)
    write_znode(zk)
    wait_for_log_line(zk.leader(), "is interrupted", story.region)
    story.skip(15 * MINUTE)
    with story.alarm("stream-interrupted") as reader:
        reader.follow(CAUSES)
        reader.look(STREAM_LOG, "NoSuchBucket")
        reader.follow("backup-and-recovery.md#the-bucket-is-lost")
        s3.create_bucket(Bucket=BUCKET, CreateBucketConfiguration={"LocationConstraint": REGION})
        s3.put_bucket_versioning(Bucket=BUCKET, VersioningConfiguration={"Status": "Enabled"})
        reader.type("zkboot backup")


def test_the_copy_bucket_no_longer_admits_the_role(story: AlarmStory) -> None:
    zk = launch_with_copy_bucket(story)
    allow_copies(story)
    write_znode(zk)
    wait_for_log_line(zk.leader(), "is interrupted", story.region)
    story.skip(15 * MINUTE)
    with story.alarm("stream-interrupted") as stream_reader:
        stream_reader.run_the_mails_command(f"the stream to {VAULT_BUCKET} is interrupted")
        skip_with_backup_timer(story, 51)
        with story.alarm("no-fresh-backup") as reader:
            reader.follow(CAUSES)
            reader.look("zkboot backup", "the instance role needs the permission", promised=(VAULT_BUCKET,))
            reader.look("zkboot logs --unit zkboot-backup", "the instance role needs the permission", promised=(VAULT_BUCKET,))
            allow_copies(story, REGION)
            stream_reader.look(STREAM_LOG, "the stream to … goes on")
            reader.type("zkboot backup")


def test_a_drill_meets_a_damaged_backup(story: AlarmStory) -> None:
    zk = story.launch(1)
    corrupt_backup(zk, newest_backup_name(zk))
    story.run_timer("drill")
    story.run_timer("backup")
    with story.alarm("drill-failed") as reader:
        reader.run_the_mails_command("fail their SHA-256")
        reader.follow("diverged-data.md")
        reader.look("zkboot logs --unit zkboot-drill --since 8d", "it is marked as damaged")
        reader.type("zkboot backup")
        reader.type("zkboot verify --drill")
        story.run_timer("backup")


def test_no_member_runs_the_first_drill_of_an_idle_cluster_with_a_copy_bucket(story: AlarmStory) -> None:
    """The timer confirms each day that the first backup is still current. That must not postpone the drill."""
    launch_with_copy_bucket(story)
    story.skip(24 * HOUR)
    story.run_timer("backup")
    story.run_timer("backup")
    with story.alarm("drill-failed") as reader:
        reader.follow("diverged-data.md")
        assert "zkboot-drill:" not in reader.look("zkboot logs --unit zkboot-drill --since 8d")
        reader.type("zkboot verify --drill")
        story.run_timer("backup")


def test_the_data_is_restored_in_another_region(story: AlarmStory) -> None:
    launch_with_copy_bucket(story)
    region = story.region
    region.client("s3", VAULT_REGION).create_bucket(
        Bucket=NEW_BUCKET, CreateBucketConfiguration={"LocationConstraint": VAULT_REGION}
    )
    other = region.group(0, name=CLUSTER, aws_region=VAULT_REGION, bucket=NEW_BUCKET, settings={"backup": TO_VAULT})
    grant_copies(story, VAULT_REGION)
    allow_copies(story, REGION, VAULT_REGION)
    other.scale(1)
    (new,) = other.wait_until(lambda: other.living, "the other cluster's instance is launched")
    wait_for_log_line(new, "halted: ", region, LONG_TIMEOUT_SECONDS)
    source = "--from", f"s3://{VAULT_BUCKET}/backups/{CLUSTER}/"
    done = new.zkboot("restore", *source, "--clients-stay-here", "--confirm", CLUSTER, timeout=LONG_TIMEOUT_SECONDS)
    assert done.returncode == 0, done.stdout
    story.run_timer("backup")
    with story.alarm("moved") as reader:
        reader.run_the_mails_command("this cluster is not the active one")
        reader.follow("rehearsals-and-moves.md#which-cluster-is-active")
        assert "the clients stay here" in reader.type("zkboot restore --clients-stay-here --region eu-west-1")
        story.run_timer("backup")
