"""Members of real servers join, leave and change their role by compare-and-set.

Every call ends in time, even without a quorum.
"""

import signal
import socket
import threading
from collections.abc import Iterator
from contextlib import ExitStack, contextmanager
from pathlib import Path

import pytest
from kazoo.exceptions import NoAuthError
from kazoo.security import make_digest_acl

from tests.lab import processes
from tests.lab.ensemble import client
from tests.lab.servers import IDENTITY, PASSWORD, TIMEOUT_SECONDS, Machine, open_machines, wait_for
from zkboot.errors import StaleState, UnknownFact, ZkbootError
from zkboot.model import ClusterIdentity, Configuration, Mode, Reconfiguration, Role, Server
from zkboot.node_protocols import ConfigurationAndIdentity
from zkboot.zookeeper.protocol import client_session, ensemble_requests
from zkboot.zookeeper.server import NodeServer

PATIENCE = 3  # seconds; long enough for answers on a busy machine, but a call without an answer also takes so long


def version(machine: Machine) -> int:
    return machine.server.read_configuration_and_identity(machine.address).configuration.version


@contextmanager
def frozen(*some: Machine) -> Iterator[None]:
    pids = [processes.read_pid_file(m.root / "run/zookeeper.pid") for m in some]
    try:
        processes.freeze(pids)
        yield
    finally:
        processes.send_signal(pids, signal.SIGCONT)


@contextmanager
def no_thread_left() -> Iterator[None]:
    """Check that the block leaves no thread behind."""
    threads = set(threading.enumerate())
    yield
    wait_for("the threads of the call to end", lambda: not set(threading.enumerate()) - threads)


def reconfigure_when_in_step(machine: Machine, change: Reconfiguration, through: Machine | None = None) -> Configuration:
    """Change the members. Try again while the change is refused or no server serves, as the next turns do."""

    def ask() -> Configuration | None:
        try:
            return machine.server.reconfigure((through or machine).address, PASSWORD, change)
        except (StaleState, UnknownFact):
            return None

    return wait_for("the reconfiguration", ask)


def test_a_server_with_all_the_connections_that_it_takes_from_this_machine_still_serves_zkboot(tmp_path: Path) -> None:
    with open_machines(tmp_path, 1, max_client_cnxns=3) as (one,), ExitStack() as held:
        one.create()

        def connect() -> socket.socket:
            return held.enter_context(socket.create_connection((one.address, 2181), TIMEOUT_SECONDS))

        def refused() -> bool:
            """Return whether the server refuses a connection from the clients' address.

            It does not read the request, and the connection may break at once.
            """
            try:
                asking = connect()
                asking.sendall(b"srvr")
                return asking.recv(1) == b""
            except ConnectionError:
                return True

        for _ in range(3):
            connect()
        one.wait("it to be full", refused)
        assert one.mode() is Mode.LEADER
        assert one.server.read_configuration_and_identity(one.address).configuration.servers == (one.line(),)


def test_no_acl_hides_the_members(tmp_path: Path) -> None:
    """Hardening guides limit the ACL of every znode."""
    with open_machines(tmp_path, 1) as (one,):
        one.create()
        one.server.write_identity_znode(one.address, PASSWORD, IDENTITY)
        before = NodeServer(
            one.settings, password=lambda: pytest.fail("no ACL needs the password yet")
        ).read_configuration_and_identity(one.address)
        with client_session.open_session(one.address, 2181, TIMEOUT_SECONDS, PASSWORD) as admin:
            for path in ("/", "/zookeeper/config", "/zkboot"):
                admin.client.set_acls(path, [make_digest_acl("admin", "example", all=True)])
        with pytest.raises(ZkbootError, match="an ACL forbids reading /zookeeper/config"):
            one.server.read_configuration_and_identity(one.address)
        server = NodeServer(one.settings, password=lambda: PASSWORD)
        assert server.read_configuration_and_identity(one.address) == before
        server.confirm_quorum(one.address, IDENTITY)


def test_an_ensemble_in_use_does_not_begin_to_hide_its_members(tmp_path: Path) -> None:
    """A Curator that has taken their addresses would not learn the next ones."""
    with open_machines(tmp_path, 1) as (one,):
        one.create()
        with client_session.open_session(one.address, 2181, TIMEOUT_SECONDS) as anybody:
            anybody.client.create("/in-use")
            ensemble_requests.write_identity_znode(
                one.address, 2181, TIMEOUT_SECONDS, PASSWORD, IDENTITY, member_subject="CN=member,O=zk"
            )
            assert one.address.encode() in anybody.client.get("/zookeeper/config")[0]


def test_no_request_waits_for_a_server_that_has_stopped(tmp_path: Path) -> None:
    with open_machines(tmp_path, 1) as (one,):
        one.create()
        with client_session.open_session(one.address, 2181, TIMEOUT_SECONDS) as opened:
            one.server.stop()
            wait_for("the client to notice", lambda: not opened.client.connected)
            with pytest.raises(UnknownFact, match="its server has stopped"):
                opened.read_configuration_and_identity()


def test_no_session_waits_for_a_server_that_stops_meanwhile() -> None:
    listener = socket.create_server(("127.0.0.1", 0))

    def stop_after_one_connection() -> None:
        with listener:
            listener.accept()[0].close()

    threading.Thread(target=stop_after_one_connection).start()
    with pytest.raises(UnknownFact, match="its server has stopped"):
        ensemble_requests.read_configuration_and_identity(*listener.getsockname(), TIMEOUT_SECONDS)


def test_an_ensemble_grows_changes_roles_and_shrinks(tmp_path: Path) -> None:
    with open_machines(tmp_path, 3, client_timeout=PATIENCE) as (one, two, three):
        one.create()
        assert one.server.read_configuration_and_identity(one.address).identity is None
        one.server.write_identity_znode(one.address, PASSWORD, IDENTITY)
        assert one.server.read_configuration_and_identity(one.address).identity == IDENTITY
        created = version(one)

        two.follow(one.server.read_configuration_and_identity(one.address).configuration)
        assert two.server.query_stats(frozenset({two.address}))[two.address].mode is Mode.FOLLOWER
        assert one.server.read_configuration_and_identity(two.address).configuration.find_server(2) is None

        with pytest.raises(StaleState, match=r"^the configuration has changed meanwhile; checking again$"):
            one.server.reconfigure(one.address, PASSWORD, Reconfiguration((two.line(),), (), created - 1))
        with pytest.raises(StaleState, match="too few of the new voters"):
            missing = tuple(Server(n, f"127.0.0.{n}") for n in (8, 9))
            one.server.reconfigure(one.address, PASSWORD, Reconfiguration(missing, (), created))
        with pytest.raises(ZkbootError, match="refuses the super password"):
            one.server.reconfigure(one.address, "wrong", Reconfiguration((two.line(),), (), created))
        assert one.server.read_configuration_and_identity(one.address).configuration.version == created

        after = one.server.reconfigure(one.address, PASSWORD, Reconfiguration((two.line(),), (), created))
        assert [s.id for s in after.voters] == [1, 2] and after.version > created

        after = three.join(one, role=Role.OBSERVER)
        assert [s.id for s in after.voters] == [1, 2] and [s.id for s in after.observers] == [3]
        three.wait_for(Mode.OBSERVER)

        two.kill()
        promote = Reconfiguration((three.line(),), (), after.version)
        with pytest.raises(UnknownFact):
            one.server.read_configuration_and_identity(two.address)
        wait_for("one to be without a quorum", lambda: one.mode() is Mode.NONE)
        with no_thread_left(), pytest.raises(UnknownFact):
            one.server.reconfigure(one.address, PASSWORD, promote)

        two.start()
        after = reconfigure_when_in_step(one, promote)
        assert [s.id for s in after.voters] == [1, 2, 3]
        demoted = reconfigure_when_in_step(one, Reconfiguration((three.line(Role.OBSERVER),), (), after.version))
        assert [s.id for s in demoted.voters] == [1, 2] and [s.id for s in demoted.observers] == [3]


def test_beside_a_single_voter_an_observer_cannot_be_promoted_until_it_has_left(tmp_path: Path) -> None:
    with open_machines(tmp_path, 2, client_timeout=PATIENCE) as (one, two):
        one.create()
        after = two.join(one, role=Role.OBSERVER)
        two.wait_for(Mode.OBSERVER)
        with pytest.raises(StaleState, match="observers do not count"):
            one.server.reconfigure(one.address, PASSWORD, Reconfiguration((two.line(),), (), after.version))
        without = one.server.reconfigure(one.address, PASSWORD, Reconfiguration((), (2,), after.version))
        both = reconfigure_when_in_step(one, Reconfiguration((two.line(),), (), without.version))
        assert [s.id for s in both.voters] == [1, 2]


def test_the_leaders_own_removal_and_a_role_changed_through_its_own_server_are_seen_to_have_happened(tmp_path: Path) -> None:
    with open_machines(tmp_path, 3, client_timeout=PATIENCE) as (one, two, three):
        one.create()
        two.join(one)
        after = three.join(one)
        through_itself = two.server.reconfigure(
            two.address, PASSWORD, Reconfiguration((two.line(Role.OBSERVER),), (), after.version)
        )
        assert [s.id for s in through_itself.observers] == [2]
        back = one.server.reconfigure(one.address, PASSWORD, Reconfiguration((two.line(),), (), through_itself.version))
        assert len(back.voters) == 3
        without = reconfigure_when_in_step(one, Reconfiguration((), (1,), back.version), through=three)
        assert [s.id for s in without.voters] == [2, 3]


def test_answers_count_followers_that_vote(tmp_path: Path) -> None:
    with open_machines(tmp_path, 3, client_timeout=PATIENCE) as (one, two, three):
        one.create()
        two.join(one)
        three.follow(one.server.read_configuration_and_identity(one.address).configuration)
        addresses = frozenset({one.address, two.address, three.address, "127.0.0.99"})
        peers = one.server.query_stats(addresses)
        assert peers.keys() == addresses and peers["127.0.0.99"] is None
        # A new voter first has to follow the leader again.
        leader = wait_for(
            "two to be in step", lambda: (p := one.server.query_stats(addresses)[one.address]) and p.synced_followers and p
        )
        assert (leader.mode, leader.synced_followers, leader.quorum_size) == (Mode.LEADER, 1, 2)
        assert leader.zxid >> 32 == 1
        with frozen(two):
            with no_thread_left():
                assert one.server.query_stats(addresses)[two.address] is None
            with no_thread_left(), pytest.raises(UnknownFact):
                one.server.read_configuration_and_identity(two.address)
        one.wait_for(Mode.LEADER, Mode.FOLLOWER)
        two.wait_for(Mode.LEADER, Mode.FOLLOWER)


def test_a_leader_whose_followers_are_frozen_proves_nothing(tmp_path: Path) -> None:
    with open_machines(tmp_path, 2, client_timeout=PATIENCE, sync_limit=300) as (one, two):
        one.create()
        two.join(one)
        one.server.write_identity_znode(one.address, PASSWORD, IDENTITY)
        with frozen(two):
            assert one.mode() is Mode.LEADER
            for call in (
                lambda: one.server.write_identity_znode(one.address, PASSWORD, IDENTITY),
                lambda: one.server.confirm_quorum(one.address, IDENTITY),
                lambda: one.server.reconfigure(one.address, PASSWORD, Reconfiguration((), (2,), 1)),
            ):
                with no_thread_left(), pytest.raises(UnknownFact):
                    call()


def test_a_leader_confirms_whose_ensemble_it_leads_to_who_has_no_password(tmp_path: Path) -> None:
    with open_machines(tmp_path, 1) as (one,):
        one.create()
        with pytest.raises(StaleState, match="is of no cluster, not of"):
            one.server.confirm_quorum(one.address, IDENTITY)
        one.server.write_identity_znode(one.address, PASSWORD, IDENTITY)
        one.server.confirm_quorum(one.address, IDENTITY)
        with pytest.raises(StaleState, match="looking again"):
            one.server.confirm_quorum(one.address, IDENTITY._replace(generation=2))


def test_the_identity_is_world_readable_and_the_super_users_to_write_and_never_goes_back(tmp_path: Path) -> None:
    with open_machines(tmp_path, 1) as (one,):
        one.create()
        one.server.write_identity_znode(one.address, PASSWORD, IDENTITY)
        newer = IDENTITY._replace(generation=2)
        one.server.write_identity_znode(one.address, PASSWORD, newer)
        one.server.write_identity_znode(one.address, PASSWORD, newer)
        assert one.server.read_configuration_and_identity(one.address) == ConfigurationAndIdentity(
            one.server.read_configuration_and_identity(one.address).configuration, newer
        )
        with pytest.raises(StaleState, match="generation 2"):
            one.server.write_identity_znode(one.address, PASSWORD, IDENTITY)
        with pytest.raises(ZkbootError, match="/zkboot names cluster c0ffee"):
            one.server.write_identity_znode(one.address, PASSWORD, ClusterIdentity("another", 9))
        with client(one.address, TIMEOUT_SECONDS) as anyone:
            assert b"c0ffee" in anyone.get("/zkboot")[0]
            with pytest.raises(NoAuthError):
                anyone.set("/zkboot", b"")
