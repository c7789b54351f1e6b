"""Writes zoo.cfg: renders its static part from the settings. ZooKeeper rewrites the file at every change of members."""

import base64
import hashlib
from collections.abc import Mapping
from os.path import realpath

from zkboot import files
from zkboot.errors import UnknownFact
from zkboot.settings import metrics_properties, properties, sasl_properties, sizing, tls_properties
from zkboot.settings.keys import Node, Settings, Zookeeper
from zkboot.settings.problems import written_as
from zkboot.zookeeper import configuration, formats, tls_folder
from zkboot.zookeeper.fourletter import WHITELIST

DIGEST = "DigestAuthenticationProvider.superDigest"
TREE_DIGESTS, LAST_ZXID = "digest.enabled", "serializeLastProcessedZxid.enabled"
OF_SNAPSHOTS = ("snapCount", *sizing.WITH_RARER_SNAPSHOTS)


def super_digest(password: str) -> str:
    """The digest of the super password for zoo.cfg (ZooKeeper's DigestAuthenticationProvider.generateDigest)."""
    return "super:" + base64.b64encode(hashlib.sha1(f"super:{password}".encode()).digest()).decode("ascii")


def digest_in_place(conf_dir: str) -> str | None:
    """The super digest in the present zoo.cfg; None if there is none. Raises OSError."""
    text = files.read_text(configuration.zoo_cfg(conf_dir))
    return configuration.properties(text).get(DIGEST) if text is not None else None


def is_written(conf_dir: str) -> bool:
    """Whether zoo.cfg was written for a start. Before the first start it only names a configuration. Raises OSError."""
    return "dataDir" in configuration.properties(files.read_text(configuration.zoo_cfg(conf_dir)) or "")


def render(settings: Settings, init_limit: int, digest: str, dynamic_file: str | None, znodes: int = 0) -> str:
    """The text of zoo.cfg. `digest` is from `super_digest`; `dynamic_file` is the path of the committed configuration.

    `znodes` is the size of the tree; 0 if it is unknown.
    """
    from jinja2 import Environment, PackageLoader, StrictUndefined

    environment = Environment(
        loader=PackageLoader("zkboot", "templates"),
        undefined=StrictUndefined,
        trim_blocks=True,
        keep_trailing_newline=True,
        autoescape=False,  # a properties file, of values that the settings have checked
    )
    return environment.get_template("zoo.cfg.j2").render(
        z=settings.zookeeper,
        data_dir=settings.node.data_dir,
        data_log_dir=settings.node.data_log_dir,
        init_limit=settings.zookeeper.init_limit or init_limit,
        snapshots=_snapshots(settings.zookeeper, znodes),
        words=_words(settings.zookeeper),
        extra={
            **passed_on(settings.zookeeper),
            **_votes(settings),
            **_sasl(settings),
            **_tls(settings),
            **metrics_properties.lines(settings.zookeeper.metrics_port),
        },
        digest=digest,
        dynamic_file=dynamic_file,
    )


def expect_in_place(node: Node) -> None:
    """Check that the server's files are in the folders that the settings name. Raises OSError, and UnknownFact with what to do.

    If files were left in another folder, zkboot would read an older state or none, and ZooKeeper could not start from it.
    """
    before = configuration.properties(files.read_text(configuration.zoo_cfg(node.conf_dir)) or "")
    data = before.get("dataDir", node.data_dir)
    for setting, now, what, kind, places in (
        ("data_dir", node.data_dir, "snapshots", formats.SNAPSHOT, (data,)),
        ("data_log_dir", node.log_dir, "logs", formats.LOG, (before.get("dataLogDir", data), node.data_dir)),
    ):
        for place in places:
            if realpath(place) != realpath(now) and formats.named(f"{place}/version-2", kind):
                moved, target = (
                    (f"{place}/*", now) if kind == formats.SNAPSHOT else (f"{place}/version-2/log.*", f"{now}/version-2")
                )
                raise UnknownFact(
                    f"node.{setting} is {now}, but this server's {what} are in {place}:",
                    f"set it to {place} again, or stop the"
                    f" server and run: mkdir -p {target} && chown -R --reference={place} {now} && mv {moved} {target}/",
                )
    logs, now = before.get("dataLogDir", data), node.log_dir
    if (
        logs != now
        and not files.exists(f"{logs}/version-2")
        and formats.named(f"{node.data_dir}/version-2", formats.SNAPSHOT)
        and not formats.named(f"{now}/version-2", formats.LOG)
    ):
        raise UnknownFact(
            f"node.data_log_dir is {now}, but this server's logs were in {logs}, which is missing:",
            "attach the volume with these logs, and set node.data_log_dir and node.log_volume as they were",
        )


def put(conf_dir: str, text: str) -> None:
    """Write zoo.cfg. Raises OSError, but not if the present file already has the same settings: the disk may be full.

    The properties that grow with the tree may differ then. Their last values are good enough.
    """
    path = configuration.zoo_cfg(conf_dir)
    try:
        files.write(path, text)
    except OSError:
        present = configuration.properties(files.read_text(path) or "")
        growing = dict.fromkeys(("initLimit", *OF_SNAPSHOTS), "")
        if present | growing != configuration.properties(text) | growing:
            raise


def keep(conf_dir: str) -> None:
    """Keep a copy of a zoo.cfg that zkboot did not write, before zkboot overwrites it: an operator may need it.

    Raises OSError.
    """
    path = configuration.zoo_cfg(conf_dir)
    text, kept = files.read_text(path), f"{path}.before-zkboot"
    if text is not None and not files.exists(kept):
        files.write(kept, text)


def passed_on(zookeeper: Zookeeper) -> dict[str, str]:
    """The lines of zoo.cfg from `[zookeeper.extra]`, and the defaults that neither `[zookeeper.extra]` nor a JVM flag replaces.

    A snapshot may end with a digest of the tree and with its last zxid. ZooKeeper cannot tell one from the other: servers can
    read each other's snapshots only if no server writes the zxid without the digest. So if the digest is switched off, the zxid
    is switched off, too.
    """
    passed = {name: properties.text_of(value) for name, value in zookeeper.extra.items() if not written_as(name)}
    flags = dict(flag.partition("=")[::2] for flag in zookeeper.jvm_flags)
    for name, value in properties.UNLESS_GIVEN.items():
        if f"-Dzookeeper.{name}" not in flags:
            passed.setdefault(name, value)
    if passed.get(TREE_DIGESTS, flags.get(f"-Dzookeeper.{TREE_DIGESTS}", "true")).lower() != "true":
        passed[LAST_ZXID] = "false"
    return passed


def _votes(settings: Settings) -> Mapping[str, str]:
    """The lines of zoo.cfg for the waits between two votes, unless the operator has set one of these waits."""
    own = _given(settings.zookeeper) & {properties.SHORTEST_WAIT, properties.LONGEST_WAIT}
    return properties.QUICK_VOTES if settings.timing.silence_limit and not own else {}


def _snapshots(zookeeper: Zookeeper, znodes: int) -> Mapping[str, int]:
    """The lines of zoo.cfg that say how often snapshots are taken.

    These properties fit only together. So if the operator has set one of them, the others keep ZooKeeper's usual values.
    """
    count = sizing.snap_count(znodes)
    if zookeeper.snap_count or count == sizing.USUAL_SNAP_COUNT or _given(zookeeper).intersection(OF_SNAPSHOTS):
        return {"snapCount": zookeeper.snap_count or sizing.USUAL_SNAP_COUNT}
    return {"snapCount": count, **sizing.WITH_RARER_SNAPSHOTS}


def _given(zookeeper: Zookeeper) -> set[str]:
    """The names of the properties that the operator has set, in `[zookeeper.extra]` or by a JVM flag."""
    return {*zookeeper.extra, *(flag.partition("=")[0].removeprefix("-Dzookeeper.") for flag in zookeeper.jvm_flags)}


def _words(zookeeper: Zookeeper) -> str:
    """The four-letter words that the server answers: the words that zkboot needs, and those from `[zookeeper.extra]`."""
    own = WHITELIST.partition("=")[2].split(", ")
    if zookeeper.tls != "required":  # a server answers these words also without a certificate, and this one shows session ids
        own.append("cons")  # for `zkboot top`
    given = str(zookeeper.extra.get(properties.FOUR_LETTER_WORDS, "")).replace(" ", "").split(",")
    return ", ".join(dict.fromkeys([*own, *filter(None, given)]))


def _sasl(settings: Settings) -> Mapping[str, str]:
    """The lines of zoo.cfg for SASL, except those that the operator has set."""
    return {name: value for name, value in sasl_properties.lines(settings).items() if name not in _given(settings.zookeeper)}


def _tls(settings: Settings) -> Mapping[str, str]:
    """The lines of zoo.cfg for TLS. Raises OSError."""
    held = tls_folder.read(settings.node.conf_dir)
    if held is None or held.level is None:
        return {}
    required, sasl = settings.zookeeper.tls == "required", settings.zookeeper.sasl == "on"
    return tls_properties.lines(held.level, tls_folder.place(settings.node.conf_dir), required, sasl)
