"""This node's part of a rolling restart."""

from zkboot.actions.context import ActionContext, password
from zkboot.actions.server import configure, stop
from zkboot.actions.writing import amend_record, replace_record
from zkboot.errors import Stale, UnknownFact
from zkboot.model import Record, Restart


def roll(a: ActionContext) -> None:
    """Stop the server; the next turn starts it. That start needs no AWS, because password and certificate are on the disk."""
    if a.me.instance_id in a.record.restart.waiting:
        _expect_usable_secrets(a)
    me, level, secret = a.me.instance_id, a.decision.tls, password(a)
    # The claims of terminated instances follow. A new node reads from all claims whether it must connect with TLS.
    members = {
        i: claim._replace(tls=level) if claim.instance_id == me or i not in a.view.living_claims else claim
        for i, claim in a.record.members.items()
    }
    begun = a.record._replace(members=members, restart=a.record.restart._replace(current=me))
    a = replace_record(a, begun, "begin restart")
    if news := a.world.tls.prepare(level):
        a.tell(news.removeprefix("; "))
    stop(a)
    configure(a, secret)

    def without_me(record: Record) -> Record:
        waiting, current = record.restart
        left = tuple(i for i in waiting if i != me and not a.view.terminated(i))
        return record._replace(restart=Restart(left)) if current == me else record

    amend_record(a, without_me, "end restart")


def _expect_usable_secrets(a: ActionContext) -> None:
    """Operators restart to take access away. A restart with the former secrets would only seem to do that."""
    try:
        a.world.tls.check_secrets()
    except UnknownFact as error:
        raise Stale(f"waiting: the rolling restart stops at this member, because {error.problem}", error.next_step) from error
