"""This action is this node's part of a rolling restart."""

from zkboot.actions.context import ActionContext, read_super_password
from zkboot.actions.local_server import stop_server, write_server_config
from zkboot.actions.state_writes import replace_observed_record, update_record_with_retry
from zkboot.errors import StaleState, UnknownFact
from zkboot.model import ClusterRecord, RollingRestart


def stop_for_rolling_restart(context: ActionContext) -> None:
    """Stop the server, which the next cycle starts. That start needs no AWS, because password and certificate are on the disk."""
    if context.this_instance.instance_id in context.record.restart.waiting:
        _require_usable_secrets(context)
    own_instance_id = context.this_instance.instance_id
    context.world.disk.require_settings_keep_znodes()  # before the stop: the running server may still have the former settings
    stage = context.decision.tls_stage
    super_password = read_super_password(context)
    # The claims of terminated instances get the new stage too: a new node reads from all claims whether to connect with TLS.
    members = dict(context.record.members)
    for server_id, claim in context.record.members.items():
        if claim.instance_id == own_instance_id or server_id not in context.view.living_claims:
            members[server_id] = claim._replace(tls=stage)
    new_record = context.record._replace(members=members, restart=context.record.restart._replace(current=own_instance_id))
    context = replace_observed_record(context, new_record, "begin restart")
    if tls_note := context.world.tls.prepare_for_stage(stage):
        context.log(tls_note.removeprefix("; "))
    stop_server(context)
    write_server_config(context, super_password)

    def end_own_restart(record: ClusterRecord) -> ClusterRecord:
        waiting, current = record.restart
        still_waiting = tuple(i for i in waiting if i != own_instance_id and not context.view.instance_is_terminated(i))
        return record._replace(restart=RollingRestart(still_waiting)) if current == own_instance_id else record

    update_record_with_retry(context, end_own_restart, "end restart")


def _require_usable_secrets(context: ActionContext) -> None:
    """Raise StaleState if the server would restart with outdated secrets.

    Operators restart servers to revoke access, and such a restart would only seem to revoke it.
    """
    try:
        context.world.tls.check_secrets()
    except UnknownFact as error:
        raise StaleState(
            f"waiting: the rolling restart stops at this member, because {error.problem}", error.next_step
        ) from error
