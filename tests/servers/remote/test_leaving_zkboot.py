"""The steps of docs/leaving-zkboot.md: three plain ZooKeeper servers continue with every write."""

import shlex
import shutil
import subprocess
from contextlib import ExitStack
from pathlib import Path

import pytest
from kazoo.security import make_digest_acl

from tests.lab import ensemble, laptop
from tests.lab.machines import CHECKOUT
from tests.lab.manual import code_blocks
from tests.lab.programs import run_program
from tests.lab.scenario_helpers import LONG_TIMEOUT_SECONDS
from tests.lab.servers import new_address, wait_for
from tests.lab.settings import LONG_TIMEOUTS, SMALL_JVM_FLAGS, zookeeper_home
from zkboot.zookeeper.config.zoo_cfg import compute_super_digest

LOGINS = [("digest", "app:secret"), ("digest", "reader:reader")]


def java(main_class: str) -> list[str]:
    classpath = f"{zookeeper_home()}/conf:{zookeeper_home()}/lib/*"
    return ["java", *SMALL_JVM_FLAGS, "-Xmx128m", "-cp", classpath, f"org.apache.zookeeper.{main_class}"]


def type_block(block: str) -> str:
    output = ""
    for program, *words in map(shlex.split, block.splitlines()):
        if program == "zkboot":
            code, out, err = laptop.run_zkboot_cli(*words, cluster="")
        else:
            done = run_program(*java("ZooKeeperMain"), *words, timeout=LONG_TIMEOUT_SECONDS)
            code, out, err = done.returncode, done.stdout, ""
        assert code == 0, (words, out, err)
        output += out
    return output


def start_plain_server(servers: ExitStack, zoo_cfg: str, number: int, address: str) -> None:
    folder = Path(f"server-{number}").absolute()
    shutil.copytree("data/version-2", folder / "version-2")
    (folder / "myid").write_text(str(number))
    shared_host = f"clientPortAddress={address}\nadmin.enableServer=false\n"
    (folder / "zoo.cfg").write_text(zoo_cfg.replace("/var/lib/zookeeper", str(folder)) + shared_host)
    with open(folder / "log", "w") as log:
        server = subprocess.Popen([*java("server.quorum.QuorumPeerMain"), folder / "zoo.cfg"], stdout=log, stderr=log)
    servers.enter_context(server)
    servers.callback(server.kill)


@pytest.mark.slow
def test_plain_servers_continue_with_every_write(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    addresses = {number: new_address() for number in (1, 2, 3)}
    with laptop.open_stack_region() as region, ExitStack() as servers:
        laptop.SsmAgents(region, monkeypatch)
        zk = region.cluster(1, settings=LONG_TIMEOUTS)
        zk.wait_until(lambda: zk.in_service(1), "it serves", LONG_TIMEOUT_SECONDS)
        page = (CHECKOUT / "docs/leaving-zkboot.md").read_text().replace("zk.orders.internal", zk.leader().address)
        for number, address in addresses.items():
            page = page.replace(f"zk{number}.example.com", address)
        page = page.replace("super:HASH", compute_super_digest("PASSWORD"))
        last_write, export, check_old = code_blocks(page, "sh")[:3]
        with ensemble.client(zk.leader().address, auth_data=LOGINS) as app:
            owner = [make_digest_acl("app", "secret", all=True)]
            paths = [app.create("/jobs/n-", b"job", owner, sequence=True, makepath=True) for _ in range(50)]
            written = [(app.get(path), app.get_acls(path)) for path in paths]

        monkeypatch.chdir(tmp_path)
        with region.signed_in("rescuer"):
            type_block(last_write + export)
            for number, address in addresses.items():
                start_plain_server(servers, code_blocks(page, "properties")[0], number, address)
            wait_for("the plain servers", lambda: all(map(ensemble.query_srvr, addresses.values())))
            shell, typed = [*java("ZooKeeperMain"), "-server", addresses[1]], code_blocks(page, "text")[0]
            assert "moved" in subprocess.check_output(shell, input=typed, text=True, timeout=LONG_TIMEOUT_SECONDS).split()
            assert "/last-write" in [line for line in type_block(check_old).splitlines() if line[0].isdigit()][-1]

        for count, address in enumerate(addresses.values(), len(paths)):
            with ensemble.client(address, auth_data=LOGINS) as app:
                assert app.create("/jobs/n-", sequence=True) == f"/jobs/n-{count:010}"
                assert [(app.get(path), app.get_acls(path)) for path in paths] == written
                assert sorted(app.get_children("/")) == ["jobs", "zookeeper"]
                assert zk.leader().address.encode() not in app.get("/zookeeper/config")[0]
