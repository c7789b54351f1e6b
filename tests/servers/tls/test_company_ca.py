"""Clients use certificates of their company's CA, which openssl has made. None passes for one of zkboot's."""

import shutil
import subprocess
import time
from pathlib import Path

import pytest
from cryptography import x509
from cryptography.hazmat.primitives import hashes, serialization
from cryptography.x509.name import _ASN1Type
from cryptography.x509.oid import NameOID
from kazoo.exceptions import NoAuthError
from kazoo.security import make_acl

from tests.lab import ensemble
from tests.lab.group import Group
from tests.lab.laptop import CLUSTER, SsmAgents, open_stack_region, run_zkboot_cli
from tests.lab.region import BUCKET
from tests.lab.scenario_helpers import LONG_TIMEOUT_SECONDS
from tests.lab.settings import LONG_TIMEOUTS, deep_merge
from tests.lab.tls import CONFIRM, run_zkboot_ok
from tests.servers.tls.clients import (
    can_connect,
    fetch_client_options,
    find_manual_block,
    read_secret,
    run_java_client,
    run_manual_block,
    run_shell_commands,
)
from zkboot.errors import UsageError
from zkboot.tls import authority, external_ca


def curve(name: str) -> tuple[str, ...]:
    return "ec", "-pkeyopt", f"ec_paramgen_curve:{name}"


EC = curve("P-256")
CA, CLIENT = ("basicConstraints=critical,CA:TRUE", "keyUsage=keyCertSign"), ("basicConstraints=CA:FALSE",)


def made(
    folder: Path,
    name: str,
    subject: str,
    extensions: tuple[str, ...],
    by: str = "",
    key: tuple[str, ...] = EC,
    more: tuple[str, ...] = (),
) -> Path:
    command = ["openssl", "req", "-x509", "-noenc", "-newkey", *key, "-subj", subject, "-days", "90", "-utf8", *more]
    command += ["-keyout", f"{name}.key", "-out", f"{name}.crt", *(f"-addext={one}" for one in extensions)]
    subprocess.run(command + ["-CA", f"{by}.crt", "-CAkey", f"{by}.key"] * bool(by), cwd=folder, check=True, capture_output=True)
    return folder / f"{name}.crt"


def respelled(folder: Path, name: str, by: str, kind: _ASN1Type, organization: str) -> None:
    """Sign the certificate again as a member's, with its O in this type of string."""
    key = serialization.load_pem_private_key((folder / f"{by}.key").read_bytes(), None)
    old = x509.load_pem_x509_certificate((folder / f"{name}.crt").read_bytes())
    parts = x509.NameAttribute(NameOID.ORGANIZATION_NAME, organization, kind), x509.NameAttribute(NameOID.COMMON_NAME, "member")
    builder = x509.CertificateBuilder(
        old.issuer, x509.Name(parts), old.public_key(), 5, old.not_valid_before_utc, old.not_valid_after_utc, [*old.extensions]
    )
    (folder / f"{name}.crt").write_text(authority.certificate_to_pem(builder.sign(key, hashes.SHA256())))  # type: ignore[arg-type]


def test_a_ca_by_which_no_client_gets_in_is_refused(tmp_path: Path) -> None:
    ca, now = made(tmp_path, "ca", "/O=Acme/CN=Root", CA), time.time()
    (tmp_path / "empty").touch()
    (tmp_path / "cut").write_text(ca.read_text()[:300])
    (tmp_path / "long").write_text("#\n" * (1 << 19) + ca.read_text())
    for path, at, says in (
        (tmp_path / "long", now, "the first MiB of .* holds no certificate"),
        (tmp_path / "none", now, "cannot be read: No such file"),
        (tmp_path / "empty", now, "holds no certificate"),
        (tmp_path / "cut", now, "or a damaged one"),
        (tmp_path / "ca.key", now, "holds no certificate, but a private key"),
        (made(tmp_path, "app", "/CN=app", CLIENT, "ca"), now, "is not that of a CA"),
        (made(tmp_path, "alike", "/O=orders/CN=member", CA), now, "begins with O=orders"),
        (made(tmp_path, "curve", "/CN=CA", CA, key=curve("brainpoolP384r1")), now, "on the curve brainpoolP384r1"),
        (made(tmp_path, "short", "/CN=CA", CA, key=("rsa:768",)), now, "768 bits"),
        (made(tmp_path, "web", "/CN=CA", (*CA, "extendedKeyUsage=serverAuth")), now, "lacks clientAuth"),
        (ca, now + 91 * 86_400, "expired on"),
    ):
        with pytest.raises(UsageError, match=says):
            external_ca.read_ca_certificate(str(path), "orders", at)
    found = external_ca.read_ca_certificate(str(ca), "orders", now)
    assert external_ca.has_cross_certificate_for(external_ca.create_cross_certificate(found, "acme", "orders", now), found)


PKCS_7, KEPT = "openssl crl2pkcs7 -nocrl -certfile ca.crt", "-passout env:STORE_PASSWORD"
KEYTOOL = "keytool -importcert -noprompt -file ca.crt -keystore given -storepass:env STORE_PASSWORD -storetype"


@pytest.mark.filterwarnings("error::UserWarning:zkboot")  # not what the garbage of earlier tests causes
@pytest.mark.parametrize(
    ("making", "form"),
    [
        ("openssl x509 -in ca.crt -outform DER > given", ""),
        ("openssl x509 -in ca.crt -text | cat ca.key - ca.crt > given", ""),
        ("grep -v CERTIFICATE ca.crt > given", ""),
        (r"sed 's/$/\\n/' ca.crt | tr -d '\n' > given", ""),
        ("sed 's/$/\\r/' ca.crt | iconv -t UTF-16 > given", ""),
        (f"{PKCS_7} -outform DER > given", ""),
        (f"{PKCS_7} | sed s/PKCS7/CERTIFICATE/ > given", ""),
        ("openssl x509 -in ca.crt -addtrust clientAuth > given", "TRUSTED CERTIFICATE"),
        (f"openssl pkcs12 -export -legacy -in ca.crt -inkey ca.key {KEPT} > given", "PKCS 12"),
        pytest.param(f"{KEYTOOL} PKCS12", "PKCS 12", marks=pytest.mark.long),
        pytest.param(f"{KEYTOOL} JKS", "JKS", marks=pytest.mark.long),
    ],
)
def test_each_form_is_read_or_its_refusal_converts_it(tmp_path: Path, making: str, form: str) -> None:
    ca, path = made(tmp_path, "ca", "/O=Acme/CN=Root", CA, more=("-set_serial", "0")), tmp_path / "given"
    run_shell_commands(making, tmp_path)
    if form:
        with pytest.raises(UsageError, match=form) as refused:
            external_ca.read_ca_certificate(str(path), "orders", time.time())
        run_shell_commands(refused.value.next_step.removeprefix("convert it: "), tmp_path)
        path = tmp_path / "ca.pem"
    assert authority.certificate_to_pem(external_ca.read_ca_certificate(str(path), "orders", time.time())) == ca.read_text()


def test_the_operator_chooses_from_a_bundle(tmp_path: Path) -> None:
    root, below = made(tmp_path, "root", "/CN=Root", CA), made(tmp_path, "below", "/CN=Services", CA, "root")
    (both := tmp_path / "both").write_text(root.read_text().rstrip() + below.read_text())
    for named in (str(both), f"{both}:0", f"{both}:3"):
        with pytest.raises(UsageError, match=r"both:1  root CA, CN=Root\n.*both:2  intermediate CA, CN=Services"):
            external_ca.read_ca_certificate(named, "orders", time.time())
    assert authority.certificate_to_pem(external_ca.read_ca_certificate(f"{both}:2", "orders", time.time())) == below.read_text()


def joined(zk: Group, folder: Path, name: str = "acme") -> dict[str, object]:
    """The options of a client whose app.key and app.crt are joined as the manual says."""
    (folder / "acme.pem").write_text(read_secret(zk, f"clients/{name}"))
    run_manual_block("company-ca.md", "storeutl", folder)
    file = str(shutil.copy(folder / "client.pem", folder / f"{time.time_ns()}.pem"))
    return {"use_ssl": True, "ca": file, "certfile": file, "keyfile": file}


@pytest.mark.long
def test_kazoo_and_java_get_in_with_what_companies_hand_out(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    rsa, pss = ("rsa:2048",), ("rsa-pss", "-pkeyopt", "rsa_keygen_bits:2048")
    cas = {"root": rsa, "p384": curve("P-384"), "p521": curve("P-521"), "pss": pss, "edwards": ("ed25519",)}
    for name, key in cas.items():
        made(tmp_path, name, f"/O=Äcme/CN={name}", CA, key=key)
    for name in ("below", "only"):
        made(tmp_path, name, f"/O=Acme/CN={name}", CA, "root")
    convert = find_manual_block("company-ca.md", "app.p7b").splitlines()
    store = f"openssl pkcs12 -export -in own.crt -inkey own.key -certfile below.crt {KEPT}"
    jks = "keytool -importkeystore -srckeystore own.p12 -destkeystore app.jks -deststoretype JKS"
    cases = [  # the CA of --ca, the one that signs, the client's key, and how app.key and app.crt come about
        *(
            (name, name, key if "ec" in key else EC, "openssl x509 -in own.crt -outform DER > app.crt")
            for name, key in cas.items()
        ),
        ("root", "below", rsa, "cat root.crt below.crt own.crt > app.crt; openssl rsa -traditional -in own.key > app.key"),
        ("only", "only", EC, 'printf %s "$(cat own.crt only.crt root.crt)" | sed "s/$/\\r/" > app.crt'),
        ("only", "only", EC, "cp own.crt app.crt; openssl ec -in own.key -outform DER > app.der", convert[1]),
        ("root", "below", EC, f"openssl crl2pkcs7 -nocrl -certfile below.crt -certfile own.crt > app.p7b; {convert[0]}"),
        ("root", "below", rsa, f"{store} -legacy > app.p12; {convert[3]}"),
        ("root", "below", rsa, f"{store} > own.p12; {jks}", "rm app.p12", *convert[2:]),
    ]
    with open_stack_region() as region:
        SsmAgents(region, monkeypatch)
        zk = region.cluster(1, settings=deep_merge(LONG_TIMEOUTS, {"zookeeper": {"tls": "required"}}))
        zk.wait_until(lambda: zk.in_service(1), "it serves", LONG_TIMEOUT_SECONDS)
        locked_out = []
        for name, by, key, *commands in cases:
            run_zkboot_ok("client", "issue", name, "--ca", str(tmp_path / f"{name}.crt"))
            made(tmp_path, "own", "/O=Acme/CN=billing", (*CLIENT, "authorityKeyIdentifier=keyid,issuer:always"), by, key)
            for command in ("cp own.key app.key", *commands):
                run_shell_commands(command, tmp_path)
            app = joined(zk, tmp_path, name)
            zk.wait_until(lambda app=app: can_connect(zk, app), f"kazoo gets in after {commands}", 40)
            run_manual_block("client-certificates.md", "keystore.p12", tmp_path)
            stores = {"keyStore": tmp_path / "keystore.p12", "trustStore": tmp_path / "truststore.p12"}
            locked_out += [
                (name, commands, *files) for files in (app, stores) if "zookeeper]" not in run_java_client(zk, files, "ls /")
            ]
            run_zkboot_ok("client", "revoke", name, *CONFIRM)  # only the next case's CA may let it in
    assert not locked_out


@pytest.mark.long
def test_its_clients_get_in_under_their_own_names_until_it_is_revoked(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    root = made(tmp_path, "root", "/C=DE/O=Acme/CN=Acme Root", CA, key=("rsa:4096",))
    between = made(tmp_path, "between", "/C=DE/O=Acme/CN=Acme Services", CA, "root")
    other = made(tmp_path, "other", "/O=Other/CN=Other Root", CA)

    def client(subject: str, by: str = "between", spelled: tuple[_ASN1Type, str] | None = None) -> dict[str, object]:
        own = made(tmp_path, "app", subject, CLIENT, by)
        if spelled:
            respelled(tmp_path, "app", by, *spelled)
        own.write_text(own.read_text() + between.read_text() * (by == "between"))
        return joined(zk, tmp_path)

    with open_stack_region() as region:
        SsmAgents(region, monkeypatch)
        zk = region.cluster(1, settings=deep_merge(LONG_TIMEOUTS, {"zookeeper": {"tls": "required"}}))
        zk.wait_until(lambda: zk.in_service(1), "it serves", LONG_TIMEOUT_SECONDS)
        run_zkboot_ok("client", "issue", "kafka")
        run_zkboot_ok("client", "issue", "acme", "--ca", str(root))
        app, first = client("/O=Acme/CN=billing"), read_secret(zk, "clients/acme")
        zk.wait_until(lambda: can_connect(zk, app), "the company's certificate gets in", LONG_TIMEOUT_SECONDS)
        with ensemble.client(zk.living[0].address, 30, **app) as billing:
            billing.create("/billing", b"its-own", acl=[make_acl("x509", "CN=billing,O=Acme", all=True)])
            billing.create("/members", acl=[make_acl("x509", f"CN=member,O={CLUSTER}", all=True)])
            with pytest.raises(NoAuthError):
                billing.get("/members")
        assert "its-own" in run_java_client(zk, app, "get /billing")
        with ensemble.client(zk.living[0].address, 30, **client("/CN=super", "root")) as second, pytest.raises(NoAuthError):
            second.get("/billing")

        assert can_connect(zk, client("/CN=x", spelled=(_ASN1Type.T61String, "others")))
        kinds = (_ASN1Type.PrintableString, _ASN1Type.T61String, _ASN1Type.IA5String, _ASN1Type.BMPString)
        spellings = [*((kind, CLUSTER) for kind in kinds), (_ASN1Type.BMPString, CLUSTER.encode().decode("utf-16-be"))]
        refused = {spelled: client("/CN=x", spelled=spelled) for spelled in spellings}
        refused |= {name: client(f"/O={CLUSTER}/CN={name}") for name in ("member", "kafka")}  # type: ignore[misc]
        assert not [name for name, options in refused.items() if can_connect(zk, options)]
        assert not can_connect(zk, client("/O=Acme/CN=billing", "other"))

        for wrong in (("issue", "acme", "--ca", str(other)), ("issue", "kafka", "--ca", str(root)), ("list", "--ca", str(root))):
            assert run_zkboot_cli("client", *wrong).code == 2
        region.client("s3").delete_object(Bucket=BUCKET, Key=f"control/{CLUSTER}/clients.json")
        for again in (("--ca", str(root)), ()):
            run_zkboot_ok("client", "issue", "acme", *again)
        assert read_secret(zk, "clients/acme") == first and can_connect(zk, app)
        run_zkboot_ok("client", "revoke", "acme", *CONFIRM)
        zk.wait_until(lambda: not can_connect(zk, app), "it is refused", LONG_TIMEOUT_SECONDS)
        assert can_connect(zk, fetch_client_options(zk, "clients/kafka"))
