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


def component(kind: str, group: str, name: str, version: str, **qualifiers: str) -> Component:
    path = "/".join(quote(part, safe="") for part in (group, name) if part)
    query = "&".join(f"{key}={quote(value, safe=':')}" for key, value in sorted(qualifiers.items()) if value)
    purl = f"pkg:{kind}/{path}@{quote(version, safe=':')}" + (f"?{query}" if query else "")
    grouped = {"group": group} if kind == "maven" else {}
    return {"type": "library", "bom-ref": purl, **grouped, "name": name, "version": version, "purl": purl}


def packages(kind: str, lines: Iterable[str], system: Mapping[str, str]) -> Iterator[Component]:
    distro = f"{system['ID']}-{system.get('VERSION_ID', 'unstable')}"
    for line in lines:
        name, version, architecture, source = line.rstrip("\n").split("\t")
        epoch, _, rest = version.rpartition(":") if kind == "rpm" else ("", "", version)
        found = component(kind, system["ID"], name, rest, arch=architecture, distro=distro, epoch=epoch, upstream=source)
        yield found | {"version": version}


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


def main(kind: str, folder: str) -> None:
    system = platform.freedesktop_os_release()
    found: dict[str, Component] = {}
    for one in (*packages(kind, sys.stdin, system), *jars(Path(folder)), *wheels()):
        found[one["bom-ref"]] = one | found.get(one["bom-ref"], {})
    operating_system = {"type": "operating-system", "name": system["ID"], "version": system.get("VERSION_ID", "unstable")}
    image = {"type": "platform", "name": "zkboot image", "version": metadata.version("zkboot")}
    components = [operating_system, *(found[reference] for reference in sorted(found))]
    bill = {"bomFormat": "CycloneDX", "specVersion": "1.6", "version": 1, "metadata": {"component": image}}
    print(json.dumps(bill | {"components": components}, indent=1))


if __name__ == "__main__":
    main(*sys.argv[1:])
