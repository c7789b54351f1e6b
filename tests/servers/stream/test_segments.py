"""The segments of real servers: merged while others read them, merged by a zkboot that is killed, and read without zkboot."""

import subprocess
from collections.abc import Iterator
from contextlib import contextmanager
from itertools import count
from pathlib import Path
from typing import NamedTuple

import pytest
from kazoo.client import KazooClient

from tests.lab.servers import IDENTITY, TIMEOUT_SECONDS, new_address, open_machines, wait_for
from tests.lab.settings import SMALL_JVM_FLAGS, zookeeper_home
from tests.lab.stream import BACKUPS_PREFIX, STREAMS_PREFIX, MemoryBucket, back_up_data_dir, make_repository
from tests.servers.backup.ensemble import client
from tests.servers.backup.older import ZOO_CFG
from tests.servers.stream.shipping import ship_in_background
from tests.servers.stream.write_history import ROOT, WriteHistory, read_znodes
from zkboot import steps
from zkboot.backup import catalogue
from zkboot.backup.manifest import TARBALL_SUFFIX
from zkboot.history import past_znodes, reader
from zkboot.settings.keys import Backup
from zkboot.settings.loading import Settings
from zkboot.stream import compaction, point_in_time, search, segments

ROUNDS = 8  # of writes, each with segments of its own


class Killed(Exception):
    pass


class Sent(NamedTuple):
    settings: Settings
    bucket: MemoryBucket
    life: WriteHistory


def stored(bucket: MemoryBucket) -> list[segments.Segment]:
    return list(segments.parse_segment_keys(bucket.list(STREAMS_PREFIX).objects.items(), STREAMS_PREFIX, IDENTITY.cluster_id))


def merge(bucket: MemoryBucket) -> None:
    compaction.merge_small_segments(make_repository(bucket), IDENTITY.cluster_id, lambda: None, lambda text: None)


@pytest.fixture(scope="module")
def sent(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Sent]:
    """The stream of three servers, an hour later."""
    bucket, life = MemoryBucket(), WriteHistory()
    with open_machines(tmp_path_factory.mktemp("three"), 3) as members, ship_in_background(bucket, members):
        first = members[0]
        first.create()
        for machine in members[1:]:
            machine.join(first)
        with client(first) as zk:
            zk.create(ROOT)
            back_up_data_dir(bucket, first.data)
            for _ in range(ROUNDS):
                life.live(zk, 50)
                last = life.writes[-1].zxid
                wait_for("all servers send it", lambda last=last: sum(s.last_zxid >= last for s in stored(bucket)) >= 3)
        settings = first.settings._replace(backup=Backup(prefix=BACKUPS_PREFIX, bucket="bucket"))
    for segment in stored(bucket):
        bucket.written[segment.key] -= 2 * compaction.MERGE_AFTER_SECONDS
    with pytest.MonkeyPatch.context() as patch:
        patch.setattr(compaction, "MERGED_SEGMENT_BYTES", 10_000)  # bytes: there are several merged segments
        yield Sent(settings, bucket, life)


class Merging(MemoryBucket):
    """The same objects. They are merged right before a reader gets its segment number `turn`."""

    def __init__(self, bucket: MemoryBucket, turn: int) -> None:
        super().__init__()
        self.objects, self.written = dict(bucket.objects), dict(bucket.written)
        self._turn, self._turns = turn, count()

    def get(self, key: str) -> bytes | None:
        if key.startswith(STREAMS_PREFIX) and next(self._turns) == self._turn:
            merge(self)
        return super().get(key)


@pytest.mark.parametrize("turn", [0, 1, 4, 9])
def test_a_reader_beside_the_merge_has_every_transaction(sent: Sent, turn: int) -> None:
    wanted = reader.read_znode_history(make_repository(sent.bucket), IDENTITY.cluster_id, ROOT, include_descendants=True)
    assert len(wanted.events) > ROUNDS * 50 and not wanted.chain.gap_reason
    bucket = Merging(sent.bucket, turn)
    found = reader.read_znode_history(make_repository(bucket), IDENTITY.cluster_id, ROOT, include_descendants=True)
    assert (found.events, found.chain.gap_reason) == (wanted.events, "")
    assert len(stored(bucket)) < len(stored(sent.bucket)) / 2, "they were merged meanwhile"


def test_a_merge_that_is_killed_at_any_step_loses_nothing(sent: Sent, monkeypatch: pytest.MonkeyPatch) -> None:
    bucket, killed = Merging(sent.bucket, -1), 0
    found = search.find_restore_chain(make_repository(bucket), point_in_time.LATEST, IDENTITY.cluster_id)
    for survived in count():
        left = iter(range(survived))

        def hook(when: str, name: str, left: Iterator[int] = left) -> None:
            if next(left, None) is None:
                raise Killed

        monkeypatch.setattr(steps, "hook", hook)
        try:
            merge(bucket)
            break
        except Killed:
            killed += 1
        for then in (found, search.find_restore_chain(make_repository(bucket), point_in_time.LATEST, IDENTITY.cluster_id)):
            tree = past_znodes.read_znodes_at(make_repository(bucket), then, ROOT)
            assert {path: znode.data for path, znode in tree.items() if path != ROOT} == sent.life.at(found.last_zxid)
    assert killed >= 4 and len(stored(bucket)) < len(stored(sent.bucket)) / 2


def test_a_server_reads_them_without_zkboot(sent: Sent, tmp_path: Path) -> None:
    """As docs/leaving-zkboot.md says: a backup, and then the segments of one server."""
    (archive,) = (key for key in sent.bucket.objects if key.endswith(TARBALL_SUFFIX))
    backup = catalogue.load_manifest(
        sent.bucket, BACKUPS_PREFIX, archive.removeprefix(BACKUPS_PREFIX).removesuffix(TARBALL_SUFFIX)
    )
    subprocess.run(["tar", "-xz", "-C", str(tmp_path)], input=sent.bucket.objects[archive], check=True)
    chosen = segments.select_covering_segments(
        (segment for segment in stored(sent.bucket) if segment.server_id == 1), backup.last
    )
    for segment in chosen:
        with open(tmp_path / f"version-2/log.{segment.after_zxid + 1:x}", "wb") as log:
            subprocess.run(["gunzip", "-c"], input=sent.bucket.objects[segment.key], stdout=log, check=True)
    with by_hand(tmp_path) as zk:
        assert read_znodes(zk) == sent.life.at(chosen[-1].last_zxid)


@contextmanager
def by_hand(data: Path) -> Iterator[KazooClient]:
    """Start a server alone, and connect to it."""
    address = new_address()
    (data / "zoo.cfg").write_text(ZOO_CFG.format(data=data, address=address))
    command = ["java", *SMALL_JVM_FLAGS, "-cp", f"{zookeeper_home()}/lib/*", "org.apache.zookeeper.server.quorum.QuorumPeerMain"]
    with open(data / "out", "w") as out, subprocess.Popen([*command, str(data / "zoo.cfg")], stdout=out, stderr=out) as server:
        zk = KazooClient(f"{address}:2181")
        try:
            zk.start(TIMEOUT_SECONDS)
            yield zk
        finally:
            server.kill()
            zk.stop()
            zk.close()
