"""How `zkboot adopt` recognizes a server that it has not started. A folder stands for the server's folder in /proc."""

import os
from functools import partial
from pathlib import Path

import pytest

from zkboot.errors import ZkbootError
from zkboot.migrate import adoption_checks, former_server
from zkboot.migrate.former_server import FormerServer
from zkboot.settings.keys import Node
from zkboot.zookeeper.process.jvm import MAIN_CLASS


@pytest.fixture
def process(tmp_path: Path) -> Path:
    (folder := tmp_path / "4711").mkdir()
    (folder / "cwd").symlink_to(tmp_path)
    (folder / "status").write_text("Name:\tjava\nUid:\t480\t0\t0\t0\n")
    (tmp_path / "zoo.cfg").write_text("dataDir=/data\n")
    return folder


def inspect(process: Path, *command: str) -> FormerServer | None:
    (process / "cmdline").write_text("".join(f"{word}\0" for word in command))
    return former_server._inspect_process(process)


@pytest.mark.parametrize(
    ("command", "is_server"),
    [
        (("/usr/bin/java", "-Xmx1g", MAIN_CLASS, "zoo.cfg"), True),
        (("java", MAIN_CLASS, "zoo.cfg"), True),
        (("java", "org.apache.zookeeper.server.ZooKeeperServerMain", "zoo.cfg"), True),
        (("java", "kafka.Kafka", "zoo.cfg"), False),
        (("grep", MAIN_CLASS, "zoo.cfg"), False),
        (("java", "-version"), False),
    ],
)
def test_only_a_jvm_with_zookeepers_main_class_is_a_server(process: Path, command: tuple[str, ...], is_server: bool) -> None:
    assert (inspect(process, *command) is not None) == is_server


def test_a_server_is_described_by_its_command_line_and_its_environment(process: Path, tmp_path: Path) -> None:
    (tmp_path / "apache/lib").mkdir(parents=True)
    (tmp_path / "apache/lib/zookeeper-3.9.5.jar").touch()
    (process / "environ").write_text(f"JAVA_TOOL_OPTIONS=-Da=1 -Db=2\0CLASSPATH=/usr/lib/*:{tmp_path}/apache/lib/*\0")
    found = inspect(process, "java", "-cp", "plugin.jar", "-Xmx1g", MAIN_CLASS, "zoo.cfg")
    flags = ("-Da=1", "-Db=2", "-cp", "-Xmx1g")
    assert found == FormerServer(4711, 480, flags, f"{tmp_path}/zoo.cfg", {"dataDir": "/data"}, f"{tmp_path}/apache", "")


@pytest.mark.parametrize(
    ("unit", "hint"),
    [
        ("confluent-zookeeper.service", "sudo systemctl disable --now confluent-zookeeper.service"),
        ("cron.service", "process 4711"),
        ("session-4.scope", "process 4711"),
    ],
)
def test_only_the_servers_own_unit_is_to_be_switched_off(process: Path, unit: str, hint: str) -> None:
    (process / "cgroup").write_text(f"0::/system.slice/{unit}\n")
    found = inspect(process, "java", MAIN_CLASS, "zoo.cfg")
    assert found is not None and found.stop_hint == hint


def test_an_address_belongs_to_this_machine_only_if_an_interface_has_it() -> None:
    assert adoption_checks._is_address_of_this_machine("127.0.0.1")
    assert not adoption_checks._is_address_of_this_machine("192.0.2.1")  # reserved for documentation; nothing is sent


def test_another_users_server_needs_root(monkeypatch: pytest.MonkeyPatch) -> None:
    server = FormerServer(4711, 480, (), "zoo.cfg", {"dataDir": "/data"}, "", "")
    monkeypatch.setattr(former_server, "iter_running_servers", lambda: [server])
    for uid in (0, 480):
        monkeypatch.setattr(os, "geteuid", partial(int, uid))
        assert former_server.find_former_server(Node()) == server
    monkeypatch.setattr(os, "geteuid", lambda: 1000)
    with pytest.raises(ZkbootError, match="run this with sudo"):
        former_server.find_former_server(Node())


@pytest.mark.parametrize(("log_dir", "setting"), [("/logs", "/logs"), ("/data", None), ("logs", None)])
def test_a_folder_of_its_own_for_the_logs_becomes_a_setting(log_dir: str, setting: str | None) -> None:
    server = FormerServer(4711, 480, (), "/conf/zoo.cfg", {"dataDir": "/data", "dataLogDir": log_dir}, "", "")
    derived = former_server.derive_path_and_port_settings(server)
    assert (derived["node.conf_dir"], derived["node.data_dir"], derived.get("node.data_log_dir")) == ("/conf", "/data", setting)
