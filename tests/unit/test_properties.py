"""ZooKeeper's properties. A table says what zkboot does with each, and zoo.cfg and the server's arguments match this table."""

import re
import zipfile
from pathlib import Path

import pytest

from tests.lab.settings import zookeeper_home
from zkboot.errors import SettingsError
from zkboot.settings import loading, properties, sizing
from zkboot.settings.keys import KEYS, Aws, Node, Settings, Zookeeper
from zkboot.zookeeper import configuration, jvm, zoo_cfg

MEMORY = 4096 * sizing.MIB
SETTINGS = Settings("test", Aws("bucket"), Node(zookeeper_home=str(zookeeper_home()), service="process"))
# Only clients use these, or programs that start a server in another way.
NOT_A_SERVERS = re.compile(
    r"client\.secure|clientCnxnSocket|clientPortAddress|configuration|controllerPort|disableAutoWatchReset|request\.timeout"
    r"|sasl\.client.*|server\.principal|version"
)
# Settings that only the server needs. The server gets the TLS settings through its certificates: tests/tls.
TOLD = {name for name in KEYS if name.startswith("zookeeper.")} | {"node.data_dir", "node.data_log_dir"}
TOLD -= {"zookeeper.tls", "zookeeper.tls_names"}


def told(settings: Settings) -> tuple[object, ...]:
    """Return everything that a server is given: zoo.cfg, its arguments, and the ports in its server line."""
    text = zoo_cfg.render(settings, 12, "super:abc=", "/etc/zookeeper/zoo.cfg.dynamic.5")
    return text, jvm.arguments(settings, MEMORY), settings.limits().ports


@pytest.mark.parametrize("name", sorted(TOLD))
def test_each_setting_reaches_the_server(name: str) -> None:
    section, _, field = name.partition(".")
    value = getattr(getattr(SETTINGS, section), field)
    other = {int: 77, str: "/1g", tuple: ("-Da=b",), dict: {"a": 1}}[type(value)]
    changed = getattr(SETTINGS, section)._replace(**{field: "1g" if field == "heap" else other})
    assert told(SETTINGS._replace(**{section: changed})) != told(SETTINGS)


def test_zkboot_writes_what_the_table_says_that_it_writes() -> None:
    timeouts = Zookeeper(min_session_timeout=5000, max_session_timeout=50000)
    text, arguments, _ = told(SETTINGS._replace(zookeeper=timeouts, node=SETTINGS.node._replace(data_log_dir="/log")))
    written = properties.FROM_SETTINGS.keys() | properties.FIXED.keys() | properties.UNLESS_GIVEN.keys()
    assert configuration.properties(text).keys() | {"jute.maxbuffer"} == written
    refused = properties.refused_as_flags() | {f"-dzookeeper.{name}": refusal for name, refusal in properties.refused().items()}
    options = [argument.partition("=")[0] for argument in arguments if argument.startswith("-D")]
    assert [option for option in options if not properties.named(refused, option)] == []


def test_every_property_that_a_server_reads_is_in_the_table() -> None:
    """The names are constants in ZooKeeper's classes. Each is stored as a byte 1, two bytes for the length, and the text."""
    known = {row.name.lower() for row in properties.rows()}
    found = set()
    with zipfile.ZipFile(next(zookeeper_home().glob("lib/zookeeper-[0-9]*.jar"))) as jar:
        for name in jar.namelist():
            for length, text in re.findall(rb"\x01(..)zookeeper\.([\w.-]+)", jar.read(name), re.DOTALL):
                found.add(text[: int.from_bytes(length) - len("zookeeper.")].decode())
    assert len(found) > 150
    missing = [
        name
        for name in sorted(found)
        if not NOT_A_SERVERS.fullmatch(name)
        and not {name.lower(), f"zookeeper.{name}".lower(), f"{name}*".lower(), f"{name.partition('.')[0]}.*".lower()} & known
    ]
    assert missing == []


def refused(extra: dict[str, str], *flags: str, **zookeeper: str) -> str:
    """Return the error for these settings, or "" if zkboot accepts them."""
    given = {f"zookeeper.extra.{name}": value for name, value in extra.items()}
    given |= {f"zookeeper.{name}": value for name, value in zookeeper.items()}
    listed = ", ".join(f"'{flag}'" for flag in flags)
    try:
        loading.load(None, {"cluster": "demo", "aws.bucket": "demo-bucket", "zookeeper.jvm_flags": f"[{listed}]", **given})
    except SettingsError as error:
        return str(error)
    return ""


@pytest.fixture(autouse=True)
def no_settings_elsewhere(monkeypatch: pytest.MonkeyPatch, tmp_path: Path) -> None:
    monkeypatch.delenv("ZKBOOT_CONFIG", raising=False)
    monkeypatch.setattr(loading, "DEFAULT_PATH", str(tmp_path / "none.toml"))


@pytest.mark.parametrize(
    ("name", "value", "says"),
    [
        ("tickTime", "3000", "zkboot writes tickTime itself: set zookeeper.tick_time instead"),
        ("TICKTIME", "3000", "set zookeeper.tick_time instead"),
        (
            "standaloneEnabled",
            "true",
            "zkboot writes standaloneEnabled itself: other servers must be able to join a single server",
        ),
        ("server.1", "a:2888:3888", "members join and leave by themselves"),
        ("forceSync", "no", "a power cut could destroy acknowledged writes"),
        ("skipACL", "yes", "everyone could read and change every znode"),
        ("syncEnabled", "false", "would have a gap that ZooKeeper does not notice"),
        ("observer.syncEnabled", "false", "would have a gap that ZooKeeper does not notice"),
        ("closeSessionTxn.enabled", "false", "no server could read the transaction logs"),
        ("snapshot.trust.empty", "true", "let the old servers write a snapshot"),
        ("snapshot.compression.method", "snappy", 'would read the snapshots too slowly; write "gz"'),
        ("snapshot.compression.method", "GZIP", 'write "gz"'),  # ZooKeeper uses no compression for this value
        ("jute.maxbuffer.extrasize", "4194304", "set zookeeper.jute_maxbuffer"),
        ("leaderServes", "no", "would not answer zkboot either"),
        ("maxCnxns", "1000", "set zookeeper.max_client_cnxns instead"),
        ("enforce.auth.enabled", "true", "not see the quorum; remove it"),
        ("sessionrequireclientsaslauth", "true", "not see the quorum; remove it"),
        ("connectionMaxTokens", "10", "ZooKeeper does not read connectionMaxTokens: write connection_throttle_tokens"),
    ],
)
def test_what_would_harm_or_do_nothing_is_refused_however_it_is_given(name: str, value: str, says: str) -> None:
    assert says in refused({name: value})
    assert says in refused({f"zookeeper.{name}": value})
    assert says in refused({}, f"-Dzookeeper.{name}={value}")


@pytest.mark.parametrize(
    ("name", "value"),
    [
        ("leaderServes", "yes"),
        ("maxCnxns", "0"),
        ("forceSync", "yes"),
        ("skipACL", "no"),
        ("syncEnabled", "true"),
        ("electionAlg", "3"),
        ("peerType", "participant"),
        ("quorumListenOnAllIPs", "false"),
        ("DigestAuthenticationProvider.digestAlg", "SHA1"),
        ("snapshot.compression.method", ""),
        ("snapshot.compression.method", "GZ"),
        # zkboot writes these values by default:
        ("tickTime", "2000"),
        ("maxClientCnxns", "60"),
        ("snapCount", "100000"),
        ("minSessionTimeout", "4000"),
        ("maxSessionTimeout", "40000"),
        ("dataLogDir", "/var/lib/zookeeper/data"),
        ("reconfigEnabled", "true"),
    ],
)
def test_what_a_server_does_anyway_may_be_written_out(name: str, value: str) -> None:
    assert refused({name: value}) == refused({}, f"-Dzookeeper.{name}={value}") == ""
    text, _, _ = told(SETTINGS._replace(zookeeper=Zookeeper(extra={name: value})))
    lines = [line.partition("=")[0] for line in str(text).splitlines()]
    assert len(lines) == len(set(lines)), "no key twice"


@pytest.mark.parametrize(
    ("flags", "extra", "says"),
    [
        (("-Djute.maxbuffer=4194304",), {}, "zkboot writes it itself: set zookeeper.jute_maxbuffer instead"),
        (("-Djute.maxbuffer=1048575",), {}, ""),
        (("-Dzookeeper.sslQuorum=true",), {}, "ZooKeeper reads sslQuorum only from zoo.cfg: write it into [zookeeper.extra]"),
        (("-Dzookeeper.metricsProvider.httpPort=7000",), {}, "ZooKeeper reads metricsProvider.* only from zoo.cfg"),
        (("-Dzookeeper.4lw.commands.whitelist=ruok",), {}, "write it into [zookeeper.extra]"),
        (("-Dlogback.configurationFile=/my.xml",), {}, "zkboot sets it itself, so that the logs reach the journal"),
        (("-Dzookeeper.server.realm=EXAMPLE.COM", "-Dreadonlymode.enabled=true", "-Dmine=1"), {}, ""),
        ((), {"readonlymode.enabled": "true"}, 'write "-Dreadonlymode.enabled=..." into zookeeper.jvm_flags'),
        ((), {"zookeeper.preAllocSize": "100"}, "zoo.cfg has no keys that begin with zookeeper.: write preAllocSize"),
        (
            ("-Dzookeeper.preAllocSize=100",),
            {"preAllocSize": "200"},
            "zookeeper.extra has another value, and ZooKeeper uses that one",
        ),
        (("-Dzookeeper.preAllocSize=100",), {"preAllocSize": "100"}, ""),
    ],
)
def test_a_flag_that_something_overrides_is_named(flags: tuple[str, ...], extra: dict[str, str], says: str) -> None:
    said = refused(extra, *flags)
    assert says in said and bool(says) == bool(said)


@pytest.mark.parametrize(
    ("flag", "heap", "fits"),
    [
        ("-Xms4g", "512m", False),
        ("-XX:InitialHeapSize=536870913", "512m", False),
        ("-Xms524289k", "512m", False),
        ("-Xms512m", "512m", True),
        ("-Xms1G", "1g", True),
        ("-Xss4g", "512m", True),
        ("-Xms4g", "", True),  # depends on the machine's memory
    ],
)
def test_no_jvm_begins_with_more_than_its_heap(flag: str, heap: str, fits: bool) -> None:
    says = f"no JVM starts with more than its heap: lower the flag, or raise zookeeper.heap ({heap})"
    assert (says in refused({}, flag, heap=heap)) is not fits


def test_a_computed_heap_is_compared_where_the_memory_is_known(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(sizing, "memory_of_machine", lambda: MEMORY)
    jvm.expect_heap(SETTINGS._replace(zookeeper=Zookeeper(jvm_flags=("-Xms2g",))))
    with pytest.raises(SettingsError, match="-Xms2049m: no JVM starts with more than its heap, and zkboot gives it 2048m"):
        jvm.expect_heap(SETTINGS._replace(zookeeper=Zookeeper(jvm_flags=("-Xms2049m",))))


@pytest.mark.parametrize(
    ("given", "words"),
    [("ruok, conf,stat", "srvr, mntr, ruok, conf, stat"), ("mntr", "srvr, mntr"), ("*", "srvr, mntr, *")],
)
def test_four_letter_words_are_added_to_zkboots_own(given: str, words: str) -> None:
    assert refused({"4lw.commands.whitelist": given}) == ""
    text, _, _ = told(SETTINGS._replace(zookeeper=Zookeeper(extra={"4lw.commands.whitelist": given})))
    assert configuration.properties(str(text))["4lw.commands.whitelist"] == words


def test_a_word_that_zookeeper_does_not_know_is_refused() -> None:
    assert "you can add the words conf, cons, " in refused({"4lw.commands.whitelist": "ruok, rouk"})


def test_the_metrics_have_their_own_ports_and_no_second_provider() -> None:
    """An operator who has set ZooKeeper's properties in an earlier version keeps them, without metrics_port."""
    provider = {"metricsProvider.className": "a.Provider"}
    assert refused(provider) == refused({}, metrics_port="7000") == ""
    assert refused({"metricsProvider.exportJvmInfo": "false"}, metrics_port="7000") == ""
    assert "zkboot writes metricsProvider.className itself with metrics_port" in refused(provider, metrics_port="7000")
    for port in ("2181", "2180"):
        assert "client_port must be another one" in refused({}, metrics_port=port)
