"""The alarms of secrets, certificates and the image's age."""

import time
from pathlib import Path

import pytest

from tests.lab.laptop import CLUSTER
from tests.lab.scenario_helpers import LONG_TIMEOUT_SECONDS
from tests.lab.settings import WITH_TLS
from tests.lab.tls import read_parameter
from tests.scenarios.alarms.skipped_time import DAY, HOUR
from tests.scenarios.alarms.story import AlarmStory
from zkboot.tls import ca_parameters

pytestmark = pytest.mark.long

CAS, SASL_USERS = f"/zkboot/{CLUSTER}/ca", f"/zkboot/{CLUSTER}/sasl"
RECENT_LOGS = "zkboot logs --since 2h"
NOT_RENEWED = "the present certificate stays in use"


def put_parameter(story: AlarmStory, name: str, value: str) -> None:
    story.region.client("ssm").put_parameter(Name=name, Value=value, Type="SecureString", Overwrite=True)


def test_a_sasl_user_is_removed_without_a_restart(story: AlarmStory) -> None:
    put_parameter(story, SASL_USERS, "kafka=4f1c9b27\nsolr=b83e07d1")
    story.launch(1, {"zookeeper": {"sasl": "on"}})
    put_parameter(story, SASL_USERS, "kafka=4f1c9b27")
    story.skip(HOUR)
    with story.alarm("auth-problem") as reader:
        reader.run_the_mails_command(f"{SASL_USERS} has changed, and the server still accepts the former users")
        reader.type("zkboot restart")


def test_the_role_may_no_longer_read_the_cas(story: AlarmStory) -> None:
    story.clock.begin_ago(21 * DAY)
    zk = story.launch(1, WITH_TLS)
    denial = story.region.deny("ssm:GetParameter", *zk.living)
    story.skip(21 * DAY)
    with story.alarm("certificates-expiring") as reader, story.alarm("auth-problem") as auth_reader:
        auth_reader.run_the_mails_command("ssm:GetParameter")
        reader.look(RECENT_LOGS, NOT_RENEWED, promised=("ssm:GetParameter",))
        denial.end()


def test_the_parameter_of_the_cas_is_overwritten(story: AlarmStory) -> None:
    story.clock.begin_ago(21 * DAY)
    zk = story.launch(1, WITH_TLS)
    former_value = read_parameter(zk, CAS)
    put_parameter(story, CAS, "a value for another parameter")
    story.skip(21 * DAY)
    with story.alarm("certificates-expiring") as reader, story.alarm("auth-problem") as auth_reader:
        auth_reader.run_the_mails_command(CAS)
        reader.look(RECENT_LOGS, NOT_RENEWED, promised=(CAS,))
        reader.follow("tls.md#the-members-certificates")
        put_parameter(story, CAS, former_value)


def test_the_cas_are_ten_years_old(story: AlarmStory) -> None:
    story.clock.begin_ago(10 * DAY)
    old_cas = ca_parameters.create_cluster_cas(CLUSTER, time.time() - 3575 * DAY)
    put_parameter(story, CAS, ca_parameters.serialize_cas(old_cas))
    story.launch(1, WITH_TLS)
    story.skip(10 * DAY - HOUR)
    with story.alarm("certificates-expiring") as reader:
        assert NOT_RENEWED not in reader.look(RECENT_LOGS, "the CAs expire on")
        reader.follow("tls.md#renew-the-cas")
        reader.type("zkboot authority renew --region eu-west-1")


def build_image(story: AlarmStory, path: Path) -> None:
    path.write_text(f"BUILT={int(time.time())}\n")
    story.environment["ZKBOOT_LAB_IMAGE"] = str(path)


def test_nobody_builds_an_image_for_three_months(story: AlarmStory, tmp_path: Path) -> None:
    build_image(story, tmp_path / "old-image")
    zk = story.launch(1)
    story.skip(91 * DAY)
    with story.alarm("image-overdue") as reader:
        reader.follow("operations.md#patch")
        build_image(story, tmp_path / "new-image")
        zk.new_launch_template_version()
        zk.refresh(MaxHealthyPercentage=200)
        zk.wait_until(lambda: zk.last_refresh()["Status"] == "Successful", "the refresh is over", LONG_TIMEOUT_SECONDS)
