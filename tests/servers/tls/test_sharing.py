"""Applications share an ensemble as the manual says: each has a root with a quota, and the audit log says who wrote."""

import re

import pytest
from kazoo.exceptions import NoAuthError, QuotaExceededError

from tests.lab import ensemble
from tests.lab.laptop import Agents, account
from tests.lab.restores import back_up
from tests.lab.settings import PATIENT, merged
from tests.lab.story import LONG
from tests.lab.tls import done
from tests.servers.tls.clients import fetched, gets_in, in_java, passage
from zkboot.cli.log_search import ASIDE

SETTINGS = {"zookeeper": {"tls": "required", "extra": {"audit.enable": True, "enforceQuota": True}}}


@pytest.mark.slow
def test_an_application_keeps_to_its_root_and_history_leads_to_it(monkeypatch: pytest.MonkeyPatch) -> None:
    with account() as region:
        Agents(region, monkeypatch)
        zk = region.cluster(1, settings=merged(PATIENT, SETTINGS))
        zk.wait_until(lambda: zk.in_service(1), "it serves", LONG)
        done("client", "issue", "billing")
        member, billing, shared = zk.living[0], fetched(zk, "clients/billing"), fetched(zk, "client")
        typed = passage("clients.md", "setquota").replace(" 100000 ", " 3 ").replace(" 100000000 ", " 50 ")
        zk.wait_until(lambda: gets_in(zk, billing), "the server knows it", LONG)
        assert "Created /billing" in in_java(zk, billing, *typed.splitlines())
        with ensemble.client(member.address, 30, **shared) as other, pytest.raises(NoAuthError):
            other.create("/billing/foreign")
        back_up(zk, member)
        paths = "/billing/a", "/billing/] got auth packet b"  # the second looks like a line that the log leaves out
        with ensemble.client(member.address, 30, **billing) as own:
            with pytest.raises(QuotaExceededError):
                own.create("/billing/large", bytes(51))
            for path in paths:
                own.create(path)
            with pytest.raises(QuotaExceededError):
                own.create("/billing/more")
        zk.wait_until(lambda: "session" in member.zkboot("history", paths[0]).stdout, "the bucket has the write", LONG)
        session = re.search(r"session (0x\w+)", member.zkboot("history", paths[0]).stdout)
        zk.wait_until(lambda: member.zkboot("recover").returncode == 0, "a check has run, beside the timer's own", LONG)
        (log,) = (file.read_text() for file in member.root.rglob("zookeeper.log"))
    assert session and "/zkboot/none" not in log and "Authenticated Id" not in log
    lines = [line for line in log.splitlines() if f"session={session[1]}" in line]
    assert len(lines) == 4 and all(
        ASIDE.match(line) and re.search(r"user=.*CN=billing,O=orders.*\tip=127\.", line) for line in lines
    )
