"""An operator brings back a deleted znode while clients write on."""

import json

from tests.lab import ensemble
from tests.lab.group import Group
from tests.lab.restores import CONFIRM, ensure_current_backup
from tests.lab.scenario_helpers import assert_no_write_lost


def test_a_deleted_znode_comes_back_while_a_client_writes(zk: Group) -> None:
    typing = zk.followers()[0]
    with ensemble.client(zk.leader().address, **zk.client_options) as session:
        session.create("/configs/app/limits", b"100 per second", makepath=True)
        ensure_current_backup(zk, typing)
        later = f"0x{session.create('/configs/later', include_data=True)[1].czxid + 1:x}"
        session.delete("/configs/app", recursive=True)
    asked = ("restore", "--path", "/configs/app", "--before", later)
    told = typing.zkboot(*asked, "--dry-run", "--json")
    assert told.returncode == 0 and json.loads(told.stdout)["create"] == ["/configs/app", "/configs/app/limits"], told.stdout
    unnamed = typing.zkboot(*asked)
    assert unnamed.returncode == 2 and "nothing was done: to confirm" in unnamed.stdout
    with assert_no_write_lost(zk):
        done = typing.zkboot(*asked, *CONFIRM)
    assert done.returncode == 0 and "create /configs/app/limits (14 bytes)" in done.stdout, done.stdout
    with ensemble.client(zk.leader().address, **zk.client_options) as session:
        assert session.get("/configs/app/limits")[0] == b"100 per second"
        assert session.exists("/configs/later")
    again = typing.zkboot(*asked, *CONFIRM)
    assert again.returncode == 0 and "0 to create, 0 to change, 0 to delete" in again.stdout, again.stdout
