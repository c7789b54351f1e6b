"""An operator gives applications their own certificates, on real servers."""

import time
from collections.abc import Iterator
from pathlib import Path

import pytest
from kazoo.exceptions import NoAuthError
from kazoo.security import make_acl

from tests.lab import ensemble
from tests.lab.laptop import CLUSTER, Account, Agents, account, zkboot
from tests.lab.region import BUCKET
from tests.lab.schema import CLOSED, checked
from tests.lab.settings import PATIENT, merged
from tests.lab.story import LONG
from tests.lab.tls import CONFIRM, done
from tests.servers.tls.clients import as_in_the_manual, fetched, gets_in, in_java, secret
from zkboot.tls import ca_parameters


@pytest.fixture
def region() -> Iterator[Account]:
    with account() as found:
        yield found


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


@pytest.mark.long
def test_the_manuals_stores_for_java_work_during_a_rotation(region: Account, tmp_path: Path) -> None:
    zk = region.cluster(1, settings=merged(PATIENT, {"zookeeper": {"tls": "required"}}))
    zk.wait_until(lambda: zk.in_service(1), "it serves", LONG)
    old = ca_parameters.parse_cas(secret(zk, "ca"), CLUSTER, "ca")
    new = ca_parameters.create_cluster_cas(CLUSTER, time.time())
    for known in (old.cas + new.cas, new.cas + old.cas):  # the server's CA is the first of two, then the second
        both = ca_parameters.ClusterCas(known)
        (tmp_path / "client.pem").write_text(
            ca_parameters.issue_client_bundle(both, time.time(), old.filter_by_purpose(ca_parameters.CLIENT_CA_PURPOSE)[0])
        )
        as_in_the_manual("client-certificates.md", "keytool", tmp_path)
        stores: dict[str, object] = {"keyStore": tmp_path / "keystore.p12", "trustStore": tmp_path / "truststore.p12"}
        assert "[zkboot, zookeeper]" in in_java(zk, stores, "ls /")
