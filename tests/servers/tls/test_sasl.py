"""A required login that also accepts SASL, with passwords from SSM."""

import re
from collections.abc import Iterator
from contextlib import contextmanager, suppress
from pathlib import Path
from typing import Any

import pytest
from kazoo.exceptions import NoAuthError
from kazoo.security import make_acl

from tests.lab import ensemble
from tests.lab.group import Group
from tests.lab.laptop import CLUSTER, StackRegion, open_stack_region
from tests.lab.restores import ensure_current_backup
from tests.lab.scenario_helpers import LONG_TIMEOUT_SECONDS, read_cluster_record
from tests.lab.settings import LONG_TIMEOUTS, deep_merge
from tests.lab.tls import CONFIRM, write_client_pem
from tests.servers.tls.clients import can_connect, find_manual_block
from tests.servers.tls.node import FakeSsm, TlsNode
from tests.tools.apps.program import Failed, Place
from tests.tools.apps.servers import Kafka
from zkboot.errors import UnknownFact
from zkboot.model import TlsStage

PARAMETER = f"/zkboot/{CLUSTER}/sasl"
PASSWORD = "s3cret=;/*'#}$"
REQUIRED = deep_merge(LONG_TIMEOUTS, {"zookeeper": {"tls": "required", "sasl": "on"}})
pytestmark = pytest.mark.filterwarnings("ignore:(?s).*RequireSaslError")  # kazoo's thread ends with the refusal of a login


@pytest.mark.parametrize(
    ("text", "says"),
    [
        (None, "is missing or has no user"),
        ("# nobody\n", "is missing or has no user"),
        ('Server {\n user_kafka="hush";\n};', "line 1 .* is not NAME=PASSWORD"),
        *((f"solr=1\nkafka={wrong}", "line 2 .* is not NAME=PASSWORD") for wrong in ("", 'hush"', "hush\\", "${hush}", "hüsh")),
        ("super=hush", "checks no ACL"),
        ("kafka=hush\nkafka=2", "second time"),
    ],
)
def test_with_a_wrong_parameter_a_member_keeps_its_passwords_and_a_new_one_waits(tmp_path: Path, text: Any, says: str) -> None:
    ssm = FakeSsm()
    old, new = (TlsNode(tmp_path, ssm, address, sasl="on") for address in ("10.0.0.1", "10.0.0.2"))
    ssm.held[PARAMETER] = "\ufeffkafka = first\r\n\r\n"
    assert old.tls.prepare_for_stage(TlsStage.TLS_ONLY) == "; SASL users from the server's next start on: kafka"
    ssm.held[PARAMETER] = text
    warning = old.tls.prepare_for_stage(None)
    assert "passwords stay in use" in warning and "hush" not in warning and 'user_kafka="first"' in old.file("jaas.conf")
    with pytest.raises(UnknownFact, match=says):
        new.tls.prepare_for_stage(TlsStage.TLS_ONLY)


def test_a_jaas_file_of_the_operator_replaces_the_parameter(tmp_path: Path) -> None:
    member = TlsNode(tmp_path, FakeSsm(), "10.0.0.1", sasl="on", jvm_flags=("-Djava.security.auth.login.config=/etc/jaas.conf",))
    assert member.tls.prepare_for_stage(TlsStage.TLS_ONLY) == "" and not list(tmp_path.rglob("jaas.conf"))


def store(region: StackRegion, users: str) -> None:
    region.client("ssm").put_parameter(Name=PARAMETER, Value=users, Type="SecureString", Overwrite=True)


def login(name: str, password: str) -> dict[str, Any]:
    options: dict[str, Any] = eval(
        find_manual_block("sasl.md", "sasl_options"), {"KazooClient": lambda _, **more: more, "hosts": ""}
    )
    options["sasl_options"] |= {"username": name, "password": password}
    return options


def expect_only_logins(zk: Group, password: str = PASSWORD) -> None:
    file = write_client_pem(zk)
    tls = {"use_ssl": True, "ca": file}
    known = login("kafka", password), login("kafka", password) | tls, tls | {"certfile": file, "keyfile": file}
    invented = {"auth_data": [("digest", f"kafka:{password}")]}
    strangers = {}, tls, invented, login("kafka", "wrong"), login("nobody", password)
    for member in zk.living:
        assert all(can_connect(zk, one, member.address) for one in known)
        assert not [one for one in strangers if can_connect(zk, one, member.address)]


@pytest.mark.slow
def test_a_first_boot_waits_for_the_passwords_and_then_only_logins_get_in() -> None:
    with open_stack_region() as region:
        zk = region.cluster(1, settings=REQUIRED)
        zk.wait_until(lambda: zk.living and zk.living[0].said(f"{PARAMETER} is missing"), "it waits", LONG_TIMEOUT_SECONDS)
        assert not zk.living[0].server_pid
        store(region, f"kafka={PASSWORD}\n2nd.app-a=2")
        zk.wait_until(lambda: zk.in_service(1), "it serves", LONG_TIMEOUT_SECONDS)
        expect_only_logins(zk)
        with ensemble.client(zk.living[0].address, 30, **login("2nd.app-a", "2")) as other:
            other.create("/kafka", acl=[make_acl("sasl", "kafka", all=True)])
            with pytest.raises(NoAuthError):
                other.get("/kafka")
        (log,) = zk.living[0].root.rglob("zookeeper.log")
        assert PASSWORD not in zk.living[0].log() + log.read_text()


@pytest.mark.long
def test_kafka_logs_in_through_a_replacement_a_reboot_without_ssm_and_a_new_password(tmp_path: Path) -> None:
    @contextmanager
    def kafka(password: str | None) -> Iterator[Kafka]:
        folder = tmp_path / str(len(list(tmp_path.iterdir())))
        operator = lambda: ensemble.client(zk.leader().address, **login("kafka", PASSWORD))  # noqa: E731
        program = Kafka(Place(",".join(zk.hosts), Path("/etc/hosts"), folder, operator, set))
        if password:
            (program.folder / "jaas.conf").write_text(
                find_manual_block("sasl.md", "DigestLoginModule").replace("PASSWORD", password)
            )
            program.flags = ("-Djava.security.auth.login.config=jaas.conf", "-Dzookeeper.fips-mode=false")
        try:
            program.start()
            yield program
        finally:
            program.stop()

    def changes(program: Kafka) -> bool:
        with suppress(Failed):
            program.change()
            return True
        return False

    with open_stack_region() as region:
        store(region, f"kafka={PASSWORD}")
        zk = region.cluster(3, settings=REQUIRED)
        zk.wait_until(lambda: zk.in_service(3), "they serve", LONG_TIMEOUT_SECONDS)
        zk.client_options = login("kafka", PASSWORD)
        for password in (None, "wrong"):
            with kafka(password) as refused:
                log = refused.folder / "log"
                zk.wait_until(lambda log=log: "Exiting Kafka" in log.read_text(), "Kafka gives up", LONG_TIMEOUT_SECONDS)
                assert re.search("SessionClosedRequireAuth|AuthFailed", log.read_text())
        with kafka(PASSWORD) as brokers:
            zk.wait_until(lambda: changes(brokers), "Kafka works", LONG_TIMEOUT_SECONDS)
            for first in zk.living[:2]:
                region.lose(first)
                zk.wait_serving(3)
            with region.deny("ssm:*", member := zk.living[0]):
                member.power_cut()
                member.power_on()
                zk.wait_serving(3)
            zk.wait_until(lambda: changes(brokers), "Kafka works", LONG_TIMEOUT_SECONDS)
            assert not list(brokers.faults())
        expect_only_logins(zk)
        with ensemble.client(member.address, **zk.client_options) as client:
            client.create("/own", acl=(acl := [make_acl("sasl", "kafka", all=True)]))
            ensure_current_backup(zk, member)
            later = f"0x{client.create('/later', include_data=True)[1].czxid:x}"
            client.delete("/own")
            for command in (("verify", "--drill"), ("restore", "--path", "/own", "--before", later, *CONFIRM)):
                assert (ended := member.zkboot(*command)).returncode == 0, ended
            assert client.get_acls("/own")[0] == acl
        store(region, "kafka=second")
        assert member.zkboot("restart", *CONFIRM).returncode == 0
        zk.wait_until(
            lambda: "restart" not in read_cluster_record(zk) and all(zk.modes().values()),
            "all have restarted",
            LONG_TIMEOUT_SECONDS,
        )
        expect_only_logins(zk, "second")
        assert not can_connect(zk, login("kafka", PASSWORD))
