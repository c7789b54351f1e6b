"""An operator gives applications their own certificates, on real servers."""

import os
import re
import subprocess
import time
from collections.abc import Iterator
from pathlib import Path

import pytest
from kazoo.exceptions import KazooException, NoAuthError
from kazoo.handlers.threading import KazooTimeoutError
from kazoo.security import make_acl

from tests.cli.schema import checked
from tests.cli.test_json import CLOSED
from tests.lab import ensemble
from tests.lab.group import Group
from tests.lab.region import BUCKET
from tests.lab.settings import PATIENT, merged, zookeeper_home
from tests.remote.laptop import CLUSTER, Account, Agents, account, zkboot
from tests.scenarios.story import LONG
from zkboot.tls import parameters

PASSWORD = "of-the-stores"
CONFIRM = ("--confirm", CLUSTER)


@pytest.fixture
def region() -> Iterator[Account]:
    with account() as found:
        yield found


def done(*argv: str) -> str:
    typed = zkboot(*argv)
    print(f"$ zkboot {' '.join(argv)}\n{typed.out}{typed.err}")
    assert typed.code == 0, typed
    return typed.out


def secret(zk: Group, name: str) -> str:
    return zk.region.client("ssm").get_parameter(Name=f"/zkboot/{CLUSTER}/{name}", WithDecryption=True)["Parameter"]["Value"]


def fetched(zk: Group, name: str) -> dict[str, object]:
    """The options of a client with the file that is in this parameter now."""
    text = secret(zk, name)
    (file := zk.region.path / f"{hash(text)}.pem").write_text(text)
    return {"use_ssl": True, "ca": str(file), "certfile": str(file), "keyfile": str(file)}


def gets_in(zk: Group, options: dict[str, object]) -> bool:
    try:
        with ensemble.client(zk.living[0].address, 3, **options) as client:
            return bool(client.exists("/"))
    except (KazooException, KazooTimeoutError):
        return False


@pytest.mark.slow
def test_a_revoked_certificate_is_refused_and_the_others_are_untouched(region: Account, monkeypatch: pytest.MonkeyPatch) -> None:
    agents, zk = Agents(region, monkeypatch), region.cluster(1, settings=merged(PATIENT, {"zookeeper": {"tls": "required"}}))
    zk.wait_until(lambda: zk.in_service(1), "it serves", LONG)
    server, shared = zk.living[0].server_pid, fetched(zk, "client")
    for wrong in (("issue", "member"), ("issue", "a,O=b"), ("issue",), ("revoke", "nobody", *CONFIRM), ("revoke", "shared")):
        assert zkboot("client", *wrong).code == 2
    agents.running = False
    assert "within an hour" in done("client", "issue", "kafka")
    agents.running = True
    assert "x509:CN=solr,O=orders" in done("client", "issue", "solr")
    kafka, solr = fetched(zk, "clients/kafka"), fetched(zk, "clients/solr")
    zk.wait_until(lambda: all(gets_in(zk, one) for one in (kafka, solr, shared)), "all get in", LONG)
    with ensemble.client(zk.living[0].address, 30, **solr) as staying:
        staying.create("/solr", acl=[make_acl("x509", "CN=solr,O=orders", all=True)])
        with ensemble.client(zk.living[0].address, 30, **kafka) as other, pytest.raises(NoAuthError):
            other.get("/solr")
        for name in ("kafka", "shared"):
            done("client", "revoke", name, *CONFIRM)
        for name in ("solr", "kafka"):
            done("client", "issue", name)
        zk.wait_until(lambda: gets_in(zk, fetched(zk, "clients/kafka")) and gets_in(zk, solr), "the new one gets in", LONG)
        assert not gets_in(zk, kafka) and not gets_in(zk, shared)
        assert staying.get("/solr") and fetched(zk, "clients/solr") == solr and zk.living[0].server_pid == server
    region.client("s3").delete_object(Bucket=BUCKET, Key=f"control/{CLUSTER}/clients.json")
    done("reload")
    zk.wait_until(lambda: zk.living[0].said("clients.json was missing"), "the member writes the list again", LONG)
    assert zk.living[0].said("client certificates revoked: .*shared") and zk.living[0].said("certificates accepted: .*solr")
    assert gets_in(zk, solr) and not gets_in(zk, kafka) and not gets_in(zk, shared)
    assert [line.split()[0] for line in done("client", "list").splitlines()] == ["name", "kafka", "solr"]
    assert len(checked(done("client", "list", "--json"), "clients", CLOSED)[0]["clients"]) == 2


def in_java(zk: Group, options: dict[str, object], *lines: str) -> str:
    """The output of ZooKeeper's own client, with the flags that docs/clients.md names."""
    flags = ["client.secure=true", "clientCnxnSocket=org.apache.zookeeper.ClientCnxnSocketNetty"]
    for store in ("keyStore", "trustStore"):
        flags += [f"ssl.{store}.location={options.get(store) or options['certfile']}"]
        flags += [f"ssl.{store}.password={PASSWORD}"] * (store in options)
    java = ["java", "-XX:TieredStopAtLevel=1", "-cp", f"{zookeeper_home()}/lib/*", *(f"-Dzookeeper.{flag}" for flag in flags)]
    asked, typed = [*java, "org.apache.zookeeper.ZooKeeperMain", "-server", zk.living[0].address], "\n".join([*lines, "quit\n"])
    ended = subprocess.run(asked, input=typed, capture_output=True, text=True, timeout=LONG, check=False)
    return ended.stdout + ended.stderr


@pytest.mark.long
def test_the_java_client_has_its_own_identity_until_it_is_revoked(region: Account, monkeypatch: pytest.MonkeyPatch) -> None:
    Agents(region, monkeypatch)
    zk = region.cluster(1, settings=merged(PATIENT, {"zookeeper": {"tls": "required"}}))
    zk.wait_until(lambda: zk.in_service(1), "it serves", LONG)
    for name in ("kafka", "solr"):
        done("client", "issue", name)
    kafka, solr, shared = (fetched(zk, name) for name in ("clients/kafka", "clients/solr", "client"))
    zk.wait_until(lambda: gets_in(zk, solr), "the server knows both", LONG)
    said = in_java(zk, kafka, "create /open for-all", "create /kafka its-own auth::cdrwa", "getAcl /kafka")
    with ensemble.client(zk.living[0].address, 30, **kafka) as same:
        assert same.get_acls("/kafka")[0] == [make_acl("x509", "CN=kafka,O=orders", all=True)], said
    for name, revoked, other in (("kafka", kafka, shared), ("shared", shared, solr)):
        done("client", "revoke", name, *CONFIRM)
        zk.wait_until(lambda revoked=revoked: not gets_in(zk, revoked), "the server knows it", LONG)
        said = in_java(zk, revoked, "get /open")
        assert "for-all" not in said and "KeeperErrorCode" in said
        said = in_java(zk, other, "get /open", "get /kafka")
        assert "for-all" in said and "Insufficient permission : /kafka" in said


def as_in_the_manual(page: str, holding: str, folder: Path) -> None:
    """Run the block of commands that has this text."""
    blocks = re.findall(r"(?:^    .*\n)+", (Path(__file__).parents[2] / "docs" / page).read_text(), re.MULTILINE)
    (block,) = (block for block in blocks if holding in block)
    subprocess.run(["sh", "-ec", block], cwd=folder, env=os.environ | {"STORE_PASSWORD": PASSWORD}, check=True, timeout=LONG)


@pytest.mark.long
def test_the_manuals_stores_for_java_work_during_a_rotation(region: Account, tmp_path: Path) -> None:
    zk = region.cluster(1, settings=merged(PATIENT, {"zookeeper": {"tls": "required"}}))
    zk.wait_until(lambda: zk.in_service(1), "it serves", LONG)
    old = parameters.of_text(secret(zk, "ca"), CLUSTER, "ca")
    new = parameters.new(CLUSTER, time.time())
    for known in (old.known + new.known, new.known + old.known):  # the server's CA is the first of two, then the second
        both = parameters.Authorities(known)
        (tmp_path / "client.pem").write_text(parameters.client_file(both, time.time(), old.of(parameters.CLIENTS)[0]))
        as_in_the_manual("clients.md", "keytool", tmp_path)
        stores: dict[str, object] = {"keyStore": tmp_path / "keystore.p12", "trustStore": tmp_path / "truststore.p12"}
        assert "[zkboot, zookeeper]" in in_java(zk, stores, "ls /")
