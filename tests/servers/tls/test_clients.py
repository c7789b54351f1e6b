"""An operator gives applications their own certificates, on real servers."""

import time
from collections.abc import Iterator
from pathlib import Path

import pytest
from kazoo.exceptions import NoAuthError
from kazoo.security import make_acl

from tests.lab import ensemble
from tests.lab.laptop import CLUSTER, SsmAgents, StackRegion, open_stack_region, run_zkboot_cli
from tests.lab.region import BUCKET
from tests.lab.scenario_helpers import LONG_TIMEOUT_SECONDS
from tests.lab.schema import STRICT_SCHEMA, parse_and_validate
from tests.lab.settings import LONG_TIMEOUTS, deep_merge
from tests.lab.tls import CONFIRM, run_zkboot_ok
from tests.servers.tls.clients import can_connect, fetch_client_options, read_secret, run_java_client, run_manual_block
from zkboot.tls import ca_parameters


@pytest.fixture
def region() -> Iterator[StackRegion]:
    with open_stack_region() as found:
        yield found


@pytest.mark.slow
def test_a_revoked_certificate_is_refused_and_the_others_are_untouched(
    region: StackRegion, monkeypatch: pytest.MonkeyPatch
) -> None:
    agents, zk = (
        SsmAgents(region, monkeypatch),
        region.cluster(1, settings=deep_merge(LONG_TIMEOUTS, {"zookeeper": {"tls": "required"}})),
    )
    zk.wait_until(lambda: zk.in_service(1), "it serves", LONG_TIMEOUT_SECONDS)
    server, shared = zk.living[0].server_pid, fetch_client_options(zk, "client")
    for wrong in (("issue", "member"), ("issue", "a,O=b"), ("issue",), ("revoke", "nobody", *CONFIRM), ("revoke", "shared")):
        assert run_zkboot_cli("client", *wrong).code == 2
    agents.running = False
    assert "within an hour" in run_zkboot_ok("client", "issue", "kafka")
    agents.running = True
    assert "x509:CN=solr,O=orders" in run_zkboot_ok("client", "issue", "solr")
    kafka, solr = fetch_client_options(zk, "clients/kafka"), fetch_client_options(zk, "clients/solr")
    zk.wait_until(lambda: all(can_connect(zk, one) for one in (kafka, solr, shared)), "all get in", LONG_TIMEOUT_SECONDS)
    with ensemble.client(zk.living[0].address, 30, **solr) as staying:
        staying.create("/solr", acl=[make_acl("x509", "CN=solr,O=orders", all=True)])
        with ensemble.client(zk.living[0].address, 30, **kafka) as other, pytest.raises(NoAuthError):
            other.get("/solr")
        for name in ("kafka", "shared"):
            run_zkboot_ok("client", "revoke", name, *CONFIRM)
        for name in ("solr", "kafka"):
            run_zkboot_ok("client", "issue", name)
        zk.wait_until(
            lambda: can_connect(zk, fetch_client_options(zk, "clients/kafka")) and can_connect(zk, solr),
            "the new one gets in",
            LONG_TIMEOUT_SECONDS,
        )
        assert not can_connect(zk, kafka) and not can_connect(zk, shared)
        assert staying.get("/solr") and fetch_client_options(zk, "clients/solr") == solr and zk.living[0].server_pid == server
    region.client("s3").delete_object(Bucket=BUCKET, Key=f"control/{CLUSTER}/clients.json")
    run_zkboot_ok("reload")
    zk.wait_until(lambda: zk.living[0].said("clients.json was missing"), "the member writes the list again", LONG_TIMEOUT_SECONDS)
    assert zk.living[0].said("client certificates revoked: .*shared") and zk.living[0].said("certificates accepted: .*solr")
    assert can_connect(zk, solr) and not can_connect(zk, kafka) and not can_connect(zk, shared)
    assert [line.split()[0] for line in run_zkboot_ok("client", "list").splitlines()] == ["name", "kafka", "solr"]
    assert len(parse_and_validate(run_zkboot_ok("client", "list", "--json"), "clients", STRICT_SCHEMA)[0]["clients"]) == 2


@pytest.mark.long
def test_the_java_client_has_its_own_identity_until_it_is_revoked(region: StackRegion, monkeypatch: pytest.MonkeyPatch) -> None:
    SsmAgents(region, monkeypatch)
    zk = region.cluster(1, settings=deep_merge(LONG_TIMEOUTS, {"zookeeper": {"tls": "required"}}))
    zk.wait_until(lambda: zk.in_service(1), "it serves", LONG_TIMEOUT_SECONDS)
    for name in ("kafka", "solr"):
        run_zkboot_ok("client", "issue", name)
    kafka, solr, shared = (fetch_client_options(zk, name) for name in ("clients/kafka", "clients/solr", "client"))
    zk.wait_until(lambda: can_connect(zk, solr), "the server knows both", LONG_TIMEOUT_SECONDS)
    said = run_java_client(zk, kafka, "create /open for-all", "create /kafka its-own auth::cdrwa", "getAcl /kafka")
    with ensemble.client(zk.living[0].address, 30, **kafka) as same:
        assert same.get_acls("/kafka")[0] == [make_acl("x509", "CN=kafka,O=orders", all=True)], said
    for name, revoked, other in (("kafka", kafka, shared), ("shared", shared, solr)):
        run_zkboot_ok("client", "revoke", name, *CONFIRM)
        zk.wait_until(lambda revoked=revoked: not can_connect(zk, revoked), "the server knows it", LONG_TIMEOUT_SECONDS)
        said = run_java_client(zk, revoked, "get /open")
        assert "for-all" not in said and "KeeperErrorCode" in said
        said = run_java_client(zk, other, "get /open", "get /kafka")
        assert "for-all" in said and "Insufficient permission : /kafka" in said


@pytest.mark.long
def test_the_manuals_stores_for_java_work_during_a_rotation(region: StackRegion, tmp_path: Path) -> None:
    zk = region.cluster(1, settings=deep_merge(LONG_TIMEOUTS, {"zookeeper": {"tls": "required"}}))
    zk.wait_until(lambda: zk.in_service(1), "it serves", LONG_TIMEOUT_SECONDS)
    old = ca_parameters.parse_cas(read_secret(zk, "ca"), CLUSTER, "ca")
    new = ca_parameters.create_cluster_cas(CLUSTER, time.time())
    for known in (old.cas + new.cas, new.cas + old.cas):  # the server's CA is the first of two, then the second
        both = ca_parameters.ClusterCas(known)
        (tmp_path / "client.pem").write_text(
            ca_parameters.issue_client_bundle(both, time.time(), old.filter_by_purpose(ca_parameters.CLIENT_CA_PURPOSE)[0])
        )
        run_manual_block("client-certificates.md", "keytool", tmp_path)
        stores: dict[str, object] = {"keyStore": tmp_path / "keystore.p12", "trustStore": tmp_path / "truststore.p12"}
        assert "[zkboot, zookeeper]" in run_java_client(zk, stores, "ls /")
