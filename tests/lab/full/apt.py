"""The source of Debian's packages: this machine's own mirrors. No image ever names these mirrors.

In the lab, the package archive has its own name. Only the lab's proxy resolves this name.
"""

import re
from pathlib import Path
from typing import NamedTuple

from tests.lab.errors import NotPossibleHere

DEBIAN_URL = "http://archive.lab/debian"
SECURITY_URL = "http://archive.lab/debian-security"
APT_DIR = Path("/etc/apt")
KEYRING = "/usr/share/keyrings/debian-archive-keyring.gpg"


class Mirrors(NamedTuple):
    debian: str
    security: str

    def place_of(self, url: str) -> str:
        """Replace the lab's name for the archive with the mirror's address. Other addresses stay."""
        for public, own in ((SECURITY_URL, self.security), (DEBIAN_URL, self.debian)):
            if url.startswith(public + "/"):
                return own + url.removeprefix(public)
        return url


def host_mirrors() -> Mirrors:
    """Return the mirrors from this machine's apt configuration.

    Raises NotPossibleHere if apt has none (this machine is not a Debian).
    """
    files = [APT_DIR / "sources.list", *sorted((APT_DIR / "sources.list.d").glob("*"))]
    text = "\n".join(file.read_text(errors="replace") for file in files if file.is_file())
    lines = "\n".join(line for line in text.splitlines() if not line.lstrip().startswith("#"))

    def find_mirror(name: str) -> str:
        match = re.search(rf"\bhttps?://\S+/{name}(?=/?(\s|$))", lines)
        if match is None:
            raise NotPossibleHere(
                f"this machine's apt knows no mirror whose address ends with /{name}: the image is built on Debian"
            )
        return match[0]

    return Mirrors(find_mirror("debian"), find_mirror("debian-security"))


def render_sources(where: Mirrors, release: str) -> str:
    """Return the package sources in deb822 format (sources.list(5))."""
    text = f"Types: deb\nURIs: {where.debian}\nSuites: {release} {release}-updates\nComponents: main\nSigned-By: {KEYRING}\n"
    return text + f"\nTypes: deb\nURIs: {where.security}\nSuites: {release}-security\nComponents: main\nSigned-By: {KEYRING}\n"


LAB_MIRRORS = Mirrors(DEBIAN_URL, SECURITY_URL)


def date_check_options() -> tuple[str, ...]:
    """Return this machine's apt settings for the dates in package lists, as lines of apt.conf(5). A frozen mirror needs them."""
    options: list[str] = []
    for file in sorted((APT_DIR / "apt.conf.d").glob("*")):
        options += re.findall(r"^\s*(Acquire::Check-(?:Valid-Until|Date)\s+\S+;)", file.read_text(errors="replace"), re.MULTILINE)
    return tuple(sorted(set(options)))
