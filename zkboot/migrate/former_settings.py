"""This module compares the former server's settings with those that zkboot will write into zoo.cfg. It does no I/O.

Clients may rely on old limits that nobody remembers. So each difference is named, with the line that keeps the old value. Changes
that zkboot must make, or that the operator has set, are only listed.
"""

import json
import re
from collections.abc import Callable, Mapping, Sequence
from contextlib import suppress
from typing import NamedTuple

from zkboot.migrate.required_settings import effective_server_properties, parse_system_properties
from zkboot.migrate.server_lines import CHECK_ALL_FIRST, RESTART_ALL, USE_IMPORT
from zkboot.settings import redaction, server_properties, sizing
from zkboot.settings.keys import EXTRA_PROPERTIES_KEY, JVM_FLAGS_KEY, KEYS, Settings
from zkboot.settings.string_formats import PROPERTY_NAME
from zkboot.settings.validation import (
    collect_effective_values,
    find_extra_property_problems,
    find_jvm_flag_problems,
    find_key_problems,
)
from zkboot.zookeeper.config import dynamic_config, zoo_cfg

SNAP_RETAIN_PROPERTY = "autopurge.snapRetainCount"
MIN_RETAINED_SNAPSHOTS = 3  # ZooKeeper keeps three snapshots even if its zoo.cfg says fewer

# ZooKeeper's own defaults, used if neither zoo.cfg nor a running server names another value.
ZOOKEEPER_DEFAULTS: Mapping[str, str] = {
    "tickTime": "3000",
    "maxClientCnxns": "60",
    "snapCount": "100000",
    SNAP_RETAIN_PROPERTY: "3",
}
SEPARATELY_COMPARED_PROPERTIES = ("dataDir", "dataLogDir", "jute.maxbuffer")  # jute.maxbuffer has no effect in zoo.cfg
# The members and their ports are taken over from the ensemble's configuration.
MEMBERSHIP_PROPERTIES = (
    "standaloneEnabled",
    "reconfigEnabled",
    "db.autocreate",
    "dynamicConfigFile",
    "clientPort",
    "peerType",
    "server.*",
)
TICK_TIME_SETTING = "zookeeper.tick_time"
HEAP_SETTING = "zookeeper.heap"
MAX_HEAP_FLAG_PATTERN = re.compile(r"-(?:Xmx|XX:MaxHeapSize=)([0-9]+[kKmMgGtT]?)")
ADMIN_SERVER_PROPERTY = "admin.enableServer"
COMPRESSION_PROPERTY = "snapshot.compression.method"  # the only checked property that the operator may choose
IGNORED_IN_ZOO_CFG = frozenset(
    name.lower() for name in (*server_properties.CORRECT_NAME_BY_MISNOMER, *server_properties.JVM_FLAG_ONLY_PROPERTIES)
)
PASSWORD_PLACEHOLDER = "..."
# The JVM's properties for logins and TLS, and those of ZooKeeper that zoo.cfg cannot set.
PRESERVED_FLAG_PREFIXES = (
    "java.security.",
    "javax.security.",
    "javax.net.ssl.",
    "sun.security.",
    "jdk.tls.",
    *server_properties.JVM_FLAG_ONLY_PROPERTIES,
)
LOGGING_PROPERTY_PREFIXES = ("log.", "root.logger", "console.threshold", "jmx.log4j.")  # ZooKeeper's start scripts set these
MONITORING_FLAG_PREFIXES = ("-javaagent", "-Dcom.sun.management.jmxremote.port")


class SettingsComparison(NamedTuple):
    """The result of a comparison.

    `settings_to_add` has the values, by name, that the operator should add to the settings. `obstacles` are sentences about
    values that zkboot cannot take over. `change_notices` are sentences about values that will change.
    """

    settings_to_add: dict[str, str]
    obstacles: list[str]
    change_notices: list[str]


def compare_settings(
    former_properties: Mapping[str, str],
    live_conf: Mapping[str, str],
    settings: Settings,
    is_explicit: Callable[[str], bool],
    flags: Sequence[str] = (),
) -> SettingsComparison:
    """Compare the former server's zoo.cfg and `live_conf` (a running member's answer to `conf`) with zkboot's settings.

    `is_explicit` tells whether the operator has written a setting. `flags` are the options of the server's JVM, if it still runs.
    """
    comparison = SettingsComparison({}, [], [])
    former_properties = {**_flags_to_zoo_cfg_properties(flags), **former_properties}
    _compare_jvm_flags(comparison, flags, settings, is_explicit)
    _compare_numeric_limits(comparison, former_properties, live_conf, settings, is_explicit)
    _compare_other_properties(comparison, former_properties, settings, is_explicit)
    _replace_refused_settings(comparison, settings)
    may_listen_everywhere = {"clientPort", dynamic_config.DYNAMIC_CONFIG_FILE_KEY} & former_properties.keys() or any(
        name.startswith("server.") and ";" in value for name, value in former_properties.items()
    )
    if may_listen_everywhere and "clientPortAddress" not in former_properties:
        comparison.change_notices.append(
            "the server listens only at its private IP address: clients on this machine cannot use localhost"
        )
    if "autopurge.purgeInterval" not in former_properties and settings.zookeeper.autopurge_interval:
        retained = settings.zookeeper.autopurge_retain
        comparison.change_notices.append(
            f"only the newest {retained} snapshots are kept: zookeeper.autopurge_interval = 0 keeps all"
        )
    if (
        ADMIN_SERVER_PROPERTY not in former_properties
        and zoo_cfg.extra_properties_with_defaults(settings.zookeeper).get(ADMIN_SERVER_PROPERTY) == "false"
    ):
        comparison.change_notices.append(
            f'the AdminServer is off: "{ADMIN_SERVER_PROPERTY}" = true in [{EXTRA_PROPERTIES_KEY}] keeps it,'
            " reachable from this machine only"
        )
    return comparison


def find_enforced_login(former_properties: Mapping[str, str], flags: Sequence[str]) -> str:
    """Return the name of the property by which the server refuses clients without a login, or ""."""
    for name, value in {**_flags_to_zoo_cfg_properties(flags), **former_properties}.items():
        restriction = server_properties.UNSAFE_PROPERTIES.get(name)
        if restriction and restriction.why == server_properties.ENFORCED_LOGIN_REASON and restriction.rejects_value(value, {}):
            return name
    return ""


def _flags_to_zoo_cfg_properties(flags: Sequence[str]) -> dict[str, str]:
    """Return the lines of zoo.cfg that have the same effect as the options -Dzookeeper.NAME."""
    ignored = {*server_properties.ZOO_CFG_ONLY_PROPERTIES, *server_properties.SETTING_BY_PROPERTY} - {"snapCount"}
    flag_properties = {
        name.partition(".")[2]: value for name, value in parse_system_properties(flags).items() if name.startswith("zookeeper.")
    }
    return {
        name: value
        for name, value in flag_properties.items()
        if name not in ignored and not name.startswith(LOGGING_PROPERTY_PREFIXES)
    }


def _compare_jvm_flags(
    comparison: SettingsComparison, flags: Sequence[str], settings: Settings, is_explicit: Callable[[str], bool]
) -> None:
    """Compare the JVM's other options. Tuning options are left out, because they depend on the version of Java."""
    zookeeper = settings.zookeeper
    former_properties = parse_system_properties(flags)
    if not is_explicit(HEAP_SETTING):
        _compare_heap(comparison, flags)
    with suppress(KeyError, ValueError):  # Java ignores a value that is no number
        limit = int(former_properties["jute.maxbuffer"], 0)
        if limit != zookeeper.jute_maxbuffer:
            _record_difference(comparison, "zookeeper.jute_maxbuffer", str(limit), str(zookeeper.jute_maxbuffer), is_explicit)
    new_properties = parse_system_properties(zookeeper.jvm_flags)
    missing_flags = [
        f"-D{name}={value}"
        for name, value in former_properties.items()
        if name.startswith(PRESERVED_FLAG_PREFIXES) and name not in new_properties
    ]
    if missing_flags:
        comparison.settings_to_add[JVM_FLAGS_KEY] = _quote([*zookeeper.jvm_flags, *missing_flags])
    dropped_flags = [
        redaction.redact_text(flag)
        for flag in flags
        if flag.startswith(MONITORING_FLAG_PREFIXES) and flag not in zookeeper.jvm_flags
    ]
    if dropped_flags:
        comparison.change_notices.append(
            f"the JVM runs without {' '.join(dropped_flags)}: add what your monitoring needs to {JVM_FLAGS_KEY}"
        )


def _compare_heap(comparison: SettingsComparison, flags: Sequence[str]) -> None:
    """Compare the heap. The JVM takes the last option with a size, and a share of the memory only if there is no such option."""
    sizes = [match[1] for flag in flags if (match := MAX_HEAP_FLAG_PATTERN.fullmatch(flag))]
    shares = [flag for flag in flags if flag.startswith("-XX:MaxRAM")]
    default = "half of the memory, and at most 8 GiB"
    if sizes:
        heap = comparison.settings_to_add[HEAP_SETTING] = f"{sizing.parse_jvm_size(sizes[-1]) // sizing.MIB}m"
        comparison.change_notices.append(
            f"on the instances that replace this machine, the heap is not {heap}, but {default}: see docs/sizing-and-cost.md"
        )
    elif shares:
        comparison.change_notices.append(
            f"the heap was set by {' '.join(shares)}, and is now {default}: {HEAP_SETTING} changes it"
        )


def _replace_refused_settings(comparison: SettingsComparison, settings: Settings) -> None:
    """Take the lines that zkboot would refuse out of `settings_to_add`. A property becomes a JVM flag if that has its effect."""
    to_add = comparison.settings_to_add
    numbers = {name: int(value) for name, value in to_add.items() if name in KEYS and KEYS[name].type is int}
    for setting, problem in find_key_problems(numbers, ""):
        if to_add.pop(setting, None) is not None:
            comparison.obstacles.append(f"the old value cannot be kept: {setting} {problem}. Write a value for this setting")
    for setting, problem in find_extra_property_problems(apply_missing_settings(settings, to_add).zookeeper.extra, settings):
        name = setting.removeprefix(f"{EXTRA_PROPERTIES_KEY}.")
        flag = f"-Dzookeeper.{name}={to_add.pop(setting)}"
        with_flag = settings._replace(zookeeper=settings.zookeeper._replace(jvm_flags=(flag,)))
        if name.startswith("zookeeper.") or not PROPERTY_NAME.matches(name):
            comparison.change_notices.append(
                f"{redaction.redact_text(name)!r} is left out: ZooKeeper does not read it in zoo.cfg"
            )
        elif flag.isprintable() and not any(find_jvm_flag_problems(with_flag)):
            to_add[JVM_FLAGS_KEY] = _quote([*apply_missing_settings(settings, to_add).zookeeper.jvm_flags, flag])
        else:
            comparison.obstacles.append(f"the old value cannot be kept: {setting} {problem}. Write a value for this setting")


def _compare_numeric_limits(
    comparison: SettingsComparison,
    former_properties: Mapping[str, str],
    live_conf: Mapping[str, str],
    settings: Settings,
    is_explicit: Callable[[str], bool],
) -> None:
    """Compare the numbers that have their own zkboot setting. -1 means ZooKeeper's default."""
    former_values = {
        name: value for name, value in {**ZOOKEEPER_DEFAULTS, **live_conf, **former_properties}.items() if value != "-1"
    }
    names = [name for name in server_properties.SETTING_BY_PROPERTY if name not in SEPARATELY_COMPARED_PROPERTIES]
    not_numeric = [f"{name}={former_values[name]}" for name in names if not former_values.get(name, "0").isdecimal()]
    if not_numeric:
        comparison.obstacles.append(f"{', '.join(not_numeric)} is not a number: correct it in zoo.cfg")
        return
    former_values |= {name: str(int(former_values[name])) for name in names if name in former_values}  # without leading zeros
    former_values[SNAP_RETAIN_PROPERTY] = str(max(int(former_values[SNAP_RETAIN_PROPERTY]), MIN_RETAINED_SNAPSHOTS))
    tick = int(former_values["tickTime"])
    former_values = {"minSessionTimeout": str(2 * tick), "maxSessionTimeout": str(20 * tick), **former_values}
    effective_settings = collect_effective_values(settings)
    # Other defaults follow from the tick time.
    if not is_explicit(TICK_TIME_SETTING) and effective_settings[TICK_TIME_SETTING] != str(tick):
        _record_difference(comparison, TICK_TIME_SETTING, str(tick), effective_settings[TICK_TIME_SETTING], is_explicit)
        effective_settings = collect_effective_values(settings._replace(zookeeper=settings.zookeeper._replace(tick_time=tick)))
    for name in names:
        setting = server_properties.SETTING_BY_PROPERTY[name]
        former_value = former_values.get(name)
        if former_value is None or former_value == effective_settings[setting]:
            continue
        if name != "initLimit" or effective_settings[setting] != "0":
            _record_difference(comparison, setting, former_value, effective_settings[setting], is_explicit)
        elif int(former_value) > sizing.BASE_INIT_LIMIT_TICKS:
            comparison.change_notices.append(
                f"initLimit was {former_value} and now depends on the size of the data: {setting} = {former_value} keeps it"
            )


def _compare_other_properties(
    comparison: SettingsComparison, former_properties: Mapping[str, str], settings: Settings, is_explicit: Callable[[str], bool]
) -> None:
    """Compare all other properties, which `[zookeeper.extra]` can set."""
    rendered = dynamic_config.parse_java_properties(zoo_cfg.render_zoo_cfg(settings, 0, "", None))
    refused = server_properties.build_property_restrictions()
    effective_settings = collect_effective_values(settings)
    new_properties = {**effective_server_properties(settings.zookeeper), **rendered}
    for name, value in former_properties.items():
        refusal = server_properties.find_restriction(refused, name)
        new_value = new_properties.get(name, "")
        if (
            name in server_properties.SETTING_BY_PROPERTY
            or _matches_any_property(name, MEMBERSHIP_PROPERTIES)
            or name.lower() in IGNORED_IN_ZOO_CFG
            or new_value == value
        ):
            continue
        if name == server_properties.FOUR_LETTER_WHITELIST_PROPERTY:
            real_words = {"*", *server_properties.FOUR_LETTER_WORDS_PATTERN.split("|")}
            dropped_words = (_split_comma_list(value) & real_words) - _split_comma_list(new_value)
            if dropped_words and "*" not in _split_comma_list(new_value):
                _record_difference(
                    comparison, f"{EXTRA_PROPERTIES_KEY}.{name}", ", ".join(sorted(dropped_words)), new_value, is_explicit
                )
        elif refusal is not None and refusal.rejects_value(value, effective_settings):
            reason = refusal.why.removeprefix(f"zkboot writes {name} itself: ").removesuffix("; remove it")
            if name in server_properties.UNSAFE_PROPERTIES:
                comparison.obstacles.append(
                    f"with {name}={value} {reason}: make sure that no client needs it. {CHECK_ALL_FIRST}. Then remove"
                    f" {name} on every machine, and {RESTART_ALL}. If the old servers must keep it, {USE_IMPORT}"
                )
            else:
                comparison.change_notices.append(f"{name}: {reason}")
        elif (refusal is None or name == COMPRESSION_PROPERTY) and _normalize_boolean(new_value) != _normalize_boolean(value):
            _record_difference(comparison, f"{EXTRA_PROPERTIES_KEY}.{name}", value, new_value or "not set", is_explicit)


def _record_difference(
    comparison: SettingsComparison, setting: str, former_value: str, new_value: str, is_explicit: Callable[[str], bool]
) -> None:
    """Record a changed value: as a notice if the operator has chosen the new value, and else as a setting to add."""
    if is_explicit(setting):
        is_secret = _is_secret(setting, former_value, new_value)
        comparison.change_notices.append(
            f"{setting} has another value than before" if is_secret else f"{setting} is {new_value}, and was {former_value}"
        )
    else:
        comparison.settings_to_add[setting] = former_value


def apply_missing_settings(settings: Settings, missing: Mapping[str, str]) -> Settings:
    """Return the settings with the missing properties and JVM flags added."""
    zookeeper = settings.zookeeper
    extra = {
        name.removeprefix(f"{EXTRA_PROPERTIES_KEY}."): value
        for name, value in missing.items()
        if name.startswith(f"{EXTRA_PROPERTIES_KEY}.")
    }
    flags = tuple(json.loads(missing[JVM_FLAGS_KEY])) if JVM_FLAGS_KEY in missing else zookeeper.jvm_flags
    return settings._replace(zookeeper=zookeeper._replace(extra={**zookeeper.extra, **extra}, jvm_flags=flags))


def format_as_toml(missing: Mapping[str, str]) -> str:
    """Return the values as lines of zkboot.toml."""
    tables: dict[str, list[str]] = {}
    for setting, value in missing.items():
        if setting.startswith(f"{EXTRA_PROPERTIES_KEY}."):
            table = EXTRA_PROPERTIES_KEY
            name = setting.removeprefix(f"{EXTRA_PROPERTIES_KEY}.")
        else:
            table, name = setting.split(".", 1)
        tables.setdefault(table, []).append(
            f"{json.dumps(name) if table == EXTRA_PROPERTIES_KEY else name} = {_format_redacted_value(setting, value)}"
        )
    return "\n".join(line for table in sorted(tables) for line in (f"[{table}]", *tables[table]))


def format_as_terraform(missing: Mapping[str, str]) -> str:
    """Return the values as the Terraform module's argument `settings`.

    The folders and the heap are left out, because new instances have their own. Returns "" if no value remains.
    """
    missing = {name: value for name, value in missing.items() if name.startswith("zookeeper.") and name != HEAP_SETTING}
    plain = [
        f"{name.partition('.')[2]} = {_format_redacted_value(name, value)}"
        for name, value in missing.items()
        if not name.startswith(f"{EXTRA_PROPERTIES_KEY}.")
    ]
    extra = [
        f"{json.dumps(name.removeprefix(f'{EXTRA_PROPERTIES_KEY}.'))} = {_format_redacted_value(name, value)}"
        for name, value in missing.items()
        if name.startswith(f"{EXTRA_PROPERTIES_KEY}.")
    ]
    inner = [*plain, *([f"extra = {{ {', '.join(extra)} }}"] if extra else [])]
    # In a string, Terraform reads ${ and %{ as the beginning of a template.
    arguments = ", ".join(inner).replace("${", "$${").replace("%{", "%%{")
    return f"settings = {{ zookeeper = {{ {arguments} }} }}" if inner else ""


def format_as_overrides(missing: Mapping[str, str]) -> dict[str, str]:
    """Return the values as for `--set`, which would read an unquoted property such as 0.5 as a number."""
    return {name: value if name in KEYS else _quote(value) for name, value in missing.items()}


def _quote(value: str | list[str]) -> str:
    """Return a string or a list for TOML and Terraform, which both refuse JSON's escapes for characters beyond 16 bits."""
    return json.dumps(value, ensure_ascii=not "".join(value).isprintable())


def _format_redacted_value(setting: str, value: str) -> str:
    if setting == JVM_FLAGS_KEY:
        return _quote(
            [
                redaction.redact_text(flag).replace(redaction.REDACTED_PLACEHOLDER, PASSWORD_PLACEHOLDER)
                for flag in json.loads(value)
            ]
        )
    if _is_secret(setting, value):
        return json.dumps(PASSWORD_PLACEHOLDER)
    return value if value.isdecimal() and value == str(int(value)) else _quote(value)


def _is_secret(setting: str, *values: str) -> bool:
    return any(redaction.redact_value(setting, value) != value for value in values)


def _matches_any_property(name: str, patterns: tuple[str, ...]) -> bool:
    return name in patterns or f"{name.partition('.')[0]}.*" in patterns


def _normalize_boolean(value: str) -> str:
    """Return the value with yes and no replaced by true and false, as ZooKeeper reads them."""
    return {"yes": "true", "no": "false"}.get(value.lower(), value)


def _split_comma_list(text: str) -> set[str]:
    return set(filter(None, text.replace(" ", "").split(",")))
