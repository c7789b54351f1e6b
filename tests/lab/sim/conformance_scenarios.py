"""Scenarios that must end in the same way with a simulated and a real ZooKeeper. Each returns the observed facts.

No scenario depends on a race between elections. A tie is decided by epoch, zxid and id, while all servers run.
"""

from collections.abc import Callable
from typing import Any, NamedTuple

from tests.lab.servers import IDENTITY, PASSWORD
from tests.lab.sim.members import ScenarioMember
from zkboot.errors import StaleState, UnknownFact
from zkboot.model import SERVING_MODES, Configuration, Mode, Reconfiguration, Role

EPOCH_MARGIN = 65_536
Facts = list[Any]


class Scenario(NamedTuple):
    """One scenario. `play` takes its number of members. Only `make test-long` runs the `long` scenarios."""

    members: int
    play: Callable[..., Facts]
    long: bool = False


# --- descriptions


def configuration_version(member: ScenarioMember) -> int:
    return member.server.read_configuration_and_identity(member.address).configuration.version


def format_roles(configuration: Configuration) -> str:
    """Return the ids of the members, with an `o` after an observer's id: `1,2,3o`."""
    return ",".join(f"{s.id}{'o' if s.role is Role.OBSERVER else ''}" for s in sorted(configuration.servers))


def live_roles(member: ScenarioMember) -> str:
    return format_roles(member.server.read_configuration_and_identity(member.address).configuration)


def roles_on_disk(member: ScenarioMember) -> tuple[str, str]:
    """Return the committed and the pending configuration on the member's disk."""
    data = member.disk.inspect().data
    assert data is not None
    return tuple(format_roles(c) if c else "none" for c in (data.committed, data.pending))  # type: ignore[return-value]


def wait_serving(*members: ScenarioMember) -> list[str]:
    """Wait until each of these members serves, and return the state that each then reported."""
    return [str(member.wait_for(*SERVING_MODES)) for member in members]


def modes_of(*members: ScenarioMember) -> list[str]:
    return [str(member.mode()) for member in members]


def wait_for_leader(*members: ScenarioMember) -> ScenarioMember:
    facts: list[ScenarioMember] = []

    def one_leads() -> bool:
        facts[:] = [m for m in members if m.mode() is Mode.LEADER]
        return bool(facts) and all(m.mode() in SERVING_MODES for m in members)

    members[0].wait("a leader, and the others behind it", one_leads)
    return facts[0]


def form_ensemble(*members: ScenarioMember) -> None:
    """Let the first member create the ensemble, and the others join it as voters."""
    members[0].create()
    for other in members[1:]:
        join(other, members[0])
    wait_serving(*members)


def kill(*members: ScenarioMember) -> None:
    for member in members:
        member.kill()


def start(*members: ScenarioMember) -> None:
    for member in members:
        member.start()


def write(member: ScenarioMember) -> None:
    """Write a transaction that a quorum stores. Try again while there is no quorum."""
    member.wait(
        "a write", lambda: outcome_of(lambda: member.server.write_identity_znode(member.address, PASSWORD, IDENTITY)) == "done"
    )


def outcome_of(call: Callable[[], object]) -> str:
    try:
        call()
        return "done"
    except StaleState:
        return "refused"
    except UnknownFact:
        return "unknown"


def reconfigure(through: ScenarioMember, joining: tuple[Any, ...], leaving: tuple[int, ...] = ()) -> str:
    """Reconfigure the ensemble, trying until it succeeds. Returns the roles after the change."""

    def ask() -> Configuration | None:
        try:
            now = through.server.read_configuration_and_identity(through.address).configuration
            if all(s in now.servers for s in joining) and not any(now.find_server(i) for i in leaving):
                return now
            through.server.reconfigure(through.address, PASSWORD, Reconfiguration(joining, leaving, now.version))
        except (StaleState, UnknownFact):
            pass
        return None

    return format_roles(through.wait("a reconfiguration", ask))


def join(member: ScenarioMember, through: ScenarioMember, role: Role = Role.PARTICIPANT, leaving: tuple[int, ...] = ()) -> str:
    member.follow(through.server.read_configuration_and_identity(through.address).configuration)
    return reconfigure(through, (member.line(role),), leaving)


# --- elections


def the_most_transactions_lead(one: ScenarioMember, two: ScenarioMember, three: ScenarioMember) -> Facts:
    form_ensemble(one, two, three)
    kill(three)
    write(wait_for_leader(one, two))
    kill(one, two)
    start(one, three)
    first = wait_for_leader(one, three).number
    return [first, modes_of(one, three)]


def of_equals_the_highest_id_leads(one: ScenarioMember, two: ScenarioMember, three: ScenarioMember) -> Facts:
    form_ensemble(one, two, three)
    write(one)
    kill(one, two, three)
    start(one, two)
    first = wait_for_leader(one, two)
    return [first.number, configuration_version(first) >> 32, live_roles(one)]


def a_higher_epoch_leads_before_a_higher_id(one: ScenarioMember, two: ScenarioMember, three: ScenarioMember) -> Facts:
    form_ensemble(one, two, three)
    kill(one, two, three)
    data = one.disk.inspect().data
    assert data is not None and data.committed is not None
    one.disk.build_seed_from_own_data(IDENTITY, 1, data.committed, data.accepted_epoch + EPOCH_MARGIN)
    start(one, three)
    first = wait_for_leader(one, three)
    three.kill()
    after = three.disk.inspect().data
    assert after is not None
    return [first.number, after.current_epoch - data.current_epoch]


def empty_disks_elect_nobody(one: ScenarioMember, two: ScenarioMember, three: ScenarioMember) -> Facts:
    form_ensemble(one, two, three)
    write(one)
    now = one.server.read_configuration_and_identity(one.address).configuration
    kill(one, two, three)
    for emptied in (one, two):
        emptied.disk.quarantine_data()
        emptied.disk.build_joiner(IDENTITY, emptied.number, now)
    start(one, two)
    two.wait_for_failed_election()
    alone = modes_of(one, two)
    three.start()
    three.wait_for_failed_election()
    return [alone, modes_of(one, two, three)]


def a_survivor_with_a_later_epoch_leads_alone_and_the_old_follow(
    one: ScenarioMember, two: ScenarioMember, three: ScenarioMember
) -> Facts:
    form_ensemble(one, two, three)
    write(one)
    kill(one, two, three)
    data = one.disk.inspect().data
    assert data is not None
    epoch = data.accepted_epoch + EPOCH_MARGIN
    one.disk.build_seed_from_own_data(IDENTITY._replace(generation=2), 1, Configuration((epoch + 1) << 32, (one.line(),)), epoch)
    start(one)
    one.wait_for(Mode.LEADER)
    start(three)
    three.wait_for(*SERVING_MODES)
    return [modes_of(one, three), configuration_version(one) - ((epoch + 1) << 32), live_roles(three)]


def who_promised_a_later_epoch_follows_only_after_an_election(
    one: ScenarioMember, two: ScenarioMember, three: ScenarioMember
) -> Facts:
    form_ensemble(one, two, three)
    first = wait_for_leader(one, two, three)
    away, other = (m for m in (one, two, three) if m is not first)
    away.kill()
    away.promise(2)
    away.start()
    away.refuses_its_leader()
    facts: Facts = [modes_of(first, away, other)[1]]
    kill(first, other)
    # One after the other. Else the two could elect an epoch below one that the third has just promised in a broken-off election.
    first.start()
    wait_for_leader(first, away)
    other.start()
    wait_for_leader(first, away, other)
    return [*facts, configuration_version(first) >> 32]


# --- configurations


def members_come_change_and_go(one: ScenarioMember, two: ScenarioMember, three: ScenarioMember) -> Facts:
    one.create()
    facts = [join(two, one), join(three, one, Role.OBSERVER), str(three.wait_for(Mode.OBSERVER))]
    facts.append(reconfigure(one, (three.line(),)))
    facts.append(reconfigure(one, (three.line(Role.OBSERVER),)))
    facts.append(reconfigure(one, (), (3,)))
    return [*facts, configuration_version(one) >> 32]


def what_is_refused(one: ScenarioMember, two: ScenarioMember, three: ScenarioMember) -> Facts:
    one.create()
    created = configuration_version(one)
    two.follow(one.server.read_configuration_and_identity(one.address).configuration)

    def ask(change: Reconfiguration) -> str:
        return outcome_of(lambda: one.server.reconfigure(one.address, PASSWORD, change))

    stale = ask(Reconfiguration((two.line(),), (), created - 1))
    absent = ask(Reconfiguration((three.line(), three.line()._replace(id=9, address="127.0.0.9")), (), created))
    spare = ask(Reconfiguration((two.line(Role.OBSERVER),), (), created))
    two.wait_for(Mode.OBSERVER)
    promoted = ask(Reconfiguration((two.line(),), (), configuration_version(one)))
    return [stale, absent, spare, promoted, live_roles(one)]


def a_leader_takes_itself_out(one: ScenarioMember, two: ScenarioMember, three: ScenarioMember) -> Facts:
    form_ensemble(one, two, three)
    first = wait_for_leader(one, two, three)
    others = [m for m in (one, two, three) if m is not first]
    after = reconfigure(others[0], (), (first.number,))
    wait_for_leader(*others)
    # A leader that is not in its own configuration still reports `leader` until it misses its followers.
    reported_mode = first.wait_for(Mode.FOLLOWER, Mode.OBSERVER)
    return [after == ",".join(str(m.number) for m in others), str(reported_mode), live_roles(first) == after]


def a_joiner_not_let_in_does_not_start_again(one: ScenarioMember, two: ScenarioMember) -> Facts:
    one.create()
    now = one.server.read_configuration_and_identity(one.address).configuration
    two.follow(now)
    before = live_roles(two)
    two.kill()
    two.start()
    two.exits()
    two.follow(now)
    return [before, wait_serving(one, two)]


def a_proposal_unheard_decides_over_starts(one: ScenarioMember, two: ScenarioMember) -> Facts:
    one.create()
    now = one.server.read_configuration_and_identity(one.address).configuration
    two.follow(now)
    two.freeze()
    asked = outcome_of(lambda: one.server.reconfigure(one.address, PASSWORD, Reconfiguration((two.line(),), (), now.version)))
    two.kill()  # kill it while frozen: after a thaw it would still receive and accept the proposal
    facts: Facts = [asked]
    for _ in range(2):
        one.kill()
        facts.append(roles_on_disk(one))
        one.start()
        one.wait_for_failed_election()
        facts.append(modes_of(one))
    one.kill()
    one.start(aside=True)
    one.wait_for(Mode.LEADER)
    return [*facts, live_roles(one)]


def a_change_that_its_voters_cannot_commit_is_led_on_with_until_a_start(
    one: ScenarioMember, two: ScenarioMember, three: ScenarioMember, four: ScenarioMember
) -> Facts:
    form_ensemble(one, two, three)
    join(four, one, Role.OBSERVER)
    four.wait_for(Mode.OBSERVER)
    first = wait_for_leader(one, two, three)
    kept, leaving = (m for m in (one, two, three) if m is not first)
    now = configuration_version(first)
    kept.freeze()
    asked = outcome_of(
        lambda: first.server.reconfigure(first.address, PASSWORD, Reconfiguration((four.line(),), (leaving.number,), now))
    )

    def missed() -> bool:
        peer = first.server.query_stats(frozenset({first.address}))[first.address]
        return peer is not None and peer.synced_followers == 1

    first.wait("the frozen one to be missed", missed)
    kept.kill()
    facts: Facts = [
        asked,
        modes_of(first, leaving, four),
        outcome_of(lambda: configuration_version(first)),
        roles_on_disk(first),
        roles_on_disk(four),
    ]
    first.kill()
    first.start()
    wait_for_leader(first, leaving, four)
    return [*facts, live_roles(first), roles_on_disk(leaving)]


def an_older_configuration_gives_way(
    one: ScenarioMember, two: ScenarioMember, three: ScenarioMember, four: ScenarioMember
) -> Facts:
    form_ensemble(one, two, three)
    kill(three)
    write(wait_for_leader(one, two))
    after = join(four, one, leaving=(3,))
    wait_serving(one, two, four)
    kill(one, two, four)
    start(one, three)
    one.wait_for_failed_election()
    alone = modes_of(one, three)
    four.start()
    wait_for_leader(one, four)
    return [after, alone, wait_serving(three), live_roles(three)]


def joiners_of_a_new_generation_draw_an_old_member_along(
    one: ScenarioMember, two: ScenarioMember, three: ScenarioMember, four: ScenarioMember
) -> Facts:
    form_ensemble(one, two, three)
    kill(one, two, three)
    new, first = IDENTITY._replace(generation=2), (EPOCH_MARGIN + 1) << 32
    four.disk.build_empty_seed(new, 4, Configuration(first, (four.line(),)), EPOCH_MARGIN)
    start(one, four)
    four.wait_for(Mode.LEADER)
    for joiner in (two, three):
        joiner.disk.quarantine_data()
        joiner.disk.build_joiner(new, joiner.number, Configuration(first - 1, (four.line(), joiner.line(Role.OBSERVER))))
        joiner.start()
    return [wait_serving(two, three, one), live_roles(one), configuration_version(one) == first]


def who_was_away_while_all_others_changed_is_told(
    one: ScenarioMember, two: ScenarioMember, three: ScenarioMember, four: ScenarioMember, five: ScenarioMember
) -> Facts:
    form_ensemble(one, two, three)
    kill(three)
    facts: Facts = [join(four, one), join(five, one)]
    facts.append(reconfigure(four, (), (1, 2)))
    kill(one, two)
    wait_for_leader(four, five)
    three.start()
    three.wait_for_failed_election()
    facts.append(modes_of(three))
    three.kill()
    three.disk.build_joiner(IDENTITY, 3, four.server.read_configuration_and_identity(four.address).configuration)
    three.start()
    return [*facts, wait_serving(three), live_roles(three)]


# --- one voter became three, and the two others went on without it; a power cut undid the commit on two of the disks


def grow_and_undo_commit(one: ScenarioMember, two: ScenarioMember, three: ScenarioMember) -> tuple[Configuration, Configuration]:
    """Return the configurations before and after the change.

    Server 2's disk is as recent as the disk of server 3, which stays away.
    """
    one.create()
    for other in (two, three):
        other.follow(one.server.read_configuration_and_identity(one.address).configuration)
    before = one.server.read_configuration_and_identity(one.address).configuration
    reconfigure(one, (two.line(), three.line()))
    after = one.server.read_configuration_and_identity(one.address).configuration
    wait_serving(two, three)
    one.kill()
    write(wait_for_leader(two, three))
    kill(two, three)
    for forgetful in (one, two):
        forgetful.forget(before, after)
    return before, after


def who_was_a_spare_and_forgot_that_it_votes_follows_who_has_less(
    one: ScenarioMember, two: ScenarioMember, three: ScenarioMember
) -> Facts:
    before, after = grow_and_undo_commit(one, two, three)
    before = before._replace(servers=(*before.servers, two.line(Role.OBSERVER)))
    for forgetful in (one, two):
        forgetful.forget(before, after)
    start(one, two)
    return [wait_for_leader(one, two).number, live_roles(one)]


def who_was_a_spare_and_is_told_that_it_votes_leads(one: ScenarioMember, two: ScenarioMember, three: ScenarioMember) -> Facts:
    before, after = grow_and_undo_commit(one, two, three)
    one.forget(before._replace(servers=(*before.servers, two.line(Role.OBSERVER))), after)
    two.forget(before._replace(servers=(*before.servers, two.line())), after)
    start(one, two)
    return [wait_for_leader(one, two).number, live_roles(one)]


def who_was_let_in_and_forgot_it_is_elected_once_the_first_knows_it(
    one: ScenarioMember, two: ScenarioMember, three: ScenarioMember
) -> Facts:
    before, after = grow_and_undo_commit(one, two, three)
    two.disk.build_joiner(IDENTITY, two.number, before._replace(servers=(*before.servers, two.line())))
    start(one, two)
    one.wait_for_failed_election()
    facts = modes_of(one, two)
    kill(one)
    one.disk.build_joiner(IDENTITY, one.number, after)
    start(one)
    return [*facts, wait_for_leader(one, two).number, live_roles(one)]


# --- servers that are cut off


def a_leader_whose_followers_stand_still_stops_in_the_end(
    one: ScenarioMember, two: ScenarioMember, three: ScenarioMember
) -> Facts:
    form_ensemble(one, two, three)
    first = wait_for_leader(one, two, three)
    others = [m for m in (one, two, three) if m is not first]
    for other in others:
        other.freeze()
    proved = outcome_of(lambda: first.server.write_identity_znode(first.address, PASSWORD, IDENTITY))
    first.wait_for(Mode.NONE)
    for other in others:
        other.thaw()
    wait_for_leader(one, two, three)
    write(first)
    return [proved, live_roles(first)]


def two_of_three_go_on_and_one_does_not(one: ScenarioMember, two: ScenarioMember, three: ScenarioMember) -> Facts:
    form_ensemble(one, two, three)
    wait_for_leader(one, two, three).kill()
    left = [m for m in (one, two, three) if m.server.inspect_process().running]
    second = wait_for_leader(*left)
    write(second)
    second.kill()
    (last,) = (m for m in left if m is not second)
    last.wait_for_failed_election()
    return [modes_of(last)]


def who_serves_on_damaged_data_is_lost_at_the_next_election(
    one: ScenarioMember, two: ScenarioMember, three: ScenarioMember
) -> Facts:
    form_ensemble(one, two, three)
    first = wait_for_leader(one, two, three)
    damaged, other = (m for m in (one, two, three) if m is not first)
    damaged.damage()
    write(damaged)
    served = modes_of(damaged)
    first.kill()
    other.wait_for_failed_election()
    facts = [served, modes_of(damaged, other), damaged.server.inspect_process().running]
    first.start()
    wait_for_leader(first, other)
    return [*facts, modes_of(damaged), damaged.server.inspect_process().running]


SCENARIOS: tuple[Scenario, ...] = (
    Scenario(3, the_most_transactions_lead, long=True),
    Scenario(3, of_equals_the_highest_id_leads),
    Scenario(3, a_higher_epoch_leads_before_a_higher_id),
    Scenario(3, empty_disks_elect_nobody, long=True),
    Scenario(3, a_survivor_with_a_later_epoch_leads_alone_and_the_old_follow, long=True),
    Scenario(3, who_promised_a_later_epoch_follows_only_after_an_election, long=True),
    Scenario(3, members_come_change_and_go),
    Scenario(3, what_is_refused),
    Scenario(3, a_leader_takes_itself_out),
    Scenario(2, a_joiner_not_let_in_does_not_start_again, long=True),
    Scenario(2, a_proposal_unheard_decides_over_starts),
    Scenario(4, a_change_that_its_voters_cannot_commit_is_led_on_with_until_a_start),
    Scenario(4, an_older_configuration_gives_way),
    Scenario(4, joiners_of_a_new_generation_draw_an_old_member_along),
    Scenario(5, who_was_away_while_all_others_changed_is_told, long=True),
    Scenario(3, who_was_a_spare_and_forgot_that_it_votes_follows_who_has_less, long=True),
    Scenario(3, who_was_a_spare_and_is_told_that_it_votes_leads, long=True),
    Scenario(3, who_was_let_in_and_forgot_it_is_elected_once_the_first_knows_it),
    Scenario(3, a_leader_whose_followers_stand_still_stops_in_the_end),
    Scenario(3, two_of_three_go_on_and_one_does_not, long=True),
    Scenario(3, who_serves_on_damaged_data_is_lost_at_the_next_election, long=True),
)
