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
from zkboot.migrate.former_settings import PASSWORD_PLACEHOLDER
from zkboot.migrate.required_settings import effective_server_properties
from zkboot.migrate.server_lines import CHECK_ALL_FIRST, RESTART_ALL
from zkboot.settings.keys import Node, Settings
from zkboot.settings.sasl_properties import JAAS_CONFIG_PROPERTY, SASL_PROVIDER_CLASS
from zkboot.zookeeper.process import jvm, server_service, systemd_service

INSTALL_DISTRIBUTION_HINT = "unpack Apache's binary distribution, 3.9.5 or newer, and set node.zookeeper_home to its folder"
FILE_PROPERTY_PATTERN = re.compile(rf".*\.(location|passwordPath)|{JAAS_CONFIG_PROPERTY}|java\.security\.krb5\.conf")
CLASS_PROPERTY_PATTERN = re.compile(r"authProvider\..*|metricsProvider\.className|serverCnxnFactory|audit\.impl\.class")
OWN_FOLDER_PATTERN = re.compile(r"zookeeper|kafka|confluent|exhibitor|\bzk\d*\b", re.IGNORECASE)
OWN_FILE_PATTERN = re.compile(r"(zoo|zk|myid|version-2|log4j|logback|java\.env|configuration\.xsl|lost\+found).*")
# These folders belong to the system even while they hold nothing else (Filesystem Hierarchy Standard).
SYSTEM_FOLDER_PATTERN = re.compile(r"/(media|mnt|opt|root|run|srv|tmp|home(/[^/]+)?|var(/[^/]+)?|(etc|usr)(/.*)?)?")
LOGIN_MODULE_PATTERN = re.compile(r"([\w.]+\.\w+)\s+(?:required|requisite|sufficient|optional)\b")


def find_start_obstacles(settings: Settings, uid: int | None) -> Iterator[str]:
    """Yield the reasons why zkboot's server could not start. Raises OSError.

    `uid` is the user id with which the former server runs, or None if that server is stopped.
    """
    node = settings.node
    server_properties = effective_server_properties(settings.zookeeper)
    if uid is None:
        uid = server_service.read_file_owners(node).get(f"{node.data_dir}/version-2", os.geteuid())
    if node.service == "process":
        yield from _find_ownership_obstacles(node, uid)
    elif not former_server.has_zkboot_systemd_unit():
        yield f'this machine does not have the image\'s {systemd_service.ZOOKEEPER_UNIT}: set node.service = "process"'
    for path in list_referenced_files(server_properties):
        if _run_as_user(uid, "test", "-r", path).returncode:
            yield f"the user {_user_name(uid)} cannot read {path}: put the file there, or correct the setting that names it"
    if JAAS_CONFIG_PROPERTY not in server_properties and (
        SASL_PROVIDER_CLASS in server_properties.values() or server_properties.get("quorum.auth.enableSasl") == "true"
    ):
        yield (
            f'SASL logins would fail without the JAAS file: add "-D{JAAS_CONFIG_PROPERTY}=FILE" to'
            " zookeeper.jvm_flags. If nobody uses SASL,"
            " remove its lines from zoo.cfg"
        )
    if placeholders := [name for name, value in server_properties.items() if value == PASSWORD_PLACEHOLDER]:
        yield f'the settings have "{PASSWORD_PLACEHOLDER}" for {", ".join(placeholders)}: write the password in its place'
    yield from _find_classpath_obstacles(settings, uid, server_properties)


def list_referenced_files(server_properties: Mapping[str, str]) -> list[str]:
    """Return the files that these properties name, such as the JAAS file and key stores."""
    return sorted(
        {_path_from_property(value) for name, value in server_properties.items() if FILE_PROPERTY_PATTERN.fullmatch(name)}
    )


def read_jaas_login_modules(server_properties: Mapping[str, str]) -> list[str]:
    """Return the classes that the JAAS file names. Raises OSError."""
    file = Path(_path_from_property(server_properties.get(JAAS_CONFIG_PROPERTY, "")))
    return LOGIN_MODULE_PATTERN.findall(file.read_text(errors="replace")) if file.is_file() else []


def _find_ownership_obstacles(node: Node, uid: int) -> Iterator[str]:
    """Only the folders `version-2` change their owner with all their content. Other programs may have files in the others."""
    if server_service.choose_server_uid(node) == uid:
        return
    user = _user_name(uid)
    foreign_paths = [path for path, owner in server_service.read_file_owners(node).items() if owner != uid]
    folders = [path for path in foreign_paths if path in (node.data_dir, node.conf_dir)]
    for folder in (folder for folder in folders if not _is_zookeepers_own_folder(folder)):
        yield (
            f"the server writes into {folder}, but its user {user} must not own that folder, which is not ZooKeeper's alone."
            f" {CHECK_ALL_FIRST}. On every machine, make a new folder for the server's files. While a server is stopped for its"
            f" restart, move its files there, and name the new folder in its service or its dataDir. For that, {RESTART_ALL}"
        )
    trees = [
        tree
        for tree in dict.fromkeys(f"{folder}/version-2" for folder in (node.data_dir, node.log_dir))
        if any(path.startswith(tree) for path in foreign_paths)
    ]
    for options, paths in (([], list(filter(_is_zookeepers_own_folder, folders))), (["-RH"], trees)):
        if paths:
            command = shlex.join(["chown", *options, user, *paths])
            yield f"the server's user {user} must own {' and '.join(paths)}, because the server writes there: sudo {command}"


def _is_zookeepers_own_folder(folder: str) -> bool:
    """Whether the folder's name or its content shows that it was made for the server. Raises OSError."""
    path = Path(folder).resolve()
    if any(map(OWN_FOLDER_PATTERN.search, path.parts[-2:])):
        return True
    return not SYSTEM_FOLDER_PATTERN.fullmatch(str(path)) and all(map(OWN_FILE_PATTERN.fullmatch, os.listdir(path)))


def _find_classpath_obstacles(settings: Settings, uid: int, server_properties: Mapping[str, str]) -> Iterator[str]:
    home = settings.node.zookeeper_home
    if not any(Path(home).glob("lib/zookeeper*.jar")):
        yield f"there is no ZooKeeper in {home}/lib, and zkboot cannot use old jars or a package's: {INSTALL_DISTRIBUTION_HINT}"
        return
    try:
        java = jvm.find_java_executable(settings)
        jars = jvm.find_jars(settings)
    except SettingsError as error:
        yield str(error)
        return
    # Java 8 knows neither this option nor argument files.
    result = _run_as_user(
        uid, java, "--class-path", ":".join(jars), "-XX:-UsePerfData", "org.apache.zookeeper.version.VersionInfoMain"
    )
    if result.returncode:
        error_line = result.stderr.strip().partition("\n")[0]
        yield (
            f"the user {_user_name(uid)} cannot run {home} with {java} ({error_line}): it must be able to"
            " read ZooKeeper 3.9 and Java 17"
        )
        return
    if parse_zookeeper_version(result.stdout) < former_server.MIN_ZOOKEEPER_VERSION:
        yield f"{home} has ZooKeeper {'.'.join(map(str, parse_zookeeper_version(result.stdout)))}: {INSTALL_DISTRIBUTION_HINT}"
    missing_classes = {
        *read_jaas_login_modules(server_properties),
        *(value for name, value in server_properties.items() if CLASS_PROPERTY_PATTERN.fullmatch(name)),
    }
    for jar in filter(zipfile.is_zipfile, jars if missing_classes else ()):
        with zipfile.ZipFile(jar) as jar_file:
            missing_classes -= {name.removesuffix(".class").replace("/", ".") for name in jar_file.namelist()}
    for name in sorted(missing_classes):
        if not name.startswith("com.sun."):  # these classes come with Java
            yield f"the class {name} is not in {home}/lib: put its jar there, and into the image"


def parse_zookeeper_version(text: str) -> tuple[int, ...]:
    version_match = re.search(r"version:? (\d+)\.(\d+)\.(\d+)", text)
    return tuple(map(int, version_match.groups())) if version_match else ()


def _run_as_user(uid: int, *command: str) -> subprocess.CompletedProcess[str]:
    return subprocess.run(
        [*server_service.run_as_user_prefix(uid), *command], capture_output=True, text=True, cwd="/", check=False
    )


def _path_from_property(value: str) -> str:
    """Return the path in a property's value. The JAAS file may be written as a URL, and after a second `=`."""
    return value.removeprefix("=").removeprefix("file:")


def _user_name(uid: int) -> str:
    try:
        return pwd.getpwuid(uid).pw_name
    except KeyError:
        return str(uid)
