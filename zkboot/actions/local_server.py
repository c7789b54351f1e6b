"""These actions start and stop this node's server, repair its files, and move its data into the quarantine."""

from zkboot.actions.context import ActionContext
from zkboot.actions.state_writes import require_record_unchanged
from zkboot.errors import StaleState, UnknownFact
from zkboot.model import ClusterRecord, Configuration, Mode, TlsStage
from zkboot.policy.deleted_files import identity_of_running_server
from zkboot.policy.start_configuration import choose_replacement_configuration, first_configuration_version
from zkboot.steps import step
from zkboot.zookeeper.config.zoo_cfg import compute_super_digest

EMPTY_CONFIGURATION = Configuration(-1, ())


def mark_commit_point_on_disk(context: ActionContext) -> None:
    with step("fence on disk"):
        context.world.disk.mark_commit_point_passed()


def stop_server_and_quarantine_data(context: ActionContext) -> None:
    require_record_unchanged(context)
    stop_server(context)
    with step("archive"):
        context.world.disk.quarantine_data()


def repair_torn_logs(context: ActionContext) -> None:
    with step("mend"):
        context.world.disk.repair_torn_logs()


def rewrite_files(context: ActionContext) -> None:
    """Write the small files of the running server again. If its log is deleted, note how far the server has served."""
    view, address = context.view, context.this_instance.address
    identity = identity_of_running_server(view)
    assert identity is not None and view.own_server_id is not None and view.quorum is not None
    served_zxid = 0
    if context.observation.server.has_deleted_log:
        stats = context.world.server.query_stats(frozenset({address}))[address]
        if stats is None or stats.mode is Mode.NONE:
            raise StaleState("the server, whose transaction log was deleted, has just stopped serving; checking again")
        served_zxid = stats.zxid
    with step("rewrite files"):
        context.world.disk.rewrite_files(identity, view.own_server_id, view.quorum.configuration, served_zxid)


def quarantine_damaged_data(context: ActionContext) -> str:
    with step("archive damaged"):
        entry = context.world.disk.quarantine_data()
    return context.decision.reason + (f"/{entry.name}" if entry else "")


def clear_promise_on_disk(context: ActionContext) -> None:
    with step("release"):
        context.world.disk.clear_promise()


def prepare_tls(context: ActionContext, record: ClusterRecord | None) -> str:
    """Prepare this node for the TLS stage of its claim in the record. Without the record, the node keeps its present stage.

    Call this before the commit point or the end of the promise, whichever is the last to keep a new disk's server stopped.
    Afterwards, a cycle that cannot read the record may start the server.

    Return a suffix for the cycle's message, or "".
    """
    claims = record.members.values() if record else ()
    return context.world.tls.prepare_for_stage(
        next((TlsStage(claim.tls) for claim in claims if claim.instance_id == context.this_instance.instance_id), None)
    )


def write_server_config(context: ActionContext, super_password: str | None) -> None:
    """Write the stopped server's configuration, and also prepare its snapshots for the start, which may rewrite them."""
    # A new member has no tree yet, and may never be started again.
    znode_count = context.view.quorum.znodes if context.view.quorum else 0
    with step("configure"):
        context.world.disk.write_server_config(
            compute_super_digest(super_password) if super_password else None, context.decision.aside, znode_count
        )


def configure_and_start_server(context: ActionContext, super_password: str | None) -> None:
    """Write the server's configuration, prepare its snapshots, and start it."""
    write_server_config(context, super_password)
    with step("start"):
        context.world.server.start()


def start_server_with_own_data(context: ActionContext) -> str:
    """Start the server with its own data.

    If the password cannot be read from SSM, the digest that is already in the server's configuration is kept.
    """
    super_password = None
    message_suffix = ""
    if context.view.record is not None:
        require_record_unchanged(context)
        try:
            super_password = context.world.store.get_secret(context.settings.aws.secret)
        except UnknownFact as error:
            message_suffix = f"; the server keeps its former super digest, because {error}"
    message_suffix += prepare_tls(context, context.view.record)
    disk = context.observation.disk
    data = disk.data
    if disk.promised:
        clear_promise_on_disk(context)
    if disk.seeded and not disk.fenced and context.view.record is not None:
        # The seed was interrupted after the commit point in the record. Otherwise the policy would not start this disk.
        mark_commit_point_on_disk(context)
    if (
        context.view.is_empty_seed_past_commit_point
        and context.view.record is not None
        and disk.identity
        and context.view.own_server_id
    ):
        # The root disk, which has the configuration, may have been replaced before the first start.
        seed_configuration = Configuration(
            first_configuration_version(context.record),
            (context.view.make_voter_entry(context.view.own_server_id, context.this_instance.address),),
        )
        with step("build"):
            context.world.disk.build_empty_seed(
                disk.identity, context.view.own_server_id, seed_configuration, context.record.zk_epoch
            )
        mark_commit_point_on_disk(context)
    if data is not None and disk.identity and context.view.own_server_id:
        newer_configuration = choose_replacement_configuration(context, data.committed or EMPTY_CONFIGURATION)
        if newer_configuration is not None:
            with step("set up"):
                context.world.disk.build_joiner(disk.identity, context.view.own_server_id, newer_configuration)
    configure_and_start_server(context, super_password)
    return context.decision.reason + message_suffix


def restart_server(context: ActionContext) -> str:
    """Restart the server. Raises StaleState if its data has changed since the observation, which means that it made progress."""
    stop_server(context)
    if context.world.disk.inspect().data != context.observation.disk.data:
        raise StaleState("the server made progress before it was stopped: checking again before it is started")
    return start_server_with_own_data(context)


def stop_server(context: ActionContext) -> None:
    """Stop the server, even if it was observed as stopped: an operator may have started it since."""
    with step("stop"):
        context.world.server.stop()
