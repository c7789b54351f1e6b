"""On an operator's machine, credentials are found once, and each mistake gets its own cure."""

import json
import sys
from collections.abc import Iterator
from datetime import UTC, datetime, timedelta
from pathlib import Path

import pytest
from botocore.credentials import RefreshableCredentials

from tests.lab.iam import ADMIN_KEY, ADMIN_SECRET
from tests.lab.laptop import StackRegion, open_stack_region, run_zkboot_cli
from zkboot.aws import credentials
from zkboot.aws.session import get_shared_clients

ROLE = "role_arn = arn:aws:iam::123456789012:role/operators\n"
MFA = f"{ROLE}source_profile = ann\nmfa_serial = arn:aws:iam::123456789012:mfa/ann\n"
ALL = {"Effect": "Allow", "Action": "*", "Resource": "*"}


@pytest.fixture(scope="module")
def region() -> Iterator[StackRegion]:
    with open_stack_region() as region:
        region.cluster(0)
        iam, policy = region.client("iam"), json.dumps({"Version": "2012-10-17", "Statement": [ALL]})
        trust = {"Effect": "Allow", "Principal": {"AWS": "*"}, "Action": "sts:AssumeRole"}
        iam.create_role(
            RoleName="operators", AssumeRolePolicyDocument=json.dumps({"Version": "2012-10-17", "Statement": [trust]})
        )
        iam.put_role_policy(RoleName="operators", PolicyName="all", PolicyDocument=policy)
        yield region


@pytest.fixture
def config(region: StackRegion, tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Path:
    (tmp_path / "keys").write_text(f"[ann]\naws_access_key_id = {ADMIN_KEY}\naws_secret_access_key = {ADMIN_SECRET}\n")
    (tmp_path / "config").write_text("[profile production]\n")
    files = {"AWS_CONFIG_FILE": tmp_path / "config", "AWS_SHARED_CREDENTIALS_FILE": tmp_path / "keys", "HOME": tmp_path}
    for name, value in {**files, "AWS_PROFILE": "production"}.items():
        monkeypatch.setenv(name, str(value))
    monkeypatch.delenv("AWS_ACCESS_KEY_ID")
    monkeypatch.delenv("AWS_SECRET_ACCESS_KEY")
    new_process()
    return tmp_path / "config"


def new_process() -> None:
    get_shared_clients.cache_clear()
    credentials.clear_credentials_cache()


def no_terminal(prompt: str) -> str:
    raise EOFError


def prompter(monkeypatch: pytest.MonkeyPatch, ask: object) -> None:
    monkeypatch.setattr("botocore.credentials.AssumeRoleProvider.__init__.__defaults__", (ask, None, None))


@pytest.mark.parametrize(
    ("lines", "says"),
    [
        ("", "it has no credentials; set AWS_PROFILE"),
        ("credential_process = no-such-vault export\n", "no-such-vault"),
        ("credential_process = echo please sign in\n", "its credential_process prints no JSON"),
        (f"{ROLE}web_identity_token_file = /none\n", "/none"),
        (MFA, "it needs an MFA code"),
        (f"{ROLE}source_profile = gone\n", 'source_profile "gone"'),
        ("sso_session = gone\nsso_account_id = 1\nsso_role_name = a\n", "sso-session"),
        ("[profile production]\n", "a section that is there twice"),
    ],
)
def test_a_mistake_in_the_profile_is_named(config: Path, lines: str, says: str, monkeypatch: pytest.MonkeyPatch) -> None:
    config.write_text(f"[profile production]\n{lines}")
    prompter(monkeypatch, no_terminal)
    typed = run_zkboot_cli("backups")
    assert typed.code == 2 and typed.err.startswith("zkboot: the AWS profile production cannot be used: ") and says in typed.err


def test_a_credential_process_runs_once(config: Path, tmp_path: Path) -> None:
    keys = json.dumps({"Version": 1, "AccessKeyId": ADMIN_KEY, "SecretAccessKey": ADMIN_SECRET})
    (tmp_path / "vault.py").write_text(f"print({keys!r}); open({str(tmp_path / 'runs')!r}, 'a').write('x')")
    config.write_text(f"[profile production]\ncredential_process = {sys.executable} {tmp_path}/vault.py\n")
    assert run_zkboot_cli("backups").code == 0 and (tmp_path / "runs").read_text() == "x"


def test_one_mfa_code_lasts_for_the_next_command_too(config: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    config.write_text(f"[profile production]\n{MFA}")
    prompter(monkeypatch, lambda prompt: "123456")
    assert run_zkboot_cli("backups").code == 0
    new_process()
    prompter(monkeypatch, no_terminal)
    assert run_zkboot_cli("backups").code == 0
    assert [file.stat().st_mode & 0o77 for file in config.parent.glob(".aws/cli/cache/*")] == [0]


@pytest.mark.parametrize("line", ["status --wait", "status --watch", "logs --follow"])
def test_credentials_that_expire_end_a_wait(config: Path, line: str, monkeypatch: pytest.MonkeyPatch) -> None:
    expires = datetime.now(UTC) + timedelta(hours=1)
    for name, value in {"ACCESS_KEY_ID": ADMIN_KEY, "SECRET_ACCESS_KEY": ADMIN_SECRET, "CREDENTIAL_EXPIRATION": expires}.items():
        monkeypatch.setenv(f"AWS_{name}", str(value))

    class Time:
        def __getattr__(self, name: str) -> object:
            return getattr(sys.modules["time"], name)

        def sleep(self, seconds: float) -> None:
            monkeypatch.setattr(RefreshableCredentials, "_seconds_remaining", lambda self: -1)

    for module in ("remote.rollout_wait", "cli.watch", "cli.log_search"):
        monkeypatch.setattr(f"zkboot.{module}.time", Time())
    typed = run_zkboot_cli(*line.split())
    assert typed.code == 2 and "your credentials have expired; sign in again" in typed.err


def test_what_aws_refuses_gets_no_advice_for_an_instance(config: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setenv("AWS_PROFILE", "ann")
    typed = run_zkboot_cli("logs", cluster="ordres")
    assert typed.code == 2 and "; check --cluster, --region" in typed.err
    config.with_name("keys").write_text("[ann]\naws_access_key_id = AKIANOBODY\naws_secret_access_key = x\n")
    new_process()
    typed = run_zkboot_cli("clusters", cluster="")
    assert typed.code == 2 and "; AWS does not accept your credentials: sign in again" in typed.err
