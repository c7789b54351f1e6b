"""Settings that get a warning, near misses, and files that are too large or too deep to be settings."""

from pathlib import Path

import pytest

from zkboot.errors import SettingsError
from zkboot.settings.keys import Zookeeper
from zkboot.settings.loading import load_settings
from zkboot.settings.suspicious_values import find_setting_warnings

REQUIRED = {"cluster": "orders", "aws.bucket": "own"}


@pytest.mark.parametrize(
    ("zookeeper", "warning"),
    [
        (
            Zookeeper(extra={"enforceQuota": True, "ssl.quorum.protocol": "TLSv1.3", "authProvider.1": "a", "forceSync": "yes"}),
            "",
        ),
        (Zookeeper(extra={"enforcequota": True}), "did you mean enforceQuota?"),
        (Zookeeper(extra={"audit.enabled": True}), "did you mean audit.enable?"),
        (Zookeeper(extra={"acme.token": "hush"}), "unless your own plugin reads it"),
        (Zookeeper(heap="409600g"), "this machine has only"),
        (Zookeeper(heap="256m", jute_maxbuffer=2**31 - 1), "a single request fill the heap of 256m"),
    ],
)
def test_a_suspicious_value_gets_a_warning(zookeeper: Zookeeper, warning: str) -> None:
    said = "".join(find_setting_warnings(load_settings("/dev/null", REQUIRED)._replace(zookeeper=zookeeper)))
    assert warning in said and bool(warning) == bool(said) and "hush" not in said


def test_a_url_as_the_prefix_of_the_backups_is_used_with_a_warning() -> None:
    settings = load_settings("/dev/null", REQUIRED | {"backup.prefix": "s3://other/backups/"})
    (warning,) = find_setting_warnings(settings)
    assert settings.backup.prefix == "s3://other/backups/" and "the backups go to the bucket own." in warning


@pytest.mark.parametrize(
    ("line", "problem"),
    [
        ("retention = 30", r"backup.retention: is an unknown setting\.$"),
        ("keep_day = 30", "did you mean backup.keep_days"),
        ("stream = false", 'must be "on" or "off", not false'),
    ],
)
def test_a_refusal_does_not_mislead(tmp_path: Path, line: str, problem: str) -> None:
    (file := tmp_path / "zkboot.toml").write_text(f"[backup]\n{line}")
    with pytest.raises(SettingsError, match=problem):
        load_settings(str(file), REQUIRED)


ABSURD_FILES = {
    "huge": ("#" * (2 << 20), "too large"),
    "lists": ("a = " + "[" * 5000 + "]" * 5000, "nested too deeply"),
    "tables": ("a = " + "{a=" * 5000 + "1" + "}" * 5000, "nested too deeply"),
    "dotted key": ("cluster" + ".a" * 5000 + " = 1", "nested too deeply"),
    "dotted section": ("[zookeeper.extra" + '."a"' * 5000 + "]", "nested too deeply"),
    "number": ("a = " + "1" * 5000, "not valid TOML"),
}


@pytest.mark.parametrize(("text", "problem"), ABSURD_FILES.values(), ids=list(ABSURD_FILES))
def test_an_absurd_file_is_refused(tmp_path: Path, text: str, problem: str) -> None:
    (file := tmp_path / "zkboot.toml").write_text(text)
    with pytest.raises(SettingsError, match=problem):
        load_settings(str(file))


def test_an_absurd_override_is_refused() -> None:
    with pytest.raises(SettingsError, match="must be a list of strings"):
        load_settings("/dev/null", {"zookeeper.jvm_flags": "[" * 5000})
