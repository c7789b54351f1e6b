"""The certificate authorities of a serving ensemble are replaced by `zkboot authority renew`, and no server restarts."""

import os
import shutil
import subprocess
import sys
import time
from collections.abc import Callable
from datetime import timedelta

import pytest
from cryptography import x509
from cryptography.hazmat.primitives import hashes
from kazoo.exceptions import KazooException
from kazoo.handlers.threading import KazooTimeoutError

from tests.lab import ensemble
from tests.lab.group import Group
from tests.lab.iam import ADMIN_KEY, ADMIN_SECRET
from tests.lab.machines import Machine
from tests.lab.region import REGION, Region
from tests.lab.scenario_helpers import LONG_TIMEOUT_SECONDS, assert_no_write_lost, force_full_check, wait_serving_after_restart
from tests.lab.tls import create_tls_ensemble, presents_certificate_of, read_authorities, read_parameter, write_client_pem
from zkboot.tls import ca_parameters
from zkboot.tls.authority import CertificateAuthority, issue_certificate
from zkboot.tls.ca_parameters import MEMBER_CA_PURPOSE, ClusterCas


@pytest.mark.slow
def test_authorities_are_replaced_under_a_writing_client(region: Region) -> None:
    """Each client has its former file for 30 days, and its former certificate is accepted for 60 days."""
    zk = create_tls_ensemble(region, "on")
    new = zk.client_options["certfile"]
    old = new.replace("client", "former")
    shutil.copy(new, old)
    servers = {machine.instance_id: machine.server_pid for machine in zk.living}
    with assert_no_write_lost(zk):
        assert "run this again after" in renew(region)
        everybody(
            zk,
            lambda m: trusts(m) == 2 and presents_certificate_of(m, read_authorities(zk).filter_by_purpose(MEMBER_CA_PURPOSE)[0]),
            "both are trusted",
        )
        assert "not all members know the new CAs yet" in renew(region)

        time_passes(zk, hours=3)
        assert "there is a new file for clients" in renew(region)
        write_client_pem(zk)
        assert gets_in(zk, shows=old, trusts=old) and gets_in(zk, shows=new, trusts=new)

        time_passes(zk, hours=30 * 24)
        everybody(
            zk,
            lambda m: presents_certificate_of(m, read_authorities(zk).filter_by_purpose(MEMBER_CA_PURPOSE)[1]),
            "the members show certificates of the new one",
        )
        assert gets_in(zk, shows=old, trusts=new) and not gets_in(zk, shows=old, trusts=old)

        time_passes(zk, hours=31 * 24)
        everybody(zk, lambda m: trusts(m) == 1, "the former authority is forgotten")
        zk.wait_until(lambda: not gets_in(zk, shows=old, trusts=new), "the former client's certificate is refused")
        assert servers == {machine.instance_id: machine.server_pid for machine in zk.living}, "no server was restarted"

        follower, other = zk.followers()
        assert_quick_check_repairs_missed_reload(zk, other)
        follower.kill_server()
        wait_serving_after_restart(zk, follower, servers[follower.instance_id])
        zk.wait_serving(3)
    assert not region.gateway.refused


@pytest.mark.long
def test_a_leader_is_lost_while_only_one_member_knows_the_new_authorities(region: Region) -> None:
    """The former authorities are lost, so the new ones sign at once, and members with old and new certificates refuse each other.

    zkboot restarts a server that finds no quorum, and writes it a new certificate.
    """
    zk = region.group(3, settings={"zookeeper": {"tls": "on"}})
    zk.wait_serving(3)
    with assert_no_write_lost(zk):
        for name in ca_parameters.build_parameter_names(zk.plan.cluster):
            region.client("ssm").delete_parameter(Name=name)
        assert "CAs are new" in renew(region)
        first = zk.followers()[0]
        force_full_check(first)
        first.zkboot("recover")
        zk.wait_until(
            lambda: presents_certificate_of(first, read_authorities(zk).filter_by_purpose(MEMBER_CA_PURPOSE)[0]),
            "one member has a new certificate",
        )
        region.lose(zk.leader())
        zk.wait_serving(3, LONG_TIMEOUT_SECONDS)
    everybody(
        zk,
        lambda m: presents_certificate_of(m, read_authorities(zk).filter_by_purpose(MEMBER_CA_PURPOSE)[0]),
        "all have new certificates",
    )


def assert_quick_check_repairs_missed_reload(zk: Group, member: Machine) -> None:
    """Leave the server with other content than its files, as the race between its reloading threads does now and then."""
    folder, signer = member.root / "etc/zookeeper/tls", read_authorities(zk).choose_signing_ca(MEMBER_CA_PURPOSE, time.time())
    unwatched = folder.parent / "unwatched.pem"  # the server does not notice a change through a hard link in another folder
    unwatched.hardlink_to(folder / "node.pem")
    unwatched.write_text(issue_certificate(signer, "member", (member.address, "127.0.0.1"), time.time(), 30).pem)
    os.utime(unwatched, (0, (folder / "members.pem").stat().st_mtime))
    unwatched.unlink()
    member.zkboot("recover", "--quiet")
    zk.wait_until(lambda: presents_certificate_of(member, signer), "the server has loaded its files again", 30)


def renew(region: Region) -> str:
    """Type the command on an operator's own computer, and return what it says."""
    kept = {name: value for name, value in os.environ.items() if not name.startswith(("AWS_", "ZKBOOT_"))}
    credentials = {"AWS_ACCESS_KEY_ID": ADMIN_KEY, "AWS_SECRET_ACCESS_KEY": ADMIN_SECRET, "AWS_ENDPOINT_URL": region.endpoint}
    command = [sys.executable, "-m", "zkboot", "authority", "renew", "--cluster", "zk", "--region", REGION]
    return subprocess.run(
        command, env=kept | credentials, capture_output=True, text=True, check=True, timeout=LONG_TIMEOUT_SECONDS
    ).stdout


def time_passes(zk: Group, hours: float) -> None:
    """Make the authorities older by so many hours, with the same keys. The clock of the servers cannot be changed."""
    at, client_at = ca_parameters.build_parameter_names(zk.plan.cluster)
    client, known = read_parameter(zk, client_at), read_authorities(zk).cas
    aged = tuple(older(one, hours) for one in known)
    for before, after in zip(known, aged, strict=True):
        client = client.replace(before.certificate_pem, after.certificate_pem)
    for name, text in ((at, ca_parameters.serialize_cas(ClusterCas(aged))), (client_at, client)):
        zk.region.client("ssm").put_parameter(Name=name, Value=text, Type="SecureString", Overwrite=True)


def older(authority: CertificateAuthority, hours: float) -> CertificateAuthority:
    found, shift = authority.certificate, timedelta(hours=hours)
    builder = x509.CertificateBuilder().subject_name(found.subject).issuer_name(found.issuer).public_key(found.public_key())
    builder = builder.serial_number(found.serial_number)
    builder = builder.not_valid_before(found.not_valid_before_utc - shift).not_valid_after(found.not_valid_after_utc - shift)
    for extension in found.extensions:
        builder = builder.add_extension(extension.value, extension.critical)
    return authority._replace(certificate=builder.sign(authority.key, hashes.SHA256()))


def everybody(zk: Group, condition: Callable[[Machine], bool], what: str) -> None:
    """Wait until the condition is true of each member. They ask AWS now, and not within an hour."""

    def true() -> bool:
        missing = [machine for machine in zk.living if not condition(machine)]
        for machine in missing:
            force_full_check(machine)
            machine.zkboot("recover")
        return not missing

    zk.wait_until(true, what, LONG_TIMEOUT_SECONDS)


def trusts(machine: Machine) -> int:
    """Return how many authorities the server trusts for members."""
    return len(x509.load_pem_x509_certificates((machine.root / "etc/zookeeper/tls/members.pem").read_bytes()))


def gets_in(zk: Group, shows: str, trusts: str) -> bool:
    """Return whether a new client with these two files can read."""
    try:
        with ensemble.client(zk.leader().address, use_ssl=True, ca=trusts, certfile=shows, keyfile=shows) as client:
            return bool(client.get("/zookeeper/config"))
    except (KazooException, KazooTimeoutError):
        return False
