"""`restore --path --session` against the restore of the same path without that flag, on a real server with its stream.

Each command is a whole process, and undoes the same mistake. The times are by the clock.
"""

import os
from collections import defaultdict
from collections.abc import Callable, Sequence
from unittest.mock import patch

from kazoo.client import KazooClient

from tests.lab import ensemble
from tests.lab.group import Group
from tests.lab.region import Region
from tests.lab.restores import ensure_current_backup
from tests.lab.settings import LONG_TIMEOUTS, deep_merge
from tests.tools.bench import busy
from tests.tools.bench.figures import Figure, Figures, Step

TOP = "/tables"
PARENTS = [f"{TOP}/t{number}" for number in range(100)]
LEAVES = [f"{parent}/n{number}" for parent in PARENTS for number in range(999)]
PATHS = [TOP, *PARENTS, *LEAVES]
DATA_BYTES = 100
SETTINGS = deep_merge(LONG_TIMEOUTS, {"zookeeper": {"heap": "2g"}, "backup": {"interval": 0}})
WRITES_AT_ONCE = 500


def write_each(paths: Sequence[str], write: Callable[[str], object]) -> None:
    """Write each znode in a transaction of its own, which makes the longest stream."""
    for start in range(0, len(paths), WRITES_AT_ONCE):
        for answer in [write(path) for path in paths[start : start + WRITES_AT_ONCE]]:
            answer.get(60)


def overwrite(client: KazooClient, paths: Sequence[str]) -> None:
    write_each(paths, lambda path: client.set_async(path, os.urandom(DATA_BYTES)))


MISTAKES: dict[str, Callable[[KazooClient], None]] = {
    "all are deleted": lambda client: write_each(PATHS[::-1], client.delete_async),
    "all are overwritten": lambda client: overwrite(client, PATHS),
    "five are overwritten": lambda client: overwrite(client, LEAVES[:5]),
}


def measure_restore(zk: Group, mistake: Callable[[KazooClient], None], names_session: bool) -> busy.Used:
    member = zk.leader()
    with ensemble.client(member.address, 30) as client:
        good_data = client.get(LEAVES[0])[0]
        ensure_current_backup(zk, member)
        client.sync("/")
        flags = ["--before", hex(client.last_zxid + 1)]
        mistake(client)
        flags += ["--session", hex(client.client_id[0]), "--until", hex(client.last_zxid)] * names_session
        mark = client.create("/mark", sequence=True)
        zk.wait_until(lambda: member.zkboot("show", mark).returncode == 0, "the stream has the mistake", 300)
        with patch.dict(os.environ, member.shell_environment()):
            used = busy.used(*member.command, "restore", "--path", TOP, *flags, "--confirm", zk.plan.cluster)
        client.sync("/")
        assert client.get(LEAVES[0])[0] == good_data
    return used


def undo(samples: int, step: Step) -> Figures:
    with Region() as region:
        zk = region.group(size=1, forked=False, settings=SETTINGS)
        zk.wait_serving(1)
        with ensemble.client(zk.leader().address, 30) as client:
            write_each(PATHS, lambda path: client.create_async(path, os.urandom(DATA_BYTES)))
        for name, mistake in MISTAKES.items():
            found = defaultdict[bool, list[busy.Used]](list)
            for names_session in (False, True) * samples:
                step(name)
                found[names_session].append(measure_restore(zk, mistake, names_session))
            for what, field, unit in ((f"{len(PATHS) - 1:,} znodes, {name}", "wall", "s"), ("  its memory", "mib", "MiB")):
                ours, theirs = (tuple(getattr(used, field) for used in found[flag]) for flag in (True, False))
                yield Figure(what, unit, ours, theirs, "the restore without --session")
