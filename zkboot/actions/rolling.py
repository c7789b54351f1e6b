"""This action is this node's part of a rolling restart."""

from zkboot.actions.context import ActionContext, password
from zkboot.actions.server import configure, stop
from zkboot.actions.writing import amend_record, replace_record
from zkboot.errors import Stale, UnknownFact
from zkboot.model import ClusterRecord, RollingRestart


def roll(a: ActionContext) -> None:
    """Stop the server, which the next cycle starts. That start needs no AWS, because password and certificate are on the disk."""
    if a.me.instance_id in a.record.restart.waiting:
        _expect_usable_secrets(a)
    own_instance_id = a.me.instance_id
    stage = a.decision.tls_stage
    super_password = password(a)
    # The claims of terminated instances get the new stage too: a new node reads from all claims whether to connect with TLS.
    members = dict(a.record.members)
    for server_id, claim in a.record.members.items():
        if claim.instance_id == own_instance_id or server_id not in a.view.living_claims:
            members[server_id] = claim._replace(tls=stage)
    new_record = a.record._replace(members=members, restart=a.record.restart._replace(current=own_instance_id))
    a = replace_record(a, new_record, "begin restart")
    if news := a.world.tls.prepare(stage):
        a.tell(news.removeprefix("; "))
    stop(a)
    configure(a, super_password)

    def without_me(record: ClusterRecord) -> ClusterRecord:
        waiting, current = record.restart
        left = tuple(i for i in waiting if i != own_instance_id and not a.view.instance_is_terminated(i))
        return record._replace(restart=RollingRestart(left)) if current == own_instance_id else record

    amend_record(a, without_me, "end restart")


def _expect_usable_secrets(a: ActionContext) -> None:
    """Raise StaleState if the server would restart with outdated secrets.

    Operators restart servers to revoke access, and such a restart would only seem to revoke it.
    """
    try:
        a.world.tls.check_secrets()
    except UnknownFact as error:
        raise Stale(f"waiting: the rolling restart stops at this member, because {error.problem}", error.next_step) from error
