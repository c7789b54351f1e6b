"""The ways in docs/coming-from.md: a static ensemble is adopted and replaced, and the commands of zookeeper-utils stay."""

import os
import subprocess
import sys
import time
from collections.abc import Iterator
from pathlib import Path

import pytest
from kazoo.security import make_acl, make_digest_acl

from tests.lab import ensemble
from tests.lab.layouts import (
    ANSIBLE,
    CONFLUENT,
    DEBIAN,
    PUPPET,
    SERVER_UID,
    attach_to_new_group,
    shared_folder,
    unmanaged_ensemble,
    wait_all_serving,
)
from tests.lab.region import Region
from tests.lab.scenario_helpers import LONG_TIMEOUT_SECONDS, assert_generation_created, assert_no_write_lost
from tests.lab.settings import SMALL_JVM_FLAGS, zookeeper_home
from zkboot.migrate.required_settings import JAAS_CONFIG_PROPERTY, SASL_PROVIDER_CLASS
from zkboot.tls import authority
from zkboot.zookeeper.config.zoo_cfg import compute_super_digest


@pytest.fixture
def folder() -> Iterator[Path]:
    with shared_folder() as found:
        yield found


@pytest.mark.slow
def test_servers_of_the_usual_installers_are_adopted_and_replaced(region: Region, folder: Path) -> None:
    with unmanaged_ensemble(region, folder, (DEBIAN, PUPPET, CONFLUENT)) as servers:
        zk = attach_to_new_group(region, servers, {"zookeeper": {"tls": None}})
        zk.client_options = {"auth_data": [("digest", "admin:example")]}
        with assert_no_write_lost(zk):
            for server in servers:
                before, arguments = server.file.read_text(), server.apply_suggested_settings()
                if server.layout is DEBIAN:
                    assert f"stop it first (process {server.process.pid})" in server.adopt(*arguments, code=1)
                    assert server.file.read_text() == before and not region.objects("control/")
                server.stop()
                server.adopt(*arguments)
                server.start_cron()
                assert os.stat(f"/proc/{server.machine.server_pid}").st_uid == SERVER_UID
                wait_all_serving(region, servers)
            assert servers[1].machine.settings["zookeeper"]["jute_maxbuffer"] == 0x200000
            zk.wait_serving(3)
            password = region.client("ssm").get_parameter(Name="/zkboot/zk/super", WithDecryption=True)["Parameter"]["Value"]
            with ensemble.client(zk.leader().address, 60, auth_data=[("digest", f"super:{password}")]) as admin:
                admin.set_acls("/zookeeper/config", [make_digest_acl("admin", "example", all=True)])  # as hardening guides say
            zk.refresh()
            zk.wait_until(
                lambda: zk.last_refresh()["Status"] == "Successful",
                "all of the former machines are replaced",
                LONG_TIMEOUT_SECONDS,
            )
            zk.wait_serving(3, LONG_TIMEOUT_SECONDS)
        assert not {server.machine for server in servers} & set(zk.living)
        assert_generation_created(zk)


@pytest.mark.long
def test_a_hardened_server_keeps_its_tls_sasl_and_acls_and_has_a_way_back(region: Region, folder: Path) -> None:
    ca, login = authority.create_ca("ca", "theirs", time.time()), "org.apache.zookeeper.server.auth.DigestLoginModule required"
    (folder / "ca.pem").write_text(ca.certificate_pem)
    (folder / "key.pem").write_text(authority.issue_certificate(ca, "zk", ["zk.example.com"], time.time(), 1).pem)
    (folder / "jaas").write_text(f'Server {{ {login} user_app="pw"; }};\nClient {{ {login} username="app" password="pw"; }};\n')
    lines = (
        f"sslQuorum=true\nssl.quorum.keyStore.location={folder}/key.pem\nssl.quorum.trustStore.location={folder}/ca.pem\n"
        f"ssl.quorum.hostnameVerification=false\nauthProvider.1={SASL_PROVIDER_CLASS}\n"
    )
    sasl = f"-D{JAAS_CONFIG_PROPERTY}={folder}/jaas -Dzookeeper.fips-mode=false"
    flags = f"{sasl} -Dzookeeper.DigestAuthenticationProvider.superDigest={compute_super_digest('theirs')}"
    with unmanaged_ensemble(region, folder, (ANSIBLE,) * 3, lines, flags) as servers:
        attach_to_new_group(region, servers, {})
        server = next(one for one in servers if one.machine.answer().mode == "follower")
        with ensemble.client(server.machine.address, 60, auth_data=[("digest", "super:theirs")]) as admin:
            admin.create("/own", b"protected", acl=[make_acl("sasl", "app", all=True)])
            for path in ("/", "/zookeeper/config"):
                admin.set_acls(path, [make_digest_acl("admin", "example", all=True)])
            assert "add world:anyone:r to that ACL" in server.adopt("--check", code=1)
            admin.set_acls("/zookeeper/config", [make_acl("world", "anyone", read=True)])
        arguments = server.apply_suggested_settings()
        server.stop()
        server.adopt(*arguments)
        shell = [
            "java",
            *SMALL_JVM_FLAGS,
            *sasl.split(),
            "-cp",
            f"{zookeeper_home()}/lib/*",
            "org.apache.zookeeper.ZooKeeperMain",
        ]
        assert b"\nprotected" in subprocess.check_output(
            [*shell, "-server", server.machine.address, "get", "/own"], timeout=LONG_TIMEOUT_SECONDS
        )
        server.machine.kill_server()
        region.wait_until(lambda: not server.machine.server_pid, "zkboot's server has ended")
        server.start()
        wait_all_serving(region, servers)


FORMER_COMMANDS = """
conf=$ZKBOOT_LAB_MACHINE/etc/zookeeper data=$ZKBOOT_LAB_MACHINE/vol/data
case $1 in
bootstrap) exec {bin}/zk-bootstrap --region eu-west-1 --id-file $data/myid --dynamic-file $conf/zoo.cfg.dynamic \\
    --conf-dir $conf --data-dir $data --log-group /zookeeper/instances ;;
recover) REGION=eu-west-1 exec {bin}/zk-recovery ;;
esac
"""


@pytest.mark.slow
def test_zk_bootstrap_builds_an_ensemble_and_zk_recovery_heals_it(region: Region) -> None:
    """The machines run no other command of zkboot. One member loses its host, and another its server."""
    command = ("/bin/sh", "-c", FORMER_COMMANDS.format(bin=Path(sys.executable).parent), "sh")
    settings = {"ensemble": {"id_offset": 100}, "backup": {"stream": "off"}}
    zk = region.group(3, command=command, settings=settings)
    zk.wait_serving(3, LONG_TIMEOUT_SECONDS)
    assert {member.id for member in zk.voters()} == {101, 102, 103}
    with assert_no_write_lost(zk):
        lost, killed = zk.followers()
        region.lose(lost)
        zk.wait_serving(3, LONG_TIMEOUT_SECONDS)
        dead = killed.server_pid
        killed.kill_server()
        zk.wait_until(lambda: killed.server_pid not in (0, dead), "zk-recovery starts the server")
        zk.wait_serving(3, LONG_TIMEOUT_SECONDS)
    assert all(member.id > 100 and member.address != lost.address for member in zk.voters())
    assert_generation_created(zk)
