"""The commands that bring an existing ensemble, or its data, to zkboot."""

import json
import os
import socket
from argparse import ArgumentTypeError, Namespace
from contextlib import suppress
from operator import attrgetter

from zkboot import files
from zkboot.cli.backup_options import BACKUP_NICENESS
from zkboot.cli.command import CONFIRM_OPTION, HelpGroup, MemberExecution, SsmDocument, command, option
from zkboot.cli.command_support import (
    build_world,
    confirm_with_cluster_name,
    hold_backup_lock,
    load_command_settings,
    lock_timeout_seconds,
    make_logger,
    open_backup_buckets,
    report_nothing_done_on_signal,
    run_loop_under_node_lock,
)
from zkboot.errors import EXIT_DONE, EXIT_FAILED, UsageError, ZkbootError
from zkboot.host.clock import SystemClock
from zkboot.loop.lock import hold_node_lock
from zkboot.model import Mode
from zkboot.settings.keys import Node, Settings
from zkboot.settings.loading import find_missing_required_keys, load_settings_with_origins
from zkboot.settings.redaction import redact_text
from zkboot.text import quote_for_shell


def _parse_host(text: str) -> str:
    """Accept a host name or an IP address, but no shortened IPv4 address.

    The system's resolver would read 1.2.3 as 1.2.0.3, and 010.0.0.1 as 8.0.0.1.
    """
    try:
        is_complete = socket.inet_ntoa(socket.inet_aton(text)) == text
    except OSError:  # a name or an IPv6 address
        is_complete = not set(text) <= set("0123456789.")
    if not is_complete or text.count(":") == 1:
        raise ArgumentTypeError(f"{text}: write a name or a whole IP address without a port, such as 10.0.1.4")
    return text


@command(
    HelpGroup.REPAIR,
    "zkboot adopt --check\nzkboot adopt --through 10.0.0.5",
    CONFIRM_OPTION,
    option("--through ADDRESS", "the address of a serving member of an ensemble that was built without zkboot", type=_parse_host),
    option("--check", "while the old server still runs: print the obstacles and the settings to use, and change nothing"),
    on_member=MemberExecution(SsmDocument.RESCUE, "--confirm"),
)
def adopt(options: Namespace) -> int:
    """Take over an existing ensemble, or move the cluster to this group.

    Use --through for an ensemble that was built without zkboot, on one member after the other. Run the command with --check until
    it finds no obstacle. Stop that member's server while the others serve. Then run the command there without --check. It keeps
    the server's data, id and user, and starts the server.

    Use the command without --through after the Auto Scaling group was replaced by another group. The cluster then belongs to this
    node's group. If only part of an ensemble was adopted and this node is its last member, this node's data is adopted too.
    """
    from zkboot.migrate import adopt as adoptions

    if options.check:
        with files.os_errors_as_unknown_fact():
            return _check_adoption_readiness(options)
    if options.through:
        exit_code = EXIT_FAILED
        try:
            exit_code = _adopt_through_member(options)
        finally:
            if exit_code != EXIT_DONE:
                _explain_way_back(options)
        return exit_code
    settings = load_command_settings(options)
    confirm_with_cluster_name(options, settings, "moves the cluster to this node's Auto Scaling group")
    with hold_node_lock(settings.node.state_dir, lock_timeout_seconds(settings), make_logger(options), SystemClock()):
        make_logger(options)(adoptions.move_cluster_to_this_group(build_world(settings), settings))
    return EXIT_DONE


def _adopt_through_member(options: Namespace) -> int:
    from zkboot.migrate import adopt as adoptions
    from zkboot.migrate import adoption_checks

    settings = load_command_settings(options)
    loaded = load_settings_with_origins(options.config, options.set)

    def is_configured(name: str) -> bool:
        return loaded.describe_origin(name) != "default"

    tls = build_world(settings).tls.client_options()
    for change in adoption_checks.require_adoptable(settings, options.through, is_configured, loaded.path, tls):
        make_logger(options)(f"this server changes: {change}")
    confirm_with_cluster_name(options, settings, "puts this node's data and server under zkboot's control, and starts the server")
    adoption_checks.require_former_server_stopped(settings)  # the operator may have taken long to confirm
    return run_loop_under_node_lock(
        options, lambda node_world, own_settings, log: adoptions.adopt_live_member(node_world, own_settings, log, options.through)
    )


def _explain_way_back(options: Namespace) -> None:
    """After a failed adoption, say how the old server starts again, unless a server of this node still does its work."""
    from zkboot.migrate import way_back
    from zkboot.zookeeper.process import server_service

    node = Node()  # the failure may be that the settings cannot be read
    server_pid = None
    with suppress(ZkbootError, OSError):
        settings = load_command_settings(options)
        node = settings.node
        server_pid = server_service.from_settings(settings).pid()
        if server_pid and build_world(settings).server.inspect_process().mode is not Mode.NONE:
            return
    if sentence := way_back.describe_way_back(node, server_pid):
        make_logger(options)(sentence)


def _check_adoption_readiness(options: Namespace) -> int:
    """Carry out `zkboot adopt --check`: print the obstacles and the settings to use, and return the exit code.

    The check works before there are settings or a stack. It calls AWS only when no other obstacle is left.
    """
    from zkboot.migrate import adopt as adoptions
    from zkboot.migrate import adoption_checks, former_server, former_settings

    placeholders = dict.fromkeys(find_missing_required_keys(options.config, options.set), "unnamed")
    loaded = load_settings_with_origins(options.config, {**options.set, **placeholders})

    def is_configured(name: str) -> bool:
        return loaded.describe_origin(name) != "default"

    def load_settings_with(overrides: dict[str, str], origin: str) -> Settings:
        return load_settings_with_origins(options.config, {**options.set, **placeholders, **overrides}, origin).settings

    former = former_server.find_former_server(loaded.settings.node)
    path_settings = {
        name: value
        for name, value in former_server.derive_path_and_port_settings(former).items()
        if not is_configured(name) and value != str(attrgetter(name)(loaded.settings))
    }
    derived = load_settings_with(path_settings, origin=former.config_path)
    try:
        comparison, through = adoption_checks.check_running_server(derived, former, options.through or "", is_configured)
    except adoption_checks.NeverAdoptable as refusal:
        report = {"obstacles": [str(refusal)], "changes": [], "settings": former_settings.format_as_toml(path_settings)}
        print(json.dumps(report) if options.json else f"Not ready: {refusal}. Leave the servers as they are.")
        return EXIT_FAILED
    # The cycles that follow the adoption have no --set, so they must find the server's folders in the file.
    other_overrides = {name: value for name, value in options.set.items() if not name.startswith("node.")}
    in_file = load_settings_with_origins(options.config, {**other_overrides, **placeholders}).settings
    typed_settings = {
        name: value
        for name, value in options.set.items()
        if name.startswith("node.") and attrgetter(name)(loaded.settings) != attrgetter(name)(in_file)
    }
    settings_to_write = {**typed_settings, **path_settings, **comparison.settings_to_add}
    obstacles = comparison.obstacles
    if placeholders:
        obstacles.append(
            f"AWS was not checked: when the stack exists, write {', '.join(placeholders)} and aws.group into {loaded.path}"
        )
    try:
        # Nobody has typed the values to add, and they are in no file yet.
        settings = load_settings_with(former_settings.format_as_overrides(settings_to_write), origin="")
        if not obstacles:
            adoptions.dry_run_adoption(build_world(settings), settings, through)
    except ZkbootError as error:
        obstacles.append(str(error))
    if options.json:
        print(
            json.dumps(
                {
                    "obstacles": obstacles,
                    "changes": comparison.change_notices,
                    "settings": former_settings.format_as_toml(settings_to_write),
                }
            )
        )
        return EXIT_FAILED if obstacles or settings_to_write else EXIT_DONE
    print(f"The server is process {former.pid}, with {former.config_path}.")
    for title, lines in (("With zkboot", comparison.change_notices), ("Do this first", obstacles)):
        if lines:
            print(f"\n{title}:", *lines, sep="\n- ")
    if settings_to_write:
        print(f"\n{adoption_checks.describe_settings_to_add(settings_to_write, loaded.path)}")
    if obstacles or settings_to_write:
        print("\nNot ready: leave the server running, and check again afterwards.")
        return EXIT_FAILED
    units = [unit for unit in former_server.find_autostart_units() if f"{unit}.service" != former.systemd_unit]
    stop_hints = "; ".join([*(f"sudo systemctl disable --now {unit}" for unit in units), former.stop_hint])
    given = ["--config", options.config] if options.config else []
    given += [word for name, value in other_overrides.items() for word in ("--set", redact_text(f"{name}={value}"))]
    adoption = " ".join(map(quote_for_shell, ["sudo", "zkboot", "adopt", "--through", through, *given]))
    print("\nReady. Switch off what manages this server or its files, such as Puppet, Ansible or Exhibitor.")
    print(f"Stop the server ({stop_hints}), and run: {adoption}")
    return EXIT_DONE


@command(
    HelpGroup.BACKUPS,
    "zkboot import /mnt/old/zookeeper",
    option("path FOLDER|TARBALL", "a server's dataDir, or a tarball of that folder; the file may be s3://BUCKET/KEY"),
    option("--data-log-dir FOLDER", "the server's dataLogDir, if it has one"),
    on_member=MemberExecution(SsmDocument.RESCUE),
)
def import_(options: Namespace) -> int:
    """Make a backup from the data of a ZooKeeper without zkboot.

    Name the dataDir of a server (ZooKeeper 3.4 or newer), a copy of that folder, or an archive file. The file can be a tar file
    of the folder, a backup of zk-backyp, or what Exhibitor has stored. If the server has a dataLogDir, add --data-log-dir.

    A scratch server on a loopback port loads the files and writes a new snapshot, which becomes the backup. A second scratch
    server is then started from the backup, as a test. The command only reads your files, and this cluster does not change. The
    last line of the output has the command that restores the backup into this cluster.
    """
    from zkboot.migrate import backup_import, snapshot_conversion

    settings = load_command_settings(options)
    log = make_logger(options)
    is_remote = getattr(options, "operator", None) is not None
    if is_remote and not options.path.startswith("s3://"):
        import_url = f"s3://{settings.backup.bucket}/{settings.backup.prefix}import/"
        raise UsageError("with --cluster, the data must be in S3", f"copy a tar.gz of it to {import_url}, and name that object")
    os.nice(BACKUP_NICENESS)
    request = snapshot_conversion.ImportRequest(options.path, options.data_log_dir)
    with hold_backup_lock(options, settings), report_nothing_done_on_signal():
        manifest = backup_import.import_as_backup(
            build_world(settings), open_backup_buckets(settings).primary, settings, request, log
        )
    restore_line = f"zkboot restore {manifest.name} --adopt-cluster-id"
    hint = f"{restore_line} --cluster {settings.cluster}" if is_remote else f"sudo {restore_line}"
    log(f"imported {options.path} as backup {manifest.name}; to continue from it, type: {hint}", backup=manifest.name)
    return EXIT_DONE
