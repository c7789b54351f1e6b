"""What `zkboot adopt` finds on the machine of a server that others have set up."""

import os
import re
import subprocess
import tomllib
from pathlib import Path

import pytest

from tests.lab.settings import zookeeper_home
from zkboot.migrate import adoption_checks, former_settings, start_checks
from zkboot.migrate.former_server import FormerServer, derive_path_and_port_settings
from zkboot.migrate.required_settings import JAAS_CONFIG_PROPERTY, SASL_PROVIDER_CLASS
from zkboot.operator.preconditions import CommandRefused
from zkboot.settings.keys import Aws, Node, Settings, Zookeeper
from zkboot.zookeeper.config import dynamic_config
from zkboot.zookeeper.process import server_service

THREE = "".join(f"server.{n}=localhost\\:288{n}\\:388{n}\n" for n in (1, 2, 3))  # as Exhibitor writes them


@pytest.fixture
def settings(tmp_path: Path) -> Settings:
    (tmp_path / "data/version-2").mkdir(parents=True)
    (tmp_path / "conf").mkdir()
    node = Node(f"{tmp_path}/conf", f"{tmp_path}/data", service="process", zookeeper_home=str(zookeeper_home()))
    return Settings("orders", Aws("bucket"), node)


def checked(settings: Settings, lines: str, *flags: str) -> former_settings.SettingsComparison:
    """The obstacles on this machine. No server is asked."""
    file = Path(settings.node.conf_dir, "zookeeper.properties")
    file.write_text(f"dataDir: {settings.node.data_dir}/\ntickTime 2000\n{lines}")
    former = FormerServer(1, os.geteuid(), flags, str(file), dynamic_config.parse_java_properties(file.read_text()), "", "")
    return adoption_checks._check_local_server(settings, {}, lambda name: False, former)


def test_all_obstacles_are_named_at_once(settings: Settings, tmp_path: Path) -> None:
    Path(settings.node.conf_dir, "zookeeper.properties").symlink_to(tmp_path / "managed")
    lines = (
        f"{THREE}secureClientPort=2281\nsslQuorum=true\nssl.keyStore.location={tmp_path}/gone.jks\nauthProvider.1={SASL_PROVIDER_CLASS}\n"
        "authProvider.2=com.example.Own\n"
    )
    found = checked(settings, lines, "-Dzookeeper.skipACL=yes").obstacles
    parts = (
        "skipACL",
        "is a link",
        "gone.jks",
        JAAS_CONFIG_PROPERTY,
        "com.example.Own",
        "host names in TLS",
    )
    assert all(part in obstacle for part, obstacle in zip(parts, found, strict=True))


def test_what_no_restart_of_one_server_at_a_time_changes_is_refused(settings: Settings) -> None:
    with pytest.raises(adoption_checks.NeverAdoptable, match="_HOST"):
        checked(settings, f"{THREE}quorum.auth.kerberos.servicePrincipal=zookeeper/_HOST\n")
    Path(settings.node.data_dir, "myid").write_text("1")
    former = FormerServer(1, 0, (), "zoo.cfg", dynamic_config.parse_java_properties(f"{THREE}secureClientPort=2281"), "", "")
    with pytest.raises(adoption_checks.NeverAdoptable, match="no client port without TLS"):
        adoption_checks.check_running_server(settings, former, "", lambda name: False)


def test_the_options_of_the_jvm_become_settings(settings: Settings, tmp_path: Path) -> None:
    (tmp_path / "jaas").write_text("Server { org.apache.zookeeper.server.auth.DigestLoginModule required; };")
    jaas = f"-D{JAAS_CONFIG_PROPERTY}={tmp_path}/jaas"
    flags = "-Xmx1000m -Xmx2G -Dzookeeper.log.dir=/x -Dzookeeper.extendedTypesEnabled=true -Djavax.net.ssl.keyStorePassword=hush"
    found = checked(settings, "", jaas, "-javaagent:/opt/jmx.jar", *flags.split())
    assert tomllib.loads(former_settings.format_as_toml(found.settings_to_add))["zookeeper"] == {
        "heap": "2048m",
        "jvm_flags": [jaas, "-Djavax.net.ssl.keyStorePassword=..."],
        "extra": {"extendedTypesEnabled": "true", "fips-mode": "false"},
    }
    for notice in ("-javaagent", "the heap is not 2048m", f"replace this machine need {tmp_path}/jaas too"):
        assert notice in str(found.change_notices)


def test_a_misspelled_property_of_the_old_server_is_named(settings: Settings) -> None:
    assert "did you mean snapSizeLimitInKb?" in str(checked(settings, "snapSizeLimitInKB=1000\n").change_notices)


def test_the_file_of_the_running_server_counts_and_not_the_one_with_the_usual_name(settings: Settings) -> None:
    Path(settings.node.conf_dir, "zoo.cfg").write_text(f"dataDir={settings.node.data_dir}\ntickTime=2000\n")
    assert checked(settings, "maxClientCnxns=7\n").settings_to_add["zookeeper.max_client_cnxns"] == "7"


def test_a_hidden_password_that_was_pasted_is_refused(settings: Settings) -> None:
    (found,) = start_checks.find_start_obstacles(
        settings._replace(zookeeper=Zookeeper(extra={"ssl.keyStore.password": "..."})), None
    )
    assert "write the password" in found


@pytest.mark.skipif(os.geteuid() != 0, reason="SKIPPED, NOT PROVED: only root can give files to another user")
def test_the_command_that_gives_the_server_its_files_works(settings: Settings) -> None:
    os.chown(f"{settings.node.data_dir}/version-2", 65534, -1)
    for name in ("version-2/log.1", "zookeeper.out"):
        Path(settings.node.data_dir, name).touch()
    for command in re.findall(r": sudo (.*)", "\n".join(start_checks.find_start_obstacles(settings, None))):
        subprocess.run(command, shell=True, check=True)
    assert server_service.choose_server_uid(settings.node) == 65534
    assert Path(settings.node.data_dir, "zookeeper.out").owner() == "root", "the server does not need that file"


@pytest.mark.parametrize("name", ["conf_dir", "data_dir", "data_log_dir"])
@pytest.mark.parametrize("folder", ["/", "/etc", "/usr/local/etc", "/opt", "/mnt", "/var/lib", "/var/log", "shared", "link"])
def test_no_folder_of_the_system_is_given_to_the_servers_user(settings: Settings, tmp_path: Path, name: str, folder: str) -> None:
    """The commands are only read."""
    (tmp_path / "shared/postgresql").mkdir(parents=True)
    (tmp_path / "link").symlink_to("/etc")
    node = settings.node._replace(**{name: str(tmp_path / folder)})
    obstacles = "\n".join(start_checks._find_ownership_obstacles(node, os.geteuid() + 1))
    assert str(tmp_path / folder) not in " ".join(re.findall(r"sudo chown .*", obstacles)).split()
    assert (f"writes into {tmp_path / folder}, but" in obstacles) == (name != "data_log_dir")


@pytest.mark.parametrize(("version", "is_kept"), [("3.8.4", False), ("3.9.4", False), ("3.9.5", True), ("3.10.0", True)])
def test_only_a_distribution_that_zkboot_can_start_is_written_into_the_settings(
    tmp_path: Path, version: str, is_kept: bool
) -> None:
    (tmp_path / "lib").mkdir()
    (tmp_path / f"lib/zookeeper-{version}.jar").touch()
    former = FormerServer(1, 0, (), "zoo.cfg", {}, str(tmp_path), "")
    assert ("node.zookeeper_home" in derive_path_and_port_settings(former)) == is_kept


@pytest.mark.parametrize(("question", "answer"), [("is-enabled", "enabled"), ("is-active", "activating")])
def test_a_service_that_would_start_a_second_server_is_refused(
    settings: Settings, tmp_path: Path, monkeypatch: pytest.MonkeyPatch, question: str, answer: str
) -> None:
    (tmp_path / "systemctl").write_text(f'#!/bin/sh\n[ "$*" = "{question} confluent-zookeeper" ] && echo {answer}\n')
    (tmp_path / "systemctl").chmod(0o755)
    monkeypatch.setenv("PATH", str(tmp_path))
    with pytest.raises(CommandRefused, match=r"sudo systemctl disable --now confluent-zookeeper$"):
        adoption_checks.require_former_server_stopped(settings)
    assert 'set node.service = "process"' in next(
        start_checks.find_start_obstacles(settings._replace(node=settings.node._replace(service="systemd")), None)
    )
