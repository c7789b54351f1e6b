"""These actions start and stop this node's server, and move its data into the quarantine."""

from zkboot.actions.context import ActionContext
from zkboot.actions.writing import look_again
from zkboot.errors import Stale, UnknownFact
from zkboot.model import ClusterRecord, Configuration, TlsStage
from zkboot.policy.start_configuration import choose_replacement_configuration, first_configuration_version
from zkboot.steps import step
from zkboot.zookeeper.config.zoo_cfg import compute_super_digest

NO_CONFIGURATION = Configuration(-1, ())


def fence_on_disk(a: ActionContext) -> None:
    with step("fence on disk"):
        a.world.disk.fence()


def archive(a: ActionContext) -> None:
    look_again(a)
    stop(a)
    with step("archive"):
        a.world.disk.archive()


def mend(a: ActionContext) -> None:
    with step("mend"):
        a.world.disk.mend()


def archive_damaged(a: ActionContext) -> str:
    with step("archive damaged"):
        made = a.world.disk.archive()
    return a.decision.reason + (f"/{made.name}" if made else "")


def release(a: ActionContext) -> None:
    with step("release"):
        a.world.disk.release()


def prepare_tls(a: ActionContext, record: ClusterRecord | None) -> str:
    """Prepare this node for the TLS stage of its claim in the record. Without the record, the node keeps its present stage.

    Call this before the commit point or the end of the promise, whichever is the last to keep a new disk's server stopped.
    Afterwards, a cycle that cannot read the record may start the server.

    Return a suffix for the cycle's message, or "".
    """
    claims = record.members.values() if record else ()
    return a.world.tls.prepare(next((TlsStage(claim.tls) for claim in claims if claim.instance_id == a.me.instance_id), None))


def configure(a: ActionContext, secret: str | None) -> None:
    znodes = a.view.quorum.znodes if a.view.quorum else 0  # a new member has no tree yet, and may never be started again
    with step("configure"):
        a.world.disk.prepare_start(compute_super_digest(secret) if secret else None, a.decision.aside, znodes)


def start(a: ActionContext, secret: str | None) -> None:
    """Write the server's configuration and start it."""
    configure(a, secret)
    with step("start"):
        a.world.server.start()


def start_own(a: ActionContext) -> str:
    """Start the server with its own data.

    If the password cannot be read from SSM, the digest that is already in the server's configuration is kept.
    """
    secret = None
    message_suffix = ""
    if a.view.record is not None:
        look_again(a)
        try:
            secret = a.world.store.secret(a.settings.aws.secret)
        except UnknownFact as e:
            message_suffix = f"; the server keeps its former super digest, because {e}"
    message_suffix += prepare_tls(a, a.view.record)
    disk = a.seen.disk
    data = disk.data
    if disk.promised:
        release(a)
    if disk.seeded and not disk.fenced and a.view.record is not None:
        # The seed was interrupted after the commit point in the record. Otherwise the policy would not start this disk.
        fence_on_disk(a)
    if a.view.is_empty_seed_past_commit_point and a.view.record is not None and disk.identity and a.view.own_server_id:
        # The root disk, which has the configuration, may have been replaced before the first start.
        alone = Configuration(
            first_configuration_version(a.record), (a.view.make_voter_entry(a.view.own_server_id, a.me.address),)
        )
        with step("build"):
            a.world.disk.build_empty(disk.identity, a.view.own_server_id, alone, a.record.zk_epoch)
        fence_on_disk(a)
    if data is not None and disk.identity and a.view.own_server_id:
        known = choose_replacement_configuration(a, data.committed or NO_CONFIGURATION)
        if known is not None:
            with step("set up"):
                a.world.disk.build_joiner(disk.identity, a.view.own_server_id, known)
    start(a, secret)
    return a.decision.reason + message_suffix


def restart(a: ActionContext) -> str:
    """Restart the server. Raises StaleState if its data has changed since the observation, which means that it made progress."""
    stop(a)
    if a.world.disk.read().data != a.seen.disk.data:
        raise Stale("the server made progress before it was stopped: checking again before it is started")
    return start_own(a)


def stop(a: ActionContext) -> None:
    """Stop the server, even if it was observed as stopped: an operator may have started it since."""
    with step("stop"):
        a.world.server.stop()
