"""Writes the plan of `restore --path` into the serving ensemble, so that a second run can continue from any point."""

import secrets
import time
from collections.abc import Callable, Iterable, Iterator
from contextlib import suppress

from zkboot.backup import progress
from zkboot.errors import EndedBySignal, StaleState, UnknownFact, ZkbootError
from zkboot.subtree import diff, live_znodes
from zkboot.subtree.diff import AclChange, PlannedChange, SubtreePlan
from zkboot.subtree.live_ensemble import LiveEnsemble
from zkboot.subtree.server_load import CommitLogBudget, ServerCapacity
from zkboot.text import escape_unprintable
from zkboot.zookeeper.protocol.client_session import Session

# Counting can go on for minutes, and the clients' writes wait behind each transaction.
MAX_COUNTING_TRANSACTION_BYTES = 128 << 10

RETRY_ADVICE = "run the command again: it writes what is still missing"
PROGRESS_LINE_SECONDS = 5.0


def apply_subtree_plan(
    ensemble: LiveEnsemble, plan: SubtreePlan, log: Callable[[str], None], begin: Callable[[Session], None] = lambda session: None
) -> None:
    """Write the plan's changes. If the ensemble refuses a change, or a signal arrives, the error says how much was written.

    `begin` gets the session before its first write.
    """
    writer = PlanWriter(plan, ensemble.max_transaction_bytes, ensemble.capacity)
    next_line_at = time.monotonic() + PROGRESS_LINE_SECONDS
    try:
        with ensemble.open_session() as session:
            begin(session)
            try:
                with progress.show_progress_bar("writing", writer.total, "writes") as advance_progress:
                    for count in writer.write(session):
                        advance_progress(count)
                        if progress.output_terminal is None and time.monotonic() >= next_line_at:
                            next_line_at = time.monotonic() + PROGRESS_LINE_SECONDS
                            log(writer.describe_progress())
            except UnknownFact:
                raise
            except ZkbootError as error:  # the ensemble has refused a change
                if writer.done == len(writer.changed_acls):
                    revert_acl_changes(session, writer.changed_acls)
                    state = "nothing was done"
                else:
                    state = writer.describe_progress()
                first_step = "" if isinstance(error, StaleState) else f"{error.next_step or 'remove that cause'}, then "
                raise type(error)(f"{error.problem}: {state}", first_step + RETRY_ADVICE) from error
    except EndedBySignal as ended:
        raise EndedBySignal(ended.signal_number, f"at least {writer.describe_progress()}; {RETRY_ADVICE}") from None
    except UnknownFact as error:
        raise UnknownFact(f"{error}; at least {writer.describe_progress()}", RETRY_ADVICE) from error


def revert_acl_changes(session: Session, changed_acls: Iterable[AclChange]) -> None:
    """Give these znodes their previous ACLs back, except where a client has changed the ACLs since."""
    for acls in changed_acls:
        with suppress(StaleState):
            live_znodes.set_acls(session, acls.path, acls.current, acls.version + 1)


class PlanWriter:
    """The writer of one plan. `done` of `total` writes are committed, and `changed_acls` are the first of them."""

    def __init__(self, plan: SubtreePlan, max_transaction_bytes: int, capacity: ServerCapacity) -> None:
        self._plan, unblocking = diff.block_creates_while_counting(plan)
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
            live_znodes.set_acls(session, acls.path, acls.past, acls.version)
            self.changed_acls.append(acls)
            yield 1

    def _write_znodes(self, session: Session) -> Iterator[int]:
        for batch in diff.batch_into_transactions(self._plan.ordered_changes, self._max_bytes):
            try:
                yield self._commit(session, batch)
            except live_znodes.OverQuota:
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
            increments = diff.generate_counter_increments([counter], child_name)
            for batch in diff.batch_into_transactions(increments, min(self._max_bytes, MAX_COUNTING_TRANSACTION_BYTES)):
                yield 2 * self._commit(session, batch)
            if acls := self._unblocking.get(counter.path):
                live_znodes.set_acls(session, acls.path, acls.past, acls.version)
                del self._unblocking[counter.path]

    def _commit(self, session: Session, batch: list[PlannedChange]) -> int:
        live_znodes.commit_empty_transactions(session, self._budget.reserve(batch))
        live_znodes.require_unchanged(session, batch)
        live_znodes.commit_transaction(session, batch)
        return len(batch)
