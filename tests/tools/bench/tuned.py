"""Three servers with zkboot's defaults, and three with ZooKeeper's own, under the same load on a large tree.

zkboot's defaults include TLS between the members, and ZooKeeper's do not. ZooKeeper's own heap and initLimit are too small for a
large tree, so both sides get those of zkboot on the default instance type.
"""

import os
import random
import statistics
import tempfile
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path

from tests.lab.region import LAB_DIR
from tests.lab.settings import zookeeper_home
from tests.tools.bench import hand, tables, tls
from tests.tools.bench.figures import Figure, Figures, Step
from tests.tools.bench.load import Load, load_on
from zkboot.settings import sizing
from zkboot.settings.keys import Aws, Node, Settings, Zookeeper
from zkboot.zookeeper.config import dynamic_config, zoo_cfg
from zkboot.zookeeper.process import jvm

ZNODES, FEWEST = 3_000_000, len(tables.TABLES) * len(tables.FOLDERS)
MEMORY = 7700 * sizing.MIB  # of an m7i.large
# Seconds for each sample. The first ones do not count: after 20 s on two cores, compilers still took half of the CPU time.
WARMING, AT_FULL_SPEED, AT_RATE = 12, 9, 7
FIRST_SECONDS = 20
WITHOUT_TLS = "ZooKeeper's defaults, without TLS"
RATE = 3000  # requests a second
# Ticks as in zoo_sample.cfg.
OF_ZOOKEEPER = {
    "tick_time": 2000,
    "sync_limit": 5,
    "heap": sizing.compute_heap_size(MEMORY),
    "jvm_flags": (),
}


WHAT = {
    "requests a second, 30 % of them writes": "",
    f"the 99.9th percentile at {RATE:,} a second": "ms",
    "snapshots that began meanwhile": "",
}


def tuned(samples: int, step: Step, znodes: int = ZNODES) -> Figures:
    """More samples make one longer run. A median of short runs would hide the snapshots, which are rare and slow."""
    with large_snapshot(znodes) as snapshot:
        ours, theirs = (measure(snapshot, znodes, by_zkboot, samples, step) for by_zkboot in (True, False))
    for (what, unit), one, other in zip(WHAT.items(), ours, theirs, strict=True):
        yield Figure(f"{znodes:,} znodes: {what}", unit, (one,), (other,) if other else (), WITHOUT_TLS)


def warmup(samples: int, step: Step, znodes: int = ZNODES) -> Figures:
    """Count the requests in the first seconds after a start, when all clients come back and the JVM has compiled little."""
    sides = {"zkboot's defaults": (True, True), "ZooKeeper's defaults, with TLS": (False, True), WITHOUT_TLS: (False, False)}
    speeds: dict[str, list[float]] = {name: [] for name in sides}
    with large_snapshot(znodes) as snapshot:
        for _ in range(samples):
            for name, (by_zkboot, with_tls) in sides.items():
                step(name)
                with started(snapshot, znodes, by_zkboot, with_tls) as (_, load):
                    speeds[name].append(round(load.at_full_speed(FIRST_SECONDS) / FIRST_SECONDS))
    ours = tuple(speeds.pop("zkboot's defaults"))
    for name, theirs in speeds.items():
        yield Figure(f"{znodes:,} znodes: requests a second in the first {FIRST_SECONDS} s", "", ours, tuple(theirs), name)


@contextmanager
def large_snapshot(znodes: int) -> Iterator[Path]:
    LAB_DIR.mkdir(exist_ok=True)
    with tempfile.TemporaryDirectory(prefix="bench-", dir=LAB_DIR) as folder:
        tables.write_snapshot(snapshot := Path(folder, "snapshot.1"), znodes)
        yield snapshot


@contextmanager
def started(snapshot: Path, znodes: int, by_zkboot: bool, with_tls: bool) -> Iterator[tuple[list[hand.Server], Load]]:
    """Yield three servers that have just loaded the snapshot, and their clients."""

    def path(chance: random.Random) -> bytes:
        return b"%s%010d" % (chance.choice(beginnings), chance.randrange(rows))

    beginnings = [f"{table}/{folder}/part-".encode() for table in tables.TABLES for folder in tables.FOLDERS]
    rows = tables.rows(znodes)
    with hand.servers(1, 2, 3, changes={"zookeeper": OF_ZOOKEEPER}) as three:
        if with_tls:
            tls.certify(three)
        for server in three:
            server.zookeeper["jvm_flags"] = ()
            server.more += f"initLimit={sizing.compute_init_limit(snapshot.stat().st_size, 2000)}\n"
            server.prepare([other.line() for other in three], dynamic=True)
            (data := server.folder / "data/version-2").mkdir()
            os.link(snapshot, data / snapshot.name)
        if by_zkboot:
            configure(three, snapshot.stat().st_size, znodes)
        tls.start(*three)
        with load_on([server.address for server in three], path) as load:
            yield three, load


def measure(snapshot: Path, znodes: int, by_zkboot: bool, samples: int, step: Step) -> tuple[float, ...]:
    """Return the figures in the order of `WHAT`."""
    whose = "zkboot's defaults" if by_zkboot else "ZooKeeper's defaults"
    with started(snapshot, znodes, by_zkboot, with_tls=by_zkboot) as (three, load):
        load.at_full_speed(WARMING * samples)
        begun, answered, waits = snapshots(three), 0, []
        for _ in range(samples):
            step(f"{whose} at full speed")
            answered += load.at_full_speed(AT_FULL_SPEED)
        for _ in range(samples):
            step(f"{whose} at a steady rate")
            waits += load.at_rate(RATE, AT_RATE)
        speed = round(answered / AT_FULL_SPEED / samples)
        return speed, 1000 * statistics.quantiles(waits, n=1000)[-1], snapshots(three) - begun


def configure(three: list[hand.Server], size: int, znodes: int) -> None:
    """Give the servers the zoo.cfg and the JVM flags that zkboot gives them."""
    for server in three:
        conf, data, home = tls.conf_of(server), server.folder / "data", zookeeper_home()
        node = Node(str(conf), str(data), service="process", zookeeper_home=str(home), run_dir=str(server.folder))
        settings = Settings("bench", Aws("bucket"), node, zookeeper=Zookeeper(shared_archive=server.archive))
        init_limit, digest = (
            sizing.compute_init_limit(size, settings.zookeeper.tick_time),
            zoo_cfg.compute_super_digest(hand.PASSWORD),
        )
        text = zoo_cfg.render_zoo_cfg(settings, init_limit, digest, f"{server.folder}/zoo.cfg.dynamic", znodes)
        Path(dynamic_config.zoo_cfg_path(str(server.folder))).write_text(text)
        arguments = jvm.build_arguments(settings, MEMORY)
        server.zookeeper["jvm_flags"] = arguments[: arguments.index("-cp")]


def snapshots(three: list[hand.Server]) -> int:
    return sum((server.folder / "log").read_text().count("Snapshotting: ") for server in three)
