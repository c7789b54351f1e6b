"""The stories of what zkboot does, with the steps of each. This is the only table: if no story names a step, the run fails.

A story gives the case's orders to machines and then brings the steps about. It returns when all its work is done. Afterwards, the
case checks that the orders were carried out, that three members serve, and that no write is lost.
"""

from collections.abc import Callable
from typing import NamedTuple

from tests.tools.crash import backups, commands, damage, departures, tls
from tests.tools.crash.scene import Scene
from tests.tools.crash.steps import steps_in_code


class Story(NamedTuple):
    """One story.

    `tell` begins with three serving members, or, if `fresh`, with the launch of the first three machines, which already have the
    orders. If `at_all`, a case has orders for all steps, because the story takes minutes.
    """

    tell: Callable[[Scene], None]
    steps: tuple[str, ...]
    fresh: bool = False
    at_all: bool = False


STARTING = ("release", "configure", "start")
JOINING = ("report joining", "claim", *STARTING, "set up", "reconfigure", "report membership", "let in")
SEEDING = ("report joining", "build", "fence", "fence on disk", *STARTING, "prove", "set created")
# Steps of the nodes that continue with a seed. Such a node may also report its data, if it has started and a turn still sees no
# leader. This happens by chance.
FOLLOWING = ("claim", "set up", "reconfigure", "register")
COPYING = ("lease", "begin upload", "upload part", "complete upload", "write manifest", "read back", "mark verified")

OF_THE_ENSEMBLE: dict[str, Story] = {
    "create": Story(
        departures.three_machines_are_launched,
        ("register", "create", "witness", "secret", *SEEDING, *JOINING[1:2], *JOINING[5:]),
        fresh=True,
    ),
    "create again": Story(departures.the_seed_is_lost_when_it_is_named, ("create again",), fresh=True),
    "join": Story(departures.one_more_is_wanted, JOINING),
    "replace": Story(departures.one_is_replaced, JOINING),
    "forget": Story(departures.one_is_replaced_that_ec2_forgets, ("forget",)),
    "promote": Story(departures.a_spare_is_promoted, ("reconfigure",)),
    "prune": Story(departures.a_spare_dies_and_is_not_replaced, ("reconfigure",)),
    "leave": Story(departures.the_group_takes_one, ("reconfigure", "stop", "let go")),
    "leave later": Story(departures.the_group_takes_one_that_cannot_go_yet, ("heartbeat",)),
    "shut down": Story(departures.one_is_terminated_directly, ("send rest", "report last")),
    "rejoin": Story(damage.a_disk_is_damaged, ("prove the leader", "archive", "report joining", *STARTING, "set up")),
    "mend": Story(damage.a_log_is_torn, ("mend",)),
    "rewrite files": Story(damage.small_files_are_deleted, ("rewrite files",)),
    "empty": Story(damage.a_joiners_disk_is_damaged_while_nobody_serves, ("report unknown", "archive damaged")),
    "promise": Story(damage.an_empty_promise_is_taken_back, ("register", "report joining", "raise", "report data")),
    "hang": Story(damage.a_server_hangs, ("stop", "configure", "start")),
    "record": Story(damage.the_record_is_deleted, ("adopt",)),
    "reseed": Story(
        damage.a_majority_is_terminated, ("stop", "reseed", "mark over", "name history", "rewind", *SEEDING, *FOLLOWING)
    ),
    "bring back": Story(damage.a_seed_is_lost_once_the_others_have_archived, ("bring back",)),
    # There are two stories, because the members may look before the command wakes them, if it is killed when it writes its
    # intent.
    "reseed intended": Story(commands.reseed_over_a_live_ensemble, ("intend",)),
    "reseed typed": Story(
        commands.reseed_over_a_live_ensemble,
        ("wake", "stop", "report empty", "name seed", "mark over", "archive", *SEEDING, *FOLLOWING),
    ),
    "withdraw": Story(commands.reseed_is_withdrawn, ("withdraw intent",)),
    "adopt typed": Story(commands.an_ensemble_of_others_is_adopted, ("adopt", "take in", *STARTING[1:], "prove")),
    "adopt unlisted": Story(commands.a_member_that_was_not_listed_is_adopted, ("claim adopted",)),
    "pause": Story(commands.the_cluster_is_paused, ("write pause",)),
    "follow group": Story(commands.the_group_is_another, ("follow group",)),
}
OF_BACKUPS: dict[str, Story] = {
    "backup": Story(backups.a_backup_is_made, COPYING),
    "unfinished backup": Story(backups.an_unfinished_backup_is_aborted, ("abort upload",)),
    "current backup": Story(backups.a_backup_is_still_current, ("mark current",)),
    "cold backup": Story(backups.a_cold_backup_is_made, ("stop server", "start server")),
    "damaged backup": Story(backups.a_damaged_backup_is_read_back, ("mark damaged",)),
    "copy": Story(backups.a_backup_is_copied, ("write manifest of copy",)),
    "delete backups": Story(backups.old_backups_are_deleted, ("delete",)),
    "delete archives": Story(backups.an_archive_is_deleted, ("give up archive",)),
    "restore": Story(
        backups.all_disks_are_lost, ("restore", "name history", "unpack", "bring back", "rewind", *SEEDING, *FOLLOWING)
    ),
    "restore anew": Story(backups.all_is_lost_but_the_backups, ("report joining", "begin")),
    "restore given up": Story(backups.a_backup_is_given_up, ("intend", "wake", "name seed", "give up")),
    "drill": Story(backups.a_backup_is_drilled, ("unpack", "start scratch server", "mark verified", "mark drilled")),
    "to zero": Story(backups.the_group_goes_to_zero_and_comes_back, ("last backup", "let go")),
    "ship": Story(backups.the_journal_is_shipped, ("keep place",)),
}
OF_CHANGES: dict[str, Story] = {
    "unwanted canary": Story(departures.a_canary_is_not_wanted_any_more, ("abandon",)),
    "certificate": Story(tls.a_certificate_is_renewed, ("write certificate",)),
    "restart": Story(commands.the_servers_are_restarted, ("ask for restart", "begin restart", "stop", "end restart")),
    "switch TLS": Story(tls.tls_is_switched_on_and_off, ("claim", "configure", "start", "reconfigure"), at_all=True),
    "incurable": Story(damage.a_volume_never_comes_back, ("note replacement", "set unhealthy"), fresh=True),
}
STORIES = OF_THE_ENSEMBLE | OF_BACKUPS | OF_CHANGES
# In these stories, a later generation continues or another record is written. After all others, the ensemble is the same as
# before.
REPLACING = {
    "reseed", "bring back", "reseed intended", "reseed typed", "adopt typed", "adopt unlisted", "follow group",
    "restore", "restore anew", "restore given up", "to zero",
}  # fmt: skip

# Steps that need no story here, and why.
ELSEWHERE = {
    "put segment": "tests/servers/stream/test_lost.py kills the process before and after it",
    "write merged segment": "tests/unit/stream/test_stream_compaction.py ends a merge at every moment",
    "delete merged parts": "tests/unit/stream/test_stream_compaction.py ends a merge at every moment",
    "delete segments": "the next prune deletes what is left",
    "add stream": "the next drill begins with an empty folder",
    "rewrite ACLs": "each ACL is one compare-and-set, and the next cycle finds those that are still lost",
    "request restart": "the restart is a precaution: if the server drops an ACL later, a cycle finds and repairs it",
}


def told_steps() -> set[str]:
    return {step for story in STORIES.values() for step in story.steps}


def left_out() -> set[str]:
    """Return the steps of zkboot that neither a story nor `ELSEWHERE` has."""
    return set(steps_in_code() - told_steps() - ELSEWHERE.keys())
