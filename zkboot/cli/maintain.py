"""The commands for rolling restarts, and for the certificates of clients."""

import json
from argparse import Namespace

from zkboot.cli.command import CONFIRM, FROM_ANYWHERE, Document, Group, OnMember, command, one_of, option
from zkboot.cli.shared import confirm, settings_of, speaker, world
from zkboot.errors import EXIT_DONE, StaleState, UnknownFact, UsageError, ZkbootError
from zkboot.text import format_table

RESTART = OnMember(Document.OPERATE, "--abort --confirm", lambda options: not options.new_password)


@command(
    Group.REPAIR,
    "zkboot restart --cluster orders",
    one_of(
        option("--new-password", "with --cluster: first replace the super password in SSM"),
        option("--abort", "cancel the restarts that have not begun"),
    ),
    CONFIRM,
    on_member=RESTART,
)
def restart(options: Namespace) -> int:
    """Restart the servers, one after the other and the leader last.

    The command returns at once, and the members go on by themselves, only while all of them serve. `zkboot status --cluster NAME
    --wait` follows them. While a restart is under way, the command changes nothing. The command refuses if the SASL users,
    the CAs, the list of client certificates or the super password cannot be used.
    """
    from zkboot.operator import restart as rolling

    if options.new_password:
        return _with_new_password(options)
    settings = settings_of(options)
    speak = speaker(options)
    if options.abort:
        speak(rolling.abort(world(settings), settings))
    else:  # the plan is a constant, because the estimate of the write stall may change while the operator answers
        speak(rolling.begin(world(settings), settings, lambda effect: confirm(options, settings, effect, plan="restart")))
    return EXIT_DONE


def _with_new_password(options: Namespace) -> int:
    """Write a new super password with the operator's credentials, then let a member begin the rolling restart."""
    from zkboot.aws.s3_store import S3Store
    from zkboot.cli import sending
    from zkboot.operator import restart as rolling
    from zkboot.remote import verdict
    from zkboot.remote.facts import gather

    if not options.cluster:
        raise UsageError("the nodes' role may not change the super password", "use your own credentials, and add --cluster NAME")
    settings = settings_of(options)
    speak = speaker(options)
    confirm(options, settings, "replaces the super password, and restarts all servers one after the other")
    facts = gather(settings)
    awaited = [str(facts.pause)] if facts.pause else verdict.awaited(facts)
    if awaited:
        raise StaleState(f"nothing was done, because the cluster is not at rest ({'; '.join(awaited)})", rolling.LATER)
    rolling.expect_able(S3Store(settings), settings.cluster, [member.id for member in facts.members])
    rolling.replace_password(settings)
    again = f"zkboot restart --cluster {settings.cluster}"
    speak(f"{settings.aws.secret} has a new password. The old one works until the servers restart; if that fails, run `{again}`")
    options.confirm = settings.cluster
    argv = ["restart", "--json"] if options.json else ["restart"]
    return sending.send(options, argv, RESTART)


@command(
    Group.REPAIR,
    "zkboot client issue kafka --cluster orders",
    option("task issue|list|revoke", "what to do", choices=["issue", "list", "revoke"]),
    option("name NAME", "the application; `shared` is the certificate that all clients can share", nargs="?", default=""),
    option("--ca FILE", "with issue: accept the certificates of this CA, such as your company's; FILE:2 chooses from a bundle"),
    CONFIRM,
    *FROM_ANYWHERE,
)
def client(options: Namespace) -> int:
    """Issue, list or revoke the mTLS certificate of an application.

    Each certificate has its own identity for ACLs. Its file is the SSM parameter /zkboot/CLUSTER/clients/NAME. Issuing a name
    again keeps the key and the certificate, and puts the servers' present CAs into the file; for a new key, revoke the name
    first. The members refuse a revoked certificate within a minute, and `revoke` exits with 3 if it cannot tell them. Open
    connections last until `zkboot restart`.
    """
    from zkboot.aws.s3_store import S3Store
    from zkboot.operator import clients

    if bool(options.name) == (options.task == "list"):
        raise UsageError("`issue` and `revoke` need the application's name, and `list` takes none")
    if options.ca is not None and options.task != "issue":
        raise UsageError("--ca belongs to `client issue`")
    if options.task != "list" and not options.cluster:
        raise UsageError("the nodes' role may not change certificates", "use your own credentials, and add --cluster NAME")
    settings = settings_of(options)
    speak = speaker(options)
    store = S3Store(settings)
    if options.task == "list":
        certificates = clients.listed(store, settings.cluster)
        if options.json:
            print(json.dumps({"clients": [certificate._asdict() for certificate in certificates]}))
        else:
            print("\n".join(format_table([clients.Client._fields, *certificates])))
        return EXIT_DONE
    if options.task == "issue":
        issued_before = clients.has_valid_key(store, settings.cluster, options.name)
        made = clients.issue(store, settings, options.name, options.ca)
        fetch = f"aws ssm get-parameter --region {settings.aws.region} --name {made.parameter} --with-decryption"
        fetch += " --query Parameter.Value --output text"
        if made.identity == clients.THEIR_OWN:
            speak(f"the certificates of the CA {made.name} are accepted until {made.expires}", **made._asdict())
            speak(
                f"each client joins this file with its key and certificate, as docs/security.md says: {fetch} > {made.name}.pem"
            )
        else:
            speak(f"{made.name} has the identity x509:{made.identity} until {made.expires}", **made._asdict())
            speak(f"fetch its file: (umask 077; {fetch} > client.pem)")
            if issued_before:
                revoke = f"zkboot client revoke {made.name}"
                speak(f"the former key of {made.name} stays valid; if it was stolen, run `{revoke}` and issue it again")
        if not _reloaded(options):
            speak("the members learn this within an hour; `sudo zkboot reload` on one of them tells all at once")
    else:
        clients.expect_known(store, settings.cluster, options.name)
        confirm(options, settings, f"revokes the certificate {options.name} for good")
        clients.revoke(store, settings, options.name)
        plain = (
            "" if settings.zookeeper.tls == "required" else '; without zookeeper.tls = "required", clients need no certificate'
        )
        if not _reloaded(options):
            raise UnknownFact(
                f"the revocation of {options.name} is stored, but the members may still accept its certificate",
                f"run `zkboot reload --cluster {settings.cluster}`, or `sudo zkboot reload` on a member, until it succeeds",
            )
        speak(f"the certificate {options.name} is revoked; its open connections last until `zkboot restart`{plain}")
    return EXIT_DONE


@command(Group.REPAIR, "zkboot reload", on_member=OnMember(Document.OPERATE))
def reload(options: Namespace) -> int:
    """Make all members read the CAs and client certificates now, and not within an hour."""
    from zkboot.operator import clients

    settings = settings_of(options)
    clients.reload(world(settings), settings)
    speaker(options)("the members read the certificates within a minute")
    return EXIT_DONE


def _reloaded(options: Namespace) -> bool:
    """Run `zkboot reload` on a member of --cluster, and return whether that worked."""
    from zkboot.cli import sending

    assert reload.on_member is not None
    argv = ["reload", "--json"] if options.json else ["reload"]
    try:
        return sending.send(Namespace(**vars(options), instance=None), argv, reload.on_member) == EXIT_DONE
    except ZkbootError:
        return False
