"""The oracle knows what truly happened, and what a bucket could restore. It uses none of zkboot's searches."""

import zlib
from collections import Counter
from collections.abc import Iterator
from pathlib import Path
from typing import NamedTuple

from tests.lab.stream import BACKUPS_PREFIX, STREAMS_PREFIX
from tests.tools.lives.member import list_files
from tests.tools.lives.stores import DAY, Bucket
from tests.tools.lives.tree import CREATES, HEADER, Op, Request, State, Write, unpack_log
from zkboot.zookeeper.file_formats.data_files import LogEntry
from zkboot.zookeeper.file_formats.transactions import decode_effect


class Violation(BaseException):
    """zkboot has broken a rule. This is no `Exception`, so that no handler in zkboot can swallow it."""

    def __init__(self, rule: str, detail: str) -> None:
        super().__init__(f"{rule}: {detail}")
        self.rule = rule


def require(condition: object, rule: str, detail: str) -> None:
    if not condition:
        raise Violation(rule, detail)


class Period(NamedTuple):
    """The time during which a cluster had a state."""

    state: State
    began: float
    ended: float


class Timeline:
    """The states that one cluster has had, in the order of the true time."""

    def __init__(self) -> None:
        self.periods: list[Period] = []

    def add(self, state: State, time: float) -> None:
        if self.periods:
            self.periods[-1] = self.periods[-1]._replace(ended=time)
        self.periods.append(Period(state, time, float("inf")))

    def states_during(self, began: float, ended: float) -> list[State]:
        return [period.state for period in self.periods if period.began < ended and period.ended >= began]


class Backup(NamedTuple):
    name: str
    cluster_id: str
    state: State
    made_at: float


class Holdings(NamedTuple):
    """The backups of a cluster in one bucket, oldest first, and the transactions of its stream there."""

    backups: list[Backup]
    streamed: set[State]
    spare: set[State]  # in log tails and in a seed's old logs, which zkboot may use but need not

    def can_restore(self, state: State, before: float = float("inf")) -> bool:
        """Whether the stream leads to the state from a backup that was made before that time."""
        bases = {backup.state for backup in self.backups if backup.made_at < before}
        return next(earlier for earlier in state.ancestry() if earlier in bases or earlier not in self.streamed) in bases


class Oracle:
    def __init__(self) -> None:
        self.states: dict[bytes, State] = {}  # by payload, with the proposals that were never committed
        self.backups: dict[str, Backup] = {}  # by name
        self.writes_during_snapshots = Counter[int]()  # by the snapshot's zxid
        self._segments: dict[bytes, list[State]] = {}

    def remember(self, state: State, maker: tuple[str, int]) -> State:
        state.maker = maker
        self.states[state.payload] = state
        return state

    def find_holdings(self, bucket: Bucket, cluster_id: str, trusting: bool = False) -> Holdings:
        """Return what is intact in the bucket. With `trusting`, damage counts only if zkboot has marked it."""

        def is_intact(key: str, marker_key: str) -> bool:
            return key in bucket.objects and (key not in bucket.originals or (trusting and marker_key not in bucket.objects))

        backups = [
            backup
            for backup in self.backups.values()
            if backup.cluster_id == cluster_id
            and is_intact(f"{(stem := BACKUPS_PREFIX + backup.name)}.tar.gz", f"{stem}.damaged.json")
            and is_intact(f"{stem}.manifest.json", f"{stem}.manifest.json")
        ]
        streamed: set[State] = set()
        spare: set[State] = set()
        inherited: set[State] = set()
        recent_ms = (bucket.clock.time - DAY) * 1000
        folder = STREAMS_PREFIX + cluster_id
        for key, content in bucket.objects.items():
            if key.startswith(folder) and key.endswith((".gz", ".rest")) and is_intact(key, f"{key}.damaged"):
                generation = int(key.split("/")[-2])
                for state in self.read_segment(bucket.originals.get(key, content)):
                    is_segment = key.endswith(".gz")
                    (streamed if is_segment and state.maker == (cluster_id, generation) else spare).add(state)
                    if is_segment and state.maker == (cluster_id, generation - 1) and state.time_ms > recent_ms:
                        inherited.add(state)
        # A seed uploads its old logs again. Of those, only the recent end of the generation before must be usable.
        ends = dict(sorted((state.maker, state.zxid) for state in streamed))
        streamed |= {state for state in inherited if state.zxid > ends.get(state.maker, state.zxid)}
        return Holdings(backups, streamed, spare)

    def read_segment(self, content: bytes) -> list[State]:
        if content not in self._segments:
            self._segments[content] = [self.states[payload] for payload in unpack_log(zlib.decompress(content, 31))]
        return self._segments[content]

    def replay_logs(self, folder: Path, state: State) -> Iterator[State]:
        """Yield the states after `state` in a folder's logs, and require that each transaction follows its true parent."""
        for _, path in list_files(folder, "log"):
            for payload in unpack_log(path.read_bytes()):
                if HEADER.unpack_from(payload)[2] > state.zxid:
                    following = self.states.get(payload) or _apply_reset_transaction(state, payload)
                    require(following.parent is state, "wrong files", f"{following} follows {state}, not {following.parent}")
                    state = following
                    yield state

    def load_folder(self, folder: Path, backup: Backup) -> State:
        """Return the state that a server reaches from the files of a backup, and from the logs that zkboot has added."""
        ((snapshot_zxid, _),) = list_files(folder, "snapshot")
        start = next(state for state in backup.state.ancestry() if state.zxid == snapshot_zxid)
        return [start, *self.replay_logs(folder, start)][-1]


def _apply_reset_transaction(state: State, payload: bytes) -> State:
    """Apply one of the transactions with which zkboot ends sessions and skips sequence numbers."""
    session, _, zxid, time_ms, op = HEADER.unpack_from(payload)
    changes = decode_effect(LogEntry(zxid, 0, 0, True, payload), "").changes
    writes = [Write(Op(change.kind), change.path, parent_counter=change.version) for change in changes]
    created = {write.path for write in writes if write.op in CREATES}
    for path in (write.path for write in writes if write.path not in created):
        require(path in state.tree and state.tree[path].kind == "ephemeral", "wrong files", f"the reset deletes {path}")
    following = state.after(Request(session, Op(op), writes), zxid, time_ms)
    following.payload = payload
    return following
