"""The commands for the certificates of clients."""

import json
from argparse import Namespace

from zkboot.cli.command import CONFIRM, FROM_ANYWHERE, Document, Group, OnMember, command, option
from zkboot.cli.shared import confirm, settings_of, speaker, world
from zkboot.errors import DONE, UsageError, ZkbootError
from zkboot.text import table


@command(
    Group.REPAIR,
    "zkboot client issue kafka --cluster orders",
    option("task issue|list|revoke", "what to do", choices=["issue", "list", "revoke"]),
    option("name NAME", "the application; `shared` is the certificate that all clients can share", nargs="?", default=""),
    CONFIRM,
    *FROM_ANYWHERE,
)
def client(options: Namespace) -> int:
    """Issue, list or revoke the mTLS certificate of an application.

    Each certificate has its own identity for ACLs. Its file is the SSM parameter /zkboot/CLUSTER/clients/NAME. Issuing a name
    again keeps the certificate, and puts the servers' present CAs into the file. A revoked certificate is refused at its next
    connection; open connections last until their server restarts.
    """
    from zkboot.aws.s3 import S3Store
    from zkboot.operator import clients

    if bool(options.name) == (options.task == "list"):
        raise UsageError("`issue` and `revoke` need the application's name, and `list` takes none")
    if options.task != "list" and not options.cluster:
        raise UsageError("the nodes' role may not change certificates", "use your own credentials, and add --cluster NAME")
    settings, speak = settings_of(options), speaker(options)
    store = S3Store(settings)
    if options.task == "list":
        found = clients.listed(store, settings.cluster)
        rows = [clients.Client._fields, *found]
        print(json.dumps({"clients": [one._asdict() for one in found]}) if options.json else "\n".join(table(rows)))
        return DONE
    if options.task == "issue":
        made = clients.issue(store, settings, options.name)
        fetch = f"aws ssm get-parameter --region {settings.aws.region} --name {made.parameter} --with-decryption"
        speak(f"{made.name} has the identity x509:{made.identity} until {made.expires}", **made._asdict())
        speak(f"fetch its file: (umask 077; {fetch} --query Parameter.Value --output text > client.pem)")
    else:
        clients.expect_known(store, settings.cluster, options.name)
        confirm(options, settings, f"revokes the certificate {options.name} for good")
        clients.revoke(store, settings, options.name)
        plain = (
            "" if settings.zookeeper.tls == "required" else '; without zookeeper.tls = "required", clients need no certificate'
        )
        speak(f"the certificate {options.name} is revoked; its open connections last until their server restarts{plain}")
    if not _reloaded(options):
        speak("the members learn this within an hour; `sudo zkboot reload` on one of them tells all at once")
    return DONE


@command(Group.REPAIR, "zkboot reload", on_member=OnMember(Document.OPERATE))
def reload(options: Namespace) -> int:
    """Make all members read the CAs and client certificates now, and not within an hour."""
    from zkboot.operator import clients

    settings = settings_of(options)
    clients.reload(world(settings), settings)
    speaker(options)("the members read the certificates within a minute")
    return DONE


def _reloaded(options: Namespace) -> bool:
    """Run `reload` on a member of --cluster. Returns whether that worked."""
    from zkboot.cli import sending

    assert reload.on_member is not None
    try:
        return (
            sending.send(Namespace(**vars(options), instance=None), ["reload", *["--json"] * options.json], reload.on_member)
            == DONE
        )
    except ZkbootError:
        return False
