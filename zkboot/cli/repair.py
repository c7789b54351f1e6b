"""The commands with which an operator repairs or maintains the ensemble."""

import os
from argparse import Namespace

from zkboot.cli.command import CONFIRM, FROM_ANYWHERE, Document, Group, OnMember, command, duration, option
from zkboot.cli.first_backup import with_first_backup
from zkboot.cli.shared import confirm, loop, nothing_done, settings_of, speaker, world
from zkboot.errors import EXIT_DONE, UsageError
from zkboot.text import format_duration

NEW_GENERATION = (
    CONFIRM,
    option("--replace-live", "go on even if an ensemble serves, or may serve unseen; its members are stopped"),
    option("--abort", "cancel the command that is in progress"),
)


@command(
    Group.REPAIR,
    "zkboot pause --for 2h",
    option("--for TIME", "from 1m to 1d; default: 1h", dest="seconds", type=duration, default=3600.0),
    *FROM_ANYWHERE,
)
def pause(options: Namespace) -> int:
    """Let no node change the ensemble by itself, for a limited time.

    Use this while you work on the ensemble by hand. Until the time is over, no node starts or restarts a server, and no server
    joins or leaves the configuration. Two things go on: backups, and the termination of instances by Auto Scaling. Repeat the
    command to change the time. `zkboot status` shows the pause, `zkboot resume` ends it.
    """
    from zkboot.loop import pause

    settings = settings_of(options)
    begun = pause.begin_pause(world(settings), settings.cluster, options.seconds, _typed_on(options))
    speaker(options)(
        f"cluster {settings.cluster} is {begun}, for {format_duration(begun.seconds_left)}: `zkboot resume` ends this"
    )
    return EXIT_DONE


@command(Group.REPAIR, "zkboot resume", *FROM_ANYWHERE)
def resume(options: Namespace) -> int:
    """End the pause; every node continues within a minute."""
    from zkboot.loop import pause

    settings = settings_of(options)
    pause.end_pause(world(settings), settings.cluster, _typed_on(options))
    speaker(options)(f"cluster {settings.cluster} is no longer paused: every node continues within a minute")
    return EXIT_DONE


def _typed_on(options: Namespace) -> str:
    """Return who has typed the command, so that others know whom to ask about a pause. A node returns "", and names itself."""
    return f"{os.uname().nodename} by {os.environ.get('USER', 'a pipeline')}" if options.cluster else ""


@command(Group.REPAIR, "zkboot leave", on_member=OnMember(Document.OPERATE))
def leave(options: Namespace) -> int:
    """Take this node out of the ensemble and stop its server.

    This does by hand what zkboot does when Auto Scaling terminates an instance. If the ensemble would lose its quorum, the
    command waits. Recovery lets this node join again within a minute. To keep it out, run `zkboot pause` first.
    """
    from zkboot.loop import cycle_commands

    return loop(options, cycle_commands.leave_and_stop)


@command(Group.REPAIR, "zkboot reseed", *NEW_GENERATION, on_member=OnMember(Document.RESCUE, "--confirm --replace-live --abort"))
def reseed(options: Namespace) -> int:
    """Continue the cluster from this node's data, after a halt.

    Use this if too few voters remain and zkboot has halted. First every living member stops and reports its data. Then this node
    starts a new generation from its own disk, and the other nodes join it. Newer data on the other nodes is lost to the cluster,
    but stays in their archives for at least a week. `zkboot plan` says which node has the newest data.
    """
    return new_generation(options, "reseed", "stops every member and continues from the data of this node alone")


@command(
    Group.REPAIR,
    "zkboot create --accept-data-loss",
    *NEW_GENERATION,
    option("--accept-data-loss", "required: confirms that all data may be lost"),
    on_member=OnMember(Document.RESCUE, "--confirm --replace-live --abort --accept-data-loss"),
)
def create(options: Namespace) -> int:
    """Start the cluster again with an EMPTY tree, after a halt.

    Every member archives its data on its own disk. Then a new, empty generation is created.
    """
    if not (options.accept_data_loss or options.abort):
        raise UsageError("this command starts with an empty tree, and all data may be lost:", "to go on, add --accept-data-loss")
    return new_generation(options, "create", "stops every member and starts again with an EMPTY tree")


def new_generation(options: Namespace, name: str, effect: str) -> int:
    """Run `reseed` or `create` after the operator's confirmation, or cancel the intent if --abort is given."""
    from zkboot.cli import question
    from zkboot.operator import commands

    settings = settings_of(options)
    if options.abort:
        speaker(options)(commands.abort(world(settings), settings))
        return EXIT_DONE
    with nothing_done():
        question.expect_possible(options, world(settings), settings)
    confirm(options, settings, effect)
    return with_first_backup(options, lambda w, s, tell: commands.replace(w, s, tell, name, options.replace_live))


@command(
    Group.REPAIR,
    "zkboot authority renew --cluster orders --region eu-west-1",
    option("task renew", "take the next step of the rotation", choices=["renew"]),
    *FROM_ANYWHERE,
)
def authority(options: Namespace) -> int:
    """Rotate the certificate authorities (CAs) for TLS and mTLS.

    Use it if the CAs expire soon. Each run says when to run it again. Clients get their new file once every member trusts the
    new CA. No server restarts. The old CAs stay valid for 60 more days. If the key of a member or a CA was stolen, first delete
    the parameter /zkboot/CLUSTER/ca, which ends them at once. The keys of applications stay valid in both cases: only
    `zkboot client revoke` ends those.

    It needs your own credentials (AWS_PROFILE), with ssm:GetParameter and ssm:PutParameter for /zkboot/CLUSTER/ca and
    /zkboot/CLUSTER/client. The nodes' role may not overwrite them.
    """
    from zkboot.operator import renewal

    speaker(options)(renewal.renew(options))
    return EXIT_DONE
