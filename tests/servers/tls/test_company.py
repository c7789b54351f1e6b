"""Clients use certificates of their company's CA, which openssl has made. None passes for one of zkboot's."""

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
from tests.lab.laptop import CLUSTER, Agents, account, zkboot
from tests.lab.region import BUCKET
from tests.lab.settings import PATIENT, merged
from tests.lab.story import LONG
from tests.lab.tls import CONFIRM, done
from tests.servers.tls.clients import as_in_the_manual, fetched, gets_in, in_java, secret
from zkboot.errors import UsageError
from zkboot.tls import authority, company

EC = ("ec", "-pkeyopt", "ec_paramgen_curve:P-256")
CA, CLIENT = ("basicConstraints=critical,CA:TRUE", "keyUsage=keyCertSign"), ("basicConstraints=CA:FALSE",)


def made(folder: Path, name: str, subject: str, extensions: tuple[str, ...], by: str = "", key: tuple[str, ...] = EC) -> Path:
    command = ["openssl", "req", "-x509", "-noenc", "-newkey", *key, "-subj", subject, "-days", "90"]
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
    (folder / f"{name}.crt").write_text(authority.pem_of(builder.sign(key, hashes.SHA256())))  # type: ignore[arg-type]


def test_a_file_that_is_not_one_cas_certificate_is_refused(tmp_path: Path) -> None:
    ca, now = made(tmp_path, "ca", "/O=Acme/CN=Root", CA), time.time()
    (tmp_path / "two").write_text(ca.read_text() * 2)
    (tmp_path / "empty").touch()
    for path, at, says in (
        (tmp_path / "none", now, "cannot be read: No such file"),
        (tmp_path / "empty", now, "holds no certificate"),
        (tmp_path / "ca.key", now, "holds no certificate"),
        (tmp_path / "two", now, "holds 2 certificates"),
        (made(tmp_path, "app", "/CN=app", CLIENT, "ca"), now, "is not that of a CA"),
        (made(tmp_path, "alike", "/O=orders/CN=member", CA), now, "begins with O=orders"),
        (ca, now + 91 * 86_400, "expired on"),
    ):
        with pytest.raises(UsageError, match=says):
            company.read(str(path), "orders", at)
    found = company.read(str(ca), "orders", now)
    assert company.is_for(company.cross_signed(found, "acme", "orders", now), found)
    for content in (found.public_bytes(serialization.Encoding.DER), b"\xef\xbb\xbf" + ca.read_bytes().replace(b"\n", b"\r\n")):
        ca.write_bytes(content)
        assert company.read(str(ca), "orders", now) == found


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
        (tmp_path / "acme.pem").write_text(secret(zk, "clients/acme"))
        as_in_the_manual("security.md", "app.key", tmp_path)
        file = str((tmp_path / "client.pem").rename(tmp_path / f"{time.time_ns()}.pem"))
        return {"use_ssl": True, "ca": file, "certfile": file, "keyfile": file}

    with account() as region:
        Agents(region, monkeypatch)
        zk = region.cluster(1, settings=merged(PATIENT, {"zookeeper": {"tls": "required"}}))
        zk.wait_until(lambda: zk.in_service(1), "it serves", LONG)
        done("client", "issue", "kafka")
        done("client", "issue", "acme", "--ca", str(root))
        app, first = client("/O=Acme/CN=billing"), secret(zk, "clients/acme")
        zk.wait_until(lambda: gets_in(zk, app), "the company's certificate gets in", LONG)
        with ensemble.client(zk.living[0].address, 30, **app) as billing:
            billing.create("/billing", b"its-own", acl=[make_acl("x509", "CN=billing,O=Acme", all=True)])
            billing.create("/members", acl=[make_acl("x509", f"CN=member,O={CLUSTER}", all=True)])
            with pytest.raises(NoAuthError):
                billing.get("/members")
        assert "its-own" in in_java(zk, app, "get /billing")
        with ensemble.client(zk.living[0].address, 30, **client("/CN=super", "root")) as second, pytest.raises(NoAuthError):
            second.get("/billing")

        assert gets_in(zk, client("/CN=x", spelled=(_ASN1Type.T61String, "others")))
        kinds = (_ASN1Type.PrintableString, _ASN1Type.T61String, _ASN1Type.IA5String, _ASN1Type.BMPString)
        spellings = [*((kind, CLUSTER) for kind in kinds), (_ASN1Type.BMPString, CLUSTER.encode().decode("utf-16-be"))]
        refused = {spelled: client("/CN=x", spelled=spelled) for spelled in spellings}
        refused |= {name: client(f"/O={CLUSTER}/CN={name}") for name in ("member", "kafka")}  # type: ignore[misc]
        assert not [name for name, options in refused.items() if gets_in(zk, options)]
        assert not gets_in(zk, client("/O=Acme/CN=billing", "other"))

        for wrong in (("issue", "acme", "--ca", str(other)), ("issue", "kafka", "--ca", str(root)), ("list", "--ca", str(root))):
            assert zkboot("client", *wrong).code == 2
        region.client("s3").delete_object(Bucket=BUCKET, Key=f"control/{CLUSTER}/clients.json")
        for again in (("--ca", str(root)), ()):
            done("client", "issue", "acme", *again)
        assert secret(zk, "clients/acme") == first and gets_in(zk, app)
        done("client", "revoke", "acme", *CONFIRM)
        zk.wait_until(lambda: not gets_in(zk, app), "it is refused", LONG)
        assert gets_in(zk, fetched(zk, "clients/kafka"))
