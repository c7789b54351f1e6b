"""The image's bill of materials, compared with the image itself, and the statements about flaws of its jars."""

import hashlib
import json
import re
import sys
from pathlib import Path
from typing import Any

import pytest

from packer.provision.bill_of_materials import packages
from tests.lab.cache import CACHE_DIR
from tests.lab.full.ec2 import Image
from tests.lab.full.image import MANIFEST
from tests.lab.isolation import download
from tests.lab.programs import PACKER, ROOT, run_in_image

BILL = "usr/share/zkboot/image.cdx.json"
VALIDATE = """
import json, sys
from cyclonedx.schema import SchemaVersion
from cyclonedx.validation.json import JsonStrictValidator
from packageurl import PackageURL
text = open(sys.argv[1]).read()
purls = [one["purl"] for one in json.loads(text)["components"] if "purl" in one]
wrong = [purl for purl in purls if str(PackageURL.from_string(purl)) != purl]
sys.exit(JsonStrictValidator(SchemaVersion.V1_6).validate_str(text) or wrong or 0)
"""


def listed(image: Path, kind: str) -> list[dict[str, Any]]:
    return [one for one in json.loads((image / BILL).read_text())["components"] if one.get("purl", "").startswith(f"pkg:{kind}/")]


def test_it_has_each_package_jar_and_wheel(image: Path) -> None:
    installed = run_in_image(image, "dpkg-query", "--show", "--showformat=${db:Status-Status} ${Package} ${Version}\n").stdout
    assert {(one["name"], one["version"]) for one in listed(image, "deb")} == set(
        re.findall(r"(?m)^installed (\S+) (\S+)", installed)
    )
    jars = {hashlib.sha256(jar.read_bytes()).hexdigest() for jar in (image / "opt/zookeeper/lib").iterdir()}
    assert {digest["content"] for one in listed(image, "maven") for digest in one.get("hashes", ())} == jars
    locked = set(re.findall(r"(?m)^([\w.-]+)==([\w.]+)", (ROOT / "requirements/node.txt").read_text()))
    assert {(one["name"], one["version"]) for one in listed(image, "pypi") if one["name"] != "zkboot"} == locked


def test_the_operator_gets_it_beside_the_manifest(image: Path, golden: Image) -> None:
    folder = golden.layers[-1].parent
    (made,) = json.loads((folder / MANIFEST).read_text())["builds"]
    assert (folder / made["custom_data"]["bill_of_materials"]).read_bytes() == (image / BILL).read_bytes()


def test_each_statement_is_about_a_jar_of_the_image(image: Path) -> None:
    """After an update of a jar, its statements must be removed or made again."""
    statements = json.loads((PACKER / "files/image.openvex.json").read_text())["statements"]
    products = {product["@id"] for statement in statements for product in statement["products"]}
    assert products and products <= {one["purl"] for one in listed(image, "maven")}


def test_the_epoch_of_an_rpm_is_a_qualifier() -> None:
    line = "kernel\t1:6.1.161-183.298.amzn2023\tx86_64\tkernel-6.1.161-183.298.amzn2023.src.rpm\n"
    (found,) = packages("rpm", [line], {"ID": "amzn", "VERSION_ID": "2023"})
    assert found["purl"].startswith("pkg:rpm/amazon/kernel@6.1.161-183.298.amzn2023?arch=x86_64&distro=amzn-2023&epoch=1&")


@pytest.mark.long
def test_the_validator_of_cyclonedx_accepts_it(image: Path) -> None:
    uv = (Path(sys.executable).with_name("uv"), "--cache-dir", CACHE_DIR / "uv", "run", "--quiet", "--no-project")
    done = download([*uv, "--with", "cyclonedx-python-lib[json-validation]>=11,<12", "python", "-c", VALIDATE, image / BILL])
    assert done.returncode == 0, done.stdout + done.stderr
