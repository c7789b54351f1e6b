"""Prints the image's bill of materials in CycloneDX 1.6: bill_of_materials.py deb|rpm FOLDER_OF_JARS <PACKAGES

PACKAGES are the lines of `list_packages`. The wheels are those of the Python that runs this. Each component has the package
URL by which scanners know it (the purl specification). The same software gives the same bytes.
"""

import hashlib
import json
import platform
import re
import sys
import zipfile
from collections.abc import Iterable, Iterator, Mapping
from importlib import metadata
from pathlib import Path
from typing import Any
from urllib.parse import quote

Component = dict[str, Any]

GROUPS = {"snappy-java": "org.xerial.snappy"}  # of jars that do not name their group themselves
VENDORS = {"amzn": "amazon"}  # Trivy needs this name, for the system and in the URL of each package
# A signed kernel names the package that only signs it as its source. The advisories are filed under the kernel's own.
SIGNED_KERNEL = re.compile(r"linux-signed(?:-amd64|-arm64|(?P<flavor>-[^@]+))?@")


def component(kind: str, group: str, name: str, version: str, **qualifiers: str) -> Component:
    path = "/".join(quote(part, safe="") for part in (group, name) if part)
    query = "&".join(f"{key}={quote(value, safe=':')}" for key, value in sorted(qualifiers.items()) if value)
    purl = f"pkg:{kind}/{path}@{quote(version, safe=':')}" + (f"?{query}" if query else "")
    grouped = {"group": group} if kind == "maven" else {}
    return {"type": "library", "bom-ref": purl, **grouped, "name": name, "version": version, "purl": purl}


def packages(kind: str, lines: Iterable[str], system: Mapping[str, str]) -> Iterator[Component]:
    distro, vendor = f"{system['ID']}-{system.get('VERSION_ID', 'unstable')}", VENDORS.get(system["ID"], system["ID"])
    for line in lines:
        name, version, architecture, source = line.rstrip("\n").split("\t")
        epoch, _, rest = version.rpartition(":") if kind == "rpm" else ("", "", version)
        if signed := SIGNED_KERNEL.match(source):
            source = f"linux{signed['flavor'] or ''}@{version}"
        found = component(kind, vendor, name, rest, arch=architecture, distro=distro, epoch=epoch, upstream=source)
        yield found | {"version": version} | (for_trivy(source) if kind == "deb" else {})


def for_trivy(source: str) -> Component:
    """Debian and Ubuntu file their advisories by source package. Grype reads that from the package URL, and Trivy from here."""
    name, _, version = source.partition("@")
    epoch, _, rest = version.rpartition(":")
    upstream, _, release = rest.rpartition("-") if "-" in rest else (rest, "", "")
    parts = {"SrcName": name, "SrcEpoch": epoch, "SrcVersion": upstream, "SrcRelease": release}
    return properties({f"aquasecurity:trivy:{key}": value for key, value in parts.items()})


def properties(values: Mapping[str, str]) -> Component:
    return {"properties": [{"name": name, "value": value} for name, value in values.items() if value]}


def operating_system(system: Mapping[str, str]) -> Component:
    """Trivy knows the system by its name, and Grype by these properties. Neither checks a package of an unknown system."""
    name, version = system["ID"], system.get("VERSION_ID", "unstable")
    for_grype = properties({"syft:distro:id": name, "syft:distro:versionID": version})
    return {"type": "operating-system", "name": VENDORS.get(name, name), "version": version} | for_grype


def jars(folder: Path) -> Iterator[Component]:
    """Each jar, and each other library that was copied into it."""
    for path in sorted(folder.glob("*.jar")):
        with zipfile.ZipFile(path) as jar:
            texts = [
                jar.read(name).decode() for name in jar.namelist() if re.fullmatch(r"META-INF/maven/.+/pom\.properties", name)
            ]
        poms = [dict(re.findall(r"^(\w+)=(\S+)", text, re.MULTILINE)) for text in texts]
        inside = [component("maven", pom["groupId"], pom["artifactId"], pom["version"]) for pom in poms]
        own = next((one for one in inside if path.name.startswith(f"{one['name']}-{one['version']}")), None) or by_name(path)
        yield own | {"hashes": [{"alg": "SHA-256", "content": hashlib.sha256(path.read_bytes()).hexdigest()}]}
        yield from (one for one in inside if one is not own)


def by_name(jar: Path) -> Component:
    """A jar that does not describe itself. Without a known group it gets no package URL, because a wrong one hides findings."""
    named = re.fullmatch(r"(.+?)-(\d.*)", jar.stem)
    if named and named[1] in GROUPS:
        return component("maven", GROUPS[named[1]], named[1], named[2])
    return {"type": "library", "bom-ref": jar.name, "name": jar.name}


def wheels() -> Iterator[Component]:
    for wheel in metadata.distributions():
        yield component("pypi", "", re.sub(r"[-_.]+", "-", wheel.name).lower(), wheel.version)


def bill(kind: str, lines: Iterable[str], system: Mapping[str, str], folder: Path) -> str:
    found: dict[str, Component] = {}
    for one in (*packages(kind, lines, system), *jars(folder), *wheels()):
        found[one["bom-ref"]] = one | found.get(one["bom-ref"], {})
    image = {"type": "platform", "name": "zkboot image", "version": metadata.version("zkboot")}
    components = [operating_system(system), *(found[reference] for reference in sorted(found))]
    head = {"bomFormat": "CycloneDX", "specVersion": "1.6", "version": 1, "metadata": {"component": image}}
    return json.dumps(head | {"components": components}, indent=1)


if __name__ == "__main__":
    print(bill(sys.argv[1], sys.stdin, platform.freedesktop_os_release(), Path(sys.argv[2])))
