"""The commands that bring an existing ensemble, or its data, to zkboot."""

import os
import socket
from argparse import ArgumentTypeError, Namespace

from zkboot.cli.bucket import BESIDE_A_SERVER
from zkboot.cli.command import CONFIRM, Group, command, option
from zkboot.cli.shared import (
    advice_on_damage,
    backup_lock,
    bucket_of,
    confirm,
    loop,
    nothing_done,
    patience_of,
    settings_of,
    speaker,
    world,
)
from zkboot.errors import DONE
from zkboot.host.clock import NodeClock
from zkboot.loop.lock import node_lock
from zkboot.settings.loading import load_with_origins


def _host(text: str) -> str:
    """A host, but no shortened IPv4 address. The system's resolver would read 1.2.3 as 1.2.0.3, and 010.0.0.1 as 8.0.0.1."""
    try:
        whole = socket.inet_ntoa(socket.inet_aton(text)) == text
    except OSError:  # a name or an IPv6 address
        whole = not set(text) <= set("0123456789.")
    if not whole or text.count(":") == 1:
        raise ArgumentTypeError(f"{text}: write a name or a whole IP address without a port, such as 10.0.1.4")
    return text


@command(
    Group.REPAIR,
    "zkboot adopt --through 10.0.0.5",
    CONFIRM,
    option("--through ADDRESS", "a serving member of an ensemble that was built without zkboot", type=_host),
)
def adopt(options: Namespace) -> int:
    """Take over an existing ensemble, or move the cluster to this group.

    Without --through: use this after the Auto Scaling group was replaced by another. The cluster then belongs to this node's
    group. If only part of an ensemble was adopted and this node is its last member, its data is adopted too.

    With --through: use this for an ensemble that was built without zkboot. Go from member to member. Stop one server while the
    others serve, then run this command there: it keeps the server's data and id, and starts the server. zkboot does not touch a
    member before that.
    """
    from zkboot.migrate import adopt as adoptions
    from zkboot.migrate import adoptable

    settings = settings_of(options)
    if options.through:
        loaded = load_with_origins(options.config, options.set)
        given, tls = (lambda name: loaded.origin(name) != "default"), world(settings).tls.to_connect()
        for change in adoptable.check(settings, options.through, given, loaded.file, tls):
            speaker(options)(f"this server changes: {change}")
        confirm(options, settings, "puts this node's data and server under zkboot's control, and starts the server")
        return loop(options, lambda w, s, tell: adoptions.adopt_live(w, s, tell, options.through))
    confirm(options, settings, "moves the cluster to this node's Auto Scaling group")
    with node_lock(settings.node.state_dir, patience_of(settings), speaker(options), NodeClock()):
        speaker(options)(adoptions.follow_group(world(settings), settings))
    return DONE


@command(
    Group.BACKUPS,
    "zkboot import /mnt/old/zookeeper",
    option("path FOLDER|ARCHIVE", "a server's dataDir, or an archive of it"),
    option("--data-log-dir FOLDER", "the server's dataLogDir, if it has one"),
)
def import_(options: Namespace) -> int:
    """Make a backup from the data of a ZooKeeper without zkboot.

    Name the dataDir of a server (ZooKeeper 3.4 or newer), or a copy of it, or an archive: a tar of it, also one of zk-backyp, or
    what Exhibitor stored. If the server has a dataLogDir, add --data-log-dir. A separate server on a loopback port loads the
    files and writes a new snapshot, which becomes the backup. Then another one is started from the backup. The files are only
    read, and this cluster stays as it is. The last line of the output has the command that restores the backup, so that this
    cluster continues from the data.
    """
    from zkboot.migrate import importing, loading

    settings, speak = settings_of(options), speaker(options)
    os.nice(BESIDE_A_SERVER)
    asked = loading.Asked(options.path, options.data_log_dir)
    advice = "nothing was done; try the files of another server of that ensemble"
    with backup_lock(options, settings), nothing_done(), advice_on_damage(advice):
        made = importing.bring(world(settings), bucket_of(settings), settings, asked, speak)
    again = f"zkboot restore {made.name} --adopt-cluster-id"
    speak(f"imported {options.path} as backup {made.name}; to continue from it, type: sudo {again}", backup=made.name)
    return DONE
