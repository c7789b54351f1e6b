"""Trivy and Grype read the bill of materials, with databases of made-up advisories that are filed as the real ones are."""

import json
import sqlite3
import struct
from collections.abc import Callable
from contextlib import closing
from pathlib import Path
from typing import Any, NamedTuple

import pytest

from packer.provision import bill_of_materials
from tests.lab.programs import require_program, run_program

pytestmark = pytest.mark.long


class Package(NamedTuple):
    """A line of `list_packages`, the name under which its advisories are filed, and the version that they are compared with."""

    line: str
    filed: str
    version: str


SYSTEMS = {
    ("debian", "13"): [
        Package("libc6 2.41-12 amd64 glibc@2.41-12", "glibc", "2.41-12"),
        Package("openjdk-21-jre-headless 21.0.8+9-1 amd64 openjdk-21@21.0.8+9-1", "openjdk-21", "21.0.8+9-1"),
        Package("openssh-server 1:10.0p1-7 amd64 openssh@1:10.0p1-7", "openssh", "1:10.0p1-7"),
        Package("linux-image-6.12.43+deb13-cloud-amd64 6.12.43-1 amd64 linux-signed-amd64@6.12.43+1", "linux", "6.12.43-1"),
        Package("libcap2 1:2.75-10+b1 amd64 libcap2@1:2.75-10", "libcap2", "1:2.75-10"),
        Package("libapt-pkg7.0 3.0.3 amd64 apt@3.0.3", "apt", "3.0.3"),
    ],
    ("ubuntu", "24.04"): [
        Package("linux-image-6.8.0-1029-aws 6.8.0-1029.31 amd64 linux-signed-aws@6.8.0-1029.31", "linux-aws", "6.8.0-1029.31"),
    ],
    ("amzn", "2023"): [
        Package("glibc 2.34-196.amzn2023 x86_64 glibc-2.34-196.amzn2023.src.rpm", "glibc", "2.34-196.amzn2023"),
        Package("openssl-libs 1:3.2.2-1.amzn2023 x86_64 openssl-3.2.2-1.amzn2023.src.rpm", "openssl-libs", "1:3.2.2-1.amzn2023"),
    ],
}
Advisories = dict[str, dict[str, str]]  # by package: the id, and the version with the fix
Scanner = Callable[[Path, tuple[str, str], Advisories], set[str]]


def bolt_leaf(bucket: dict[str, Any], page: int = 0) -> bytes:
    """Return a leaf page of bbolt, Trivy's database. A dict is a bucket inside this page."""
    headers, contents = b"", b""
    for left, (key, value) in zip(range(len(bucket), 0, -1), sorted(bucket.items()), strict=True):
        stored = bytes(16) + bolt_leaf(value) if isinstance(value, dict) else value.encode()
        headers += struct.pack("<4I", isinstance(value, dict), 16 * left + len(contents), len(key), len(stored))
        contents += key.encode() + stored
    return struct.pack("<QHHI", page, 0x02, len(bucket), 0) + headers + contents


def bolt(root: dict[str, Any], size: int = 8192) -> bytes:
    """Return two meta pages, an empty list of free pages, and the root."""
    meta, fnv = struct.pack("<4I5Q", 0xED0CDAED, 2, size, 0, 3, 0, 2, 4, 1), 0xCBF29CE484222325
    for byte in meta:
        fnv = (fnv ^ byte) * 0x100000001B3 % 2**64
    metas = [struct.pack("<QHHI", page, 0x04, 0, 0) + meta + struct.pack("<Q", fnv) for page in (0, 1)]
    return b"".join(page.ljust(size, b"\0") for page in (*metas, struct.pack("<QHHI", 2, 0x10, 0, 0), bolt_leaf(root, 3)))


def trivy(bill: Path, system: tuple[str, str], advisories: Advisories) -> set[str]:
    filed = {name: {one: json.dumps({"FixedVersion": fix}) for one, fix in fixes.items()} for name, fixes in advisories.items()}
    described = {one: '{"Severity": "HIGH"}' for fixes in advisories.values() for one in fixes}
    folder = bill.parent
    (folder / "db").mkdir()
    (folder / "db/trivy.db").write_bytes(
        bolt({" ".join(system).replace("amzn", "amazon linux"): filed, "vulnerability": described})
    )
    (folder / "db/metadata.json").write_text('{"Version": 2, "NextUpdate": "2099-01-01T00:00:00Z"}')
    offline = ("--skip-db-update", "--skip-java-db-update", "--offline-scan", "--skip-version-check", "--disable-telemetry")
    done = run_program(
        require_program("trivy"), "sbom", *offline, f"--cache-dir={folder}", "--format=json", f"--output={folder}/found", bill
    )
    assert done.returncode == 0, done.stdout
    results = json.loads((folder / "found").read_text()).get("Results", ())
    return {one["VulnerabilityID"] for result in results for one in result.get("Vulnerabilities", ())}


def grype(bill: Path, system: tuple[str, str], advisories: Advisories) -> set[str]:
    """Grype's import makes the tables of its schema 6, which are then filled."""
    folder, (name, version) = bill.parent, system
    offline = dict.fromkeys(
        ("DB_AUTO_UPDATE", "CHECK_FOR_APP_UPDATE", "DB_VALIDATE_AGE", "DB_VALIDATE_BY_HASH_ON_START"), "false"
    )
    env = {f"GRYPE_{key}": value for key, value in offline.items()} | {"GRYPE_DB_CACHE_DIR": f"{folder}/db", "HOME": str(folder)}
    with closing(sqlite3.connect(folder / "vulnerability.db")) as db, db:
        db.execute("CREATE TABLE db_metadata (build_timestamp datetime, model integer, revision integer, addition integer)")
        db.execute("INSERT INTO db_metadata VALUES ('2026-01-01 00:00:00+00:00', 6, 1, 0)")
    done = run_program(require_program("grype"), "db", "import", folder / "vulnerability.db", env=env)
    assert done.returncode == 0, done.stdout
    with closing(sqlite3.connect(folder / "db/6/vulnerability.db")) as db, db:

        def add(table: str, **row: object) -> int | None:
            return db.execute(
                f"INSERT INTO {table} ({','.join(row)}) VALUES ({','.join('?' * len(row))})", [*row.values()]
            ).lastrowid

        kind, (major, _, minor) = "rpm" if name == "amzn" else "deb", version.partition(".")
        known_as = name.replace("amzn", "amazonlinux")
        add("providers", id="test")
        add("operating_system_specifier_overrides", alias="amazonlinux", replacement="amzn", version="", version_pattern="")
        release = add("operating_systems", name=known_as, release_id=name, major_version=major, minor_version=minor, channel="")
        for package, fixes in advisories.items():
            where = {"operating_system_id": release, "package_id": add("packages", ecosystem=kind, name=package)}
            for one, fix in fixes.items():
                blob = add("blobs", value=json.dumps({"id": one}))
                advisory = add("vulnerability_handles", name=one, status="active", provider_id="test", blob_id=blob)
                blob = add("blobs", value=json.dumps({"ranges": [{"version": {"type": kind, "constraint": f"< {fix}"}}]}))
                add("affected_package_handles", vulnerability_id=advisory, blob_id=blob, **where)
    done = run_program(require_program("grype"), f"sbom:{bill}", f"--output=json={folder}/found", env=env)
    assert done.returncode == 0, done.stdout
    return {match["vulnerability"]["id"] for match in json.loads((folder / "found").read_text())["matches"]}


@pytest.mark.parametrize("scan", [trivy, grype])
@pytest.mark.parametrize("system", SYSTEMS, ids=" ".join)
def test_each_open_advisory_is_found_and_no_fixed_one(scan: Scanner, system: tuple[str, str], tmp_path: Path) -> None:
    lines = [package.line.replace(" ", "\t") for package in SYSTEMS[system]]
    release = {"ID": system[0], "VERSION_ID": system[1]}
    bill = tmp_path / "image.cdx.json"
    bill.write_text(bill_of_materials.bill("rpm" if system[0] == "amzn" else "deb", lines, release, tmp_path))
    advisories = {
        one.filed: {f"OPEN-{one.filed}": f"{one.version}.1", f"FIXED-{one.filed}": one.version} for one in SYSTEMS[system]
    }
    assert scan(bill, system, advisories) == {f"OPEN-{name}" for name in advisories}
