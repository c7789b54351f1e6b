"""A name of the connect string stays with its member. Seeded histories are played on the pure functions."""

import random
from itertools import count

import pytest

from tests.lab.sample_cycle import CONFIGURATION, INSTANCES, SERVERS, SERVING_OBSERVATION
from zkboot.model import Unknown
from zkboot.policy.cluster_view import ClusterView
from zkboot.policy.dns_names import (
    ALWAYS_PUBLISHED_NUMBERS,
    NameLending,
    RecordSet,
    all_dns_names_of_server,
    plan_dns_changes,
    server_dns_name,
)
from zkboot.policy.housekeeping import decide_name_lending
from zkboot.policy.server_ids import choose_server_id

NAME = "zk.orders.internal"


class History:
    """An ensemble and its records. As for each new leader, only the records tell which names are lent."""

    def __init__(self, seed: int, size: int, id_offset: int) -> None:
        self.random, self.size, self.id_offset = random.Random(seed), size, id_offset
        self.addresses = (f"10.0.{number // 256}.{number % 256}" for number in count())
        self.members: dict[int, str] = {}  # with those that have only claimed an id
        self.serving: set[int] = set()
        self.observers: set[int] = set()
        self.records: set[RecordSet] = set()
        self.holders: dict[int, str] = {}  # the address to which each name of the connect string must keep leading
        self.launch(size)

    @property
    def listed(self) -> range:
        return range(1, min(self.size, 6) + 1)

    def resolve(self, number: int) -> set[str]:
        return {address for one in self.records if one.name == server_dns_name(NAME, number) for address in one.addresses}

    def pick(self, number: int) -> list[int]:
        return self.random.sample(sorted(self.members.keys() - self.observers), number)

    def publish(self) -> None:
        serving = {one: self.members[one] for one in self.serving}
        lending = NameLending(self.listed, frozenset(self.members), frozenset(self.observers))
        write, delete = plan_dns_changes(NAME, serving, self.members.keys(), self.records, lending)
        replaced = {one[:2] for one in (*write, *delete)}
        self.records = {one for one in self.records if one[:2] not in replaced} | set(write)
        if not serving:
            return
        assert plan_dns_changes(NAME, serving, self.members.keys(), self.records, lending) == ((), ()), "the names flap"
        for number in ALWAYS_PUBLISHED_NUMBERS:
            assert set() < self.resolve(number) <= set(serving.values()), "a name is missing, or leads to no server"
        for one, address in serving.items():
            assert self.resolve(one) == {address}, "a server lacks its own name"
            assert {record.name for record in self.records if address in record.addresses} <= {
                *all_dns_names_of_server(NAME, one)
            }
        now = {number: min(self.resolve(number)) for number in self.listed if len(self.resolve(number)) == 1}
        for number, address in self.holders.items():
            if number in self.listed and address in serving.values():
                assert now.get(number) == address, f"name {number} has left a member that serves"
        self.holders = now if len(serving) > 1 else {}  # a lone member has all names

    def claim(self) -> int:
        server_id = choose_server_id(self.members.keys(), self.id_offset, has_dns_names=True)
        assert server_id > self.id_offset
        self.members[server_id] = next(self.addresses)
        return server_id

    def start(self, ids: list[int]) -> None:
        """The servers come up in any order, and the leader does not look after each of them."""
        for one in self.random.sample(ids, len(ids)):
            self.serving.add(one)
            if self.random.random() < 0.7:
                self.publish()
        self.publish()

    def launch(self, number: int) -> None:
        self.start([self.claim() for _ in range(number)])

    def stop(self, ids: list[int]) -> None:
        self.serving -= set(ids)
        self.publish()

    def terminate(self, ids: list[int]) -> None:
        for one in ids:
            del self.members[one]
        self.observers -= set(ids)
        self.stop(ids)

    def patch(self) -> None:
        old = self.pick(self.size)
        while old:
            together = min(self.random.choice([1, 1, 2]), len(old))
            self.launch(together)
            for _ in range(together):
                self.terminate([old.pop()])

    def death(self) -> None:
        dead = self.pick(self.random.randint(1, self.size // 2))
        self.stop(dead)
        steps = [lambda: self.terminate(dead), lambda: self.launch(len(dead))]
        for step in self.random.sample(steps, 2):
            step()

    def reboot(self) -> None:
        (one,) = self.pick(1)
        before = [self.resolve(number) for number in self.listed]
        self.stop([one])
        self.start([one])
        if len(self.members) == len(self.listed):  # otherwise a member without a name can take it over
            assert [self.resolve(number) for number in self.listed] == before

    def scale(self) -> None:
        before, self.size = self.size, self.random.choice([3, 4, 5, 7])
        self.publish()
        for one in self.pick(max(0, before - self.size)):
            self.terminate([one])
        self.launch(max(0, self.size - before))

    def add_or_remove_observer(self) -> None:
        if self.observers and self.random.random() < 0.5:
            self.terminate([min(self.observers)])
        else:
            self.observers.add(one := self.claim())
            self.start([one])

    def lose_majority(self) -> None:
        """The survivors stop, and then serve again with their ids."""
        lost = self.pick(self.random.randint(self.size // 2 + 1, self.size))
        self.serving.clear()
        self.holders.clear()
        self.terminate(lost)
        self.start([*self.members, *(self.claim() for _ in lost)])

    def move_to_another_region(self) -> None:
        self.members, self.serving, self.observers = {}, set(), set()
        self.launch(self.size)

    def patch_under_a_former_leader(self) -> None:
        """A leader of 0.15.0 lends the names by its own rule, also those that are not in the connect string."""
        self.launch(1)
        ids = self.random.sample(sorted(self.serving), len(self.serving))
        numbered = {server_dns_name(NAME, number): number for number in ALWAYS_PUBLISHED_NUMBERS}
        self.records = {one for one in self.records if one.name not in numbered} | {
            RecordSet(name, "A", frozenset({self.members[number if number in ids else ids[number % len(ids)]]}))
            for name, number in numbered.items()
        }
        self.holders.clear()
        self.terminate(self.pick(1))

    def assert_names_differ(self) -> None:
        assert len(set(self.holders.values())) == len(self.listed), "names of the connect string share a member"


EVENTS = (
    *(History.patch, History.death, History.scale) * 2,
    History.reboot,
    History.add_or_remove_observer,
    History.lose_majority,
    History.move_to_another_region,
    History.patch_under_a_former_leader,
)


@pytest.mark.parametrize("id_offset", [0, 1, 3, 100])
@pytest.mark.parametrize("size", [3, 5])
def test_the_names_stay_with_their_members_and_differ(size: int, id_offset: int) -> None:
    for seed in range(10):
        history = History(seed, size, id_offset)
        for event in history.random.choices(EVENTS, k=10):
            print(f"seed {seed}: {event.__name__} with {sorted(history.members)}")
            event(history)
            history.assert_names_differ()


def test_a_former_releases_server_4_gives_up_its_lent_name_when_the_group_grows() -> None:
    history = History(1, 3, 0)
    history.members[4] = next(history.addresses)
    history.start([4])
    history.terminate([1])
    assert history.resolve(1) == history.resolve(4) == {history.members[4]}
    history.size = 5
    del history.holders[1]
    history.launch(2)
    history.assert_names_differ()


GROUP = SERVING_OBSERVATION.group._replace(desired=3)
WITHOUT_SERVER_2 = SERVING_OBSERVATION.quorum._replace(configuration=CONFIGURATION._replace(servers=(SERVERS[0], *SERVERS[2:])))


def with_instance_2(lifecycle: str) -> dict:
    instance = INSTANCES["i-2"]._replace(state="running", lifecycle=lifecycle)
    return {"group": GROUP._replace(instances=INSTANCES | {"i-2": instance})}


@pytest.mark.parametrize(
    ("facts", "is_lent"),
    [
        pytest.param({}, True, id="server 2 is terminated"),
        pytest.param(with_instance_2("Terminating:Wait"), True, id="server 2 is terminating"),
        pytest.param(with_instance_2("InService"), False, id="server 2 may come back"),
        pytest.param(with_instance_2("Pending:Wait") | {"quorum": WITHOUT_SERVER_2}, False, id="server 2 is joining"),
        pytest.param(with_instance_2("Terminating:Wait") | {"quorum": WITHOUT_SERVER_2}, True, id="server 2 has left"),
        pytest.param({"group": GROUP._replace(desired=5)}, False, id="the name of server 4 is listed too"),
        pytest.param({"group": GROUP._replace(observers=frozenset({"i-4"}))}, False, id="server 4 is in the observers' group"),
        pytest.param({"group": Unknown("throttled")}, False, id="the group is unknown"),
    ],
)
def test_when_the_name_of_server_2_is_lent_to_server_4(facts: dict, is_lent: bool) -> None:
    lending = decide_name_lending(ClusterView(SERVING_OBSERVATION._replace(group=GROUP)._replace(**facts)))
    serving = {one: f"10.0.0.{one}" for one in (1, 3, 4)}
    written = {one.name: one.addresses for one in plan_dns_changes(NAME, serving, serving.keys(), set(), lending).write}
    assert written[server_dns_name(NAME, 2)] == ({serving[4]} if is_lent else set(serving.values()))


@pytest.mark.parametrize(
    ("taken", "has_dns_names", "chosen"),
    [
        ({1, 3}, True, 2),
        ({1, 2, 3}, True, 7),
        ({2, 3, 7}, True, 8),
        ({*range(2, 255)} - {5}, True, 1),
        (set(range(1, 255)), True, 255),
        (set(range(1, 256)), True, None),
        ({1, 2, 3}, False, 4),
        ({2, 3, 7}, False, 1),
    ],
)
def test_the_id_of_a_new_member(taken: set[int], has_dns_names: bool, chosen: int | None) -> None:
    assert choose_server_id(taken, 0, has_dns_names) == chosen
