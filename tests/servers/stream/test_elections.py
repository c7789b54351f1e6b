"""Leaders die with proposals that no other server got. The stream has the ensemble's history all the same, and nothing else."""

import re
import time
from pathlib import Path

import pytest

from tests.lab import processes
from tests.lab.servers import IDENTITY, Machine, open_machines, wait_for
from tests.lab.stream import STREAMS_PREFIX, MemoryBucket
from tests.servers.backup.ensemble import client
from tests.servers.stream.shipping import ship_in_background
from zkboot.model import Mode
from zkboot.stream import segments
from zkboot.stream.replay import Stream

pytestmark = pytest.mark.slow
SESSION = 60  # seconds: the end of the dead leader's session would be a write of the next epoch
CREATED = re.compile(rb"/([a-z]+-[0-9]{10})")


def streamed(bucket: MemoryBucket, *servers: int) -> set[str] | None:
    """Return the znodes that the stream creates, by the segments of these servers alone. None if it has a gap."""
    listing = bucket.list(STREAMS_PREFIX).objects.items()
    found = [s for s in segments.parse_segment_keys(listing, STREAMS_PREFIX, IDENTITY.cluster_id) if s.server_id in servers]
    stream = Stream(bucket, found)
    end = stream.segments[-1].last_zxid
    way = stream.find_spans_between(0, end)
    if way is None or stream.truncate_at_first_gap(way) != way:
        return None
    payloads = [record.payload for record in stream.read_records(way)]
    return {match[1].decode() for payload in payloads if (match := CREATED.search(payload))}


def write(machine: Machine, word: str, count: int = 20) -> None:
    with client(machine) as zk:
        for _ in range(count):
            zk.create(f"/{word}-", sequence=True)


def die_with_proposals(leader: Machine, others: list[Machine]) -> None:
    """Let the leader log proposals that the others do not get, then kill all of them."""
    log = max((leader.data / "version-2").glob("log.*"), key=lambda path: int(path.suffix[1:], 16))
    with client(leader, SESSION) as zk:
        # STOP alone is not enough: a server's other threads run on until the thread that got the signal is scheduled.
        processes.freeze(int((machine.root / "run/zookeeper.pid").read_text().split()[0]) for machine in others)
        for _ in range(20):
            zk.create_async("/dead-", sequence=True)
        wait_for("the leader logs its proposals", lambda: log.read_bytes().count(b"/dead-") >= 20)
        leader.kill()
        for machine in others:
            machine.kill()


def test_the_stream_is_the_ensembles_history(tmp_path: Path) -> None:
    bucket = MemoryBucket()
    with open_machines(tmp_path, 3, max_session_timeout=SESSION * 1000) as members, ship_in_background(bucket, members) as said:
        first = members[0]
        first.create()
        for machine in members[1:]:
            machine.join(first)
        for rejoins_by in ("snapshot", "truncation", "snapshot"):
            leader = wait_for("a leader", lambda: next((m for m in members if m.mode() is Mode.LEADER), None))
            others = [machine for machine in members if machine is not leader]
            write(leader, "kept")
            die_with_proposals(leader, others)
            for machine in others:
                machine.start()
            for machine in others:
                machine.wait_for(Mode.LEADER, Mode.FOLLOWER)
            if rejoins_by == "snapshot":
                write(others[0], "kept")
            leader.start()
            leader.wait_for(Mode.FOLLOWER)
            words = {"snapshot": "Getting a snapshot from leader", "truncation": "Truncating log to get in sync"}
            assert words[rejoins_by] in leader.log()
            write(leader, "kept")
        with client(first) as zk:
            zk.sync("/")
            there = {name for name in zk.get_children("/") if "-" in name}
        time.sleep(0.5)
    assert len(there) == 160 and not any(name.startswith("dead") for name in there)
    assert streamed(bucket, 1, 2, 3) == there
    alone = [streamed(bucket, server) for server in (1, 2, 3)]
    assert any(found != there for found in alone), "one server alone does not have all of it"
    assert not [sentence for sentence in said if "interrupted" in sentence]
