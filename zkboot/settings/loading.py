"""Reads the settings from `/etc/zkboot/zkboot.toml` and from the values that override it, and validates all of them.

The module `keys` defines the settings. The modules `validation` and `contradictions` have the checks.
"""

import os
import re
import tomllib
from collections.abc import Callable, Container, Mapping
from typing import Any, NamedTuple

from zkboot.errors import SettingsError
from zkboot.settings import aws_keys, redaction
from zkboot.settings import validation as known_problems
from zkboot.settings.contradictions import find_contradictions
from zkboot.settings.keys import EXTRA_PROPERTIES_KEY, KEYS, SECTIONS, Settings, Zookeeper

__all__ = [
    "DEFAULT_SETTINGS_PATH",
    "LoadedSettings",
    "Settings",
    "find_line_of_key",
    "find_missing_required_keys",
    "load_settings",
    "load_settings_with_origins",
]

DEFAULT_SETTINGS_PATH = "/etc/zkboot/zkboot.toml"
MAX_FILE_CHARACTERS = 1 << 20
# A key with over 100 parts. The time and the memory that tomllib needs grow with the square of that number.
OVERLONG_KEY_PATTERN = r"""(?m)(?:^|[\[{,])(?:[ \t]*+(?:[\w-]++|"[^"\n]*+"|'[^'\n]*+')[ \t]*+\.){100}"""


class LoadedSettings(NamedTuple):
    """The settings, with the origin of their values.

    `describe_origin` returns where a key's value comes from: `default`, `--set`, or a file and a line. `path` is the settings
    file. `access_keys` are the AWS access keys in that file, if there are any.
    """

    settings: Settings
    describe_origin: Callable[[str], str]
    path: str
    access_keys: aws_keys.AccessKeyPair | None


def load_settings(path: str | None = None, overrides: Mapping[str, str] | None = None) -> Settings:
    """Read the settings file. The values in `overrides` (dotted key -> value as text) replace those of the file.

    If `path` is None, the file is $ZKBOOT_CONFIG, or else /etc/zkboot/zkboot.toml. Only this default file may be missing.
    Raises SettingsError, which names every problem.
    """
    return load_settings_with_origins(path, overrides or {}).settings


def load_settings_with_origins(
    path: str | None, overrides: Mapping[str, str], origin_of_overrides: str = "--set"
) -> LoadedSettings:
    """Read the settings as `load_settings` does, and also return the origin of each key.

    An error names `origin_of_overrides` as the place of a wrong override, or no place if that is "".
    """
    path, text = _read_settings_file(path)
    given_values = _parse_toml(path, text)
    access_keys, access_key_problems = aws_keys.extract_access_keys(given_values, overrides)
    given_values.update(
        (key, _parse_override_value(key, value)) for key, value in overrides.items() if key not in aws_keys.KEY_SETTINGS
    )
    extra = {
        key.removeprefix(EXTRA_PROPERTIES_KEY + "."): value
        for key, value in given_values.items()
        if key.startswith(EXTRA_PROPERTIES_KEY + ".")
    }

    problems = dict(known_problems.find_key_problems(given_values, path)) | access_key_problems
    settings = _build_settings(given_values, extra, problems)
    problems |= dict(known_problems.find_extra_property_problems(extra, settings))
    contradictions = {
        frozenset(keys): (next((key for key in keys if key in given_values), keys[0]), problem)
        for keys, problem in find_contradictions(settings)
        if not problems.keys() & set(keys)
    }
    all_problems = [*problems.items(), *contradictions.values()]

    def describe_origin(key: str) -> str:
        if key in overrides:
            return origin_of_overrides
        if key not in given_values and key not in aws_keys.KEY_SETTINGS:
            return path if all_problems else "default"
        line = find_line_of_key(text, key)
        return f"{path}:{line}" if line else path

    def describe_problem(key: str, problem: str) -> str:
        origin, text = describe_origin(key), f"{redaction.redact_text(key)}: {problem}"
        return f"{origin}: {text}" if origin else text

    if all_problems:
        raise SettingsError(_format_problems([describe_problem(key, problem) for key, problem in all_problems]))
    return LoadedSettings(_apply_derived_defaults(settings, given_values), describe_origin, path, access_keys)


def find_missing_required_keys(path: str | None, overrides: Mapping[str, str]) -> tuple[str, ...]:
    """Return the required keys that neither the file nor the overrides set. Raises `SettingsError` if the file is unreadable."""
    given_values = _parse_toml(*_read_settings_file(path))
    return tuple(name for name, key in KEYS.items() if key.default is None and name not in given_values and name not in overrides)


def find_line_of_key(text: str, key: str) -> int:
    """Return the number of the line in a TOML text that sets a dotted key or its table, or 0 if there is no such line."""
    table = ""
    parent_line = 0  # the line of an inline table that may contain the key
    for number, line in enumerate(map(str.strip, text.splitlines()), 1):
        if line.startswith("["):
            table = _strip_quotes_and_spaces(line.strip("[").partition("]")[0]) + "."
            if table == key + ".":
                return number
        elif "=" in line and not line.startswith("#"):
            name = table + _strip_quotes_and_spaces(line.partition("=")[0])
            if name == key:
                return number
            if key.startswith(name + "."):
                parent_line = number
    return parent_line


def _read_settings_file(path: str | None) -> tuple[str, str]:
    explicit_path = path or os.environ.get("ZKBOOT_CONFIG")
    path = explicit_path or DEFAULT_SETTINGS_PATH
    try:
        with open(path, encoding="utf-8") as file:
            text = file.read(MAX_FILE_CHARACTERS + 1)
    except FileNotFoundError:
        if explicit_path:
            raise SettingsError(
                f"{path}: this settings file does not exist", "set another one with --config or ZKBOOT_CONFIG"
            ) from None
        return path, ""
    except OSError as error:
        advice = "run zkboot as root" if isinstance(error, PermissionError) else "name a file with --config or ZKBOOT_CONFIG"
        raise SettingsError(f"{path}: the settings cannot be read: {error.strerror}", advice) from error
    except UnicodeDecodeError as error:
        raise SettingsError(f"{path}: the file must be in UTF-8: byte {error.start}: {error.reason}") from error
    if len(text) > MAX_FILE_CHARACTERS:
        raise SettingsError(f"{path}: this file is larger than 1 MiB, which is too large for settings", "check the path")
    # Some editors begin a file with a byte order mark.
    return path, text.removeprefix("\ufeff")


def _parse_toml(path: str, text: str) -> dict[str, Any]:
    """Return the values of a settings file by dotted key."""
    too_deep = SettingsError(f"{path}: its lists or tables are nested too deeply for settings", "check the file")
    if re.search(OVERLONG_KEY_PATTERN, text):
        raise too_deep
    try:
        return _flatten_to_dotted_keys(_load_toml(text))
    except RecursionError:
        raise too_deep from None
    except ValueError as error:
        raise SettingsError(f"{path}: not valid TOML: {error}") from error


def _load_toml(text: str) -> dict[str, Any]:
    """Parse TOML, whose whole numbers have 64 bits. tomllib also reads numbers that are too long to print. Raises ValueError."""
    table = tomllib.loads(text)
    values: list[tuple[str, Any]] = list(table.items())
    for name, value in values:
        if isinstance(value, dict):
            values += value.items()
        elif isinstance(value, list):
            values += ((name, item) for item in value)
        elif isinstance(value, int) and value.bit_length() > 64:
            raise ValueError(f"the number of {redaction.redact_text(name)!r} has over 64 bits")
    return table


def _flatten_to_dotted_keys(table: Mapping[str, Any], prefix: str = "") -> dict[str, Any]:
    """Return the values of a TOML table by dotted key.

    An unknown section stays one value. The keys of zookeeper.extra may contain dots themselves.
    """
    flat: dict[str, Any] = {}
    for name, value in table.items():
        key = prefix + name
        if isinstance(value, dict) and (
            key in SECTIONS or key == EXTRA_PROPERTIES_KEY or key.startswith(EXTRA_PROPERTIES_KEY + ".")
        ):
            flat.update(_flatten_to_dotted_keys(value, key + "."))
        else:
            flat[key] = value
    return flat


def _parse_override_value(key: str, text: str) -> Any:
    """Return the value of an override. For a string setting, the value is the text itself. Any other text is parsed as TOML."""
    if key in KEYS and KEYS[key].type is str:
        return text
    try:
        return _load_toml(f"value = {text}")["value"]
    except (ValueError, RecursionError):
        return text


def _build_settings(given_values: Mapping[str, Any], extra: Mapping[str, Any], problems: Mapping[str, str]) -> Settings:
    """Build the settings from the given values. An invalid or missing value is replaced by its default."""
    values_by_section: dict[str, dict[str, Any]] = {section: {} for section in SECTIONS}
    for name, key in KEYS.items():
        section, _, field = name.rpartition(".")
        if name == EXTRA_PROPERTIES_KEY:
            value: Any = extra
        elif name in problems:
            value = key.default
        else:
            value = given_values.get(name, key.default)
        if section:
            values_by_section[section][field] = tuple(value) if isinstance(value, list) else value
    sections = {section: section_class(**values_by_section[section]) for section, section_class in SECTIONS.items()}
    return Settings(given_values.get("cluster", ""), any_age="ensemble.auto_restore" not in given_values, **sections)


def _apply_derived_defaults(settings: Settings, given_keys: Container[str]) -> Settings:
    """Fill in the defaults that depend on other settings."""
    timing = settings.timing
    zookeeper = settings.zookeeper
    defaults = Zookeeper()
    # An operator who has changed tickTime or syncLimit has chosen how long the members wait for each other.
    has_custom_sync_timeout = (zookeeper.tick_time, zookeeper.sync_limit) != (defaults.tick_time, defaults.sync_limit)
    if has_custom_sync_timeout and "timing.silence_limit" not in given_keys:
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


def _format_problems(problems: list[str]) -> str:
    if len(problems) == 1:
        return problems[0]
    return "\n  ".join([f"the settings have {len(problems)} problems:", *problems])


def _strip_quotes_and_spaces(name: str) -> str:
    return name.replace('"', "").replace("'", "").replace(" ", "")
