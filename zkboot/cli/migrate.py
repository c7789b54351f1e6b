"""The commands that bring an existing ensemble, or its data, to zkboot."""

import json
import os
import socket
from argparse import ArgumentTypeError, Namespace
from operator import attrgetter

from zkboot import files
from zkboot.cli.backup_options import BESIDE_A_SERVER
from zkboot.cli.command import CONFIRM, Document, Group, OnMember, command, option
from zkboot.cli.shared import (
    backup_lock,
    buckets_of,
    confirm,
    loop,
    nothing_done,
    patience_of,
    settings_of,
    speaker,
    world,
)
from zkboot.errors import EXIT_DONE, EXIT_FAILED, UsageError, ZkbootError
from zkboot.host.clock import SystemClock
from zkboot.loop.lock import hold_node_lock
from zkboot.settings.keys import Settings
from zkboot.settings.loading import find_missing_required_keys, load_settings_with_origins


def _host(text: str) -> str:
    """Accept a host name or an IP address, but no shortened IPv4 address.

    The system's resolver would read 1.2.3 as 1.2.0.3, and 010.0.0.1 as 8.0.0.1.
    """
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
    option("--check", "while the old server still runs: print the obstacles and the settings to use, and change nothing"),
    on_member=OnMember(Document.RESCUE, "--confirm"),
)
def adopt(options: Namespace) -> int:
    """Take over an existing ensemble, or move the cluster to this group.

    Without --through: use this after the Auto Scaling group was replaced by another. The cluster then belongs to this node's
    group. If only part of an ensemble was adopted and this node is its last member, its data is adopted too.

    With --through: use this for an ensemble that was built without zkboot. Go from member to member. Run --check until it finds
    nothing, stop that server while the others serve, then run this command there: it keeps the server's data, id and user, and
    starts the server.
    """
    from zkboot.migrate import adopt as adoptions
    from zkboot.migrate import adoption_checks

    if options.check:
        with files.os_errors_as_unknown_fact():
            return _check(options)
    settings = settings_of(options)
    if options.through:
        loaded = load_settings_with_origins(options.config, options.set)

        def given(name: str) -> bool:
            return loaded.describe_origin(name) != "default"

        tls = world(settings).tls.client_options()
        for change in adoption_checks.require_adoptable(settings, options.through, given, loaded.path, tls):
            speaker(options)(f"this server changes: {change}")
        confirm(options, settings, "puts this node's data and server under zkboot's control, and starts the server")
        adoption_checks.require_former_server_stopped(settings)  # the operator may have taken long to confirm
        return loop(options, lambda w, s, tell: adoptions.adopt_live_member(w, s, tell, options.through))
    confirm(options, settings, "moves the cluster to this node's Auto Scaling group")
    with hold_node_lock(settings.node.state_dir, patience_of(settings), speaker(options), SystemClock()):
        speaker(options)(adoptions.move_cluster_to_this_group(world(settings), settings))
    return EXIT_DONE


def _check(options: Namespace) -> int:
    """Carry out `zkboot adopt --check`: print the obstacles and the settings to use, and return the exit code.

    The check works before there are settings or a stack. It calls AWS only when no other obstacle is left.
    """
    from zkboot.migrate import adopt as adoptions
    from zkboot.migrate import adoption_checks, former_server, former_settings

    unnamed = dict.fromkeys(find_missing_required_keys(options.config, options.set), "unnamed")
    loaded = load_settings_with_origins(options.config, {**options.set, **unnamed})

    def given(name: str) -> bool:
        return loaded.describe_origin(name) != "default"

    def having(more: dict[str, str]) -> Settings:
        return load_settings_with_origins(options.config, {**options.set, **unnamed, **more}).settings

    former = former_server.find_former_server(loaded.settings.node)
    place = {
        name: value
        for name, value in former_server.derive_path_and_port_settings(former).items()
        if not given(name) and value != str(attrgetter(name)(loaded.settings))
    }
    found, through = adoption_checks.check_running_server(having(place), former, options.through or "", given)
    # Without a settings file yet, the `node.` settings that were given with --set belong into the first file.
    typed = {name: value for name, value in options.set.items() if name.startswith("node.") and unnamed}
    lacking = {**typed, **place, **found.settings_to_add}
    obstacles = found.obstacles
    if unnamed:
        obstacles.append(
            f"AWS was not checked: when the stack exists, write {', '.join(unnamed)} and aws.group into {loaded.path}"
        )
    try:
        settings = having(lacking)
        if not obstacles:
            adoptions.dry_run_adoption(world(settings), settings, through)
    except ZkbootError as error:
        obstacles.append(str(error))
    if options.json:
        print(
            json.dumps(
                {"obstacles": obstacles, "changes": found.change_notices, "settings": former_settings.format_as_toml(lacking)}
            )
        )
        return EXIT_FAILED if obstacles or lacking else EXIT_DONE
    print(f"The server is process {former.pid}, with {former.config_path}.")
    for title, lines in (("With zkboot", found.change_notices), ("Do this first", obstacles)):
        if lines:
            print(f"\n{title}:", *lines, sep="\n- ")
    if lacking:
        print(f"\n{adoption_checks.describe_settings_to_add(lacking, loaded.path)}")
    if obstacles or lacking:
        print("\nNot ready: leave the server running, and check again afterwards.")
        return EXIT_FAILED
    stop = "; ".join(f"sudo systemctl disable --now {unit}" for unit in former_server.find_autostart_units())
    print("\nReady. Switch off what manages this server or its files, such as Puppet, Ansible or Exhibitor.")
    print(f"Stop the server ({stop or former.stop_hint}), and run: sudo zkboot adopt --through {through}")
    return EXIT_DONE


@command(
    Group.BACKUPS,
    "zkboot import /mnt/old/zookeeper",
    option("path FOLDER|ARCHIVE", "a server's dataDir, or an archive of it, also as s3://BUCKET/KEY"),
    option("--data-log-dir FOLDER", "the server's dataLogDir, if it has one"),
    on_member=OnMember(Document.RESCUE),
)
def import_(options: Namespace) -> int:
    """Make a backup from the data of a ZooKeeper without zkboot.

    Name the dataDir of a server (ZooKeeper 3.4 or newer), or a copy of it, or an archive: a tar of it, also one of zk-backyp, or
    what Exhibitor stored. If the server has a dataLogDir, add --data-log-dir. A separate server on a loopback port loads the
    files and writes a new snapshot, which becomes the backup. Then another one is started from the backup. The files are only
    read, and this cluster stays as it is. The last line of the output has the command that restores the backup, so that this
    cluster continues from the data.
    """
    from zkboot.migrate import backup_import, snapshot_conversion

    settings = settings_of(options)
    speak = speaker(options)
    remote = getattr(options, "operator", None) is not None
    if remote and not options.path.startswith("s3://"):
        place = f"s3://{settings.backup.bucket}/{settings.backup.prefix}import/"
        raise UsageError("with --cluster, the data must be in S3", f"copy a tar.gz of it to {place}, and name that object")
    os.nice(BESIDE_A_SERVER)
    asked = snapshot_conversion.ImportRequest(options.path, options.data_log_dir)
    with backup_lock(options, settings), nothing_done():
        made = backup_import.import_as_backup(world(settings), buckets_of(settings).primary, settings, asked, speak)
    restore_line = f"zkboot restore {made.name} --adopt-cluster-id"
    hint = f"{restore_line} --cluster {settings.cluster}" if remote else f"sudo {restore_line}"
    speak(f"imported {options.path} as backup {made.name}; to continue from it, type: {hint}", backup=made.name)
    return EXIT_DONE
