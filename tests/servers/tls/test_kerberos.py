"""Kerberos as the manual describes it, with MIT's KDC, a real server and ZooKeeper's own client."""

import os
import re
import socket
import subprocess
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path

import pytest

from tests.lab.cache import CACHE_DIR
from tests.lab.laptop import open_stack_region
from tests.lab.scenario_helpers import LONG_TIMEOUT_SECONDS
from tests.lab.settings import LONG_TIMEOUTS, SMALL_JVM_FLAGS, deep_merge, zookeeper_home
from tests.servers.tls.clients import can_connect, find_manual_block

KERBEROS = CACHE_DIR / "kerberos"
REALM = "EXAMPLE.COM"
CONFIGURATION = """
[libdefaults]
default_realm = {realm}
dns_lookup_kdc = false
udp_preference_limit = 1
[realms]
{realm} = {{
  kdc = 127.0.0.1:{port}
  kdc_listen = 127.0.0.1:{port}
  kdc_tcp_listen = 127.0.0.1:{port}
  database_name = {folder}/principals
  key_stash_file = {folder}/stash
}}
[dbmodules]
db_module_dir = {modules}
[logging]
kdc = FILE:{folder}/kdc.log
"""


class Realm:
    """A realm whose files are all in one folder."""

    def __init__(self, folder: Path) -> None:
        self.folder, self.configuration = folder, folder / "krb5.conf"
        with socket.create_server(("127.0.0.1", 0)) as probe:
            port = probe.getsockname()[1]
        modules = next(KERBEROS.rglob("db2.so")).parent
        self.configuration.write_text(CONFIGURATION.format(realm=REALM, port=port, folder=folder, modules=modules))
        libraries = {str(library.parent) for library in KERBEROS.rglob("lib*.so.*")}
        self._environment = os.environ | {"LD_LIBRARY_PATH": ":".join(libraries)}
        self._environment |= dict.fromkeys(("KRB5_CONFIG", "KRB5_KDC_PROFILE"), str(self.configuration))
        self._run("kdb5_util", "create", "-s", "-P", "of-the-test")

    def add_principal(self, name: str, keytab: str) -> None:
        self.administer("addprinc", "-randkey", name)
        self.administer("ktadd", "-k", str(self.folder / keytab), name)

    def administer(self, *request: str) -> None:
        self._run("kadmin.local", *request)

    @contextmanager
    def running_kdc(self) -> Iterator[None]:
        command = [KERBEROS / "usr/sbin/krb5kdc", "-n"]
        with subprocess.Popen(command, env=self._environment, stderr=subprocess.PIPE, text=True) as kdc:
            try:
                assert kdc.stderr and "starting" in kdc.stderr.readline()  # it has opened its ports by then
                yield
            finally:
                kdc.terminate()

    def _run(self, program: str, *arguments: str) -> None:
        subprocess.run(
            [KERBEROS / "usr/sbin" / program, *arguments], env=self._environment, check=True, timeout=LONG_TIMEOUT_SECONDS
        )


def run_client(realm: Realm, address: str, *commands: str) -> str:
    """The output of ZooKeeper's own client, with the manual's flags and JAAS file."""
    (realm.folder / "kerberos.conf").write_text(find_manual_block("kerberos.md", "kafka.keytab"))
    flags = [*find_manual_block("kerberos.md", "server.principal").split(), f"-Djava.security.krb5.conf={realm.configuration}"]
    java = ["java", *SMALL_JVM_FLAGS, *flags, "-cp", f"{zookeeper_home()}/lib/*", "org.apache.zookeeper.ZooKeeperMain"]
    lines = "\n".join([*commands, "quit\n"])
    ended = subprocess.run(
        [*java, "-server", address],
        input=lines,
        cwd=realm.folder,
        capture_output=True,
        text=True,
        timeout=LONG_TIMEOUT_SECONDS,
        check=False,
    )
    return ended.stdout + ended.stderr


@pytest.mark.slow
@pytest.mark.skipif(not KERBEROS.exists(), reason="there is no KDC: run tests/setup/kerberos")
def test_a_server_starts_without_the_kdc_and_only_a_living_principal_logs_in(tmp_path: Path) -> None:
    realm = Realm(tmp_path)
    realm.add_principal("zookeeper/orders", "zookeeper.keytab")
    realm.add_principal("kafka", "kafka.keytab")
    (tmp_path / "jaas.conf").write_text(find_manual_block("kerberos.md", "isInitiator").replace("/etc/kerberos", str(tmp_path)))
    sasl, flag = re.findall('"(.*?)"', find_manual_block("kerberos.md", "jvm_flags").replace("/etc/kerberos", str(tmp_path)))
    flags = (*SMALL_JVM_FLAGS, flag, f"-Djava.security.krb5.conf={realm.configuration}")
    with open_stack_region() as region:
        zk = region.cluster(
            1, settings=deep_merge(LONG_TIMEOUTS, {"zookeeper": {"tls": "required", "sasl": sasl, "jvm_flags": flags}})
        )
        zk.wait_until(lambda: zk.in_service(1), "it serves, although no KDC answers", LONG_TIMEOUT_SECONDS)
        member = zk.living[0]
        assert not can_connect(zk, {}) and "WARNING" not in member.zkboot("status").stdout
        with realm.running_kdc():
            acl = f"sasl:kafka@{REALM}:cdrwa"
            assert "\nits-own" in run_client(realm, member.address, f"create /kafka its-own {acl}", "get /kafka")
            realm.administer("delprinc", "kafka")
            refused = run_client(realm, member.address, "get /kafka")
            assert "its-own" not in refused and "KeeperErrorCode" in refused
