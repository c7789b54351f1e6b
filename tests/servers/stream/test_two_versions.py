"""An upgrade is under way: two members still run zkboot 0.1.0, which knows no stream."""

import base64
import json
from pathlib import Path

import pytest

from tests.lab import ensemble
from tests.lab.former_release import unpack_former_node
from tests.lab.group import ZKBOOT_COMMAND
from tests.lab.region import Region
from tests.lab.restores import CONFIRM, ensure_current_backup
from tests.lab.scenario_helpers import LONG_TIMEOUT_SECONDS, assert_generation_created, assert_no_write_lost, newest_machine
from tests.lab.settings import machine_settings

pytestmark = pytest.mark.slow
FORMER = "31d4900"  # the commit of 0.1.0 (docs/compatibility.md)


def unknown_in(former: Path) -> dict[str, dict[str, None]]:
    """Return what leaves out the lab's settings that this older zkboot does not have."""
    keys = (former / "zkboot/settings_keys.py").read_text()
    lab = {table: values for table, values in machine_settings("zk", {}, Path("/"), {}).items() if isinstance(values, dict)}
    return {table: {key: None for key in values if f" {key}: " not in keys} for table, values in lab.items()}


def test_an_upgraded_member_restores_any_moment(tmp_path: Path) -> None:
    command = unpack_former_node(FORMER, tmp_path)
    with Region() as region:
        zk = region.group(3, command=command, settings=unknown_in(tmp_path))
        zk.wait_serving(3)
        zk.plan = zk.plan._replace(command=ZKBOOT_COMMAND)
        zk.new_launch_template_version({"backup": {"stream": "on"}})
        region.lose(zk.living[0])
        zk.wait_serving(3, LONG_TIMEOUT_SECONDS)
        upgraded = newest_machine(zk)
        ensure_current_backup(zk, upgraded)
        with ensemble.client(upgraded.address) as session:
            session.create("/app", b"wanted")
            wrong = f"0x{session.set('/app', b'wrong').mzxid:x}"

        def sent() -> bool:
            told = upgraded.zkboot("show", "/app", "--at", wrong, "--json")
            return told.returncode == 0 and base64.b64decode(json.loads(told.stdout)["data"]) == b"wrong"

        zk.wait_until(sent, "the upgraded member has sent it")
        done = upgraded.zkboot("restore", "--before", wrong, "--replace-live", *CONFIRM, timeout=LONG_TIMEOUT_SECONDS)
        assert done.returncode == 0 and "and the stream after it" in done.stdout, done.stdout
        zk.wait_serving(3, LONG_TIMEOUT_SECONDS)
        assert_generation_created(zk, 2)
        for machine in zk.living:
            with ensemble.client(machine.address) as session:
                assert session.get("/app")[0] == b"wanted"
        with assert_no_write_lost(zk):
            pass
        assert not region.gateway.refused
