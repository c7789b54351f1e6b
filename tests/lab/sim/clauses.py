"""The clauses of the policy that keep two nodes from going on at the same time. Each clause names what is lost without it.

`python -m tests.lab.sim.clauses` prints the table.
"""

import argparse
from collections.abc import Callable, Mapping
from functools import partial
from types import MappingProxyType
from typing import NamedTuple

from tests.lab.sim import commits, creation_races, races, switches
from tests.lab.sim.director import Director
from tests.lab.sim.simulation import Simulation
from tests.lab.sim.switches import Switch

Schedule = Callable[[Director], None]
TWO_LEADERS = "two leaders acknowledge writes"
WRITES_LOST = "acknowledged writes are lost"
STUCK = "not healthy after"
WRITES_GIVEN_UP = "acknowledged writes were given up"
LAST_COPY_TERMINATED = "acknowledged writes that nobody else has"
REPLACED_WITH_QUORUM = "was replaced while"
CLUSTER_RECREATED = "was begun anew"
CLIENTS_REFUSED = "and are refused by a leader"


class Clause(NamedTuple):
    """One clause.

    `switch` turns the clause off, and `schedule` is the race that the clause decides. `loss` is what the race then shows, and
    never shows with the clause on.
    """

    words: str
    switch: Switch
    schedule: Schedule
    loss: str
    max_voters: int = 5
    given: Mapping[str, str] = MappingProxyType({})


class RaceResult(NamedTuple):
    """The result of a race: findings that must never occur, writes that were given up, and the events."""

    found: tuple[str, ...]
    given_up: tuple[str, ...]
    story: tuple[str, ...]


CLAUSES: tuple[Clause, ...] = (
    # the fence and the promise
    Clause("the fence stands before the seed's start", switches.NO_FENCE, creation_races.seed_emptied, TWO_LEADERS),
    Clause("the fence stands on the disk too", switches.NO_FENCE_ON_DISK, creation_races.started_without_its_fence, TWO_LEADERS),
    Clause("a joiner has reported `joining`", switches.JOINED_UNREPORTED, races.rejoined_then_cut_off, TWO_LEADERS),
    Clause("`joining` is reported before the record is raised", switches.JOINING_AFTER, races.come_back_by_halves, TWO_LEADERS),
    Clause(
        "the record is raised after `joining`",
        switches.NO_RAISE,
        partial(races.all_come_back, point="before reseed"),
        TWO_LEADERS,
    ),
    Clause(
        "an `empty` promise keeps a server stopped",
        switches.NO_PROMISE,
        partial(races.all_come_back, point="before reseed"),
        TWO_LEADERS,
    ),
    Clause(
        "a copy of the promise is on the root disk", switches.PROMISE_IN_REPORT_ALONE, races.come_back_without_aws, TWO_LEADERS
    ),
    Clause(
        "a joining server is set up before its promise is deleted",
        switches.RELEASED_BEFORE_SET_UP,
        races.given_back_before_it_is_set_up,
        TWO_LEADERS,
    ),
    Clause(
        "a seed's promise ends with a fence that came after it",
        switches.PROMISE_ENDED_BY_ANY_FENCE,
        creation_races.promised_after_its_fence,
        TWO_LEADERS,
    ),
    Clause("an `empty` report counts however old it is", switches.EMPTY_FRESH, races.two_of_three_emptied, STUCK),
    Clause(
        "a node with another disk than expected is no longer the seed",
        switches.SEED_OF_ANOTHER_DISK,
        creation_races.old_volume_of_a_creation,
        STUCK,
    ),
    # the judge
    Clause(
        "a reseed is written by compare-and-set against the record that was read",
        switches.REREAD,
        partial(races.all_come_back, point="before reseed"),
        TWO_LEADERS,
    ),
    Clause(
        "too few voters must be found at the record's present revision",
        switches.FOUND_AT_ANY_REVISION,
        races.two_come_and_go,
        WRITES_LOST,
    ),
    Clause(
        "a report must be newer than the moment when too few voters were found",
        switches.REPORTS_OF_ANY_AGE,
        races.old_report,
        WRITES_LOST,
    ),
    Clause(
        "a report is as old as its reading of the disk, not as its writing",
        switches.REPORTS_BY_WRITING,
        races.late_report,
        WRITES_LOST,
    ),
    Clause(
        "the record is read before the reports (without the check of the revision)",
        switches.REPORTS_FIRST + switches.FOUND_AT_ANY_REVISION,
        partial(races.all_come_back, point="get control/c/record.json"),
        TWO_LEADERS,
    ),
    Clause("an instance that does not answer is not terminated", switches.SILENT_IS_DEAD, races.cut_off, TWO_LEADERS),
    Clause(
        "an instance that shuts down is not terminated yet",
        switches.SHUTTING_DOWN_IS_DEAD,
        races.end_slowly,
        REPLACED_WITH_QUORUM,
    ),
    Clause(
        "an instance that EC2 does not list once is not terminated",
        switches.UNLISTED_IS_DEAD,
        races.unknown_to_ec2,
        TWO_LEADERS,
        given={"timing.consistency": "60"},
    ),
    Clause(
        "a new instance that EC2 does not list yet is not terminated",
        switches.DEAD_HOWEVER_YOUNG,
        races.unknown_to_ec2,
        TWO_LEADERS,
        given={"timing.consistency": "60"},
    ),
    Clause("no cluster is created if a witness exists", switches.NO_WITNESS, creation_races.bucket_emptied, CLUSTER_RECREATED),
    Clause(
        "data from before zkboot is adopted, not archived",
        switches.NOTHING_LEFT_BY_OTHERS,
        creation_races.adopt_partly_listed_ensemble,
        STUCK,
    ),
    Clause("the voters are those in the configuration", switches.VOTERS_PRESENT, races.most_terminated, STUCK),
    Clause("voters are matched by id and address", switches.BY_ADDRESS_ALONE, races.address_given_again, STUCK),
    Clause("a lost majority is replaced only after a waiting time", switches.NO_GRACE, races.back_within_grace, WRITES_GIVEN_UP),
    Clause(
        "an operator's command waits until each living member has stopped",
        switches.NOBODY_AWAITED,
        races.operator_reseeds,
        TWO_LEADERS,
    ),
    Clause(
        "a member that was stopped for a failed command reports its data before the cluster continues",
        switches.EMPTY_IN_VAIN,
        races.restored_in_vain,
        WRITES_LOST,
    ),
    Clause(
        "a member that was stopped for a command reports damage of its data",
        switches.DAMAGE_NOT_REPORTED,
        races.damaged_in_vain,
        STUCK,
    ),
    # backups
    Clause(
        "a restore is written by compare-and-set against the record that was read",
        switches.REREAD,
        races.come_back_before_a_restore,
        TWO_LEADERS,
    ),
    Clause(
        "only a backup that is newer than all survivors is restored",
        switches.BACKUP_FIRST,
        races.survivor_ahead_of_the_backup,
        WRITES_LOST,
    ),
    Clause("the last member of a group makes a backup", switches.NO_LAST_BACKUP, races.to_zero_and_back, LAST_COPY_TERMINATED),
    # generation, configuration, epoch
    Clause("a disk starts only if the record has its generation", switches.ANY_GENERATION, races.come_back_later, TWO_LEADERS),
    Clause(
        "the pending configuration stays after a start",
        switches.PENDING_NOT_KEPT,
        commits.commit_unheard,
        TWO_LEADERS,
        max_voters=3,
    ),
    Clause(
        "a pending configuration is set aside if no other server can lead by it",
        switches.PENDING_UNTIL_ALL_ARE_DEAD,
        commits.joiner_dies_in_commit,
        STUCK,
    ),
    Clause(
        "a member starts with the quorum's newer configuration",
        switches.OWN_CONFIGURATION,
        commits.away_while_all_others_are_replaced,
        STUCK,
    ),
    Clause(
        "the record is read again before a destructive step and before a new server joins",
        switches.NO_LOOK,
        commits.let_in_by_the_generation_before,
        STUCK,
    ),
    Clause(
        "a joining server's configuration is one version older than the members'",
        switches.OLDEST_CONFIGURATION,
        creation_races.old_configuration_of_a_joiner,
        STUCK,
    ),
    Clause(
        "a member without a claim is found by the report from its address",
        switches.NEWCOMERS_UNKNOWN,
        commits.joiner_dies_and_is_let_in,
        STUCK,
    ),
    Clause(
        "data counts on all living instances, not only on members",
        switches.MEMBERS_ALONE,
        creation_races.survivor_of_a_creation,
        STUCK,
    ),
    Clause("a leader that cannot commit its proposal is restarted", switches.LEADS_ON, commits.voter_dies_in_commit, STUCK),
    Clause(
        "a server that has accepted a later epoch than the leader's joins again",
        switches.ANY_EPOCH,
        races.promised_in_vain,
        STUCK,
    ),
    Clause("a seed's epoch is far above all known ones", switches.NEXT_EPOCH, races.elections_unseen, CLIENTS_REFUSED),
    Clause("the record has the lowest epoch for the next seed", switches.OWN_EPOCH, races.generation_unseen, CLIENTS_REFUSED),
)


def play_race(clause: Clause, switch: Switch) -> RaceResult:
    """Play the clause's race with the given switch, then let all faults end. Raises Missed if the race did not happen."""
    sim = Simulation(1, max_voters=clause.max_voters, given=clause.given)
    director = Director(sim)
    try:
        with switches.switched_off(switch):
            clause.schedule(director)
            director.end_faults_and_settle()
    finally:
        sim.close()
    given_up = [f"{len(sim.ledger.excused)} {WRITES_GIVEN_UP}, for their disks were not there"] if sim.ledger.excused else []
    return RaceResult(tuple(sim.ledger.found), tuple(given_up), tuple(sim.story))


def main() -> int:
    parser = argparse.ArgumentParser(prog="python -m tests.lab.sim.clauses", description="Each clause off and on, in its race.")
    parser.add_argument("--story", help="tell the race of the clause whose words contain this, with it off")
    options = parser.parse_args()
    if options.story:
        clause = next((c for c in CLAUSES if options.story in c.words), None)
        if clause is None:
            parser.error(f"no clause's words contain {options.story!r}; there are: {'; '.join(c.words for c in CLAUSES)}")
        played = play_race(clause, clause.switch)
        print(clause.words, *played.story, *played.found, *played.given_up, sep="\n")
        return 0
    for clause in CLAUSES:
        off, on = play_race(clause, clause.switch), play_race(clause, [])
        seen = next((text for text in (*off.found, *off.given_up) if clause.loss in text), "NOTHING")
        print(f"{clause.words:<78} off: {seen.splitlines()[0][:60]:<60} on: {on.found[0][:60] if on.found else 'nothing'}")
    return 0


if __name__ == "__main__":
    raise SystemExit(main())
