"""A member that cannot use a secret, or can accept no SASL login, says so."""

import os
from collections.abc import Callable
from pathlib import Path
from typing import Any

import pytest

from tests.servers.tls.node import FakeSsm, TlsNode
from zkboot.errors import SettingsError, UnknownFact
from zkboot.model import TlsStage
from zkboot.settings import loading
from zkboot.settings.sasl_properties import JAAS_CONFIG_PROPERTY
from zkboot.tls.auth_problems import find_auth_problem

SASL, CA, SUPER = (f"/zkboot/orders/{name}" for name in ("sasl", "ca", "super"))
PASSWORDS = 'Server { org.apache.zookeeper.server.auth.DigestLoginModule required user_kafka="1"; };'


@pytest.fixture
def ssm() -> FakeSsm:
    parameters = FakeSsm()
    parameters.held |= {SASL: "kafka=1\nsolr=2", SUPER: "word"}
    return parameters


def start_server(member: TlsNode) -> None:
    """Leave the files as a start does. They are dated back, so that a later change is later on every file system."""
    arguments = Path(member.settings.node.run_dir) / "java.arguments"
    arguments.parent.mkdir(exist_ok=True)
    arguments.touch()
    for path in (*member.conf.rglob("jaas.conf"), arguments):
        os.utime(path, (1, 1))


def serving_member(root: Path, ssm: FakeSsm, level: TlsStage = TlsStage.TLS_ONLY, **zookeeper: Any) -> TlsNode:
    member = TlsNode(root, ssm, "10.0.0.1", **{"sasl": "on"} | zookeeper)
    member.tls.prepare_for_stage(level)
    start_server(member)
    return member


@pytest.mark.parametrize(
    ("damage", "cause"),
    [
        (lambda ssm: ssm.held.update({SASL: "kafka=hush\\"}), "line 1 of the parameter /zkboot/orders/sasl"),
        (lambda ssm: ssm.held.update({SASL: "# nobody"}), "to remove the last user"),
        (lambda ssm: ssm.held.pop(CA), "/zkboot/orders/ca is missing"),
        (lambda ssm: ssm.held.update({CA: "hush"}), "does not hold zkboot's CAs"),
        (lambda ssm: ssm.held.pop(SUPER), "/zkboot/orders/super is missing"),
        (lambda ssm: setattr(ssm, "away", True), "no answer"),
    ],
    ids=["wrong-password", "no-user", "no-cas", "wrong-cas", "no-super-password", "no-ssm"],
)
def test_an_unusable_secret_is_refused_and_shown_until_it_is_corrected(
    tmp_path: Path, ssm: FakeSsm, damage: Callable[[FakeSsm], object], cause: str
) -> None:
    member, right = serving_member(tmp_path, ssm), dict(ssm.held)
    member.tls.check_secrets()

    def refusal() -> str:
        with pytest.raises(UnknownFact) as raised:
            member.tls.check_secrets()
        return str(raised.value)

    for notice in (member.tls.refresh_secrets, refusal):
        damage(ssm)
        assert cause in notice() and cause in (problem := find_auth_problem(member.settings)) and "hush" not in problem
        ssm.held, ssm.away = dict(right), False
        assert member.tls.refresh_secrets() == "" == find_auth_problem(member.settings)


def test_changed_users_are_a_problem_until_the_server_has_restarted(tmp_path: Path, ssm: FakeSsm) -> None:
    member = serving_member(tmp_path, ssm)
    ssm.held[SASL] = "kafka=1"
    member.tls.refresh_secrets()
    assert "still accepts the former users; run `zkboot restart`" in find_auth_problem(member.settings)
    member.tls.check_secrets()  # the restart must not be refused
    start_server(member)
    assert find_auth_problem(member.settings) == ""


def test_a_line_that_was_probably_meant_otherwise_is_named(tmp_path: Path, ssm: FakeSsm) -> None:
    ssm.held[SASL] = "quoted='hush'\nlisted=hush,other=hush\npadded=aHVzaA=="
    message = TlsNode(tmp_path, ssm, "10.0.0.1", sasl="on").tls.prepare_for_stage(TlsStage.TLS_ONLY)
    assert "listed, padded, quoted; WARNING: the password of listed, quoted is the whole rest" in message
    assert "hush" not in message


@pytest.mark.parametrize(
    ("text", "level", "extra", "problem"),
    [
        (PASSWORDS, TlsStage.TLS_ONLY, {}, ""),
        (PASSWORDS, TlsStage.PLAIN, {}, ""),
        (PASSWORDS, TlsStage.PLAIN, {"fips-mode": True}, "FIPS mode refuses the passwords"),
        (PASSWORDS + "QuorumServer { Krb5LoginModule; };", TlsStage.PLAIN, {"sslQuorum": True}, "FIPS mode refuses"),
        (PASSWORDS, TlsStage.PLAIN, {"fips-mode": False}, ""),
        (PASSWORDS.replace("Server", "QuorumServer"), TlsStage.TLS_ONLY, {}, "has no section Server"),
        (PASSWORDS.replace("Server", "Mine"), TlsStage.TLS_ONLY, {"sasl.serverconfig": "Mine"}, ""),
    ],
)
def test_a_jaas_file_with_which_nobody_can_log_in_is_reported(
    tmp_path: Path, ssm: FakeSsm, text: str, level: TlsStage, extra: dict[str, Any], problem: str
) -> None:
    (jaas := tmp_path / "own.conf").write_text(text)
    reported = find_auth_problem(
        serving_member(tmp_path, ssm, level, jvm_flags=(f"-D{JAAS_CONFIG_PROPERTY}={jaas}",), extra=extra).settings
    )
    assert problem in reported and bool(problem) == bool(reported)


def test_a_jaas_file_whose_logins_do_not_count_is_a_warning(tmp_path: Path, ssm: FakeSsm) -> None:
    member = serving_member(tmp_path, ssm, tls="required", sasl="off", jvm_flags=(f"-D{JAAS_CONFIG_PROPERTY}=/etc/own.conf",))
    assert 'set zookeeper.sasl = "on"' in member.tls.refresh_secrets()


@pytest.mark.parametrize(
    "blocker",
    [
        {"zookeeper.extra.fips-mode": "true"},
        {"zookeeper.extra.sasl.serverconfig": "Mine"},
        {"zookeeper.jvm_flags": '["-Dzookeeper.fips-mode=true"]'},
    ],
    ids=str,
)
def test_settings_that_refuse_every_password_are_refused(blocker: dict[str, str]) -> None:
    given = {"cluster": "orders", "aws.bucket": "bucket"} | blocker
    loading.load_settings(None, given)
    with pytest.raises(SettingsError, match="no login with a password works"):
        loading.load_settings(None, given | {"zookeeper.sasl": "on"})
