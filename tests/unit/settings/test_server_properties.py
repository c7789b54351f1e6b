"""ZooKeeper's properties. A table says what zkboot does with each, and zoo.cfg and the server's arguments match this table."""

import re
import zipfile
from pathlib import Path

import pytest

from tests.lab.settings import zookeeper_home
from tests.lab.settings_cases import DEFAULT_PROPERTIES, FLAGS_BESIDE_EXTRA, FLAGS_BESIDE_HEAP, HARMFUL_PROPERTIES
from zkboot.errors import SettingsError
from zkboot.settings import loading, server_properties, sizing
from zkboot.settings.keys import KEYS, Aws, Node, Settings, Zookeeper
from zkboot.zookeeper.config import dynamic_config, zoo_cfg
from zkboot.zookeeper.process import jvm

MEMORY = 4096 * sizing.MIB
SETTINGS = Settings("test", Aws("bucket"), Node(zookeeper_home=str(zookeeper_home()), service="process"))
# Only clients use these, or programs that start a server in another way.
NOT_A_SERVERS = re.compile(
    r"client\.secure|clientCnxnSocket|clientPortAddress|configuration|controllerPort|disableAutoWatchReset|request\.timeout"
    r"|sasl\.client.*|server\.principal|version"
)
# Settings that only the server needs. The server gets the TLS settings through its certificates: tests/servers/tls.
TOLD = {name for name in KEYS if name.startswith("zookeeper.")} | {"node.data_dir", "node.data_log_dir"}
TOLD -= {"zookeeper.tls", "zookeeper.tls_names"}
# A released configuration may have any other property, with any value. So only a property that harms the data may be added here.
RESTRICTED_IN_RELEASES = """
    4lw.commands.whitelist admin.serverAddress advancedFlowControlEnabled autopurge.purgeInterval autopurge.snapRetainCount
    clientPort clientPortAddress closeSessionTxn.enabled connectionDecreaseRatio connectionDropDecrease connectionDropIncrease
    connectionFreezeTime connectionMaxTokens connectionTokenFillCount connectionTokenFillTime dataDir datadir.autocreate
    dataLogDir db.autocreate DigestAuthenticationProvider.digestAlg DigestAuthenticationProvider.enabled
    DigestAuthenticationProvider.superDigest dynamicConfigFile electionAlg enforce.auth.enabled enforce.auth.scheme
    follower.nodelay forceSync group.* initLimit jute.maxbuffer jute.maxbuffer.extrasize leader.nodelay leaderServes
    maxClientCnxns maxCnxns maxConcurrentDiffSyncs maxConcurrentSnapSyncs maxSessionTimeout maxTimeToWaitForEpoch
    minSessionTimeout observer.syncEnabled oraclePath outstandingHandshake.limit peerType quorumListenOnAllIPs
    readonlymode.enabled reconfigEnabled requestStaleConnectionCheck requestStaleLatencyCheck requestThrottleDropStale
    requestThrottleLimit requestThrottleStallTime server.* sessionRequireClientSASLAuth skipACL snapCount
    snapshot.compression.method snapshot.trust.empty standaloneEnabled syncEnabled syncLimit test.allowDiscontinuousProposals
    testingonly.initialZxid throttledOpWaitTime tickTime weight.* znode.container.checkIntervalMs
    znode.container.maxNeverUsedIntervalMs znode.container.maxPerMinute zookeeper.server.realm
"""


def told(settings: Settings) -> tuple[object, ...]:
    """Return everything that a server is given: zoo.cfg, its arguments, and the ports in its server line."""
    text = zoo_cfg.render_zoo_cfg(settings, 12, "super:abc=", "/etc/zookeeper/zoo.cfg.dynamic.5")
    return text, jvm.build_arguments(settings, MEMORY), settings.build_policy_limits().ports


@pytest.mark.parametrize("name", sorted(TOLD))
def test_each_setting_reaches_the_server(name: str) -> None:
    section, _, field = name.partition(".")
    value = getattr(getattr(SETTINGS, section), field)
    other = {int: 77, str: "/1g", tuple: ("-Da=b",), dict: {"a": 1}}[type(value)]
    changed = getattr(SETTINGS, section)._replace(**{field: {"heap": "1g", "sasl": "on"}.get(field, other)})
    assert told(SETTINGS._replace(**{section: changed})) != told(SETTINGS)


def test_zkboot_writes_what_the_table_says_that_it_writes() -> None:
    timeouts = Zookeeper(min_session_timeout=5000, max_session_timeout=50000)
    text, arguments, _ = told(SETTINGS._replace(zookeeper=timeouts, node=SETTINGS.node._replace(data_log_dir="/log")))
    written = (
        server_properties.SETTING_BY_PROPERTY.keys()
        | server_properties.FIXED_PROPERTIES.keys()
        | server_properties.DEFAULT_PROPERTY_VALUES.keys()
    )
    written |= server_properties.FAST_ELECTION_PROPERTIES.keys()
    assert dynamic_config.parse_java_properties(text).keys() | {"jute.maxbuffer"} == written
    refused = server_properties.build_jvm_flag_restrictions() | {
        f"-dzookeeper.{name}": refusal for name, refusal in server_properties.build_property_restrictions().items()
    }
    options = [argument.partition("=")[0] for argument in arguments if argument.startswith("-D")]
    assert [option for option in options if not server_properties.find_restriction(refused, option)] == ["-Dfile.encoding"], (
        "only a default"
    )


def test_every_property_that_a_server_reads_is_in_the_table() -> None:
    """The names are constants in ZooKeeper's classes. Each is stored as a byte 1, two bytes for the length, and the text."""
    known = {row.name.lower() for row in server_properties.build_documentation_rows()}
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
        loading.load_settings(
            None, {"cluster": "demo", "aws.bucket": "demo-bucket", "zookeeper.jvm_flags": f"[{listed}]", **given}
        )
    except SettingsError as error:
        return str(error)
    return ""


@pytest.fixture(autouse=True)
def no_settings_elsewhere(monkeypatch: pytest.MonkeyPatch, tmp_path: Path) -> None:
    monkeypatch.delenv("ZKBOOT_CONFIG", raising=False)
    monkeypatch.setattr(loading, "DEFAULT_SETTINGS_PATH", str(tmp_path / "none.toml"))


def test_a_property_that_releases_accept_still_reaches_the_server() -> None:
    """A new setting must neither refuse nor override its property while the setting has its default."""
    accepted = set(server_properties.list_known_properties()) - set(RESTRICTED_IN_RELEASES.split())
    extra = {name.replace("*", "any"): "77" for name in accepted} | {"digest.enabled": "true"}
    assert {name for name, value in extra.items() if refused({name: value})} == set(), 'see "Add a setting" in CONTRIBUTING.md'
    text, _, _ = told(SETTINGS._replace(zookeeper=Zookeeper(extra=extra)))
    written = [line for line in str(text).splitlines() if line.partition("=")[0] in extra]
    assert sorted(written) == sorted(f"{name}={value}" for name, value in extra.items())


@pytest.mark.parametrize(("name", "value", "says"), HARMFUL_PROPERTIES)
def test_what_would_harm_or_do_nothing_is_refused_however_it_is_given(name: str, value: str, says: str) -> None:
    assert says in refused({name: value})
    assert says in refused({f"zookeeper.{name}": value})
    assert says in refused({}, f"-Dzookeeper.{name}={value}")


@pytest.mark.parametrize(("name", "value"), DEFAULT_PROPERTIES)
def test_what_a_server_does_anyway_may_be_written_out(name: str, value: str) -> None:
    assert refused({name: value}) == refused({}, f"-Dzookeeper.{name}={value}") == ""
    text, _, _ = told(SETTINGS._replace(zookeeper=Zookeeper(extra={name: value})))
    lines = [line.partition("=")[0] for line in str(text).splitlines()]
    assert len(lines) == len(set(lines)), "no key twice"


@pytest.mark.parametrize(("flags", "extra", "says"), FLAGS_BESIDE_EXTRA)
def test_a_flag_that_something_overrides_is_named(flags: tuple[str, ...], extra: dict[str, str], says: str) -> None:
    said = refused(extra, *flags)
    assert says in said and bool(says) == bool(said)


@pytest.mark.parametrize(("flag", "heap", "fits"), FLAGS_BESIDE_HEAP)
def test_no_jvm_begins_with_more_than_its_heap(flag: str, heap: str, fits: bool) -> None:
    says = f"no JVM starts with more than its heap: lower the flag, or raise zookeeper.heap ({heap})"
    assert (says in refused({}, flag, heap=heap)) is not fits


def test_a_computed_heap_is_compared_where_the_memory_is_known(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(sizing, "read_total_memory_bytes", lambda: MEMORY)
    jvm.check_heap_flags(SETTINGS._replace(zookeeper=Zookeeper(jvm_flags=("-Xms2g",))))
    with pytest.raises(SettingsError, match="-Xms2049m: no JVM starts with more than its heap, and zkboot gives it 2048m"):
        jvm.check_heap_flags(SETTINGS._replace(zookeeper=Zookeeper(jvm_flags=("-Xms2049m",))))


@pytest.mark.parametrize(
    ("given", "words"),
    [("ruok, conf,stat", "srvr, mntr, cons, ruok, conf, stat"), ("mntr", "srvr, mntr, cons"), ("*", "srvr, mntr, cons, *")],
)
def test_four_letter_words_are_added_to_zkboots_own(given: str, words: str) -> None:
    assert refused({"4lw.commands.whitelist": given}) == ""
    text, _, _ = told(SETTINGS._replace(zookeeper=Zookeeper(extra={"4lw.commands.whitelist": given})))
    assert dynamic_config.parse_java_properties(str(text))["4lw.commands.whitelist"] == words


def test_the_metrics_have_their_own_ports_and_no_second_provider() -> None:
    """An operator who has set ZooKeeper's properties in an earlier version keeps them, without metrics_port."""
    provider = {"metricsProvider.className": "a.Provider"}
    assert refused(provider) == refused({}, metrics_port="7000") == ""
    assert refused({"metricsProvider.exportJvmInfo": "false"}, metrics_port="7000") == ""
    assert "zkboot writes metricsProvider.className itself with metrics_port" in refused(provider, metrics_port="7000")
    for port in ("2181", "2180"):
        assert "client_port must be another one" in refused({}, metrics_port=port)
