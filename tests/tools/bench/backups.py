"""The figures of backups.

A backup to the emulated S3 is compared with `tar czf` to the local disk, and a restore to a serving ensemble with `tar xzf` and
the start of plain servers. `felt` measures how a backup slows down writers.
A backup's time is the time of the whole command without the verification. On both sides, the files are in the page cache.
"""

import json
import subprocess
import tempfile
import time
from collections.abc import Iterator
from functools import partial
from pathlib import Path

from tests.lab import ensemble
from tests.lab.backups import TARBALL_SUFFIX, VERIFIED_SUFFIX, backup_key_prefix, newest_backup_name
from tests.lab.errors import LabError
from tests.lab.group import Group
from tests.lab.machines import Machine
from tests.lab.region import Region
from tests.lab.scenario_helpers import read_cluster_record
from tests.tools.bench import hand
from tests.tools.bench.ensembles import USUAL, typed, wait_voting
from tests.tools.bench.felt import felt
from tests.tools.bench.figures import Figure, Figures, Step
from tests.tools.bench.filled import MIB, SETTINGS, SIZES, ZNODES, data_of, files_of, fill, forget, timed


def backup(samples: int, step: Step) -> Figures:
    with Region() as region:
        zk = region.group(size=3, forked=False, settings={**SETTINGS, **USUAL})
        zk.wait_serving(3)
        for name, mib in SIZES:
            follower = zk.followers()[0]
            step(f"writing {name}")
            fill(follower, mib * MIB)
            yield from copies(zk, follower, name, samples, step)
            yield from felt(zk, follower, name, samples, step)
            yield from restores(zk, name, samples, step)


def copies(zk: Group, machine: Machine, name: str, samples: int, step: Step) -> Iterator[Figure]:
    ours, tar = [], []
    for _ in range(samples):
        step(f"{name}: tar czf")
        tar.append(timed("tar", "czf", "{target}/x.tar.gz", "-C", str(data_of(machine).parent), *files_of(machine)))
        step(f"{name}: zkboot backup")
        forget(zk)
        began = time.monotonic()
        typed(machine, "backup")
        took = time.monotonic() - began
        (verified,) = zk.region.objects(f"{backup_key_prefix(zk)}{newest_backup_name(zk)}{VERIFIED_SUFFIX}").values()
        ours.append(took - json.loads(verified)["seconds"])
    yield Figure(f"backup of {name} to S3", "s", tuple(ours), tuple(tar), "tar czf to the local disk")


def restores(zk: Group, name: str, samples: int, step: Step) -> Iterator[Figure]:
    """Restore the newest backup into a serving ensemble, and measure from the typed command on.

    By hand, the archive is already on the disk, and no server must be stopped first.
    """
    ours, by_hand = [], []
    key = f"{backup_key_prefix(zk)}{newest_backup_name(zk)}{TARBALL_SUFFIX}"
    with hand.servers(1, 2, 3, changes=SETTINGS) as three, tempfile.TemporaryDirectory() as folder:
        archive = Path(folder) / "x.tar.gz"
        archive.write_bytes(zk.region.objects(key)[key])
        for _ in range(samples):
            step(f"{name}: tar xzf and three raw servers")
            by_hand.append(restore_by_hand(three, archive))
            step(f"{name}: zkboot restore")
            ours.append(restore(zk))
    what = f"restore of {name} until all three serve"
    yield Figure(what, "s", tuple(ours), tuple(by_hand), "tar xzf of a local copy, three raw starts")


def restore(zk: Group) -> float:
    """Return the seconds until all members serve as voters."""
    machine, generation = zk.followers()[0], read_cluster_record(zk)["generation"]
    began = time.monotonic()
    command = machine.start_zkboot("restore", "--replace-live", "--confirm", zk.plan.cluster)
    hand.wait_for(
        lambda: read_cluster_record(zk)["generation"] > generation and (answer := machine.answer()) and answer.mode == "leader"
    )
    wait_voting(zk, 3)
    serves = time.monotonic() - began
    said, _ = command.communicate(timeout=hand.DEADLINE)
    if command.returncode:
        raise LabError(f"zkboot restore ended with {command.returncode}: {said}")
    zk.wait_serving(3)
    return serves


def restore_by_hand(servers: list[hand.Server], archive: Path) -> float:
    """Restore by hand. The first server holds the data.

    The third starts when two serve. Otherwise the two servers without data would elect one of themselves.
    """
    for server in servers:
        server.kill()
        server.prepare([other.line() for other in servers])
    began = time.monotonic()
    subprocess.run(["tar", "xzf", str(archive), "-C", str(servers[0].folder / "data")], check=True)
    for some in (servers[:2], servers[2:]):
        for server in some:
            server.start()
        hand.wait_for(partial(hand.all_serve, [server.address for server in some]))
    took = time.monotonic() - began
    with ensemble.client(servers[-1].address) as client:
        if len(client.get_children("/fill")) != ZNODES:
            raise LabError("the servers by hand serve without the data that they were given")
    for server in servers:
        server.kill()
    return took
