"""Validates the settings one by one: each key, and each property that is passed on to ZooKeeper.

Each problem is a message for the operator.
"""

import json
import math
import re
from collections.abc import Iterator, Mapping
from typing import Any

from zkboot.settings import redaction, server_properties, sizing
from zkboot.settings.keys import EXTRA_PROPERTIES_KEY, KEYS, SECTIONS, Key, Settings, Zookeeper
from zkboot.settings.string_formats import ON_OR_OFF, PROPERTY_NAME, PROPERTY_VALUE, TLS_MODE

# The keys of zoo.cfg that zkboot writes itself, and the setting for each. "" means that there is no setting, because zkboot
# depends on the value.
SETTING_BY_MANAGED_PROPERTY: Mapping[str, str] = {
    **server_properties.SETTING_BY_PROPERTY,
    **dict.fromkeys((*server_properties.FIXED_PROPERTIES, *server_properties.SERVER_LINE_PROPERTIES), ""),
}

TYPE_DESCRIPTIONS: Mapping[Any, str] = {
    str: "a string",
    bool: "true or false",
    int: "a whole number",
    float: "a number",
    tuple: "a list of strings",
    Mapping: "a table",
}

URL_CREDENTIALS_PATTERN = re.compile(r"^(\w+://)?[^/@]*:.*@")  # user and password before a host, also without http://

# Keys from the settings of older tools, and what to do instead.
ACCESS_KEY_ADVICE = (
    "access keys must not be in the settings: remove it. zkboot uses the instance role. If it must use a key, write the key into"
    " a profile in /etc/zkboot/credentials (readable only by root), and set backup.profile to the profile's name"
)
ADVICE_BY_LEGACY_KEY: Mapping[str, str] = {
    "aws_access_key": ACCESS_KEY_ADVICE,
    "aws_secret_key": ACCESS_KEY_ADVICE,
    "aws_access_key_id": ACCESS_KEY_ADVICE,
    "aws_secret_access_key": ACCESS_KEY_ADVICE,
    "s3_bucket": "is called backup.bucket here",
    "s3_endpoint": "is called backup.endpoint here",
}


def find_key_problems(given_values: Mapping[str, Any], path: str) -> Iterator[tuple[str, str]]:
    """Yield each key that is missing or unknown, or whose value has the wrong type, format or size, with its problem."""
    for name, key in KEYS.items():
        if key.default is None and name not in given_values:
            yield name, f"is required and missing ({key.rule.help}): write it into {path} or give --set {name}=..."
    for name, value in given_values.items():
        if name in KEYS:
            problem = _find_type_problem(KEYS[name], value) or _find_value_problem(KEYS[name], value)
            if problem:
                yield name, problem
        elif not name.startswith(EXTRA_PROPERTIES_KEY + "."):
            yield name, _describe_unknown_key(name, value)


def find_extra_property_problems(extra: Mapping[str, Any], settings: Settings) -> Iterator[tuple[str, str]]:
    """Yield each invalid key in `[zookeeper.extra]`, with its problem.

    A key is invalid if zkboot restricts the property, or if zoo.cfg, a Java properties file, cannot contain its name or value.
    """
    if not extra:
        return
    restrictions = server_properties.build_property_restrictions()
    effective_values = collect_effective_values(settings)
    for name, value in extra.items():
        unprefixed = name.removeprefix("zookeeper.")
        restriction = server_properties.find_restriction(restrictions, unprefixed)
        if restriction:
            if restriction.rejects_value(server_properties.format_property_value(value), effective_values):
                yield f"{EXTRA_PROPERTIES_KEY}.{name}", restriction.why
        elif unprefixed != name:
            yield f"{EXTRA_PROPERTIES_KEY}.{name}", f"zoo.cfg has no keys that begin with zookeeper.: write {unprefixed}"
        elif not PROPERTY_NAME.matches(name):
            yield f"{EXTRA_PROPERTIES_KEY}.{name}", f"a key of zoo.cfg must be {PROPERTY_NAME.description}"
        elif not isinstance(value, (str, int, bool)):
            yield f"{EXTRA_PROPERTIES_KEY}.{name}", "must be a string, a whole number or a boolean"
        elif not PROPERTY_VALUE.matches(str(value)):
            yield (
                f"{EXTRA_PROPERTIES_KEY}.{name}",
                f"must be {PROPERTY_VALUE.description}: ZooKeeper would read another value from zoo.cfg",
            )


def find_jvm_flag_problems(settings: Settings) -> Iterator[str]:
    """Yield a problem for each option in `zookeeper.jvm_flags` that is refused, or would have no effect.

    An option has no effect if zkboot or zoo.cfg overrides it. A property that `[zookeeper.extra]` refuses is refused here too.
    A problem quotes only the option's name, because the value may be a password.
    """
    zookeeper = settings.zookeeper
    if not zookeeper.jvm_flags:
        return
    restrictions = server_properties.build_property_restrictions()
    flag_restrictions = server_properties.build_jvm_flag_restrictions()
    effective_values = collect_effective_values(settings)
    for flag in zookeeper.jvm_flags:
        name, _, value = flag.partition("=")
        unprefixed = name.removeprefix("-Dzookeeper.")
        restriction = server_properties.find_restriction(flag_restrictions, name) or server_properties.find_restriction(
            restrictions, unprefixed
        )
        if restriction:
            if restriction.rejects_value(value, effective_values):
                yield f"{name}: {restriction.why}"
        elif server_properties.format_property_value(zookeeper.extra.get(unprefixed, value)) != value:
            yield f"{name}: zookeeper.extra has another value, and ZooKeeper uses that one: remove one of the two"
        elif zookeeper.heap and sizing.is_initial_heap_above_max(flag, zookeeper.heap):
            yield f"{name}: no JVM starts with more than its heap: lower the flag, or raise zookeeper.heap ({zookeeper.heap})"


def collect_effective_values(settings: Settings) -> Mapping[str, str]:
    """Return the effective values of the settings that become properties in zoo.cfg, as text by dotted key."""
    node = settings.node
    zookeeper = settings.zookeeper
    shortest, longest = compute_session_timeout_range(zookeeper)
    values = {f"zookeeper.{name}": value for name, value in zookeeper._asdict().items()} | {
        "node.data_dir": node.data_dir,
        "node.data_log_dir": node.log_dir,
        "zookeeper.snap_count": zookeeper.snap_count or sizing.DEFAULT_SNAP_COUNT,
        "zookeeper.min_session_timeout": shortest,
        "zookeeper.max_session_timeout": longest,
    }
    return {name: str(value) for name, value in values.items()}


def compute_session_timeout_range(zookeeper: Zookeeper) -> tuple[int, int]:
    """Return the shortest and the longest session timeout that a client may have, in milliseconds."""
    return zookeeper.min_session_timeout or 2 * zookeeper.tick_time, zookeeper.max_session_timeout or 20 * zookeeper.tick_time


def find_managed_property_name(name: str) -> str:
    """Return the zoo.cfg spelling of `name` if zkboot writes that property itself, or "" for any other name.

    Upper and lower case, and a prefix `zookeeper.`, make no difference.
    """
    unprefixed = name.removeprefix("zookeeper.")
    matches = (key for key in SETTING_BY_MANAGED_PROPERTY if key.lower() == unprefixed.lower())
    return next(matches, unprefixed if f"{unprefixed.partition('.')[0]}.*" in SETTING_BY_MANAGED_PROPERTY else "")


def _find_type_problem(key: Key, value: Any) -> str:
    matches_by_type = {
        str: isinstance(value, str),
        bool: isinstance(value, bool),
        int: isinstance(value, int) and not isinstance(value, bool),
        float: isinstance(value, (int, float)) and not isinstance(value, bool),
        tuple: isinstance(value, list) and all(isinstance(item, str) for item in value),
        Mapping: isinstance(value, dict),
    }
    if matches_by_type[key.type]:
        return ""
    # A password can be anywhere in a text that was meant as JVM flags or as properties.
    shown = "a string" if key.type in (tuple, Mapping) and isinstance(value, str) else _format_value_for_message(value)
    form = key.rule.form
    expected = form.description if form is not None and form in (ON_OR_OFF, TLS_MODE) else TYPE_DESCRIPTIONS[key.type]
    return f"must be {expected}, not {shown}"


def _find_value_problem(key: Key, value: Any) -> str:
    rule = key.rule
    if key.type in (int, float):
        if isinstance(value, float) and not math.isfinite(value):  # isfinite overflows for a very large int
            return f"must be a finite number, not {value} ({rule.help})"
        if rule.low <= value <= rule.high and not 0 < value < rule.least:
            return ""
        low = rule.least or rule.low
        bounds = f"at least {low:.15g}" if rule.high == float("inf") else f"from {low:.15g} to {rule.high:.15g}"
        allowed = f"0 or {bounds}" if rule.least else bounds
        return f"must be {allowed}, not {value} ({rule.help})"
    if rule.form is not None:
        for number, item in enumerate(value if key.type is tuple else [value], 1):
            if not rule.form.matches(item) or (key.type is str and not item.isprintable()):
                invalid_item = f"item {number} of the list" if key.type is tuple else _format_value_for_message(item)
                return f"must be {rule.form.description}, not {invalid_item}"
    return ""


def _describe_unknown_key(name: str, value: Any) -> str:
    """Return the problem of an unknown key or section, with a similar name that the operator may have meant."""
    import difflib

    if (legacy_advice := ADVICE_BY_LEGACY_KEY.get(name.rpartition(".")[2])) is not None:
        return legacy_advice
    if name in SECTIONS:
        return f"is a section, not a setting: write [{name}], and its keys below that line"
    if isinstance(value, dict):
        close_matches = difflib.get_close_matches(name, SECTIONS, 1)
        if close_matches:
            return f"is an unknown section; did you mean [{close_matches[0]}]?"
        return f"is an unknown section; use {', '.join(SECTIONS)}"
    field = name.rpartition(".")[2]
    # The section's name alone makes all its keys similar, so a guess needs more than difflib's usual similarity.
    close_matches = [key for key in KEYS if key.endswith("." + field)] or difflib.get_close_matches(name, KEYS, 1, 0.8)
    suggestion = f"; did you mean {close_matches[0]}?" if close_matches else "."
    extra_hint = " For other keys of zoo.cfg, use [zookeeper.extra]" if name.startswith("zookeeper.") else ""
    return f"is an unknown setting{suggestion}{extra_hint}"


def _format_value_for_message(value: Any) -> str:
    if isinstance(value, str):
        value = redaction.redact_text(URL_CREDENTIALS_PATTERN.sub(r"\1***@", value))
        # The text must stay on one line of the log, whatever the value contains.
        text = f'"{value}"' if value.isprintable() else json.dumps(value)
    else:
        text = str(value).lower() if isinstance(value, bool) else redaction.redact_text(str(value))
    return text if len(text) <= 60 else text[:57] + "..."
