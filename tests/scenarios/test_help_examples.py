"""Every example of every command's `--help` runs on real servers, as it is printed.

Only times, zxids, names of backups, ids and locations are replaced. A comment says where an example meets only its refusal.
The account denies each upload that does not name its encryption, so the stories also find a command that forgets to name it.
"""

import pytest

from tests.lab.faults import EncryptionRule
from tests.lab.laptop import LOG_GROUP, SsmAgents, open_stack_region, ship_metrics_to_log_group
from tests.lab.scenario_helpers import LONG_TIMEOUT_SECONDS
from tests.lab.settings import LONG_TIMEOUTS, NO_AUTO_RESTORE, deep_merge
from tests.lab.stage import Stage
from tests.scenarios import regions
from tests.scenarios import typed_examples as events
from tests.scenarios.copies import COPY_BUCKET, COPY_REGION, COPY_SETTINGS
from tests.scenarios.typed_examples import Event, Example, Operator, expect_znode
from zkboot import __version__
from zkboot.cli.parser import COMMANDS

STORIES: dict[str, list[Example | Event]] = {
    "routine": [
        Example("zkboot status --wait --cluster orders", "healthy"),
        events.write_good_data,
        Example("zkboot backup --cluster orders", "verified"),
        Example("zkboot status --cluster orders", "leads.*healthy: 1 of 1"),
        Example("zkboot status --live --cluster orders", "leader"),
        Example("zkboot clusters --region eu-west-1", "orders .* 1 of 1"),
        Example("zkboot plan --cluster orders", "healthy"),
        Example("zkboot plan --why --instance i-0d4 --cluster orders", "does not match"),
        Example("zkboot config --cluster orders", "tick_time[ =]+300"),
        Example("zkboot config --set zookeeper.tick_time=1000", "tick_time[ =]+1000"),
        Example("zkboot version", __version__),
        Example("zkboot completion bash", "complete "),
        events.ship_boot_log,
        Example("zkboot logs --cluster orders", "sets up this instance"),
        Example("zkboot logs --since '2h ago' --instance i-0d4 --cluster orders", "sets up this instance"),
        Example("zkboot logs --follow --cluster orders --region eu-west-1", "sets up this instance", endless=True),
        Example("zkboot wait", r"\A\Z"),
        Example("zkboot bootstrap", "healthy"),
        Example("zkboot timers", "recovery every 3 s"),
        Example("zkboot recover", "healthy"),
        Example("zkboot stream", "sending transactions to", endless=True),
        Example("zkboot shutdown", "nothing was done"),
        events.encode_request,
        Example("zkboot answer look REQUEST", "healthy"),
        # There is no ensemble without zkboot here, so the check finds no server, and the adoption is not confirmed.
        Example("zkboot adopt --check", "no ZooKeeper server was found", code=1, on_bare_machine=True),
        Example("zkboot adopt --through 10.0.0.5", "this server changes.*nothing was done", code=2),
        events.grow_to_three,
        Example("zkboot pause --cluster orders", "is paused.*for 60 min"),
        Example("zkboot pause --for 2h --cluster orders", "is paused.*for 2 h"),
        Example("zkboot leave --instance i-0d4 --cluster orders", "leaves the configuration"),
        events.expect_member_has_left,
        Example("zkboot heap max --cluster orders", r"(has a heap of \d+m.*){3}"),
        Example("zkboot heap 2g --cluster orders", "(has a heap of 2g.*){3}"),
        Example("zkboot resume --cluster orders", "no longer paused"),
        # No host is dead here. test_rescue.py has the outages.
        Example("zkboot rescue --cluster orders", "nothing was done, because a quorum serves"),
        Example("zkboot rescue --accept-data-loss --cluster orders", "nothing was done, because a quorum serves"),
    ],
    "mistake": [
        events.write_good_data,
        Example("zkboot backup --cluster orders", "verified"),
        events.make_a_mistake,
        Example("zkboot backups --cluster orders", r"\d{8}T\d{6}Z"),
        Example("zkboot verify --cluster orders", "verified"),
        Example("zkboot verify 20261122T104700Z --cluster orders", "verified"),
        Example("zkboot verify --drill --cluster orders", "drilled"),
        Example("zkboot prune --dry-run --cluster orders", "kept: the newest"),
        Example("zkboot top --cluster orders", "/jobs"),
        Example("zkboot top --since '30m ago' --cluster orders", "/jobs"),
        Example("zkboot history /configs/app --cluster orders", "created +4 bytes.*changed +7 bytes"),
        Example("zkboot history /configs --below --since '2h ago' --cluster orders", "/configs/app"),
        Example("zkboot show /configs/app --cluster orders", "mistake"),
        Example("zkboot show /configs/app --at 2026-11-22T10:47:00Z --cluster orders", "good"),
        Example("zkboot show /configs/app --before 0x100000a31 --raw --cluster orders", r"good\Z"),
        Example(
            "zkboot restore --path /configs --before 0x100000a31 --session 0x100002b3c4d0007 --cluster orders",
            "/configs is back",
            asks=True,
        ),
        expect_znode("/configs/app", b"good"),
        events.make_a_mistake,
        Example("zkboot restore --path /configs/app --before '10m ago' --dry-run --cluster orders", "1 to change"),
        expect_znode("/configs/app", b"mistake"),
        Example("zkboot restore --path /configs/app --before '10m ago' --cluster orders", "/configs/app is back", asks=True),
        expect_znode("/configs/app", b"good"),
        Example("zkboot delete /jobs/done --cluster orders", "to undo this.*deleted /jobs/done", asks=True),
        expect_znode("/jobs/done", None),
        Example(
            "zkboot restore --before 2026-11-22T10:47:00Z --replace-live --cluster orders", "generation 2 is created", asks=True
        ),
        expect_znode("/jobs/done/1", b"job"),
        events.provide_old_data_folder,
        Example("zkboot import /mnt/old/zookeeper", "zkboot restore"),
    ],
    "disaster": [
        events.write_good_data,
        events.wait_until_data_is_reported,
        # One member cannot lose a majority and keep its disk, so the plain form is refused.
        Example("zkboot reseed --cluster orders", "--replace-live", code=1),
        Example("zkboot reseed --replace-live --instance i-0d4 --cluster orders", "generation 2 is created", asks=True),
        expect_znode("/configs/app", b"good"),
        events.lose_the_only_disk,
        Example("zkboot create --accept-data-loss --cluster orders", "generation 3 is created", asks=True),
        expect_znode("/configs", None),
        events.write_good_data,
        Example("zkboot backup --cluster orders", "verified"),
        events.apply_second_stack,
        Example(
            "zkboot restore --from s3://orders-copies/backups/orders/ --rehearsal --cluster orders --region eu-central-1",
            "is marked as a rehearsal",
            asks=True,
        ),
        expect_znode("/configs/app", b"good"),
        # The light lab's machines have no journal to send.
        Example("zkboot ship", "no logs are sent, because aws.log_group is not set"),
        events.destroy_second_stack,
        events.let_an_hour_pass_in_the_copy_bucket,
        Example("zkboot backups --copies --cluster orders", r"\d{8}T\d{6}Z"),
        Example("zkboot prune --of FORMER_CLUSTER_ID --copies --cluster orders", "deleted the backups and the stream", asks=True),
    ],
    "keys": [
        Example("zkboot status --wait --cluster orders", "healthy"),
        Example("zkboot client issue kafka --cluster orders", "/zkboot/orders/clients/kafka"),
        Example("zkboot client list --cluster orders", "kafka"),
        Example("zkboot reload --cluster orders", "within a minute"),
        Example("zkboot restart --wait --cluster orders", "restarted", asks=True),
        Example("zkboot restart --new-password --wait --cluster orders", "new password.*have restarted", asks=True),
        Example("zkboot client replace kafka --cluster orders", "locked out", asks=True),
        Example("zkboot authority replace --cluster orders", "are locked out", asks=True),
        Example("zkboot client revoke kafka --cluster orders", "revoked", asks=True),
        Example("zkboot authority renew --cluster orders --region eu-west-1", "again"),
        events.destroy_stack,
        Example("zkboot cleanup --dry-run --cluster orders --region eu-west-1", "the parameter /zkboot/orders/ca"),
        Example(
            "zkboot cleanup --dns-name zk.orders.internal --cluster orders --region eu-west-1",
            "no hosted zone.*deleted what was left",
            asks=True,
        ),
        events.expect_no_parameters,
    ],
}
SETTINGS = deep_merge(
    LONG_TIMEOUTS, {"aws": {"log_group": LOG_GROUP}, "timing": {"recover_interval": 3}, "backup": {"sse": "AES256"}}
)
STORY_SETTINGS = {"disaster": NO_AUTO_RESTORE | {"backup": COPY_SETTINGS}, "keys": {"zookeeper": {"tls": "required"}}}


def test_the_stories_play_exactly_the_printed_examples() -> None:
    played = {step.line for story in STORIES.values() for step in story if isinstance(step, Example)}
    assert played == {line for command in COMMANDS.values() for line in command.example.splitlines()}


@pytest.mark.slow
@pytest.mark.parametrize("story", STORIES)
def test_each_example_does_what_it_promises(story: str, stage: Stage, monkeypatch: pytest.MonkeyPatch) -> None:
    # Only one region can be open in a process.
    stage.close()
    with open_stack_region() as region, ship_metrics_to_log_group(region) as journal:
        SsmAgents(region, monkeypatch)
        region.gateway.add(rule := EncryptionRule("AES256"))
        where = {"LocationConstraint": COPY_REGION}
        region.client("s3", COPY_REGION).create_bucket(Bucket=COPY_BUCKET, CreateBucketConfiguration=where)
        settings = deep_merge(SETTINGS, STORY_SETTINGS.get(story, {}))
        zk = region.cluster(0, settings=settings, environment=lambda index: {"ZKBOOT_LAB_JOURNAL": journal})
        events.allow_copies(zk)
        # `launched` creates the log group.
        region.client("logs").delete_log_group(logGroupName=LOG_GROUP)
        regions.launched(zk, 1).wait_until(lambda: zk.in_service(1), "the member serves", LONG_TIMEOUT_SECONDS)
        operator = Operator(zk)
        for step in STORIES[story]:
            if isinstance(step, Example):
                operator.play(step)
            else:
                step(operator)
        region.wait_until(rule.has_cost_no_object, "each refused upload is repeated with its encryption")
