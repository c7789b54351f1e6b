"""What the pulse shows of real servers that are well, and of servers that only say so."""

import os
import time
from pathlib import Path

import pytest

from tests.lab import ensemble, processes
from tests.lab import gray as faults
from tests.lab.region import Region
from tests.lab.scenario_helpers import force_full_check, wait_for_log_line
from tests.lab.servers import IDENTITY, Machine, open_machines
from zkboot.cli import node_status
from zkboot.model import Configuration, Mode, ProbeResult, Role, TlsStage
from zkboot.tls import authority
from zkboot.zookeeper.config import tls_files
from zkboot.zookeeper.protocol import health_probe

pytestmark = pytest.mark.slow


def take(machine: Machine, timeout: float = 60) -> ProbeResult:
    settings = machine.settings._replace(timing=machine.settings.timing._replace(client_timeout=timeout))
    return machine.wait("a pulse", lambda: health_probe.probe_member(settings, machine.address))


def expect_well(machine: Machine) -> None:
    first = take(machine)
    assert first.seconds is not None and not first.deaf and not first.mismatches
    machine.wait(
        "its counters",
        lambda: (now := take(machine)).answered > first.answered and now.flushed > first.flushed and now.zxid > first.zxid,
    )


def pid_of(machine: Machine) -> int:
    return processes.read_pid_file(machine.root / "run/zookeeper.pid")


def test_each_fault_shows_also_with_local_sessions(tmp_path: Path) -> None:
    with open_machines(tmp_path, 2, extra={"localSessionsEnabled": True}) as (leader, observer):
        assert leader.server.probe_health(leader.address) is None
        leader.create()
        observer.join(leader, Role.OBSERVER)
        observer.wait_for(Mode.OBSERVER)
        expect_well(leader)
        expect_well(observer)
        assert leader.server.inspect_process().io_bytes and leader.server.inspect_process(wait_longer=True).mode is Mode.LEADER
        assert not any(
            one.counters_unknown for one in node_status.fetch_server_stats([leader.line(), observer.line()], 30).values()
        )
        with faults.stall_thread(pid_of(observer), faults.FSYNC_THREAD):
            first, second = take(observer), take(observer)
            assert second.seconds is not None and second.zxid > first.zxid and second.flushed == first.flushed
        with faults.close_election_port(pid_of(leader)):
            assert take(leader).deaf
        with faults.stall_thread(pid_of(leader), faults.LEADER_REQUEST_THREAD):
            assert take(observer, 0.5).seconds is None
            first = take(leader, 0.5)
            assert first.seconds is None and take(leader, 0.5)._replace(deaf=first.deaf) == first


def test_with_required_tls_and_the_prometheus_provider(tmp_path: Path) -> None:
    with open_machines(tmp_path, 1, tls="required", metrics_port=20_000 + os.getpid() % 10_000) as (one,):
        ca = authority.create_ca("members", "test", time.time())
        own = authority.issue_certificate(ca, "member", [one.address], time.time(), 1)
        tls_files.write_files(
            str(one.conf),
            tls_files.TlsState(TlsStage.TLS_ONLY, own.expires_at),
            tls_files.PemFiles(own.pem, ca.certificate_pem, ca.certificate_pem),
        )
        one.create()
        expect_well(one)
        assert "ERROR" not in one.log()
        tls_files.write_files(str(one.conf), tls_files.TlsState(TlsStage.TLS_ONLY, ends=1))
        assert take(one).seconds is not None, "a server whose certificate has expired would not come back from a restart"
        stranger = authority.issue_certificate(authority.create_ca("members", "other", time.time()), "member", [], time.time(), 1)
        (one.conf / "tls").rename(one.conf / "watched")
        tls_files.write_files(
            str(one.conf),
            tls_files.TlsState(TlsStage.TLS_ONLY, own.expires_at),
            tls_files.PemFiles(stranger.pem, stranger.pem, ""),
        )
        assert one.server.probe_health(one.address) is None, "a refusal is no sign of a stuck server"


def test_a_server_that_ran_out_of_memory_is_known_by_that(tmp_path: Path) -> None:
    with open_machines(tmp_path, 1, heap="4m") as (one,):
        assert not one.server.inspect_process().out_of_memory
        one.disk.build_empty_seed(IDENTITY, 1, Configuration(0, (one.line(),)), 0)
        one.start()
        one.wait("its end", lambda: one.server.inspect_process().out_of_memory)


@pytest.mark.long
def test_a_leader_with_very_many_top_level_names_serves_and_is_warned_of(region: Region) -> None:
    zk = region.group(1, settings={"zookeeper": {"heap": "512m"}})
    zk.wait_serving(1)
    (one,) = zk.living
    server = one.server_pid
    with ensemble.client(one.address, 30) as client:
        for first in range(0, 80_000, 500):
            jobs = client.transaction()
            for number in range(first, first + 500):
                jobs.create(f"/job-{number}"), jobs.delete(f"/job-{number}")
            jobs.commit()
    force_full_check(one)
    wait_for_log_line(one, r"healthy: .* WARNING: `mntr` is slow, because .* more than 7\d,000 top-level znodes", region)
    assert one.server_pid == server
