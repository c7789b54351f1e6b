"""These checks find out whether zkboot can start its own server in place of the former server on this machine. They only read."""

import os
import pwd
import re
import shlex
import subprocess
import zipfile
from collections.abc import Iterator, Mapping
from pathlib import Path

from zkboot.errors import SettingsError
from zkboot.migrate import former_server
from zkboot.migrate.former_settings import HIDDEN
from zkboot.migrate.needs import java_properties
from zkboot.settings.keys import Node, Settings
from zkboot.settings.sasl_properties import JAAS, SASL
from zkboot.zookeeper.process import jvm, server_service, systemd_service

OLDEST = (3, 9, 5)  # for a server that zkboot starts
DISTRIBUTION = "unpack Apache's binary distribution, 3.9.5 or newer, and set node.zookeeper_home to its folder"
NAMES_A_FILE = re.compile(rf".*\.(location|passwordPath)|{JAAS}|java\.security\.krb5\.conf")
NAMES_A_CLASS = re.compile(r"authProvider\..*|metricsProvider\.className|serverCnxnFactory|audit\.impl\.class")
LOGIN_MODULE = re.compile(r"([\w.]+\.\w+)\s+(?:required|requisite|sufficient|optional)\b")


def obstacles(settings: Settings, user: int | None) -> Iterator[str]:
    """Yield the reasons why zkboot's server could not start. Raises OSError.

    `uid` is the user id with which the former server runs, or None if that server is stopped.
    """
    node = settings.node
    own = java_properties(settings.zookeeper)
    if user is None:
        user = server_service.read_file_owners(node).get(f"{node.data_dir}/version-2", os.geteuid())
    if node.service == "process":
        yield from _of_the_owner(node, user)
    elif not former_server.has_own_unit():
        yield f'this machine does not have the image\'s {systemd_service.ZOOKEEPER_UNIT}: set node.service = "process"'
    for path in named_files(own):
        if _run(user, "test", "-r", path).returncode:
            yield f"the user {_name(user)} cannot read {path}: put the file there, or correct the setting that names it"
    if JAAS not in own and (SASL in own.values() or own.get("quorum.auth.enableSasl") == "true"):
        yield (
            f'SASL logins would fail without the JAAS file: add "-D{JAAS}=FILE" to zookeeper.jvm_flags. If nobody uses SASL,'
            " remove its lines from zoo.cfg"
        )
    if hidden := [name for name, value in own.items() if value == HIDDEN]:
        yield f'the settings have "{HIDDEN}" for {", ".join(hidden)}: write the password in its place'
    yield from _of_the_jars(settings, user, own)


def named_files(own: Mapping[str, str]) -> list[str]:
    """Return the files that these properties name, such as the JAAS file and key stores."""
    return sorted({_path(value) for name, value in own.items() if NAMES_A_FILE.fullmatch(name)})


def login_modules(own: Mapping[str, str]) -> list[str]:
    """Return the classes that the JAAS file names. Raises OSError."""
    file = Path(_path(own.get(JAAS, "")))
    return LOGIN_MODULE.findall(file.read_text(errors="replace")) if file.is_file() else []


def _of_the_owner(node: Node, user: int) -> Iterator[str]:
    if server_service.choose_server_uid(node) == user:
        return
    others = [path for path, owner in server_service.read_file_owners(node).items() if owner != user]
    if others:
        data = [] if others == [node.conf_dir] else dict.fromkeys((node.data_dir, node.log_dir))
        yield (
            f"the server's user {_name(user)} must own {others[0]}, because the server writes there: sudo chown"
            f" {'-RH ' if data else ''}{_name(user)} {shlex.join([node.conf_dir, *data])}"
        )


def _of_the_jars(settings: Settings, user: int, own: Mapping[str, str]) -> Iterator[str]:
    home = settings.node.zookeeper_home
    if not any(Path(home).glob("lib/zookeeper*.jar")):
        yield f"there is no ZooKeeper in {home}/lib, and zkboot cannot use the jars of a package: {DISTRIBUTION}"
        return
    try:
        java = jvm.find_java_executable(settings)
        jars = jvm.find_jars(settings)
    except SettingsError as error:
        yield str(error)
        return
    # Java 8 knows neither this option nor argument files.
    done = _run(user, java, "--class-path", ":".join(jars), "-XX:-UsePerfData", "org.apache.zookeeper.version.VersionInfoMain")
    if done.returncode:
        said = done.stderr.strip().partition("\n")[0]
        yield f"the user {_name(user)} cannot run {home} with {java} ({said}): it must be able to read ZooKeeper 3.9 and Java 17"
        return
    if version_in(done.stdout) < OLDEST:
        yield f"{home} has ZooKeeper {'.'.join(map(str, version_in(done.stdout)))}: {DISTRIBUTION}"
    wanted = {*login_modules(own), *(value for name, value in own.items() if NAMES_A_CLASS.fullmatch(name))}
    for jar in filter(zipfile.is_zipfile, jars if wanted else ()):
        with zipfile.ZipFile(jar) as opened:
            wanted -= {name.removesuffix(".class").replace("/", ".") for name in opened.namelist()}
    for name in sorted(wanted):
        if not name.startswith("com.sun."):  # these classes come with Java
            yield f"the class {name} is not in {home}/lib: put its jar there, and into the image"


def version_in(text: str) -> tuple[int, ...]:
    found = re.search(r"version:? (\d+)\.(\d+)\.(\d+)", text)
    return tuple(map(int, found.groups())) if found else ()


def _run(user: int, *command: str) -> subprocess.CompletedProcess[str]:
    return subprocess.run(
        [*server_service.run_as_user_prefix(user), *command], capture_output=True, text=True, cwd="/", check=False
    )


def _path(value: str) -> str:
    """Return the path in a property's value. The JAAS file may be written as a URL, and after a second `=`."""
    return value.removeprefix("=").removeprefix("file:")


def _name(user: int) -> str:
    try:
        return pwd.getpwuid(user).pw_name
    except KeyError:
        return str(user)
