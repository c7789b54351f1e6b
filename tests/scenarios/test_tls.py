"""An ensemble with TLS, and an ensemble that changes to TLS while it serves."""

import socket
import ssl
import struct
import subprocess
import time
from collections.abc import Sequence
from pathlib import Path

import pytest
from kazoo.exceptions import KazooException, NoAuthError
from kazoo.security import make_acl

from tests.lab import ensemble
from tests.lab.group import Group
from tests.lab.machines import CHECKOUT, Machine
from tests.lab.region import Region
from tests.lab.restores import CONFIRM, write_after_backup, write_and_back_up_znodes
from tests.lab.scenario_helpers import (
    LONG_TIMEOUT_SECONDS,
    assert_generation_created,
    assert_no_write_lost,
    kill_server_and_wait,
    read_cluster_record,
    remove_zkboot_state,
    replace_all_machines,
    wait_for_log_line,
    watch_launches,
)
from tests.lab.settings import LONG_TIMEOUTS, WITH_TLS, deep_merge, zookeeper_home
from tests.lab.survivors import answer_halt, list_ledger_znodes
from tests.lab.tls import create_tls_ensemble, has_switched, read_super_password, tls_stages, write_client_pem
from tests.scenarios.by_hand import adopt_machine
from zkboot.errors import ZkbootError
from zkboot.model import TlsStage
from zkboot.tls import authority, ca_parameters
from zkboot.tls.ca_parameters import MEMBER_CA_PURPOSE
from zkboot.zookeeper.protocol import client_session

ETHERTYPE_IP = 0x0800
SO_RCVBUFFORCE = 33  # socket(7); Python has no name for it
QUORUM_PORT = 2888


@pytest.mark.long
def test_a_living_ensemble_changes_over_and_back(region: Region) -> None:
    """Until the members use TLS between them, anybody on the network can read the written values."""
    zk = region.group(3)
    zk.wait_serving(3)
    assert is_heard(zk)
    with assert_no_write_lost(zk) as ledger:
        for wish in ("on", "off"):
            with ledger.event(wish):
                switch(zk, wish)
            assert is_heard(zk) == (wish == "off")


@pytest.mark.long
def test_one_refresh_requires_certificates_and_one_ends_that(region: Region) -> None:
    zk = region.group(3, settings=LONG_TIMEOUTS)
    zk.wait_serving(3)
    with ensemble.client(zk.leader().address) as plain:
        plain.create("/kept")
    switch(zk, "required")
    file = write_client_pem(zk)
    for machine in zk.living:
        with pytest.raises(KazooException), ensemble.client(machine.address) as plain:
            plain.get("/kept")
        with ensemble.client(machine.address, use_ssl=True, ca=file, certfile=file, keyfile=file) as known:
            assert known.exists("/kept")
    switch(zk, "off")
    with ensemble.client(zk.leader().address) as plain:
        assert plain.exists("/kept") and read_cluster_record(zk)["schema"] == 1


def switch(zk: Group, wish: str) -> None:
    """Do what one `terraform apply` does, and wait until the members have restarted."""
    zk.new_launch_template_version(deep_merge(zk.plan.settings, {"zookeeper": {"tls": wish}}))
    zk.refresh()
    zk.wait_until(lambda: zk.last_refresh()["Status"] == "Successful", "the refresh is over", LONG_TIMEOUT_SECONDS)
    zk.wait_until(lambda: has_switched(zk, wish), f"all serve with tls = {wish}", LONG_TIMEOUT_SECONDS)


def is_heard(zk: Group) -> bool:
    """Write a value, and return whether it passes between the members in readable form."""
    marker = f"marker-{time.time_ns()}".encode()
    with socket.socket(socket.AF_PACKET, socket.SOCK_DGRAM, socket.htons(ETHERTYPE_IP)) as wire:
        wire.setsockopt(socket.SOL_SOCKET, SO_RCVBUFFORCE, 64 << 20)
        wire.bind(("lo", 0))
        wire.setblocking(False)
        with ensemble.client(zk.leader().address) as client:
            client.create(f"/{marker.decode()}", marker)  # acknowledged, so a follower has it
        try:
            while True:
                packet = wire.recv(1 << 16)
                tcp = packet[4 * (packet[0] & 15) :]
                if marker in tcp and QUORUM_PORT in struct.unpack("!HH", tcp[:4]):
                    return True
        except BlockingIOError:
            return False


def test_clients_and_members_without_a_certificate_are_refused(region: Region) -> None:
    """The ensemble is created with TLS. Then a member reboots while it cannot reach SSM."""
    zk = create_tls_ensemble(region)
    file = zk.client_options["certfile"]
    with assert_no_write_lost(zk):
        with pytest.raises(KazooException), ensemble.client(zk.leader().address) as stranger:
            stranger.get("/zookeeper/config")
        with (
            pytest.raises(ZkbootError, match="wants a certificate"),
            client_session.open_session(zk.leader().address, 2181, 15) as plain,
        ):
            plain.read_configuration_and_identity()
        member = zk.followers()[0]
        with region.deny("ssm:*", member):
            member.power_cut()
            member.power_on()
            zk.wait_serving(3)
    assert tls_stages(zk) == [3] * 3 and not region.gateway.refused
    identity = zk_cli(member, "get /zkboot")
    assert "/zkboot" not in identity.splitlines() and '"cluster_id"' in identity
    with ensemble.client(member.address, **zk.client_options) as client:  # only owners of the clients' certificate may read
        client.create("/theirs", b"hello", acl=[make_acl("x509", f"CN=client,O={zk.plan.cluster}", all=True)])
        typed = [
            "get /theirs",
            "addauth digest ann:word",
            "create /hers hi auth::cdrwa",
            f"addauth digest super:{read_super_password(zk)}",
        ]
        said = zk_cli(member, "", [*typed, "get /theirs"])
        assert -1 < said.find("Insufficient permission : /theirs") < said.find("hello")  # the super user may read everything
        with pytest.raises(NoAuthError):
            client.get("/hers")
        client.add_auth("digest", "ann:word")
        assert (client.get("/theirs")[0], client.get("/hers")[0]) == (b"hello", b"hi")
    assert "speak TLS alone" in member.zkboot("status").stdout
    own = (member.root / "etc/zookeeper/tls/node.pem").read_text()
    shown = dict(certificates(zk, member.address), member=own, client=Path(file).read_text())
    assert {name for name, pem in shown.items() if let_in(member, pem)} == {"member"}


@pytest.mark.long
def test_a_first_start_waits_for_its_certificate(region: Region) -> None:
    """No node reaches SSM, and a machine is replaced. The new one says why it waits, and joins when SSM answers again."""
    zk = region.group(3, settings={"zookeeper": {"tls": "on"}})
    zk.wait_serving(3)
    with assert_no_write_lost(zk):
        with region.deny("ssm:*"):
            new = watch_launches(zk)
            region.lose(zk.followers()[0])
            (newcomer,) = zk.wait_until(new, "a machine is launched")
            wait_for_log_line(newcomer, "ssm:GetParameter", region)
            assert not (newcomer.root / "etc/zookeeper/tls/node.pem").exists() and not newcomer.server_pid
        zk.wait_serving(3)
    assert tls_stages(zk) == [TlsStage.TLS_ONLY] * 3


@pytest.mark.long
@pytest.mark.parametrize(("before", "level"), [("off", TlsStage.PLAIN), ("", TlsStage.TLS_ONLY)])
def test_without_the_setting_an_ensemble_keeps_what_it_has(region: Region, before: str, level: TlsStage) -> None:
    """A new ensemble uses TLS, and clients that know no TLS still write. A stack of the first release stays in plain text.

    Neither a new image nor the loss of all machines changes that.
    """
    zk = region.group(3, settings={"zookeeper": {"tls": before}})
    zk.wait_serving(3)
    with assert_no_write_lost(zk):
        replace_all_machines(zk, WITH_TLS)
    assert tls_stages(zk) == [level] * 3
    _, held = write_and_back_up_znodes(zk)
    for machine in zk.living:
        region.lose(machine)
    answer_halt(zk)
    zk.wait_serving(3, LONG_TIMEOUT_SECONDS)
    assert held <= list_ledger_znodes(zk) and tls_stages(zk) == [level] * 3


@pytest.mark.long
def test_an_operator_adopts_drills_reseeds_and_restores_with_tls(region: Region) -> None:
    """Each command connects with the node's own certificate, because the members refuse clients without one."""
    zk = create_tls_ensemble(region)
    remove_zkboot_state(zk)
    with assert_no_write_lost(zk):
        for machine in zk.living:
            kill_server_and_wait(zk, machine)
            adopt_machine(zk, machine)
        zk.wait_serving(3, LONG_TIMEOUT_SECONDS)
    assert_generation_created(zk, 1)
    name, held = write_and_back_up_znodes(zk)
    later, follower = write_after_backup(zk, held), zk.followers()[0]
    assert f"drilled {name}" in follower.zkboot("verify", "--drill", timeout=LONG_TIMEOUT_SECONDS).stdout
    zk.wait_until(lambda: len({one.zxid if (one := machine.answer()) else 0 for machine in zk.living}) == 1, "all hold all")
    for generation, command in ((2, ("reseed",)), (3, ("restore", name))):
        done = follower.zkboot(*command, "--replace-live", *CONFIRM, timeout=LONG_TIMEOUT_SECONDS)
        assert done.returncode == 0, done.stdout
        zk.wait_serving(3, LONG_TIMEOUT_SECONDS)
        assert_generation_created(zk, generation)
        assert held <= list_ledger_znodes(zk) and (later <= list_ledger_znodes(zk)) == (command[0] == "reseed")
    assert tls_stages(zk) == [TlsStage.TLS_ONLY] * 3 and not region.gateway.refused


def certificates(zk: Group, address: str) -> dict[str, str]:
    """Return a certificate of an unknown authority, and an expired one of the members' own authority."""
    now, names = time.time(), (address, "127.0.0.1")
    strange = ca_parameters.create_cluster_cas(zk.plan.cluster, now).choose_signing_ca(MEMBER_CA_PURPOSE, now)
    text = zk.region.client("ssm").get_parameter(Name=f"/zkboot/{zk.plan.cluster}/ca", WithDecryption=True)["Parameter"]["Value"]
    own = ca_parameters.parse_cas(text, zk.plan.cluster, "ca").choose_signing_ca(MEMBER_CA_PURPOSE, now)
    return {
        "stranger": authority.issue_certificate(strange, "member", names, now, 30).pem,
        "expired": authority.issue_certificate(own, "member", names, now - 31 * 86_400, 30).pem,
    }


def let_in(member: Machine, pem: str) -> bool:
    """Return whether the member accepts a connection with this certificate on its election port.

    The connection begins with an unknown protocol version, so the member then closes it. If it refuses the certificate, it sends
    an alert.
    """
    path = member.root / "shown.pem"
    path.write_text(pem)
    context = ssl.create_default_context(cafile=member.root / "etc/zookeeper/tls/members.pem")
    context.load_cert_chain(path)
    with socket.create_connection((member.address, 3888), 60) as plain:
        try:
            with context.wrap_socket(plain, server_hostname=member.address) as connection:
                connection.sendall(struct.pack(">q", -1))
                return connection.recv(1) == b""
        except OSError:
            return False


def zk_cli(member: Machine, command: str, typed: Sequence[str] = ()) -> str:
    """Return the output of the image's zkCli.sh on that machine. Without a command it reads the typed lines."""
    script = (CHECKOUT / "packer/files/zkCli.sh").read_text()
    for there, here in (("/opt/zookeeper", zookeeper_home()), ("/etc/zookeeper", member.root / "etc/zookeeper")):
        script = script.replace(there, str(here))
    path = member.root / "bin/zkCli.sh"
    path.write_text(script)
    asked = ["bash", str(path), "-server", f"{member.address}:2181", *command.split()]
    lines, both = "".join(f"{line}\n" for line in typed), subprocess.STDOUT
    return subprocess.run(
        asked, input=lines, stdout=subprocess.PIPE, stderr=both, text=True, timeout=LONG_TIMEOUT_SECONDS, check=False
    ).stdout
