"""The upload of this node's log tail, when it leaves the ensemble and when it powers off."""

from zkboot import parallel
from zkboot.actions.context import ActionContext
from zkboot.errors import ZkbootError
from zkboot.model import ClusterRecord, Disk
from zkboot.policy.orderly_end import plan_log_tail
from zkboot.steps import step
from zkboot.world import World

LEAVING_UPLOAD_SECONDS = 10.0


def upload_log_tail(world: World, disk: Disk, record: ClusterRecord | None) -> str:
    """Upload what the bucket lacks of the stopped server's log, and return the log message. Raises UnknownFact, ForkedStream."""
    tail = plan_log_tail(disk, record)
    if tail is None:
        return "no log is sent: this disk has no transactions that belong in the cluster's stream"
    if tail.needs_existing_stream and not world.backups.has_stream(tail.identity, tail.last_zxid):
        return f"no log is sent: the cluster record is not known, and generation {tail.identity.generation} has no stream"
    with step("send rest"):
        world.backups.upload_log_tail(tail.identity, tail.server_id, tail.last_zxid)
    return f"the log is sent up to transaction {tail.last_zxid:#x}"


def try_upload_log_tail(context: ActionContext) -> str:
    """Upload the log tail of a member that leaves. A failure must not keep the member, so it only gives a message suffix.

    The successor's log begins at its snapshot. So this member may be the only one that has logged the transactions before that.
    """
    world = context.world
    try:
        parallel.call_with_timeout(
            lambda: upload_log_tail(world, world.disk.inspect(), context.view.record), LEAVING_UPLOAD_SECONDS, "the upload"
        )
    except ZkbootError as error:
        return f"; the end of its log may not be in the bucket: {error.problem}"
    return ""
