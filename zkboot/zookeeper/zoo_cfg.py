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

WHITELIST = "4lw.commands.whitelist=srvr, mntr"  # lets a server answer the four-letter words that zkboot needs
DIGEST = "DigestAuthenticationProvider.superDigest"
TREE_DIGESTS = "digest.enabled"
LAST_ZXID = "serializeLastProcessedZxid.enabled"
OF_SNAPSHOTS = ("snapCount", *sizing.WITH_RARER_SNAPSHOTS)


def super_digest(password: str) -> str:
    """Return the digest of the super password for zoo.cfg (ZooKeeper's DigestAuthenticationProvider.generateDigest)."""
    return "super:" + base64.b64encode(hashlib.sha1(f"super:{password}".encode()).digest()).decode("ascii")


def digest_in_place(conf_dir: str) -> str | None:
    """Return the super digest in the present zoo.cfg; None if the file has no digest. Raises OSError."""
    text = files.read_text(configuration.zoo_cfg(conf_dir))
    return configuration.properties(text).get(DIGEST) if text is not None else None


def is_written(conf_dir: str) -> bool:
    """Whether zoo.cfg was written for a start. Before the first start it only names a configuration. Raises OSError."""
    return "dataDir" in configuration.properties(files.read_text(configuration.zoo_cfg(conf_dir)) or "")


def render(settings: Settings, init_limit: int, digest: str, dynamic_file: str | None, znodes: int = 0) -> str:
    """Return the text of zoo.cfg.

    `digest` is from `compute_super_digest`. `dynamic_file` is the path of the committed configuration. `znode_count` is the size
    of the tree, or 0 if the size is unknown.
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
    """Check that the server's files are in the folders that the settings name. Raises OSError, and UnknownFact with advice.

    If files were left in another folder, zkboot would read an older state or none, and ZooKeeper could not start from that state.
    """
    last_start = configuration.properties(files.read_text(configuration.zoo_cfg(node.conf_dir)) or "")
    former_data_dir = last_start.get("dataDir", node.data_dir)
    former_log_dir = last_start.get("dataLogDir", former_data_dir)
    for setting, new_dir, description, prefix, former_dirs in (
        ("data_dir", node.data_dir, "snapshots", formats.SNAPSHOT, (former_data_dir,)),
        ("data_log_dir", node.log_dir, "logs", formats.LOG, (former_log_dir, node.data_dir)),
    ):
        for former_dir in former_dirs:
            if realpath(former_dir) != realpath(new_dir) and formats.named(f"{former_dir}/version-2", prefix):
                sources = f"{former_dir}/*" if prefix == formats.SNAPSHOT else f"{former_dir}/version-2/log.*"
                target = new_dir if prefix == formats.SNAPSHOT else f"{new_dir}/version-2"
                raise UnknownFact(
                    f"node.{setting} is {new_dir}, but this server's {description} are in {former_dir}:",
                    f"set it to {former_dir} again, or stop the server and run:"
                    f" mkdir -p {target} && chown -R --reference={former_dir} {new_dir} && mv {sources} {target}/",
                )
    if (
        former_log_dir != node.log_dir
        and not files.exists(f"{former_log_dir}/version-2")
        and formats.named(f"{node.data_dir}/version-2", formats.SNAPSHOT)
        and not formats.named(f"{node.log_dir}/version-2", formats.LOG)
    ):
        raise UnknownFact(
            f"node.data_log_dir is {node.log_dir}, but this server's logs were in {former_log_dir}, which is missing:",
            "attach the volume with these logs, and set node.data_log_dir and node.log_volume as they were",
        )


def put(conf_dir: str, text: str) -> None:
    """Write zoo.cfg. Raises OSError, but not if the present file already has the same settings: the disk may be full.

    That comparison ignores the properties that grow with the tree, because their last values are good enough.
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
    text = files.read_text(path)
    kept = f"{path}.before-zkboot"
    if text is not None and not files.exists(kept):
        files.write(kept, text)


def passed_on(zookeeper: Zookeeper) -> dict[str, str]:
    """Return the properties from `[zookeeper.extra]`, and zkboot's defaults that neither that section nor a JVM flag replaces.

    A snapshot may end with a digest of the tree and with its last zxid. ZooKeeper cannot tell the digest from the zxid: servers
    can read each other's snapshots only if no server writes the zxid without the digest. So if the digest is switched off, the
    zxid is switched off too.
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
    """Return the properties for the waits between two votes of an election, unless the operator has set one of these waits."""
    own = _given(settings.zookeeper) & {properties.SHORTEST_WAIT, properties.LONGEST_WAIT}
    return properties.QUICK_VOTES if settings.timing.silence_limit and not own else {}


def _snapshots(zookeeper: Zookeeper, znodes: int) -> Mapping[str, int]:
    """Return the properties that say how often snapshots are taken.

    These properties fit only together. So if the operator has set one of them, the others keep ZooKeeper's usual values.
    """
    count = sizing.snap_count(znodes)
    if zookeeper.snap_count or count == sizing.USUAL_SNAP_COUNT or _given(zookeeper).intersection(OF_SNAPSHOTS):
        return {"snapCount": zookeeper.snap_count or sizing.USUAL_SNAP_COUNT}
    return {"snapCount": count, **sizing.WITH_RARER_SNAPSHOTS}


def _given(zookeeper: Zookeeper) -> set[str]:
    """Return the names of the properties that the operator has set, in `[zookeeper.extra]` or by a JVM flag."""
    return {*zookeeper.extra, *(flag.partition("=")[0].removeprefix("-Dzookeeper.") for flag in zookeeper.jvm_flags)}


def _words(zookeeper: Zookeeper) -> str:
    """Return the four-letter words that the server answers: the words that zkboot needs, and those from `[zookeeper.extra]`."""
    own = WHITELIST.partition("=")[2].split(", ")
    if zookeeper.tls != "required":  # a server answers four-letter words without a certificate, and `cons` shows session ids
        own.append("cons")  # for `zkboot top`
    given = str(zookeeper.extra.get(properties.FOUR_LETTER_WORDS, "")).replace(" ", "").split(",")
    return ", ".join(dict.fromkeys([*own, *filter(None, given)]))


def _sasl(settings: Settings) -> Mapping[str, str]:
    """Return the properties for SASL, except those that the operator has set."""
    return {name: value for name, value in sasl_properties.lines(settings).items() if name not in _given(settings.zookeeper)}


def _tls(settings: Settings) -> Mapping[str, str]:
    """Return the properties for the node's TLS stage. Raises OSError."""
    held = tls_folder.read(settings.node.conf_dir)
    if held is None or held.level is None:
        return {}
    required = settings.zookeeper.tls == "required"
    sasl = settings.zookeeper.sasl == "on"
    return tls_properties.lines(held.level, tls_folder.place(settings.node.conf_dir), required, sasl)
