"""A member of 0.19.1 does not know `--session`. The command that `history` prints is then refused, and changes nothing."""

import re
import shlex
from pathlib import Path

import pytest

from tests.lab import ensemble, laptop
from tests.lab.former_release import unpack_former_node
from tests.lab.restores import ensure_current_backup
from tests.lab.scenario_helpers import LONG_TIMEOUT_SECONDS
from tests.lab.settings import LONG_TIMEOUTS

LAST_RELEASE_WITHOUT_SESSIONS = "7bee9b46"


@pytest.mark.slow
def test_an_old_member_is_named_with_the_next_step(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    with laptop.open_stack_region() as region:
        laptop.SsmAgents(region, monkeypatch)
        zk = region.cluster(1, settings=LONG_TIMEOUTS, command=unpack_former_node(LAST_RELEASE_WITHOUT_SESSIONS, tmp_path))
        zk.wait_serving(1, LONG_TIMEOUT_SECONDS)
        ensure_current_backup(zk, zk.leader())
        with ensemble.client(zk.leader().address, 30) as client:
            client.create("/limits", b"right")
            client.set("/limits", b"wrong")
            row = re.compile("To take .*: zkboot (restore .*--session.*)")
            command = zk.wait_until(lambda: row.search(laptop.run_zkboot_cli("history", "/limits").out), "the stream has it")[1]
            refused = laptop.run_zkboot_cli(*shlex.split(command), "--confirm", "orders", cluster="")
            assert refused.code == 2 and "Do not just leave a flag out" in refused.err and "upgrade the members" in refused.err
            assert client.get("/limits")[0] == b"wrong"
