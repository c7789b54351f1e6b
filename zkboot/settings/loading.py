"""Reads the settings from `/etc/zkboot/zkboot.toml` and from the values that override it, and validates all of them.

The module `keys` defines the settings. The modules `validation` and `contradictions` have the checks.
"""

import os
import tomllib
from collections.abc import Callable, Container, Mapping
from typing import Any, NamedTuple

from zkboot.errors import SettingsError
from zkboot.settings import aws_keys, secrets
from zkboot.settings import problems as known_problems
from zkboot.settings.contradictions import between
from zkboot.settings.keys import EXTRA, KEYS, SECTIONS, Settings, Zookeeper

__all__ = ["DEFAULT_PATH", "Loaded", "Settings", "line_of", "load", "load_with_origins", "missing"]

DEFAULT_PATH = "/etc/zkboot/zkboot.toml"


class Loaded(NamedTuple):
    """The settings, with the origin of their values.

    `describe_origin` returns where a key's value comes from: `default`, `--set`, or a file and a line. `path` is the settings
    file. `access_keys` are the AWS access keys in that file, if there are any.
    """

    settings: Settings
    origin: Callable[[str], str]
    file: str
    keys: aws_keys.Keys | None


def load(path: str | None = None, overrides: Mapping[str, str] | None = None) -> Settings:
    """Read the settings file. The values in `overrides` (dotted key -> value as text) replace those of the file.

    If `path` is None, the file is $ZKBOOT_CONFIG, or else /etc/zkboot/zkboot.toml. Only this default file may be missing.
    Raises SettingsError, which names every problem.
    """
    return load_with_origins(path, overrides or {}).settings


def load_with_origins(path: str | None, overrides: Mapping[str, str]) -> Loaded:
    """Read the settings as `load_settings` does, and also return the origin of each key."""
    path, text = _read(path)
    given = _flatten(_parse(path, text))
    keys_of_aws, wrong_keys = aws_keys.take(given, overrides)
    given.update((key, _from_text(key, value)) for key, value in overrides.items() if key not in aws_keys.NAMES)
    extra = {key.removeprefix(EXTRA + "."): value for key, value in given.items() if key.startswith(EXTRA + ".")}

    problems = dict(known_problems.of_keys(given, path)) | wrong_keys
    settings = _build(given, extra, problems)
    problems |= dict(known_problems.of_extra(extra, settings))
    contradictions = {
        frozenset(keys): (next((key for key in keys if key in given), keys[0]), problem)
        for keys, problem in between(settings)
        if not problems.keys() & set(keys)
    }
    found = [*problems.items(), *contradictions.values()]

    def origin(key: str) -> str:
        if key in overrides:
            return "--set"
        if key not in given and key not in aws_keys.NAMES:
            return path if found else "default"
        line = line_of(text, key)
        return f"{path}:{line}" if line else path

    if found:
        raise SettingsError(_complaint([f"{origin(key)}: {secrets.without(key)}: {problem}" for key, problem in found]))
    return Loaded(_resolve(settings, given), origin, path, keys_of_aws)


def missing(path: str | None, overrides: Mapping[str, str]) -> tuple[str, ...]:
    """Return the required keys that neither the file nor the overrides set. Raises `SettingsError` if the file is unreadable."""
    given = _flatten(_parse(*_read(path)))
    return tuple(name for name, key in KEYS.items() if key.default is None and name not in given and name not in overrides)


def line_of(text: str, key: str) -> int:
    """Return the number of the line in a TOML text that sets a dotted key or its table, or 0 if there is no such line."""
    table = ""
    above = 0  # the line of an inline table that may contain the key
    for number, line in enumerate(map(str.strip, text.splitlines()), 1):
        if line.startswith("["):
            table = _bare(line.strip("[").partition("]")[0]) + "."
            if table == key + ".":
                return number
        elif "=" in line and not line.startswith("#"):
            name = table + _bare(line.partition("=")[0])
            if name == key:
                return number
            if key.startswith(name + "."):
                above = number
    return above


def _read(path: str | None) -> tuple[str, str]:
    named = path or os.environ.get("ZKBOOT_CONFIG")
    path = named or DEFAULT_PATH
    try:
        with open(path, encoding="utf-8") as file:
            return path, file.read().removeprefix("\ufeff")  # some editors begin a file with a byte order mark
    except FileNotFoundError:
        if named:
            raise SettingsError(
                f"{path}: this settings file does not exist", "set another one with --config or ZKBOOT_CONFIG"
            ) from None
        return path, ""
    except OSError as error:
        raise SettingsError(f"{path}: the settings cannot be read: {error.strerror}", "run zkboot as root") from error
    except UnicodeDecodeError as error:
        raise SettingsError(f"{path}: the file must be in UTF-8: byte {error.start}: {error.reason}") from error


def _parse(path: str, text: str) -> dict[str, Any]:
    try:
        return tomllib.loads(text)
    except tomllib.TOMLDecodeError as error:
        raise SettingsError(f"{path}: not valid TOML: {error}") from error


def _flatten(table: Mapping[str, Any], prefix: str = "") -> dict[str, Any]:
    """Return the values of a TOML table by dotted key.

    An unknown section stays one value. The keys of zookeeper.extra may contain dots themselves.
    """
    flat: dict[str, Any] = {}
    for name, value in table.items():
        key = prefix + name
        if isinstance(value, dict) and (key in SECTIONS or key == EXTRA or key.startswith(EXTRA + ".")):
            flat.update(_flatten(value, key + "."))
        else:
            flat[key] = value
    return flat


def _from_text(key: str, text: str) -> Any:
    """Return the value of an override. For a string setting, the value is the text itself. Any other text is parsed as TOML."""
    if key in KEYS and KEYS[key].type is str:
        return text
    try:
        return tomllib.loads(f"value = {text}")["value"]
    except tomllib.TOMLDecodeError:
        return text


def _build(given: Mapping[str, Any], extra: Mapping[str, Any], problems: Mapping[str, str]) -> Settings:
    """Build the settings from the given values. An invalid or missing value is replaced by its default."""
    parts: dict[str, dict[str, Any]] = {section: {} for section in SECTIONS}
    for name, key in KEYS.items():
        section, _, field = name.rpartition(".")
        if name == EXTRA:
            value: Any = extra
        elif name in problems:
            value = key.default
        else:
            value = given.get(name, key.default)
        if section:
            parts[section][field] = tuple(value) if isinstance(value, list) else value
    sections = {section: fields(**parts[section]) for section, fields in SECTIONS.items()}
    return Settings(given.get("cluster", ""), any_age="ensemble.auto_restore" not in given, **sections)


def _resolve(settings: Settings, given: Container[str]) -> Settings:
    """Fill in the defaults that depend on other settings."""
    timing = settings.timing
    zookeeper = settings.zookeeper
    usual = Zookeeper()
    # An operator who has changed tickTime or syncLimit has chosen how long the members wait for each other.
    own_patience = (zookeeper.tick_time, zookeeper.sync_limit) != (usual.tick_time, usual.sync_limit)
    if own_patience and "timing.silence_limit" not in given:
        timing = timing._replace(silence_limit=0)
    node = settings.node
    aws = settings.aws
    backup = settings.backup
    prefix = f"/zkboot/{settings.cluster}/"
    return settings._replace(
        timing=timing,
        node=node._replace(data_log_dir=node.log_dir),
        aws=aws._replace(secret=aws.secret or prefix + "super", witness=aws.witness or prefix + "cluster-id"),
        backup=backup._replace(prefix=backup.prefix or f"backups/{settings.cluster}/", bucket=backup.bucket or aws.bucket),
    )


def _complaint(problems: list[str]) -> str:
    if len(problems) == 1:
        return problems[0]
    return "\n  ".join([f"the settings have {len(problems)} problems:", *problems])


def _bare(name: str) -> str:
    return name.replace('"', "").replace("'", "").replace(" ", "")
