"""This module compares the former server's settings with those that zkboot will write into zoo.cfg. It does no I/O.

Clients may rely on old limits that nobody remembers. So each difference is named, with the line that keeps the old value. Changes
that zkboot must make, or that the operator has set, are only listed.
"""

import json
from collections.abc import Callable, Mapping, Sequence
from contextlib import suppress
from typing import NamedTuple

from zkboot.migrate.needs import defined, java_properties
from zkboot.settings import properties, secrets, sizing
from zkboot.settings.keys import EXTRA, FLAGS, Settings
from zkboot.settings.problems import in_force
from zkboot.zookeeper.config import dynamic_config, zoo_cfg

RETAINED = "autopurge.snapRetainCount"
FEWEST_RETAINED = 3  # ZooKeeper keeps three snapshots even if its zoo.cfg says fewer

# ZooKeeper's own defaults, used if neither zoo.cfg nor a running server names another value.
DEFAULTS: Mapping[str, str] = {
    "tickTime": "3000",
    "maxClientCnxns": "60",
    "snapCount": "100000",
    RETAINED: "3",
}
ELSEWHERE = ("dataDir", "dataLogDir", "jute.maxbuffer")  # jute.maxbuffer has no effect in zoo.cfg
# The members and their ports are taken over from the ensemble's configuration.
OF_THE_MEMBERS = (
    "standaloneEnabled",
    "reconfigEnabled",
    "db.autocreate",
    "dynamicConfigFile",
    "clientPort",
    "peerType",
    "server.*",
)
TICK = "zookeeper.tick_time"
ADMIN = "admin.enableServer"
COMPRESSION = "snapshot.compression.method"  # the only checked property that the operator may choose
NOT_READ = frozenset(name.lower() for name in (*properties.MISNAMED, *properties.IN_JVM_FLAGS))
HIDDEN = "..."
# The JVM's properties for logins and TLS, and those of ZooKeeper that zoo.cfg cannot set.
KEPT_FLAGS = ("java.security.", "javax.security.", "javax.net.ssl.", "sun.security.", "jdk.tls.", *properties.IN_JVM_FLAGS)
OF_LOGGING = ("log.", "root.logger", "console.threshold", "jmx.log4j.")  # ZooKeeper's start scripts set these
OF_MONITORING = ("-javaagent", "-Dcom.sun.management.jmxremote.port")


class Compared(NamedTuple):
    """The result of a comparison.

    `settings_to_add` has the values, by name, that the operator should add to the settings. `obstacles` are sentences about
    values that zkboot cannot take over. `change_notices` are sentences about values that will change.
    """

    missing: dict[str, str]
    impossible: list[str]
    changed: list[str]


def compare(
    theirs: Mapping[str, str],
    live: Mapping[str, str],
    settings: Settings,
    given: Callable[[str], bool],
    flags: Sequence[str] = (),
) -> Compared:
    """Compare the former server's zoo.cfg and `live_conf` (a running member's answer to `conf`) with zkboot's settings.

    `is_explicit` tells whether the operator has written a setting. `flags` are the options of the server's JVM, if it still runs.
    """
    found = Compared({}, [], [])
    theirs = {**_as_properties(flags), **theirs}
    _flags(found, flags, settings, given)
    _limits(found, theirs, live, settings, given)
    _properties(found, theirs, settings, given)
    if "clientPort" in theirs and "clientPortAddress" not in theirs:
        found.changed.append("the server listens only at its private IP address: clients on this machine cannot use localhost")
    if "autopurge.purgeInterval" not in theirs and settings.zookeeper.autopurge_interval:
        kept = settings.zookeeper.autopurge_retain
        found.changed.append(f"only the newest {kept} snapshots are kept: zookeeper.autopurge_interval = 0 keeps all")
    if ADMIN not in theirs and zoo_cfg.extra_properties_with_defaults(settings.zookeeper).get(ADMIN) == "false":
        found.changed.append(f'the AdminServer is off: "{ADMIN}" = true in [{EXTRA}] keeps it, reachable from this machine only')
    return found


def _as_properties(flags: Sequence[str]) -> dict[str, str]:
    """Return the lines of zoo.cfg that have the same effect as the options -Dzookeeper.NAME."""
    unread = {*properties.IN_ZOO_CFG, *properties.FROM_SETTINGS} - {"snapCount"}
    found = {name.partition(".")[2]: value for name, value in defined(flags).items() if name.startswith("zookeeper.")}
    return {name: value for name, value in found.items() if name not in unread and not name.startswith(OF_LOGGING)}


def _flags(found: Compared, flags: Sequence[str], settings: Settings, given: Callable[[str], bool]) -> None:
    """Compare the JVM's other options. Tuning options are left out, because they depend on the version of Java."""
    zookeeper = settings.zookeeper
    theirs = defined(flags)
    heaps = [flag.removeprefix("-Xmx") for flag in flags if flag.startswith("-Xmx")]
    if heaps and not given("zookeeper.heap"):
        found.missing["zookeeper.heap"] = f"{sizing.bytes_of(heaps[-1]) // sizing.MIB}m"
    with suppress(KeyError, ValueError):  # Java ignores a value that is no number
        limit = int(theirs["jute.maxbuffer"], 0)
        if limit != zookeeper.jute_maxbuffer:
            _differs(found, "zookeeper.jute_maxbuffer", str(limit), str(zookeeper.jute_maxbuffer), given)
    ours = defined(zookeeper.jvm_flags)
    lacking = [f"-D{name}={value}" for name, value in theirs.items() if name.startswith(KEPT_FLAGS) and name not in ours]
    if lacking:
        found.missing[FLAGS] = json.dumps([*zookeeper.jvm_flags, *lacking])
    lost = [secrets.without(flag) for flag in flags if flag.startswith(OF_MONITORING) and flag not in zookeeper.jvm_flags]
    if lost:
        found.changed.append(f"the JVM runs without {' '.join(lost)}: add what your monitoring needs to {FLAGS}")


def _limits(
    found: Compared, theirs: Mapping[str, str], live: Mapping[str, str], settings: Settings, given: Callable[[str], bool]
) -> None:
    """Compare the numbers that have their own zkboot setting. -1 means ZooKeeper's default."""
    ran_with = {name: value for name, value in {**DEFAULTS, **live, **theirs}.items() if value != "-1"}
    names = [name for name in properties.FROM_SETTINGS if name not in ELSEWHERE]
    wrong = [f"{name}={ran_with[name]}" for name in names if not ran_with.get(name, "0").isdecimal()]
    if wrong:
        found.impossible.append(f"{', '.join(wrong)} is not a number: correct it in zoo.cfg")
        return
    ran_with |= {name: str(int(ran_with[name])) for name in names if name in ran_with}  # without leading zeros
    ran_with[RETAINED] = str(max(int(ran_with[RETAINED]), FEWEST_RETAINED))
    tick = int(ran_with["tickTime"])
    ran_with = {"minSessionTimeout": str(2 * tick), "maxSessionTimeout": str(20 * tick), **ran_with}
    now = in_force(settings)
    if not given(TICK) and now[TICK] != str(tick):  # other defaults follow from the tick time
        _differs(found, TICK, str(tick), now[TICK], given)
        now = in_force(settings._replace(zookeeper=settings.zookeeper._replace(tick_time=tick)))
    for name in names:
        setting = properties.FROM_SETTINGS[name]
        was = ran_with.get(name)
        if was is None or was == now[setting]:
            continue
        if name != "initLimit" or now[setting] != "0":
            _differs(found, setting, was, now[setting], given)
        elif int(was) > sizing.BASE_TICKS:
            found.changed.append(f"initLimit was {was} and now depends on the size of the data: {setting} = {was} keeps it")


def _properties(found: Compared, theirs: Mapping[str, str], settings: Settings, given: Callable[[str], bool]) -> None:
    """Compare all other properties, which `[zookeeper.extra]` can set."""
    rendered = dynamic_config.parse_java_properties(zoo_cfg.render_zoo_cfg(settings, 0, "", None))
    refused = properties.refused()
    now = in_force(settings)
    ours = {**java_properties(settings.zookeeper), **rendered}
    for name, value in theirs.items():
        refusal = properties.named(refused, name)
        mine = ours.get(name, "")
        if name in properties.FROM_SETTINGS or _is_of(name, OF_THE_MEMBERS) or name.lower() in NOT_READ or mine == value:
            continue
        if name == properties.FOUR_LETTER_WORDS:
            lost = _words(value) - _words(mine)
            if lost and "*" not in _words(mine):
                _differs(found, f"{EXTRA}.{name}", ", ".join(sorted(lost)), mine, given)
        elif refusal is not None and refusal.concerns(value, now):
            why = refusal.why.removeprefix(f"zkboot writes {name} itself: ").removesuffix("; remove it")
            if name in properties.REFUSED:
                found.impossible.append(f"with {name}={value} {why}: if clients do not need it, remove it on every server")
            else:
                found.changed.append(f"{name}: {why}")
        elif (refusal is None or name == COMPRESSION) and _plain(mine) != _plain(value):
            _differs(found, f"{EXTRA}.{name}", value, mine or "not set", given)


def _differs(found: Compared, setting: str, was: str, now: str, given: Callable[[str], bool]) -> None:
    """Record a changed value: as a notice if the operator has chosen the new value, and else as a setting to add."""
    if given(setting):
        secret = _is_secret(setting, was, now)
        found.changed.append(f"{setting} has another value than before" if secret else f"{setting} is {now}, and was {was}")
    else:
        found.missing[setting] = was


def with_values(settings: Settings, missing: Mapping[str, str]) -> Settings:
    """Return the settings with the missing properties and JVM flags added."""
    zookeeper = settings.zookeeper
    extra = {name.removeprefix(f"{EXTRA}."): value for name, value in missing.items() if name.startswith(f"{EXTRA}.")}
    flags = tuple(json.loads(missing[FLAGS])) if FLAGS in missing else zookeeper.jvm_flags
    return settings._replace(zookeeper=zookeeper._replace(extra={**zookeeper.extra, **extra}, jvm_flags=flags))


def as_toml(missing: Mapping[str, str]) -> str:
    """Return the values as lines of zkboot.toml."""
    tables: dict[str, list[str]] = {}
    for setting, value in missing.items():
        if setting.startswith(f"{EXTRA}."):
            table = EXTRA
            name = setting.removeprefix(f"{EXTRA}.")
        else:
            table, name = setting.split(".", 1)
        tables.setdefault(table, []).append(f"{json.dumps(name) if table == EXTRA else name} = {_written(setting, value)}")
    return "\n".join(line for table in sorted(tables) for line in (f"[{table}]", *tables[table]))


def as_terraform(missing: Mapping[str, str]) -> str:
    """Return the values as the Terraform module's argument `settings`. Folders are left out, because the image has its own."""
    missing = {name: value for name, value in missing.items() if name.startswith("zookeeper.")}
    plain = [f"{name.partition('.')[2]} = {_written(name, v)}" for name, v in missing.items() if not name.startswith(f"{EXTRA}.")]
    extra = [
        f"{json.dumps(name.removeprefix(f'{EXTRA}.'))} = {_written(name, value)}"
        for name, value in missing.items()
        if name.startswith(f"{EXTRA}.")
    ]
    inner = [*plain, *([f"extra = {{ {', '.join(extra)} }}"] if extra else [])]
    return f"settings = {{ zookeeper = {{ {', '.join(inner)} }} }}"


def _written(setting: str, value: str) -> str:
    if setting == FLAGS:
        return json.dumps([secrets.without(flag).replace(secrets.HIDDEN, HIDDEN) for flag in json.loads(value)])
    if _is_secret(setting, value):
        return json.dumps(HIDDEN)
    return value if value.isdecimal() and value == str(int(value)) else json.dumps(value)


def _is_secret(setting: str, *values: str) -> bool:
    return any(secrets.hidden(setting, value) != value for value in values)


def _is_of(name: str, names: tuple[str, ...]) -> bool:
    return name in names or f"{name.partition('.')[0]}.*" in names


def _plain(value: str) -> str:
    """Return the value with yes and no replaced by true and false, as ZooKeeper reads them."""
    return {"yes": "true", "no": "false"}.get(value.lower(), value)


def _words(text: str) -> set[str]:
    return set(filter(None, text.replace(" ", "").split(",")))
