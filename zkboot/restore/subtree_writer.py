"""Writes the plan of `restore --path` into the serving ensemble, so that a second run can continue from any point."""

import secrets
from collections.abc import Iterator

from zkboot.restore import live_subtree, subtree_diff
from zkboot.restore.subtree_diff import AclChange, SubtreePlan, ZnodeChange
from zkboot.restore.subtree_load import CommitLogBudget, ServerCapacity
from zkboot.text import escape_unprintable
from zkboot.zookeeper.protocol.client_session import Session

# Counting can go on for minutes, and the clients' writes wait behind each transaction.
MAX_COUNTING_TRANSACTION_BYTES = 128 << 10


class PlanWriter:
    """The writer of one plan. `done` of `total` writes are committed, and `changed_acls` are the first of them."""

    def __init__(self, plan: SubtreePlan, max_transaction_bytes: int, capacity: ServerCapacity) -> None:
        self._plan, unblocking = subtree_diff.block_creates_while_counting(plan)
        self._unblocking = {acls.path: acls for acls in unblocking}
        self._max_bytes = max_transaction_bytes
        self._budget = CommitLogBudget(capacity)
        self.total = self._plan.write_count
        self.done = 0
        self.changed_acls: list[AclChange] = []

    def describe_progress(self) -> str:
        text = f"{self.done:,} of {self.total:,} writes are done"
        if not self._unblocking:
            return text
        others = f" and {len(self._unblocking) - 1:,} more" if len(self._unblocking) > 1 else ""
        return f"{text}, and clients may not create children of {escape_unprintable(next(iter(self._unblocking)))}{others} yet"

    def write(self, session: Session) -> Iterator[int]:
        """Write the plan, and yield the number of writes after each request. Raises ZkbootError, StaleState, UnknownFact."""
        # ACLs come first, so that no client reads past data that it could not read then.
        for write_part in (self._write_acls, self._write_znodes, self._raise_counters):
            for count in write_part(session):
                self.done += count
                yield count

    def _write_acls(self, session: Session) -> Iterator[int]:
        for acls in self._plan.acl_changes:
            live_subtree.set_acls(session, acls.path, acls.past, acls.version)
            self.changed_acls.append(acls)
            yield 1

    def _write_znodes(self, session: Session) -> Iterator[int]:
        for batch in subtree_diff.batch_into_transactions(self._plan.ordered_changes, self._max_bytes):
            try:
                yield self._commit(session, batch)
            except live_subtree.OverQuota:
                # A server does not count the room that the same transaction makes.
                freeing = sum(change.frees_quota for change in batch)
                if not 0 < freeing < len(batch):
                    raise
                yield self._commit(session, batch[:freeing])
                yield self._commit(session, batch[freeing:])

    def _raise_counters(self, session: Session) -> Iterator[int]:
        """Raise the cheapest counter first, and open each parent as soon as its counter is right."""
        child_name = f"zkboot-{secrets.token_hex(4)}"
        for counter in sorted(self._plan.counter_advances, key=lambda counter: counter.past - counter.current):
            increments = subtree_diff.generate_counter_increments([counter], child_name)
            for batch in subtree_diff.batch_into_transactions(increments, min(self._max_bytes, MAX_COUNTING_TRANSACTION_BYTES)):
                yield 2 * self._commit(session, batch)
            if acls := self._unblocking.get(counter.path):
                live_subtree.set_acls(session, acls.path, acls.past, acls.version)
                del self._unblocking[counter.path]

    def _commit(self, session: Session, batch: list[ZnodeChange]) -> int:
        live_subtree.commit_empty_transactions(session, self._budget.reserve(batch))
        live_subtree.require_unchanged(session, batch)
        live_subtree.commit_transaction(session, batch)
        return len(batch)
