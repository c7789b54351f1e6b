"""Membership files, answers to four-letter words, computed figures, and zoo.cfg."""

from pathlib import Path

import pytest

from zkboot.errors import EXIT_HALTED, SettingsError, UnknownFact, UnsupportedSetup
from zkboot.model import Configuration, Mode, Reconfiguration, Role, Server, TlsStage
from zkboot.node_protocols import ServerStats
from zkboot.settings import sizing
from zkboot.settings.keys import Aws, Settings, Zookeeper
from zkboot.zookeeper.config import dynamic_config, tls_files, zoo_cfg
from zkboot.zookeeper.process import jvm, systemd_service
from zkboot.zookeeper.protocol import ensemble_requests, four_letter_words

MIB = 1 << 20


def test_lines_are_read_as_zookeeper_writes_them_and_written_alike() -> None:
    text = (
        "server.1=10.0.0.1:2888:3888:participant;10.0.0.1:2181\n"
        "server.2=10.0.0.2:1:2:observer;3\n"
        "server.3=[fd00::3]:2888:3888;[fd00::3]:2181\n"
        "version=10000000e\n"
    )
    found = dynamic_config.parse_configuration(text)
    assert found == Configuration(
        0x10000000E,
        (Server(1, "10.0.0.1"), Server(2, "10.0.0.2", Role.OBSERVER, 3, 1, 2), Server(3, "fd00::3")),
    )
    assert dynamic_config.parse_configuration(dynamic_config.format_without_version(found), found.version) == found
    assert "version" not in dynamic_config.format_without_version(found)


def test_a_line_without_a_client_port_has_that_of_whoever_shows_it() -> None:
    """The clientPort in zoo.cfg appears in no line of /zookeeper/config (observed with ZooKeeper 3.9.5)."""
    text = "server.1=10.0.0.1:12888:13888:participant\nserver.2=10.0.0.2:1:2;3\nversion=0"
    own, other = dynamic_config.parse_configuration(text, client_port=12181).servers
    assert own == Server(1, "10.0.0.1", Role.PARTICIPANT, 12181, 12888, 13888) and other.client_port == 3


@pytest.mark.parametrize(
    ("clients", "port"),
    [
        (";10.0.0.1:2182;10.0.0.1:2281", 2182),
        (";2182;2281", 2182),
        (";[fd00::1]:2182;[fd00::1]:2281", 2182),
        (";;10.0.0.1:2281", 2181),
    ],
)
def test_the_port_for_clients_with_tls_is_not_taken_for_the_other(clients: str, port: int) -> None:
    """These lines are from ZooKeeper 3.10."""
    assert dynamic_config.parse_configuration(f"server.1=10.0.0.1:2888:3888:participant{clients}").servers[0].client_port == port


@pytest.mark.parametrize(
    "text",
    [
        "",
        "# nothing\n",
        "server.x=1:2:3",
        "server.1=10.0.0.1",
        "server.1=a:1:2:witness;3",
        "server.1=a:1:2|b:1:2;3",
    ],
)
def test_what_votes_cannot_be_counted_by_is_refused(text: str) -> None:
    with pytest.raises(ValueError):
        dynamic_config.parse_configuration(text)


@pytest.mark.parametrize("line", ["group.1=1:2:3", "weight.1=2"])
def test_weighted_votes_are_for_an_operator_to_change(line: str) -> None:
    with pytest.raises(UnsupportedSetup, match=f"{line}: zkboot counts each voter as one") as found:
        dynamic_config.parse_configuration(f"server.1=10.0.0.1:2888:3888\n{line}")
    assert found.value.exit_code == EXIT_HALTED


def test_the_version_is_in_the_files_name(tmp_path: Path) -> None:
    conf, servers = str(tmp_path), (Server(1, "10.0.0.1"), Server(2, "10.0.0.2"))
    assert dynamic_config.read_committed(conf) is None
    for version in (0, 0x10000000E):
        written = Configuration(version, servers)
        dynamic_config.write_committed(conf, written)
        assert dynamic_config.read_committed(conf) == written
    assert dynamic_config.read_committed_config_path(conf) == f"{conf}/zoo.cfg.dynamic.10000000e"
    dynamic_config.write_committed(conf, Configuration(7, servers[:1]))
    for name in ("zoo.cfg.dynamic.next.tmp", "zoo.cfg.dynamic.9.tmp", "zoo.cfg.dynamic.9.zkboot-new"):
        (tmp_path / name).write_text("")  # another process is writing the file at this moment
    own = dynamic_config.find_local_server_entry(conf, 2)
    assert own == servers[1]
    assert dynamic_config.find_local_server_entry(conf, 3) is None


def test_a_file_that_is_named_and_missing_or_not_understood_is_unknown(tmp_path: Path) -> None:
    dynamic_config.set_committed_config_path(str(tmp_path), f"{tmp_path}/zoo.cfg.dynamic.5")
    with pytest.raises(UnknownFact, match=r"dynamic\.5, which is not there"):
        dynamic_config.read_committed(str(tmp_path))
    (tmp_path / "zoo.cfg.dynamic.5").write_text("")
    with pytest.raises(UnknownFact, match=r"dynamic\.5: not a configuration"):
        dynamic_config.read_committed(str(tmp_path))


SRVR = "Zookeeper version: 3.9.5\nLatency min/avg/max: 0/0.0/0\nZxid: 0x100000007\nMode: {}\nNode count: 5\n"


def test_answers() -> None:
    assert four_letter_words.parse_srvr(SRVR.format("observer")) == ServerStats(Mode.OBSERVER, 0x100000007, znode_count=5)
    assert four_letter_words.parse_srvr("This ZooKeeper instance is not currently serving requests\n") == ServerStats(
        Mode.NONE, 0
    )
    leader = ServerStats(Mode.LEADER, 1)
    figures = "zk_server_state\tleader\nzk_synced_followers\t3\nzk_synced_non_voting_followers\t1\nzk_quorum_size\t3\n"
    assert four_letter_words.add_leader_metrics(leader, figures) == ServerStats(Mode.LEADER, 1, 2, 3)
    assert four_letter_words.add_leader_metrics(leader, "zk_server_state\tfollower\n") is None
    assert four_letter_words.add_leader_metrics(leader, "mntr is not executed because it is not in the whitelist.\n") == leader


def test_asking_nobody_and_those_who_are_not_there() -> None:
    assert four_letter_words.query_server_stats([], 1) == {}
    assert four_letter_words.query_server_stats([("127.0.0.1", 1)], 1) == {("127.0.0.1", 1): None}


@pytest.mark.parametrize(
    ("memory", "heap"), [(0, "128m"), (512, "256m"), (1900, "896m"), (3 * 1024, "1536m"), (64 * 1024, "8192m")]
)
def test_heap(memory: int, heap: str) -> None:
    assert sizing.compute_heap_size(memory * MIB) == heap


@pytest.mark.parametrize(
    ("size", "tick", "limit"), [(0, 2000, 10), (1, 2000, 11), (20 * MIB, 2000, 11), (1024 * MIB, 2000, 62), (20 * MIB, 200, 20)]
)
def test_init_limit(size: int, tick: int, limit: int) -> None:
    assert sizing.compute_init_limit(size, tick) == limit


def test_zoo_cfg() -> None:
    settings = Settings("test", Aws("bucket"), zookeeper=Zookeeper(max_session_timeout=60000, extra={"a.b": True, "c": 5}))
    text = zoo_cfg.render_zoo_cfg(settings, 12, "super:abc=", "/etc/zookeeper/zoo.cfg.dynamic.5")
    values = dynamic_config.parse_java_properties(text)
    assert len(values) == len(text.splitlines()) and "" not in text.splitlines()
    assert values["initLimit"] == "12"
    assert values["maxSessionTimeout"] == "60000" and "minSessionTimeout" not in values
    assert values["a.b"] == "true" and values["c"] == "5"
    assert values["DigestAuthenticationProvider.superDigest"] == "super:abc="
    assert values["4lw.commands.whitelist"] == "srvr, mntr, cons"
    assert "dynamicConfigFile" not in zoo_cfg.render_zoo_cfg(settings, 12, "super:abc=", None)


def test_the_super_digest_is_shown_to_nobody_on_the_machine_unless_the_settings_ask_for_it() -> None:
    def admin_server(**extra: bool) -> list[str]:
        given = {name.replace("_", "."): value for name, value in extra.items()}
        text = zoo_cfg.render_zoo_cfg(Settings("test", Aws("bucket"), zookeeper=Zookeeper(extra=given)), 12, "super:abc=", None)
        return [line for line in text.splitlines() if "enableServer" in line]

    assert admin_server() == ["admin.enableServer=false"]
    assert admin_server(admin_enableServer=True) == ["admin.enableServer=true"]


def test_the_super_digest_is_zookeepers() -> None:
    # made by: java org.apache.zookeeper.server.auth.DigestAuthenticationProvider super:test
    assert zoo_cfg.compute_super_digest("test") == "super:D/InIHSb7yEEbrWz8b9l71RjZJU="


def test_a_change_is_seen_to_be_made() -> None:
    one, two = Server(1, "10.0.0.1"), Server(2, "10.0.0.2")
    both = Configuration(9, (one, two))
    assert ensemble_requests.is_change_applied(Reconfiguration((two,), (), 5), both)
    assert not ensemble_requests.is_change_applied(Reconfiguration((two._replace(role=Role.OBSERVER),), (), 5), both)
    assert not ensemble_requests.is_change_applied(Reconfiguration((), (2,), 5), both)
    assert ensemble_requests.is_change_applied(Reconfiguration((two,), (2,), 5), both)
    assert ensemble_requests.is_change_applied(Reconfiguration((), (3,), 5), both)


def test_the_java_command(tmp_path: Path) -> None:
    (tmp_path / "lib").mkdir()
    for name in ("b.jar", "a.jar", "notes.txt"):
        (tmp_path / "lib" / name).touch()
    settings = Settings("test", Aws("bucket"), zookeeper=Zookeeper(jvm_flags=("-XX:+UseSerialGC",)))
    settings = settings._replace(node=settings.node._replace(zookeeper_home=str(tmp_path)))
    arguments = jvm.build_arguments(settings, 4096 * MIB)
    assert {"-Xmx2048m", "-XX:+ExitOnOutOfMemoryError", "-XX:+UseSerialGC"} <= set(arguments)
    assert arguments[arguments.index("-cp") + 1] == f"{tmp_path}/lib/a.jar:{tmp_path}/lib/b.jar"
    assert arguments[-1] == "/etc/zookeeper/zoo.cfg"
    archived = settings._replace(zookeeper=settings.zookeeper._replace(shared_archive="/a.jsa", heap="1g"))
    assert {"-Xmx1g", "-XX:SharedArchiveFile=/a.jsa"} <= set(jvm.build_arguments(archived, 4096 * MIB))
    settings = settings._replace(node=settings.node._replace(conf_dir=str(tmp_path)))
    tls_files.write_files(str(tmp_path), tls_files.TlsState(TlsStage.ACCEPTS_TLS))
    assert set(jvm.build_arguments(settings, 4096 * MIB)) - set(arguments) == {*jvm.TLS_STARTUP_FLAGS, f"{tmp_path}/zoo.cfg"}


def test_the_unit_keeps_the_log_of_the_garbage_collector_and_asks_for_no_heap_dump(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(jvm.files, "list_folder", {"/opt/zookeeper/lib": ["a.jar"]}.__getitem__)
    flags = {flag.partition("=")[0] for flag in jvm.build_arguments(Settings("test", Aws("bucket")), 256 * MIB)}
    assert "-Xlog:gc*,safepoint:file" in flags and "-XX:+HeapDumpOnOutOfMemoryError" not in flags


@pytest.mark.parametrize(
    ("state", "pid", "age"),
    [
        ("active", 7, 10.0),
        ("activating", 0, 10.0),
        ("deactivating", 7, 10.0),
        ("deactivating", 0, None),
        ("inactive", 0, None),
        ("failed", 0, None),
    ],
)
def test_what_systemd_shows(state: str, pid: int, age: float | None) -> None:
    shown = f"LoadState=loaded\nActiveState={state}\nMainPID={pid}\n{systemd_service.START_TIME_PROPERTY}=90000000\n"
    assert systemd_service.parse_unit_uptime(shown, 100.0) == age


@pytest.mark.parametrize("state", ["maintenance", "unknown"])
def test_a_unit_that_neither_runs_nor_stands_still_is_unknown(state: str) -> None:
    shown = "" if state == "unknown" else f"LoadState=loaded\nActiveState={state}\n"
    with pytest.raises(UnknownFact, match=rf"^zookeeper\.service is {state}; see systemctl status zookeeper\.service$"):
        systemd_service.parse_unit_uptime(shown, 100.0)


def test_a_machine_without_the_unit_needs_other_settings() -> None:
    with pytest.raises(SettingsError, match=r"^node\.service: there is no zookeeper\.service on this machine"):
        systemd_service.parse_unit_uptime("LoadState=not-found\nActiveState=inactive\n", 100.0)


@pytest.mark.parametrize(
    ("text", "found"),
    [
        ("a=one,\\\n    two\nb=3", {"a": "one,two", "b": "3"}),
        ("a=one,\\\r\n\t#two\\\r\n three\r\nb=3\\", {"a": "one,#twothree", "b": "3"}),
        ("# a comment \\\nb=3", {"b": "3"}),
        ("a=C\\:\\\\\nb=\\u0033", {"a": "C:\\", "b": "3"}),
        ("a=1\\\n\nb 3", {"a": "1", "b": "3"}),
    ],
)
def test_lines_go_on_and_are_escaped_as_in_java(text: str, found: dict[str, str]) -> None:
    assert dynamic_config.parse_java_properties(text) == found
