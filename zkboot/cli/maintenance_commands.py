"""The commands for rolling restarts, and for the certificates of clients."""

import json
from argparse import Namespace

from zkboot.cli.command import (
    CONFIRM_OPTION,
    REMOTE_CLUSTER_OPTIONS,
    RESTART_TIMEOUT_OPTION,
    HelpGroup,
    MemberExecution,
    SsmDocument,
    command,
    mutually_exclusive,
    option,
)
from zkboot.cli.command_support import build_world, confirm_with_cluster_name, load_command_settings, make_logger
from zkboot.errors import EXIT_DONE, StaleState, UnknownFact, UsageError, ZkbootError, remaining_work_on_signal
from zkboot.text import format_table

RESTART_ON_MEMBER = MemberExecution(
    SsmDocument.OPERATE, "--abort --confirm", lambda options: not (options.new_password or options.wait)
)


@command(
    HelpGroup.REPAIR,
    "zkboot restart --wait --cluster orders\nzkboot restart --new-password --wait --cluster orders",
    mutually_exclusive(
        option("--new-password", "with --cluster: first replace the super password in SSM"),
        option("--abort", "cancel the restarts that have not begun"),
    ),
    option("--wait", "with --cluster: wait until every server has restarted and serves again"),
    RESTART_TIMEOUT_OPTION,
    CONFIRM_OPTION,
    on_member=RESTART_ON_MEMBER,
)
def restart(options: Namespace) -> int:
    """Restart the servers, one after the other and the leader last.

    The members carry out the rolling restart by themselves, so without --wait the command returns at once. A server restarts only
    while all members serve. The command refuses if the SASL users, the CAs, the list of client certificates or the super password
    cannot be used.

    If a rolling restart is already under way, the command changes nothing. With --wait, it lets that restart end and begins
    another one: the exit code 0 then always means that every server has restarted since you typed the command.
    """
    from zkboot.operator import rolling_restart as rolling

    if options.wait:
        return _restart_and_wait(options)
    if options.new_password:
        return _rotate_password_and_restart(options)
    settings = load_command_settings(options)
    log = make_logger(options)
    if options.abort:
        log(rolling.abort_rolling_restart(build_world(settings), settings))
    else:  # the plan is a constant, because the estimate of the write stall may change while the operator answers
        log(
            rolling.begin_rolling_restart(
                build_world(settings),
                settings,
                lambda effect: confirm_with_cluster_name(options, settings, effect, plan="restart"),
            )
        )
    return EXIT_DONE


def _restart_and_wait(options: Namespace) -> int:
    from zkboot.cli.restart_wait import RestartWaiter

    if options.abort:
        raise UsageError("--abort does not wait:", "remove --wait")
    if not options.cluster:
        raise UsageError("--wait runs on your own machine", "add --cluster NAME there")
    settings = load_command_settings(options)
    waiter = RestartWaiter(options, settings)
    if not options.new_password and (changes := waiter.describe_earlier_changes()):
        effect = f"waits for the change that is under way ({changes}), and then restarts all servers one after the other"
        confirm_with_cluster_name(options, settings, effect)
        waiter.begin_when_possible()
    elif exit_code := _rotate_password_and_restart(options) if options.new_password else _send_restart(options):
        return exit_code
    with remaining_work_on_signal("the rolling restart goes on: `zkboot status --wait` follows it"):
        waiter.wait_for_end()
    return EXIT_DONE


def _send_restart(options: Namespace) -> int:
    from zkboot.cli import request_sender

    argv = ["restart", "--json"] if options.json else ["restart"]
    return request_sender.run_command_on_member(options, argv, RESTART_ON_MEMBER)


def _rotate_password_and_restart(options: Namespace) -> int:
    """Write a new super password with the operator's credentials, then let a member begin the rolling restart."""
    from zkboot.cli.restart_wait import warn_of_outage
    from zkboot.operator import rolling_restart as rolling
    from zkboot.remote import cluster_health
    from zkboot.remote.cluster_facts import gather_cluster_facts

    if not options.cluster:
        raise UsageError("the nodes' role may not change the super password", "use your own credentials, and add --cluster NAME")
    settings = load_command_settings(options)
    log = make_logger(options)
    confirm_with_cluster_name(
        options, settings, f"replaces the super password, and restarts all servers{warn_of_outage(options, settings)}"
    )
    facts = gather_cluster_facts(settings)
    pending = [str(facts.pause)] if facts.pause else cluster_health.list_unmet_wait_conditions(facts)
    if pending:
        raise StaleState(
            f"nothing was done, because the cluster is not at rest ({'; '.join(pending)})", rolling.RETRY_LATER_ADVICE
        )
    rolling.replace_super_password(settings)
    retry_command = f"zkboot restart --cluster {settings.cluster}"
    log(
        f"{settings.aws.secret} has a new password. The old one works until the servers restart; if"
        f" that fails, run `{retry_command}`"
    )
    options.confirm = settings.cluster
    return _send_restart(options)


@command(
    HelpGroup.REPAIR,
    "zkboot client list --cluster orders\n"
    "zkboot client issue kafka --cluster orders\n"
    "zkboot client replace kafka --cluster orders\n"
    "zkboot client revoke kafka --cluster orders",
    option("task issue|list|replace|revoke", "what to do", choices=["issue", "list", "replace", "revoke"]),
    option(
        "name NAME", "the application's name; `shared` names the certificate that all clients can share", nargs="?", default=""
    ),
    option(
        "--ca FILE",
        "with issue: accept the certificates that this CA has signed, such as your company's; FILE:2 takes the second "
        "certificate of a bundle",
    ),
    RESTART_TIMEOUT_OPTION,
    CONFIRM_OPTION,
    *REMOTE_CLUSTER_OPTIONS,
)
def client(options: Namespace) -> int:
    """Issue, list, replace or revoke the mTLS certificate of an application.

    Each certificate has its own identity for ACLs. The application's PEM file is stored in the SSM parameter
    /zkboot/CLUSTER/clients/NAME. If you issue a name again, it keeps its key and its certificate, and the file gets the servers'
    current CAs.

    `replace` is for a stolen key. It revokes the key, issues a new one with the same identity, restarts the servers, and waits.
    The thief is locked out when the command exits with 0. After any other end, run it again.

    The members refuse a revoked certificate within a minute. `revoke` exits with 3 if it cannot notify the members. Connections
    that are already open last until `zkboot restart`.
    """
    from zkboot.aws.s3_store import S3Store
    from zkboot.operator import client_certificates

    if bool(options.name) == (options.task == "list"):
        raise UsageError("`issue`, `replace` and `revoke` need the application's name, and `list` takes none")
    if options.ca is not None and options.task != "issue":
        raise UsageError("--ca belongs to `client issue`")
    if options.task != "list" and not options.cluster:
        raise UsageError("the nodes' role may not change certificates", "use your own credentials, and add --cluster NAME")
    if options.task == "replace":
        from zkboot.cli import stolen_keys

        return stolen_keys.replace_client_key(options)
    settings = load_command_settings(options)
    log = make_logger(options)
    store = S3Store(settings)
    if options.task == "list":
        certificates = client_certificates.list_certificates(store, settings.cluster)
        if options.json:
            print(json.dumps({"clients": [certificate._asdict() for certificate in certificates]}))
        else:
            print("\n".join(format_table([client_certificates.ClientCertificate._fields, *certificates])))
        return EXIT_DONE
    if options.task == "issue":
        issued_before = client_certificates.has_valid_key(store, settings.cluster, options.name)
        certificate = client_certificates.issue_certificate(store, settings, options.name, options.ca)
        fetch_command = client_certificates.format_fetch_command(settings, certificate.parameter)
        if certificate.identity == client_certificates.EXTERNAL_CA_IDENTITY_LABEL:
            log(
                f"the certificates of the CA {certificate.name} are accepted until {certificate.expires}", **certificate._asdict()
            )
            log(
                f"each client joins this file with its key and certificate, as docs/company-ca.md says: {fetch_command} >"
                f" {certificate.name}.pem"
            )
        else:
            log(
                f"{certificate.name} has the identity x509:{certificate.identity} until {certificate.expires}",
                **certificate._asdict(),
            )
            log(f"fetch its file: (umask 077; {fetch_command} > client.pem)")
            if issued_before:
                replace_command = f"zkboot client replace {certificate.name}"
                log(f"the former key of {certificate.name} stays valid; if it was stolen, run `{replace_command}`")
        if not _try_reload_on_member(options):
            log("the members learn this within an hour; `sudo zkboot reload` on one of them tells all at once")
    else:
        client_certificates.require_certificate_exists(store, settings.cluster, options.name)
        confirm_with_cluster_name(options, settings, f"revokes the certificate {options.name} for good")
        client_certificates.revoke_certificate(store, settings, options.name)
        plain_text_note = client_certificates.describe_anonymous_access(settings)
        if not _try_reload_on_member(options):
            raise UnknownFact(
                f"the revocation of {options.name} is stored, but the members may still accept its certificate",
                f"run `zkboot reload --cluster {settings.cluster}`, or `sudo zkboot reload` on a member, until it succeeds",
            )
        log(f"the certificate {options.name} is revoked; its open connections last until `zkboot restart`{plain_text_note}")
    return EXIT_DONE


@command(HelpGroup.REPAIR, "zkboot reload --cluster orders", on_member=MemberExecution(SsmDocument.OPERATE))
def reload(options: Namespace) -> int:
    """Make all members reload the CAs and client certificates.

    The members reload them within a minute. Without this command, they do so within an hour.
    """
    from zkboot.operator import client_certificates

    settings = load_command_settings(options)
    client_certificates.trigger_certificate_reload(build_world(settings), settings)
    make_logger(options)("the members read the certificates within a minute")
    return EXIT_DONE


def _try_reload_on_member(options: Namespace) -> bool:
    """Run `zkboot reload` on a member of --cluster, and return whether that worked."""
    from zkboot.cli import request_sender

    assert reload.on_member is not None
    argv = ["reload", "--json"] if options.json else ["reload"]
    try:
        return (
            request_sender.run_command_on_member(Namespace(**vars(options), instance=None), argv, reload.on_member) == EXIT_DONE
        )
    except ZkbootError:
        return False
