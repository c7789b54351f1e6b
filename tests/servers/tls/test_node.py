"""A node's certificate. It is made from the CAs in SSM, renewed in time, and kept while SSM is away."""

import json
import ssl
from collections.abc import Iterator
from pathlib import Path

import pytest
from cryptography import x509

from tests.servers.tls.node import DAY_SECONDS, NOW, FakeSsm, TlsNode
from zkboot.errors import UnknownFact
from zkboot.loop.unknown_facts import read_or_unknown
from zkboot.model import Configuration, Server, TlsStage
from zkboot.tls import authority, ca_parameters
from zkboot.zookeeper.config import dynamic_config, tls_files


@pytest.fixture
def ssm() -> FakeSsm:
    return FakeSsm()


@pytest.fixture
def node(tmp_path: Path, ssm: FakeSsm) -> Iterator[TlsNode]:
    made = TlsNode(tmp_path, ssm, "10.0.0.1", tls_names=("zk.example.com",))
    made.tls.prepare_for_stage(TlsStage.TLS_ONLY)
    yield made


def test_it_names_the_node_and_is_the_servers_alone_to_read(node: TlsNode) -> None:
    names = node.certificate.extensions.get_extension_for_class(x509.SubjectAlternativeName).value
    assert [str(name.value) for name in names] == [
        "10.0.0.1",
        "127.0.0.1",
        "localhost",
        "*.elb.eu-west-1.amazonaws.com",
        "zk.example.com",
    ]
    assert node.days == 30 and node.certificate.not_valid_before_utc.timestamp() == NOW - 3600, "another's clock may be behind"
    assert {path.stat().st_mode & 0o777 for path in (node.conf / "tls").iterdir()} == {0o600}


def test_the_authorities_keys_are_in_the_parameter_alone(node: TlsNode, ssm: FakeSsm, tmp_path: Path) -> None:
    keys = [
        block for block in ca_parameters.PEM_BLOCK_PATTERN.finditer(ssm.held["/zkboot/orders/ca"]) if block[1] == "PRIVATE KEY"
    ]
    written = "".join(path.read_text() for path in tmp_path.rglob("*") if path.is_file())
    assert len(keys) == 2 and not any(key.group().strip() in written for key in keys)
    assert len(ssm.held["/zkboot/orders/ca"]) * 2 < 4096, "with a successor it still fits into a parameter"


def test_another_node_is_of_the_same_authority(node: TlsNode, ssm: FakeSsm, tmp_path: Path) -> None:
    other = TlsNode(tmp_path, ssm, "10.0.0.2")
    other.tls.prepare_for_stage(TlsStage.TLS_ONLY)
    assert other.file("members.pem") == node.file("members.pem") and other.certificate != node.certificate


def test_a_client_reads_one_file(node: TlsNode, ssm: FakeSsm, tmp_path: Path) -> None:
    path = tmp_path / "client.pem"
    path.write_text(ssm.held["/zkboot/orders/client"])
    context = ssl.create_default_context(cafile=path)
    context.load_cert_chain(path)
    client = x509.load_pem_x509_certificate(path.read_bytes())
    assert client.subject.rfc4514_string() == "CN=client,O=orders"
    assert client.issuer.rfc4514_string() == "CN=clients,O=orders", "and no member is"


def test_it_is_renewed_at_half_its_life(node: TlsNode) -> None:
    first = node.certificate
    node.time += 14 * DAY_SECONDS
    assert node.tls.prepare_for_stage(None) == "" and node.certificate == first
    node.time += 2 * DAY_SECONDS
    assert node.tls.prepare_for_stage(None) == "" and node.days == 30


def test_half_its_life_is_left_without_ssm(node: TlsNode, ssm: FakeSsm) -> None:
    ssm.away = True
    node.time += 29 * DAY_SECONDS
    assert "the present certificate stays in use, because of this error: ssm:GetParameter" in node.tls.prepare_for_stage(None)
    assert "stays in use" in node.tls.prepare_for_stage(TlsStage.TLS_ONLY), "a reboot starts"
    node.time += 2 * DAY_SECONDS
    with pytest.raises(UnknownFact, match="has expired, and there is no new one: ssm:GetParameter"):
        node.tls.prepare_for_stage(None)
    ssm.away = False
    assert node.tls.prepare_for_stage(None) == "" and node.days == 30


def test_without_ssm_a_first_start_waits(ssm: FakeSsm, tmp_path: Path) -> None:
    ssm.away = True
    with pytest.raises(UnknownFact, match="no answer"):
        TlsNode(tmp_path, ssm, "10.0.0.1").tls.prepare_for_stage(TlsStage.TLS_ONLY)


def test_a_new_node_that_stopped_before_its_first_start_connects_with_the_members_level(ssm: FakeSsm, tmp_path: Path) -> None:
    """Its disk is built, so zoo.cfg names the configuration already. With `required`, no member answers in plain text."""
    TlsNode(tmp_path, ssm, "10.0.0.1").tls.prepare_for_stage(TlsStage.TLS_ONLY)
    node = TlsNode(tmp_path, ssm, "10.0.0.2")
    node.tls._choose_stage_for_joining = lambda: TlsStage.TLS_ONLY  # type: ignore[method-assign]
    node.conf.mkdir()
    dynamic_config.write_committed(str(node.conf), Configuration(1, (Server(1, "10.0.0.1"),)))
    assert node.tls.client_options()["use_ssl"]
    (node.conf / "zoo.cfg").write_text("dataDir=/var/lib/zookeeper/data\n")
    assert node.tls.client_options() == {}, "this server was started, and never with TLS"


def test_a_new_node_makes_no_authorities_beside_members_that_use_the_lost_ones(
    node: TlsNode, ssm: FakeSsm, tmp_path: Path
) -> None:
    """The members would follow the new CAs, and no client would trust them."""
    ssm.held.clear()
    new = TlsNode(tmp_path, ssm, "10.0.0.2")
    new.tls._choose_stage_for_joining = lambda: TlsStage.TLS_ONLY  # type: ignore[method-assign]
    with pytest.raises(UnknownFact, match=r"/zkboot/orders/ca is missing.*put its value back"):
        new.tls.client_options()
    assert not ssm.held


def test_a_level_outlives_a_start_that_knows_no_record(node: TlsNode) -> None:
    node.tls.prepare_for_stage(None)
    assert json.loads(node.file("held.json"))["level"] == TlsStage.TLS_ONLY
    node.tls.prepare_for_stage(TlsStage.PLAIN)
    held = tls_files.read_state(str(node.conf))
    assert held is not None and held.level is TlsStage.PLAIN and node.tls.client_options() == {}


@pytest.mark.parametrize(
    ("value", "says"),
    [
        ("a password", "does not hold zkboot's CAs: it has 0 PEM blocks"),
        ("other", "holds the CAs of cluster other, not of orders"),
        ("half", "holds no CA for clients"),
        ("swapped", "does not belong to the key before it"),
        (None, "the parameter /zkboot/orders/ca is missing, which has the CAs"),
    ],
)
def test_a_parameter_that_is_wrong_is_told_and_nothing_changes(node: TlsNode, ssm: FakeSsm, value: str | None, says: str) -> None:
    before, name = node.file("node.pem"), "/zkboot/orders/ca"
    blocks = [block.group() for block in ca_parameters.PEM_BLOCK_PATTERN.finditer(ssm.held[name])]
    wrong = {
        "other": ca_parameters.serialize_cas(ca_parameters.create_cluster_cas("other", NOW)),
        "half": "".join(blocks[:2]),
        "swapped": "".join((blocks[0], blocks[3], blocks[2], blocks[1])),
    }
    if value is None:
        del ssm.held[name]
    else:
        ssm.held[name] = wrong.get(value, value)
    assert says in node.tls.prepare_for_stage(None) and node.file("node.pem") == before


def test_an_operator_is_told_in_time_that_the_authorities_end(node: TlsNode, ssm: FakeSsm) -> None:
    """The renewal of the CAs takes 60 days. Then the figure and its alarm tell it, too."""
    seen = {}
    for left in (100, 70, 0):
        node.time = NOW + (authority.CA_VALIDITY_DAYS - left) * DAY_SECONDS
        seen[left] = (
            str(read_or_unknown(lambda: node.tls.prepare_for_stage(None))),
            tls_files.days_until_expiry(str(node.conf), node.time),
        )
    assert seen[100] == ("", 30.0)
    assert seen[70] == ("; WARNING: the CAs expire on 2037-01-12: run `zkboot authority renew`", 10.0)
    assert "if this node's clock is right (chronyc tracking), run `zkboot authority renew`" in seen[0][0]


def test_a_new_authority_is_trusted_first_then_used_then_the_old_one_forgotten(node: TlsNode, ssm: FakeSsm) -> None:
    old, new = (ca_parameters.create_cluster_cas("orders", at) for at in (NOW, NOW + DAY_SECONDS))
    ssm.held["/zkboot/orders/ca"] = ca_parameters.serialize_cas(ca_parameters.ClusterCas(old.cas + new.cas))
    node.time = NOW + DAY_SECONDS
    seen = []
    for _ in range(66):
        node.tls.prepare_for_stage(None)
        trusts = [authority.certificate_pem in node.file("members.pem") for authority in (old.cas[0], new.cas[0])]
        shows = next(i for i, a in enumerate((old, new)) if a.cas[0].certificate_pem in node.file("node.pem"))
        if seen[-1:] != [(trusts, shows)]:
            seen.append((trusts, shows))
        node.time += DAY_SECONDS
    assert seen == [([True, True], 0), ([True, True], 1), ([False, True], 1)]


def test_zkboot_trusts_no_server_that_a_clients_ca_has_signed(node: TlsNode, ssm: FakeSsm) -> None:
    """zkboot sends the super password over this connection."""
    options = node.tls.client_options()
    cas = ca_parameters.parse_cas(ssm.held["/zkboot/orders/ca"], "orders", "")
    (members,) = cas.filter_by_purpose(ca_parameters.MEMBER_CA_PURPOSE)
    assert x509.load_pem_x509_certificates(Path(options["ca"]).read_bytes()) == [members.certificate]
    assert options["check_hostname"]


def test_no_new_authorities_are_made_while_clients_have_a_file_of_the_lost_ones(
    node: TlsNode, ssm: FakeSsm, tmp_path: Path
) -> None:
    del ssm.held["/zkboot/orders/ca"]
    with pytest.raises(UnknownFact, match="is missing"):
        TlsNode(tmp_path, ssm, "10.0.0.2").tls.prepare_for_stage(TlsStage.TLS_ONLY)
    assert "/zkboot/orders/ca" not in ssm.held
