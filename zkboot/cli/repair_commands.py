"""The commands with which an operator repairs or maintains the ensemble."""

import os
from argparse import Namespace

from zkboot.cli.command import (
    CONFIRM_OPTION,
    REMOTE_CLUSTER_OPTIONS,
    RESTART_TIMEOUT_OPTION,
    HelpGroup,
    MemberExecution,
    SsmDocument,
    command,
    option,
    parse_duration,
)
from zkboot.cli.command_support import (
    build_world,
    confirm_with_cluster_name,
    load_command_settings,
    make_logger,
    report_nothing_done_on_signal,
    run_loop_under_node_lock,
)
from zkboot.cli.first_backup import start_generation_and_back_up
from zkboot.errors import EXIT_DONE, UsageError
from zkboot.text import format_duration

NEW_GENERATION_OPTIONS = (
    CONFIRM_OPTION,
    option(
        "--replace-live",
        "continue even if an ensemble serves, or may serve where this node cannot see it; its members are stopped",
    ),
    option("--abort", "cancel the command that is in progress"),
)


@command(
    HelpGroup.REPAIR,
    "zkboot pause --cluster orders\nzkboot pause --for 2h --cluster orders",
    option(
        "--for TIME", "how long the pause lasts, from 1m to 1d; default: 1h", dest="seconds", type=parse_duration, default=3600.0
    ),
    *REMOTE_CLUSTER_OPTIONS,
)
def pause(options: Namespace) -> int:
    """Stop all automatic changes to the ensemble, for a limited time.

    Use this maintenance mode while you work on the ensemble by hand. During the pause, no node starts or restarts a server, and
    no server joins or leaves the configuration. Backups continue, and Auto Scaling can still terminate instances.

    Repeat the command to change the duration. `zkboot status` shows the pause, and `zkboot resume` ends it.
    """
    from zkboot.loop import pause

    settings = load_command_settings(options)
    new_pause = pause.begin_pause(build_world(settings), settings.cluster, options.seconds, describe_requester(options))
    make_logger(options)(
        f"cluster {settings.cluster} is {new_pause}, for {format_duration(new_pause.seconds_left)}: `zkboot resume` ends this"
    )
    return EXIT_DONE


@command(HelpGroup.REPAIR, "zkboot resume --cluster orders", *REMOTE_CLUSTER_OPTIONS)
def resume(options: Namespace) -> int:
    """End the pause; every node continues within a minute."""
    from zkboot.loop import pause

    settings = load_command_settings(options)
    pause.end_pause(build_world(settings), settings.cluster, describe_requester(options))
    make_logger(options)(f"cluster {settings.cluster} is no longer paused: every node continues within a minute")
    return EXIT_DONE


def describe_requester(options: Namespace) -> str:
    """Return who has typed the command, so that others know whom to ask about a pause. A node returns "", and names itself."""
    return f"{os.uname().nodename} by {os.environ.get('USER', 'a pipeline')}" if options.cluster else ""


@command(
    HelpGroup.REPAIR,
    "zkboot leave --instance i-0d4 --cluster orders",
    on_member=MemberExecution(SsmDocument.OPERATE),
    default_member_help="you must name it",
)
def leave(options: Namespace) -> int:
    """Take this node out of the ensemble and stop its server.

    This does by hand what zkboot does when Auto Scaling terminates an instance. If the ensemble would lose its quorum, the
    command waits, so it needs three or more voters. Recovery lets this node join again within a minute. To keep it out, run
    `zkboot pause` first.
    """
    from zkboot.loop import cycle_commands

    return run_loop_under_node_lock(options, cycle_commands.leave_and_stop)


@command(
    HelpGroup.REPAIR,
    "zkboot reseed --cluster orders\nzkboot reseed --replace-live --instance i-0d4 --cluster orders",
    *NEW_GENERATION_OPTIONS,
    on_member=MemberExecution(SsmDocument.RESCUE, "--confirm --replace-live --abort"),
    default_member_help="by default, the one with the newest data",
)
def reseed(options: Namespace) -> int:
    """Continue the cluster from this node's data, after a halt.

    Use this forced recovery if too few voters remain and zkboot has halted. First, every running member stops its server and
    reports what its disk holds. Then this node starts a new generation from its own disk, and the other nodes join it.

    The cluster loses any newer data of the other nodes, but each node keeps that data in its quarantine folder for at least a
    week. `zkboot plan` says which node has the newest data.
    """
    return run_new_generation_command(options, "reseed", "stops every member and continues from the data of this node alone")


@command(
    HelpGroup.REPAIR,
    "zkboot create --accept-data-loss --cluster orders",
    *NEW_GENERATION_OPTIONS,
    option("--accept-data-loss", "required: confirms that all data may be lost"),
    on_member=MemberExecution(SsmDocument.RESCUE, "--confirm --replace-live --abort --accept-data-loss"),
)
def create(options: Namespace) -> int:
    """Start the cluster again with an EMPTY tree, after a halt.

    Every member moves its data into the quarantine folder on its own disk. Then a new, empty generation begins.
    """
    if not (options.accept_data_loss or options.abort):
        raise UsageError("this command starts with an empty tree, and all data may be lost:", "to go on, add --accept-data-loss")
    return run_new_generation_command(options, "create", "stops every member and starts again with an EMPTY tree")


def run_new_generation_command(options: Namespace, command_name: str, effect: str) -> int:
    """Run `reseed` or `create` after the operator's confirmation, or cancel the intent if --abort is given."""
    from zkboot.cli import recovery_prompt
    from zkboot.operator import forced_recovery

    settings = load_command_settings(options)
    if options.abort:
        make_logger(options)(forced_recovery.abort_intent(build_world(settings), settings))
        return EXIT_DONE
    with report_nothing_done_on_signal():
        loss = recovery_prompt.describe_loss_before_prompt(options, build_world(settings), settings, command_name)
    confirm_with_cluster_name(options, settings, f"{effect}. {loss}", plan=effect)
    return start_generation_and_back_up(
        options,
        lambda node_world, own_settings, log: forced_recovery.start_new_generation(
            node_world, own_settings, log, command_name, options.replace_live
        ),
    )


@command(
    HelpGroup.REPAIR,
    "zkboot authority renew --cluster orders --region eu-west-1\nzkboot authority replace --cluster orders",
    option("task renew|replace", "renew CAs that expire soon, or replace them after a theft", choices=["renew", "replace"]),
    RESTART_TIMEOUT_OPTION,
    CONFIRM_OPTION,
    *REMOTE_CLUSTER_OPTIONS,
)
def authority(options: Namespace) -> int:
    """Renew or replace the certificate authorities (CAs) for TLS and mTLS.

    Use `renew` if the CAs expire soon. A renewal has several steps, and each run says when to run the command again. Clients get
    their new file once every member trusts the new CA. No server restarts. The old CAs stay valid for 60 more days.

    Use `replace` if the key of a member or a CA was stolen. It replaces the CAs, all clients' keys and the super password at
    once, restarts the servers, and waits. No client with TLS can connect until it has its new file. The thief is locked out when
    the command exits with 0. After any other end, run it again.

    The command needs your own credentials (AWS_PROFILE), with the IAM policy `rescuer`. For `renew`, ssm:GetParameter and
    ssm:PutParameter for /zkboot/CLUSTER/ca and /zkboot/CLUSTER/client are enough.
    """
    from zkboot.operator import ca_rotation

    if options.task == "replace":
        from zkboot.cli import stolen_keys

        return stolen_keys.replace_all_keys(options)
    make_logger(options)(ca_rotation.advance_ca_rotation(options))
    return EXIT_DONE
