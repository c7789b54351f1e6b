"""Checks whether settings contradict each other. Each contradiction is a sentence for the operator."""

from collections.abc import Iterator

from zkboot.model import HIGHEST_ID
from zkboot.settings import metrics_properties
from zkboot.settings.keys import EXTRA, Backup, Node, Settings, Zookeeper
from zkboot.settings.problems import of_flags, session_timeouts
from zkboot.settings.tls_properties import by_hand

PORTS = ("client_port", "quorum_port", "election_port")


def between(settings: Settings) -> Iterator[tuple[tuple[str, ...], str]]:
    """The contradictions between keys: for each, the keys and the problem."""
    yield from _folders(settings.node)
    yield from _ports(settings.zookeeper)
    yield from _backups(settings.backup)
    yield from _tls(settings.zookeeper)
    yield from _metrics(settings.zookeeper)
    if bool(settings.dns.zone_id) != bool(settings.dns.name):
        yield ("dns.zone_id", "dns.name"), "zone_id and name belong together: set both, or none"

    highest = settings.ensemble.id_offset + settings.ensemble.max_voters
    if highest > HIGHEST_ID:
        yield (
            ("ensemble.id_offset", "ensemble.max_voters"),
            f"the voters' ids would reach {highest} (id_offset + max_voters); ZooKeeper's highest is {HIGHEST_ID}",
        )

    if flags := "; ".join(of_flags(settings)):
        yield ("zookeeper.jvm_flags",), flags

    shortest, longest = session_timeouts(settings.zookeeper)
    if shortest > longest:
        yield (
            ("zookeeper.min_session_timeout", "zookeeper.max_session_timeout", "zookeeper.tick_time"),
            f"the shortest session timeout ({shortest} ms) is above the longest ({longest} ms)",
        )

    timing = settings.timing
    for smaller, greater in (("start_limit", "bootstrap_timeout"), ("turn_pause", "recover_interval")):
        low, high = getattr(timing, smaller), getattr(timing, greater)
        if low > high:
            yield (f"timing.{smaller}", f"timing.{greater}"), f"{smaller} ({low:g} s) must not be above {greater} ({high:g} s)"


def _metrics(zookeeper: Zookeeper) -> Iterator[tuple[tuple[str, ...], str]]:
    if not zookeeper.metrics_port:
        return
    for name in zookeeper.extra:
        if name in metrics_properties.WRITTEN:
            yield (
                (f"{EXTRA}.{name}", "zookeeper.metrics_port"),
                f"zkboot writes {name} itself with metrics_port: remove one of the two",
            )
    for name in PORTS:
        if getattr(zookeeper, name) in (zookeeper.metrics_port, metrics_properties.own_port(zookeeper.metrics_port)):
            both = f"metrics_port ({zookeeper.metrics_port}) and the port after it are for the metrics"
            yield ("zookeeper.metrics_port", f"zookeeper.{name}"), f"{both}: {name} must be another one"


def _tls(zookeeper: Zookeeper) -> Iterator[tuple[tuple[str, ...], str]]:
    if zookeeper.tls == "off" and zookeeper.tls_names:
        yield ("zookeeper.tls_names", "zookeeper.tls"), 'tls_names needs a certificate, but with tls = "off" there is none'
    if zookeeper.tls in ("on", "required"):
        for key, written in by_hand(zookeeper):
            yield (key, "zookeeper.tls"), f'zkboot writes {written} itself with tls = "{zookeeper.tls}": remove it'


def _backups(backup: Backup) -> Iterator[tuple[tuple[str, ...], str]]:
    for name in ("copy_region", "copy_endpoint", "copy_profile", "copy_kms_key"):
        if getattr(backup, name) and not backup.copy_bucket:
            yield (f"backup.{name}", "backup.copy_bucket"), f"{name} is for the second bucket, but copy_bucket is not set"
    for name in ("copy_kms_key", "kms_key"):
        if getattr(backup, name) and backup.sse != "aws:kms":
            yield (f"backup.{name}", "backup.sse"), f'{name} works only with sse = "aws:kms", not with "{backup.sse}"'


def _folders(node: Node) -> Iterator[tuple[tuple[str, ...], str]]:
    stays = "zkboot archives the data folder as a whole, and the configuration must stay"
    outlives = "zkboot's own files must stay if the data is lost"
    forgets = "a reboot deletes this folder"
    for inner, outer, why in (
        ("data_dir", "conf_dir", stays),
        ("conf_dir", "data_dir", stays),
        ("data_log_dir", "conf_dir", stays),
        ("conf_dir", "data_log_dir", stays),
        ("state_dir", "data_dir", outlives),
        ("state_dir", "data_log_dir", outlives),
        ("state_dir", "volume", outlives),
        ("state_dir", "log_volume", outlives),
        ("data_dir", "run_dir", forgets),
        ("data_log_dir", "run_dir", forgets),
        ("conf_dir", "run_dir", forgets),
        ("state_dir", "run_dir", forgets),
    ):
        place = getattr(node, outer)
        if _within(getattr(node, inner), place):
            yield (f"node.{inner}", f"node.{outer}"), f"{inner} must not be {outer} ({place}) or a folder in it: {why}"

    data, log = node.data_dir, node.data_log_dir
    if log and log != data and (_within(log, data) or _within(data, log)):
        yield (
            ("node.data_log_dir", "node.data_dir"),
            f"data_log_dir ({log}) must be the same as data_dir ({data}), or neither may be in the other",
        )
    for volume, inner, folder in (("volume", "data_dir", data), ("log_volume", "data_log_dir", log or data)):
        place = getattr(node, volume)
        if place and (folder == place or not _within(folder, place)):
            yield (
                (f"node.{volume}", f"node.{inner}"),
                f"{volume} must be a folder above {inner} ({folder}), because the archives are there too, not {place}",
            )


def _ports(zookeeper: Zookeeper) -> Iterator[tuple[tuple[str, ...], str]]:
    for index, name in enumerate(PORTS):
        for other in PORTS[index + 1 :]:
            if getattr(zookeeper, name) == getattr(zookeeper, other):
                yield (f"zookeeper.{name}", f"zookeeper.{other}"), f"{name} and {other} are both {getattr(zookeeper, name)}"


def _within(inner: str, outer: str) -> bool:
    """Whether the folder `inner` is the folder `outer`, or is inside it."""
    return bool(inner and outer) and (inner + "/").startswith(outer + "/")
