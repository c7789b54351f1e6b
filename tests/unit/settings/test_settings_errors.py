"""The settings: one error names all problems, each with file, line and key."""

from pathlib import Path

import pytest

from tests.lab.settings_cases import INVALID_BACKUP_OVERRIDES, INVALID_OVERRIDES, INVALID_ZOO_CFG_VALUES, OVERRIDES_WITH_SECRETS
from zkboot.errors import SettingsError
from zkboot.model import Limits, Ports
from zkboot.settings import aws_keys, loading
from zkboot.settings.keys import EXTRA_PROPERTIES_KEY, KEYS, SECTIONS, Zookeeper
from zkboot.settings.tls_properties import NETTY_FACTORY_CLASS, find_manual_tls_properties

REQUIRED = {"cluster": "demo", "aws.bucket": "demo-bucket"}


@pytest.fixture(autouse=True)
def no_settings_elsewhere(monkeypatch: pytest.MonkeyPatch, tmp_path: Path) -> None:
    monkeypatch.delenv("ZKBOOT_CONFIG", raising=False)
    monkeypatch.setattr(loading, "DEFAULT_SETTINGS_PATH", str(tmp_path / "none.toml"))


@pytest.fixture
def write(tmp_path: Path):
    def write(text: str) -> str:
        path = tmp_path / "zkboot.toml"
        path.write_text(text, encoding="utf-8")
        return str(path)

    return write


def problems(path: str | None, overrides: dict[str, str] | None = None) -> list[str]:
    with pytest.raises(SettingsError) as caught:
        loading.load_settings(path, overrides)
    assert caught.value.exit_code == 2
    lines = str(caught.value).splitlines()
    return [line.strip() for line in (lines if len(lines) == 1 else lines[1:])]


def problem(**overrides: str) -> str:
    """Return the only problem of otherwise valid settings. `node__volume` stands for node.volume."""
    (only,) = problems(None, REQUIRED | {key.replace("__", "."): value for key, value in overrides.items()})
    return only.removeprefix("--set: ")


def test_the_least_settings_are_the_cluster_and_its_bucket() -> None:
    loaded = loading.load_settings(None, REQUIRED)
    assert loaded.cluster == "demo"
    assert loaded.aws.secret == "/zkboot/demo/super"
    assert loaded.aws.witness == "/zkboot/demo/cluster-id"
    assert loaded.node.data_log_dir == loaded.node.data_dir == "/var/lib/zookeeper/data"
    assert loaded.zookeeper.jvm_flags == ()
    assert (loaded.backup.bucket, loaded.backup.prefix) == ("demo-bucket", "backups/demo/")
    assert loaded.max_stale_role_seconds == 14.0
    assert loaded.build_policy_limits() == Limits(
        auto_restore=3600, lossless_restore_at_any_age=True, replace_after=1800, backups=True, require_lossless=True
    )


def test_an_invisible_mark_at_the_beginning_is_no_mistake(write) -> None:
    assert loading.load_settings(write('\ufeffcluster = "a"\naws.bucket = "abc"')).cluster == "a"


def test_a_file_gives_every_type(write) -> None:
    path = write("""\
        cluster = "demo"
        [aws]
        bucket = "demo-bucket"
        [zookeeper]
        tick_time = 500
        quorum_port = 12888
        jvm_flags = ["-Xlog:gc", "-XX:+UseSerialGC"]
        [zookeeper.extra]
        "quorum.auth.enableSasl" = true
        metricsProvider.httpPort = 7000
        admin = { commandURL = "/commands" }
        [timing]
        turn_pause = 0.5
        [ensemble]
        max_voters = 3
        id_offset = 100
        """)
    loaded = loading.load_settings(path)
    assert loaded.zookeeper.tick_time == 500
    assert loaded.zookeeper.jvm_flags == ("-Xlog:gc", "-XX:+UseSerialGC")
    assert loaded.zookeeper.extra == {
        "quorum.auth.enableSasl": True,
        "metricsProvider.httpPort": 7000,
        "admin.commandURL": "/commands",
    }
    assert loaded.build_policy_limits() == Limits(
        max_voters=3,
        id_offset=100,
        staleness=3.5,
        auto_restore=3600,
        lossless_restore_at_any_age=True,
        replace_after=1800,
        backups=True,
        require_lossless=True,
        ports=Ports(quorum=12888),
    )


def test_all_problems_are_named_at_once_with_file_line_and_key(write) -> None:
    path = write("""\
        cluster = "Demo"

        [aws]
        # bucket = "x"
        region = 7

        [zookeeper]
        tick_tme = 500
        sync_limit = 0
        client_port = "2181"
        max_client_cnxns = true

        [zookeepr]
        heap = "1g"

        [zookeeper.extra]
        tickTime = 1
        maxCnxns = 1000
        "zookeeper.leaderServes" = "no"
        "DigestAuthenticationProvider.digestAlg" = "SHA-256"

        [node]
        volume = "/mnt"
        """)
    assert problems(path) == [
        f"{path}: aws.bucket: is required and missing (the S3 bucket for the cluster record, the nodes' reports and the "
        f"backups): write it into {path} or give --set aws.bucket=...",
        f'{path}:1: cluster: must be 1 to 40 of a-z, 0-9 and -, not "Demo"',
        f"{path}:5: aws.region: must be a string, not 7",
        f"{path}:8: zookeeper.tick_tme: is an unknown setting; did you mean zookeeper.tick_time? "
        "For other keys of zoo.cfg, use [zookeeper.extra]",
        f"{path}:9: zookeeper.sync_limit: must be from 1 to 1000, not 0 (syncLimit, in ticks)",
        f'{path}:10: zookeeper.client_port: must be a whole number, not "2181"',
        f"{path}:11: zookeeper.max_client_cnxns: must be a whole number, not true",
        f"{path}:13: zookeepr: is an unknown section; did you mean [zookeeper]?",
        f"{path}:17: zookeeper.extra.tickTime: zkboot writes tickTime itself: set zookeeper.tick_time instead",
        f"{path}:18: zookeeper.extra.maxCnxns: a full server would not answer zkboot either, which would restart it; "
        "set zookeeper.max_client_cnxns instead",
        f"{path}:19: zookeeper.extra.zookeeper.leaderServes: the leader would not answer zkboot either, "
        "which would restart it; remove it",
        f"{path}:20: zookeeper.extra.DigestAuthenticationProvider.digestAlg: zkboot logs in with its own digest to change "
        "the members, and this login would fail; remove it",
        f"{path}:23: node.volume: volume must be a folder above data_dir (/var/lib/zookeeper/data), "
        "because the quarantine is there too, not /mnt",
    ]


@pytest.mark.parametrize(("overrides", "says"), INVALID_OVERRIDES)
def test_an_impossible_value_is_one_problem(overrides: dict[str, str], says: str) -> None:
    assert says in problem(**overrides)


@pytest.mark.parametrize(("overrides", "says"), INVALID_BACKUP_OVERRIDES)
def test_what_is_wrong_with_backups_and_what_older_tools_had(overrides: dict[str, str], says: str) -> None:
    found = problem(**overrides)
    assert found.startswith(says) and "AKIA" not in found.removeprefix(says) and '"secret"' not in found


def with_keys(lines: str) -> str:
    return f'cluster = "demo"\n[aws]\nbucket = "demo-bucket"\n[backup]\n{lines}'


def test_the_older_tools_keys_become_a_profile_that_nothing_prints(write) -> None:
    path = write(with_keys('aws_access_key = "AKIA"\naws_secret_key = "s/e%c="\n'))
    loaded = loading.load_settings_with_origins(path, {})
    assert loaded.access_keys == ("AKIA", "s/e%c=") and loaded.settings.backup.profile == aws_keys.GENERATED_PROFILE_NAME
    assert "AKIA" not in repr(loaded) and "s/e%c=" not in repr(loaded)
    assert loaded.path == path and loaded.describe_origin("backup.profile") == path
    none = loading.load_settings_with_origins(write(with_keys("")), {})
    assert none.access_keys is None and none.settings.backup.profile == ""


@pytest.mark.parametrize(
    ("lines", "line", "says"),
    [
        ('aws_access_key = "AKIA"', "", "backup.aws_secret_key: is missing: an access key and its secret key go together"),
        ('aws_secret_key = "secret"', "", "backup.aws_access_key: is missing: an access key and its secret key go together"),
        ('aws_access_key = "AKIA"\naws_secret_key = 7', ":6", "backup.aws_secret_key: must be one word, in quotes"),
        ('aws_access_key = "AKIA"\naws_secret_key = "se\\nret"', ":6", "backup.aws_secret_key: must be one word, in quotes"),
        (
            'aws_access_key = "AKIA"\naws_secret_key = "secret"\nprofile = "mine"',
            ":7",
            "backup.profile: names other credentials than backup.aws_access_key and its secret key: remove one of the two",
        ),
    ],
)
def test_keys_that_cannot_be_used_are_named_and_not_shown(write, lines: str, line: str, says: str) -> None:
    path = write(with_keys(lines))
    assert problems(path) == [f"{path}{line}: {says}"]


@pytest.mark.parametrize("overrides", OVERRIDES_WITH_SECRETS)
def test_no_problem_shows_a_secret(overrides: dict[str, str]) -> None:
    (said,) = problems(None, REQUIRED | overrides)
    assert "lips" not in said and next(iter(overrides)).partition("=")[0] in said


def test_every_contradiction_is_named() -> None:
    same = dict.fromkeys(("zookeeper.client_port", "zookeeper.quorum_port", "zookeeper.election_port"), "4000")
    assert len(problems(None, REQUIRED | same)) == 3


@pytest.mark.parametrize("name", ["sslQuorum", "ssl.quorum.keyStore.location", "serverCnxnFactory"])
def test_what_zkboot_writes_for_tls_is_the_operators_own_only_without(name: str) -> None:
    theirs = REQUIRED | {f"{EXTRA_PROPERTIES_KEY}.{name}": "true"}
    assert loading.load_settings(None, theirs).zookeeper.extra == {name: True}
    assert problem(**{f"{EXTRA_PROPERTIES_KEY}.{name}": "true"}, zookeeper__tls="on").endswith(
        'itself with tls = "on": remove it'
    )


def test_what_servers_without_tls_have_too_is_no_tls_by_hand() -> None:
    assert not any(
        find_manual_tls_properties(
            Zookeeper(extra={"fips-mode": False}, jvm_flags=(f"-Dzookeeper.serverCnxnFactory={NETTY_FACTORY_CLASS}",))
        )
    )
    assert any(find_manual_tls_properties(Zookeeper(extra={"fips-mode": True})))


@pytest.mark.parametrize("name", ["kms_key", "copy_kms_key"])
def test_a_kms_key_needs_its_encryption(name: str) -> None:
    said = problem(**{f"backup__{name}": "alias/zk"}, backup__copy_bucket="second-bucket")
    assert f'{name} works only with sse = "aws:kms", not with ' in said


def test_names_for_a_certificate_need_one() -> None:
    named = {"zookeeper__tls_names": '["zk.example.com"]'}
    assert "needs a certificate" in problem(**named, zookeeper__tls="off")
    assert loading.load_settings(None, REQUIRED | {"zookeeper.tls_names": '["zk.example.com"]'}).zookeeper.tls_names == (
        "zk.example.com",
    )


@pytest.mark.parametrize("value", INVALID_ZOO_CFG_VALUES)
def test_what_zoo_cfg_cannot_hold_is_not_passed_on(value: str) -> None:
    assert len(problems(None, REQUIRED | {f"{EXTRA_PROPERTIES_KEY}.some.key": value})) == 1


def test_a_string_passed_on_needs_no_quotes_on_the_command_line() -> None:
    loaded = loading.load_settings(
        None, REQUIRED | {f"{EXTRA_PROPERTIES_KEY}.some.key": "plain", f"{EXTRA_PROPERTIES_KEY}.other": "true"}
    )
    assert loaded.zookeeper.extra == {"some.key": "plain", "other": True}


def test_what_is_not_toml_is_named_with_its_line(write) -> None:
    path = write('cluster = "demo"\n[aws\n')
    (said,) = problems(path)
    assert said.startswith(f"{path}: not valid TOML: ") and "line 2" in said


def test_a_file_that_was_named_must_exist(tmp_path: Path) -> None:
    (said,) = problems(str(tmp_path / "other.toml"), REQUIRED)
    assert said == f"{tmp_path}/other.toml: this settings file does not exist; set another one with --config or ZKBOOT_CONFIG"


def test_the_environment_names_the_file(write, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setenv("ZKBOOT_CONFIG", write('cluster = "from-file"\naws.bucket = "demo-bucket"\n'))
    assert loading.load_settings().cluster == "from-file"
    assert loading.load_settings(None, {"cluster": "from-flag"}).cluster == "from-flag"


def test_each_value_tells_its_origin(write) -> None:
    path = write('cluster = "demo"\n[aws]\nbucket = "demo-bucket"\n[zookeeper]\nextra = { admin.enableServer = false }\n')
    origin = loading.load_settings_with_origins(path, {"aws.region": "eu-west-1"}).describe_origin
    assert origin("cluster") == f"{path}:1"
    assert origin("aws.bucket") == f"{path}:3"
    assert origin("aws.region") == "--set"
    assert origin("zookeeper.extra.admin.enableServer") == f"{path}:5"
    assert origin("timing.turn_pause") == "default"


def test_missing_names_what_must_be_given(write) -> None:
    assert loading.find_missing_required_keys(None, {}) == ("cluster", "aws.bucket")
    assert loading.find_missing_required_keys(write('cluster = "demo"\n'), {}) == ("aws.bucket",)


def test_every_key_has_a_line_of_help_and_every_section_its_keys() -> None:
    assert all(key.rule.help and "\n" not in key.rule.help for key in KEYS.values())
    assert {name.partition(".")[0] for name in KEYS} == {"cluster", *SECTIONS}


def test_every_default_passes_its_own_rule() -> None:
    given = {
        name: str(key.default) for name, key in KEYS.items() if key.type in (int, float) or (key.type is str and key.default)
    }
    assert loading.load_settings(None, REQUIRED | given) == loading.load_settings(None, REQUIRED)._replace(any_age=False)
