"""The obstacles that `zkboot adopt --through` finds. Each sentence says what to change."""

import tomllib
from collections.abc import Mapping
from pathlib import Path
from types import SimpleNamespace

import pytest
from kazoo.exceptions import NoNodeError

from zkboot.errors import UnknownFact
from zkboot.loop import quorum_discovery
from zkboot.migrate import adoption_checks
from zkboot.migrate.former_settings import (
    SettingsComparison,
    compare_settings,
    format_as_overrides,
    format_as_terraform,
    format_as_toml,
)
from zkboot.model import ClusterScope, Configuration, Disk, DiskState, LocalNode, Mode, Server, Unknown
from zkboot.node_protocols import ServerStats
from zkboot.settings.keys import Aws, Node, Settings, Zookeeper
from zkboot.settings.loading import load_settings, load_settings_with_origins
from zkboot.zookeeper.config import zoo_cfg
from zkboot.zookeeper.protocol import client_session

HERE = Settings("demo", Aws("bucket"))


@pytest.mark.parametrize(
    ("server", "says"),
    [
        (Server(2, "127.0.1.1"), "server 2 is 127.0.1.1, which is this machine for every program on it"),
        (Server(1002, "10.0.0.2"), "from 1 to 255, but the ensemble has server 1002"),
        (Server(0, "10.0.0.2"), "from 1 to 255, but the ensemble has server 0"),
        (Server(2, "10.0.0.1"), "2 servers have the address 10.0.0.1"),
        (Server(2, "10.0.0.2", client_port=2182), "the servers have different ports"),
    ],
)
def test_members_that_zkboot_cannot_keep(server: Server, says: str) -> None:
    (found,) = adoption_checks.find_membership_obstacles(HERE, Configuration(1, (Server(1, "10.0.0.1"), server)))
    assert says in found


def test_its_data_is_looked_for_where_its_own_file_says(tmp_path: Path) -> None:
    """The server's log may have its own folder. Without this check, every transaction in it would be lost."""
    conf, data, logs = tmp_path / "conf", tmp_path / "data", tmp_path / "logs"
    settings = HERE._replace(node=Node(conf_dir=str(conf), data_dir=str(data)))
    (nothing,) = adoption_checks.find_zoo_cfg_obstacles(settings)
    assert "copy this server's own zoo.cfg there" in nothing
    conf.mkdir()
    theirs = f"dataDir={data}/\ndataLogDir={logs}\n"
    (conf / "zoo.cfg").write_text(theirs)
    (elsewhere,) = adoption_checks.find_zoo_cfg_obstacles(settings)
    assert f"in {logs}, not in {data}: set node.data_log_dir" in elsewhere
    assert not list(
        adoption_checks.find_zoo_cfg_obstacles(settings._replace(node=settings.node._replace(data_log_dir=str(logs))))
    )
    zoo_cfg.save_copy_of_original(str(conf))
    (conf / "zoo.cfg").write_text("zkboot's own")
    zoo_cfg.save_copy_of_original(str(conf))
    assert (conf / "zoo.cfg.before-zkboot").read_text() == theirs


THEIRS = {
    "dataDir": "/var/lib/zookeeper/data",
    "tickTime": "2000",
    "initLimit": "10",
    "syncLimit": "5",
    "server.1": "10.0.0.1:2888:3888",
    "autopurge.purgeInterval": "1",
    "admin.enableServer": "false",
}


def compared(
    *given: str, live: Mapping[str, str] | None = None, zookeeper: Zookeeper = HERE.zookeeper, **theirs: str
) -> SettingsComparison:
    names = {name.replace("__", "."): value for name, value in theirs.items()}
    return compare_settings({**THEIRS, **names}, live or {}, HERE._replace(zookeeper=zookeeper), given.__contains__)


def test_a_server_that_ran_with_what_the_settings_say_lacks_nothing() -> None:
    assert compared(snapCount="100000", forceSync="yes", maxSessionTimeout="-1") == ({}, [], [])


def test_what_clients_rely_on_is_named_as_it_is_to_be_written() -> None:
    found = compared(
        maxSessionTimeout="120000",
        maxClientCnxns="0",
        sslQuorum="true",
        ssl__keyStore__password="hush",
        **{"4lw.commands.whitelist": "srvr, stat,ruok"},
    )
    written = tomllib.loads(format_as_toml(found.settings_to_add))["zookeeper"]
    assert written == {
        "max_session_timeout": 120_000,
        "max_client_cnxns": 0,
        "extra": {"sslQuorum": "true", "ssl.keyStore.password": "...", "4lw.commands.whitelist": "ruok, stat"},
    }
    assert format_as_terraform({"zookeeper.snap_count": "5", "zookeeper.extra.a.b": "c"}) == (
        'settings = { zookeeper = { snap_count = 5, extra = { "a.b" = "c" } } }'
    )
    same = Zookeeper(max_session_timeout=120_000, max_client_cnxns=0, extra={"sslQuorum": True})
    assert not compared(zookeeper=same, maxSessionTimeout="120000", maxClientCnxns="0", sslQuorum="yes").settings_to_add


def test_where_its_file_says_nothing_a_server_that_runs_tells_and_else_zookeepers_own_value_counts() -> None:
    live = {"maxClientCnxns": "200", "tickTime": "4000", "maxSessionTimeout": "40000"}
    assert compared(live=live).settings_to_add == {"zookeeper.max_client_cnxns": "200"}
    silent = {name: value for name, value in THEIRS.items() if name != "tickTime"}
    assert compare_settings(silent, {}, HERE, lambda setting: False).settings_to_add == {"zookeeper.tick_time": "3000"}
    assert len(compare_settings(silent, {}, HERE, lambda setting: True).change_notices) == 3, (
        "the sessions' limits follow from it"
    )


def test_the_lines_to_add_can_be_read_as_they_are() -> None:
    """ZooKeeper keeps three snapshots, also if its file says one."""
    theirs = {"tickTime": "2000", "autopurge.snapRetainCount": "1", "snapCount": "0500", "commitLogCount": "0500"}
    lines = format_as_toml(compare_settings(theirs, {}, HERE, lambda setting: False).settings_to_add)
    assert tomllib.loads(lines) == {"zookeeper": {"snap_count": 500, "extra": {"commitLogCount": "0500"}}}


KERBEROS_RULE = r"-Dzookeeper.security.auth_to_local=RULE:[2:$1@$0](.*@EXAMPLE\.COM)s/@.*//"


@pytest.mark.parametrize(
    ("theirs", "flags", "said"),
    [
        ({}, [KERBEROS_RULE, "-Djava.security.krb5.conf=/k"], "jvm_flags = "),
        ({"superUser": "zoë😀"}, [], "-Dzookeeper.superUser=zoë😀"),
        ({"snapshotSizeFactor": "0.5"}, [], '"0.5"'),
        ({"4lw.commands.whitelist": "stat, reqs"}, [], '= "stat"'),
        ({"zookeeper.forceSync": "no", "zookeeper.enforceQuota": "true", "a b": "c"}, [], "is left out"),
        ({"quorum.auth.kerberos.servicePrincipal": "a\\b"}, [], "cannot be kept"),
        ({}, ["-Djute.maxbuffer=10"], "cannot be kept"),
        ({}, ["-Xmx128M", "-XX:MaxHeapSize=300m"], 'heap = "300m"'),
        ({}, ["-XX:MaxRAMPercentage=75"], "the heap was set by -XX:MaxRAMPercentage=75"),
    ],
)
def test_zkboot_accepts_every_line_that_it_prints(tmp_path: Path, theirs: dict[str, str], flags: list[str], said: str) -> None:
    found = compare_settings({**THEIRS, **theirs}, {}, HERE, lambda setting: False, flags)
    lines = format_as_toml(found.settings_to_add)
    assert said in "\n".join([lines, *found.obstacles, *found.change_notices])
    (file := tmp_path / "zkboot.toml").write_text(f'cluster = "orders"\naws.bucket = "example"\n{lines}')
    loaded = load_settings_with_origins(str(file), {})
    assert load_settings(str(file), format_as_overrides(found.settings_to_add)) == loaded.settings
    again = compare_settings(
        {**THEIRS, **theirs}, {}, loaded.settings, lambda name: loaded.describe_origin(name) != "default", flags
    )
    assert not again.settings_to_add


def test_terraform_gets_neither_a_template_nor_the_old_machines_heap() -> None:
    assert format_as_terraform({"zookeeper.heap": "30720m"}) == ""
    assert '"$${home}%%{"' in format_as_terraform({"zookeeper.extra.kinit": "${home}%{"})


def test_what_the_operator_has_written_counts_and_is_said() -> None:
    found = compared("zookeeper.snap_count", snapCount="5000")
    assert found == ({}, [], ["zookeeper.snap_count is 100000, and was 5000"])


def test_neither_the_former_nor_the_new_password_is_said() -> None:
    name = "zookeeper.extra.ssl.keyStore.password"
    found = compared(name, zookeeper=Zookeeper(extra={"ssl.keyStore.password": "tulips"}), ssl__keyStore__password="roses")
    assert found == ({}, [], [f"{name} has another value than before"])


def test_what_zkboot_changes_all_the_same_is_said() -> None:
    silent = {name: value for name, value in THEIRS.items() if not name.startswith(("autopurge", "admin"))}
    theirs = {**silent, "DigestAuthenticationProvider.superDigest": "super:hush", "initLimit": "30"}
    missing, impossible, changed = compare_settings(theirs, {}, HERE, lambda setting: False)
    assert not missing and not impossible and "hush" not in str(changed)
    for part in ("initLimit", "superDigest: the super password is in SSM", "snapshots are kept", "AdminServer is off"):
        assert len([change for change in changed if part in change]) == 1


@pytest.mark.parametrize(
    ("theirs", "is_warned"),
    [
        ({"clientPort": "2181"}, True),
        ({"server.1": "10.0.0.1:2888:3888;2181"}, True),
        ({"clientPort": "2181", "clientPortAddress": "10.0.0.1"}, False),
    ],
)
def test_clients_on_the_same_machine_are_told_that_localhost_ends(theirs: dict[str, str], is_warned: bool) -> None:
    assert ("cannot use localhost" in str(compared(**theirs).change_notices)) == is_warned


def test_what_zkboot_cannot_live_with_is_refused() -> None:
    (why,) = compared(skipACL="yes").obstacles
    assert why.startswith("with skipACL=yes everyone could read and change every znode: ")
    assert compared(tickTime="2 s").obstacles == ["tickTime=2 s is not a number: correct it in zoo.cfg"]


def test_an_ensemble_of_zookeeper_3_4_shows_no_configuration() -> None:
    def asked(path: str) -> SimpleNamespace:
        return SimpleNamespace(get=_no_node)

    client = SimpleNamespace(get_async=asked, handler=SimpleNamespace(timeout_exception=TimeoutError))
    with pytest.raises(UnknownFact, match=r"10\.0\.0\.2 has no /zookeeper/config: upgrade"):
        client_session.Session(client, "10.0.0.2", 2181, 0.0, 0.0).read_configuration_and_identity()  # type: ignore[arg-type]


def _no_node(timeout: float) -> None:
    raise NoNodeError


def test_a_leader_that_refuses_its_figures_is_not_taken_for_none() -> None:
    me = LocalNode("i-1", "10.0.0.1", "eu-west-1a", ClusterScope("1", "eu-west-1", "vpc-1", "zk"))
    world = SimpleNamespace()  # the function uses nothing of it here
    quorum, _ = quorum_discovery.find_quorum(world, me, Disk(DiskState.EMPTY), None, {"10.0.0.2": ServerStats(Mode.LEADER, 7)})  # type: ignore[arg-type]
    assert isinstance(quorum, Unknown) and "10.0.0.2 refuses `mntr`" in quorum.why
