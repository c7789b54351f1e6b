"""Validates the settings one by one: each key, and each property that is passed on to ZooKeeper.

Each problem is a message for the operator.
"""

import json
import re
from collections.abc import Iterator, Mapping
from typing import Any

from zkboot.settings import properties, secrets, sizing
from zkboot.settings.forms import PROPERTY_NAME, PROPERTY_VALUE
from zkboot.settings.keys import EXTRA, KEYS, SECTIONS, Key, Settings, Zookeeper

# The keys of zoo.cfg that zkboot writes itself, and the setting for each. "" means that there is no setting, because zkboot
# depends on the value.
WRITTEN: Mapping[str, str] = {**properties.FROM_SETTINGS, **dict.fromkeys((*properties.FIXED, *properties.IN_SERVER_LINES), "")}

KINDS: Mapping[Any, str] = {
    str: "a string",
    bool: "true or false",
    int: "a whole number",
    float: "a number",
    tuple: "a list of strings",
    Mapping: "a table",
}

PASSWORD = re.compile(r"^(\w+://)?[^/@]*:.*@")  # user and password before a host, also without http://

# Keys from the settings of older tools, and what to do instead.
KEYS_OF_AWS = (
    "access keys must not be in the settings: remove it. zkboot uses the instance role. If it must use a key, write the key into"
    " a profile in /etc/zkboot/credentials (readable only by root), and set backup.profile to the profile's name"
)
OLDER: Mapping[str, str] = {
    "aws_access_key": KEYS_OF_AWS,
    "aws_secret_key": KEYS_OF_AWS,
    "aws_access_key_id": KEYS_OF_AWS,
    "aws_secret_access_key": KEYS_OF_AWS,
    "s3_bucket": "is called backup.bucket here",
    "s3_endpoint": "is called backup.endpoint here",
}


def of_keys(given: Mapping[str, Any], path: str) -> Iterator[tuple[str, str]]:
    """Yield each key that is missing or unknown, or whose value has the wrong type, format or size, with its problem."""
    for name, key in KEYS.items():
        if key.default is None and name not in given:
            yield name, f"is required and missing ({key.rule.help}): write it into {path} or give --set {name}=..."
    for name, value in given.items():
        if name in KEYS:
            problem = _of_type(KEYS[name], value) or _of_value(KEYS[name], value)
            if problem:
                yield name, problem
        elif not name.startswith(EXTRA + "."):
            yield name, _unknown(name, value)


def of_extra(extra: Mapping[str, Any], settings: Settings) -> Iterator[tuple[str, str]]:
    """Yield each invalid key in `[zookeeper.extra]`, with its problem.

    A key is invalid if zkboot restricts the property, or if zoo.cfg, a Java properties file, cannot contain its name or value.
    """
    if not extra:
        return
    refused = properties.refused()
    now = in_force(settings)
    for name, value in extra.items():
        bare = name.removeprefix("zookeeper.")
        refusal = properties.named(refused, bare)
        if refusal:
            if refusal.concerns(properties.text_of(value), now):
                yield f"{EXTRA}.{name}", refusal.why
        elif bare != name:
            yield f"{EXTRA}.{name}", f"zoo.cfg has no keys that begin with zookeeper.: write {bare}"
        elif not PROPERTY_NAME.fits(name):
            yield f"{EXTRA}.{name}", f"a key of zoo.cfg must be {PROPERTY_NAME.words}"
        elif not isinstance(value, (str, int, bool)):
            yield f"{EXTRA}.{name}", "must be a string, a whole number or a boolean"
        elif not PROPERTY_VALUE.fits(str(value)):
            yield f"{EXTRA}.{name}", f"must be {PROPERTY_VALUE.words}: ZooKeeper would read another value from zoo.cfg"


def of_flags(settings: Settings) -> Iterator[str]:
    """Yield a problem for each option in `zookeeper.jvm_flags` that is refused, or would have no effect.

    An option has no effect if zkboot or zoo.cfg overrides it. A property that `[zookeeper.extra]` refuses is refused here too.
    A problem quotes only the option's name, because the value may be a password.
    """
    zookeeper = settings.zookeeper
    if not zookeeper.jvm_flags:
        return
    refused = properties.refused()
    as_flags = properties.refused_as_flags()
    now = in_force(settings)
    for flag in zookeeper.jvm_flags:
        name, _, value = flag.partition("=")
        bare = name.removeprefix("-Dzookeeper.")
        refusal = properties.named(as_flags, name) or properties.named(refused, bare)
        if refusal:
            if refusal.concerns(value, now):
                yield f"{name}: {refusal.why}"
        elif properties.text_of(zookeeper.extra.get(bare, value)) != value:
            yield f"{name}: zookeeper.extra has another value, and ZooKeeper uses that one: remove one of the two"
        elif zookeeper.heap and sizing.is_above(flag, zookeeper.heap):
            yield f"{name}: no JVM starts with more than its heap: lower the flag, or raise zookeeper.heap ({zookeeper.heap})"


def in_force(settings: Settings) -> Mapping[str, str]:
    """Return the effective values of the settings that become properties in zoo.cfg, as text by dotted key."""
    node = settings.node
    zookeeper = settings.zookeeper
    shortest, longest = session_timeouts(zookeeper)
    said = {f"zookeeper.{name}": value for name, value in zookeeper._asdict().items()} | {
        "node.data_dir": node.data_dir,
        "node.data_log_dir": node.log_dir,
        "zookeeper.snap_count": zookeeper.snap_count or sizing.USUAL_SNAP_COUNT,
        "zookeeper.min_session_timeout": shortest,
        "zookeeper.max_session_timeout": longest,
    }
    return {name: str(value) for name, value in said.items()}


def session_timeouts(zookeeper: Zookeeper) -> tuple[int, int]:
    """Return the shortest and the longest session timeout that a client may have, in milliseconds."""
    return zookeeper.min_session_timeout or 2 * zookeeper.tick_time, zookeeper.max_session_timeout or 20 * zookeeper.tick_time


def written_as(name: str) -> str:
    """Return the zoo.cfg spelling of `name` if zkboot writes that property itself, or "" for any other name.

    Upper and lower case, and a prefix `zookeeper.`, make no difference.
    """
    bare = name.removeprefix("zookeeper.")
    own = (key for key in WRITTEN if key.lower() == bare.lower())
    return next(own, bare if f"{bare.partition('.')[0]}.*" in WRITTEN else "")


def _of_type(key: Key, value: Any) -> str:
    fits = {
        str: isinstance(value, str),
        bool: isinstance(value, bool),
        int: isinstance(value, int) and not isinstance(value, bool),
        float: isinstance(value, (int, float)) and not isinstance(value, bool),
        tuple: isinstance(value, list) and all(isinstance(item, str) for item in value),
        Mapping: isinstance(value, dict),
    }
    if fits[key.type]:
        return ""
    # A password can be anywhere in a text that was meant as JVM flags or as properties.
    shown = "a string" if key.type in (tuple, Mapping) and isinstance(value, str) else _shown(value)
    return f"must be {KINDS[key.type]}, not {shown}"


def _of_value(key: Key, value: Any) -> str:
    rule = key.rule
    if key.type in (int, float):
        if rule.low <= value <= rule.high and value != float("inf") and not 0 < value < rule.least:
            return ""
        low = rule.least or rule.low
        bounds = f"at least {low:g}" if rule.high == float("inf") else f"from {low:g} to {rule.high:g}"
        allowed = f"0 or {bounds}" if rule.least else bounds
        return f"must be {allowed}, not {value} ({rule.help})"
    if rule.form is not None:
        for number, item in enumerate(value if key.type is tuple else [value], 1):
            if not rule.form.fits(item) or (key.type is str and not item.isprintable()):
                invalid_item = f"item {number} of the list" if key.type is tuple else _shown(item)
                return f"must be {rule.form.words}, not {invalid_item}"
    return ""


def _unknown(name: str, value: Any) -> str:
    """Return the problem of an unknown key or section, with a similar name that the operator may have meant."""
    import difflib

    if (older := OLDER.get(name.rpartition(".")[2])) is not None:
        return older
    if name in SECTIONS:
        return f"is a section, not a setting: write [{name}], and its keys below that line"
    if isinstance(value, dict):
        near = difflib.get_close_matches(name, SECTIONS, 1)
        if near:
            return f"is an unknown section; did you mean [{near[0]}]?"
        return f"is an unknown section; use {', '.join(SECTIONS)}"
    last = name.rpartition(".")[2]
    near = [key for key in KEYS if key.endswith("." + last)] or difflib.get_close_matches(name, KEYS, 1)
    meant = f"; did you mean {near[0]}?" if near else "."
    passed = " For other keys of zoo.cfg, use [zookeeper.extra]" if name.startswith("zookeeper.") else ""
    return f"is an unknown setting{meant}{passed}"


def _shown(value: Any) -> str:
    if isinstance(value, str):
        value = secrets.without(PASSWORD.sub(r"\1***@", value))
        # The text must stay on one line of the log, whatever the value contains.
        text = f'"{value}"' if value.isprintable() else json.dumps(value)
    else:
        text = str(value).lower() if isinstance(value, bool) else secrets.without(str(value))
    return text if len(text) <= 60 else text[:57] + "..."
