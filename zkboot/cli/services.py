"""The commands that cloud-init and the units of systemd run."""

import os
import sys
from argparse import Namespace
from typing import TYPE_CHECKING

from zkboot import __version__
from zkboot.cli.command import Group, command, option
from zkboot.cli.shared import loop, settings_of, speaker, stopped_by_signal, world
from zkboot.errors import EXIT_DONE, SettingsError
from zkboot.host.clock import SystemClock
from zkboot.loop.lock import hold_node_lock, is_lock_awaited
from zkboot.settings.keys import Settings
from zkboot.settings.loading import load_settings

if TYPE_CHECKING:
    from zkboot.loop.cycle import CycleLogger
    from zkboot.world import World


@command(Group.SYSTEMD, "zkboot bootstrap")
def bootstrap(options: Namespace) -> int:
    """Make this node a serving member of the ensemble.

    This is the first call at boot. It is safe at any other time too. If the cluster does not exist yet, it waits until all
    instances of the group are registered, and prints which are missing. Then it repeats turns until the server serves as a
    member. It never starts an empty ensemble in place of an existing one. It fails after timing.bootstrap_timeout; the recovery
    timer then continues.
    """
    from zkboot.loop import cycle_commands

    def run(world: "World", settings: Settings, tell: "CycleLogger") -> int:
        speaker(options)(f"zkboot {__version__} sets up this instance for cluster {settings.cluster}")
        return cycle_commands.bootstrap_node(world, settings, tell)

    return loop(options, run)


@command(Group.SYSTEMD, "zkboot wait")
def wait(options: Namespace) -> int:
    """Wait until all instances of the group are registered.

    `zkboot bootstrap` does this too. It registers this instance, and prints which are missing. It ends at the group's desired
    capacity, or at once if the cluster has a record or a quorum. It fails after timing.bootstrap_timeout.
    """
    from zkboot.loop import cycle_commands

    return loop(options, cycle_commands.wait_for_instances)


@command(Group.SYSTEMD, "zkboot timers")
def timers(options: Namespace) -> int:
    """Enable the timers, so that recovery runs from now on.

    This is the second call at boot. Running it again changes nothing.
    """
    from zkboot.cli import boot_result
    from zkboot.host import timers

    try:
        settings = settings_of(options)
    except SettingsError as error:
        # `zkboot bootstrap` has named the problem. Recovery runs all the same, so it continues once the settings are right.
        raise SettingsError(timers.enable_timers_without_settings()) from error
    enabled = timers.enable_timers(settings)
    if why := boot_result.why_plain_text(settings):
        speaker(options)(f"WARNING: {why}")
    speaker(options)(boot_result.ending(settings, backups=timers.BACKUP_TIMER in enabled))
    return EXIT_DONE


@command(Group.SYSTEMD, "zkboot recover", option("--quiet", "print nothing if the node is healthy"))
def recover(options: Namespace) -> int:
    """Repair this node and, if it leads, the ensemble.

    The timer runs this command. It also runs after a reboot, and when the server ends unexpectedly. On a healthy node it needs no
    call to AWS. Otherwise it repeats turns until the node is healthy, for timing.recover_interval at most.
    """
    from zkboot.loop import quick_check

    checked = sys.argv[1:] == quick_check.TIMER_ARGV  # by `__main__`; a second probe of a stuck server would cost time
    said = None if checked else quick_check.run_quick_check(settings_of(options))
    if said:
        if not options.quiet:
            speaker(options)(said)
        return EXIT_DONE

    def run(world: "World", settings: Settings, tell: "CycleLogger") -> int:
        from zkboot.loop import cycle_commands  # only with the lock: while another command works, `recover` often starts in vain

        return cycle_commands.recover_node(world, settings, tell, lambda: is_lock_awaited(settings.node.state_dir))

    # The zkboot that holds the lock repairs this node already, and the timer runs again soon.
    return loop(options, run, lambda settings: 0.0)


@command(Group.SYSTEMD, "zkboot stream")
def stream(options: Namespace) -> int:
    """Send this node's transactions to the bucket, every few seconds.

    zkboot-stream.service runs this on every member. It gives point-in-time recovery, and an RPO of seconds. Only committed
    transactions are sent. While the bucket cannot be reached, they stay in the server's log, and are sent later.
    """
    from zkboot.aws.backup_bucket import derive_copy_bucket_settings
    from zkboot.aws.segment_bucket import S3SegmentStore
    from zkboot.stream import log_shipping

    settings = settings_of(options)
    speak = speaker(options)
    if settings.backup.stream == "off":
        speak("no transactions are sent, because backup.stream is off")
        return EXIT_DONE
    stop = stopped_by_signal()
    buckets = [S3SegmentStore(settings)]
    if settings.backup.copy_bucket:
        buckets.append(S3SegmentStore(derive_copy_bucket_settings(settings)))
    speak(f"sending transactions to {' and '.join(found.bucket for found in buckets)}")
    log_shipping.ship_until_stopped(settings, buckets, speak, stop)
    return EXIT_DONE


@command(Group.SYSTEMD, "zkboot ship")
def ship(options: Namespace) -> int:
    """Send this instance's journal to CloudWatch Logs.

    zkboot-logs.service runs this until it is stopped. It continues after the last line that it sent, and each line arrives at
    least once. While AWS cannot be reached, the lines stay in the journal, up to the journal's size limit (journald.conf).
    """
    from zkboot.aws.cloudwatch_logs import LogGroup
    from zkboot.aws.imds import ImdsClient
    from zkboot.monitoring.logs.log_shipper import JournalShipper

    settings = load_settings(options.config, options.set)
    speak = speaker(options)
    if not settings.aws.log_group:
        speak("no logs are sent, because aws.log_group is not set")
        return EXIT_DONE
    stop = stopped_by_signal()
    instance = ImdsClient(settings.aws.metadata_endpoint).read_instance_id()
    # The systemd unit has its own user and its own folder (StateDirectory=).
    place = f"{os.environ.get('STATE_DIRECTORY') or settings.node.state_dir}/shipped.json"
    speak(f"sending the journal to {settings.aws.log_group}, as {instance}/UNIT")
    JournalShipper(LogGroup(settings.aws, settings.aws.log_group), f"{instance}/", place, speak, stop.is_set).ship_until_stopped()
    return EXIT_DONE


@command(Group.SYSTEMD, "zkboot shutdown")
def shutdown(options: Namespace) -> int:
    """Send a last report and the rest of the log, before the instance ends.

    If EC2 stops or terminates this instance, it stops the server first. With the last reports of a majority, zkboot can prove
    that nothing was lost. At any other time, also at a reboot, it does nothing.
    """
    from zkboot.loop.shutdown import shut_down_node
    from zkboot.zookeeper.data.snapshot_verifier import SealOnlyVerifier
    from zkboot.zookeeper.disk import NodeDisk

    settings = settings_of(options)
    speak = speaker(options)
    with hold_node_lock(settings.node.state_dir, 10.0, speak, SystemClock()):
        speak(shut_down_node(world(settings)._replace(disk=NodeDisk(settings, SealOnlyVerifier)), settings))
    return EXIT_DONE
