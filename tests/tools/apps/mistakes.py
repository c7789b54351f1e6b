"""Mistakes in the znodes of Kafka, Solr and ClickHouse, and their undo by the manual.

Each story makes a mistake, lets the running application do good work, and takes the mistake back. It then takes the steps of
docs/after-lost-writes.md, and raises Failed unless the mistake is gone.
"""

import json
import re
import shlex
import subprocess
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from functools import partial
from typing import Any, NamedTuple

from kazoo.client import KazooClient

from tests.lab import ensemble
from tests.lab.group import Group
from tests.lab.manual import code_lines, read_section
from tests.lab.restores import CONFIRM
from tests.lab.scenario_helpers import LONG_TIMEOUT_SECONDS
from tests.lab.settings import SMALL_JVM_FLAGS, zookeeper_home
from tests.tools.apps.program import Failed
from tests.tools.apps.servers import ORDERS, REPAIRS, ClickHouse, Kafka, Solr

STEPS = "[steps](after-lost-writes.md#after-an-undo)"


class Operator(NamedTuple):
    zk: Group
    until: Callable[[Callable[[], object]], object]  # repeats a request until it succeeds, between the program's own work

    @contextmanager
    def mistake(self, path: str) -> Iterator[KazooClient]:
        """Yield a person's session. After the block, run the command that `zkboot history` has for that session."""
        machine = self.zk.leader()
        zkboot = partial(machine.zkboot, timeout=LONG_TIMEOUT_SECONDS)
        with ensemble.client(machine.address, 30) as person:
            session = person.client_id[0]
            yield person
        with ensemble.client(machine.address) as client:
            mark = client.create("/after-a-mistake-", sequence=True)
        self.zk.wait_until(lambda: zkboot("history", mark).returncode == 0, "the bucket has the mistake", LONG_TIMEOUT_SECONDS)
        history = zkboot("history", path, "--below", "--since", "2h ago").stdout
        done = zkboot(*find_undo(history, session), *CONFIRM)
        if done.returncode:
            raise Failed(f"the undo below {path} has failed: {done.stdout}")

    def type_into_shell(self, line: str) -> None:
        """Type a line at the prompt of `zkCli.sh`."""
        shell = ["java", *SMALL_JVM_FLAGS, "-cp", f"{zookeeper_home()}/lib/*", "org.apache.zookeeper.ZooKeeperMain"]
        shell += ["-server", self.zk.leader().address]
        subprocess.run(shell, input=f"{line}\nquit\n", text=True, capture_output=True, timeout=LONG_TIMEOUT_SECONDS, check=True)

    def repeat(self, what: Callable[[], object]) -> None:
        for _ in range(5):
            self.until(what)

    def wait_for_error(self, words: str, what: Callable[[], object]) -> None:
        """Wait until the mistake does harm. Otherwise the story would prove nothing."""

        def is_refused() -> None:
            try:
                what()
            except Failed as error:
                if words in str(error):
                    return
                raise
            raise Failed(f"the mistake does not lead to {words}")

        self.until(is_refused)


def find_undo(history: str, session: int) -> list[str]:
    """Return the arguments of the command in this session's row. Raises Failed unless there is exactly one."""
    commands = re.findall(rf"zkboot (restore .* --session {session:#x} .*)", history)
    if len(commands) != 1:
        raise Failed(f"history has {len(commands)} commands for session {session:#x}: {history[-2000:]}")
    return shlex.split(commands[0])


def read_steps(application: str) -> list[str]:
    """Return the lines that the manual lets an operator type after an undo. They are written for `orders`."""
    return code_lines(read_section(REPAIRS, f"{application}-after-an-undo"))


def allow_only(user: str) -> bytes:
    """Return the znode of a Kafka ACL. Without a login, clients and brokers are the user ANONYMOUS."""
    acl = {"principal": f"User:{user}", "permissionType": "Allow", "operation": "All", "host": "*"}
    return json.dumps({"version": 1, "acls": [acl]}).encode()


def kafka_settings(kafka: Kafka, operator: Operator) -> None:
    """A setting and two ACLs are overwritten. The brokers restart, and so read them, and take a new block of producer ids."""
    errors = {"limited": "RecordTooLarge", "guarded": "TopicAuthorization", "prefixed": "TopicAuthorization"}  # as in the manual
    acls = ("/kafka/kafka-acl/Topic/guarded", "/kafka/kafka-acl-extended/prefixed/Topic/prefixed")
    for topic in errors:
        operator.until(partial(kafka.ensure, topic))
    with kafka.place.operator() as client:
        for path in acls:
            client.create(path, allow_only("ANONYMOUS"))
    with operator.mistake("/kafka") as person:
        person.set("/kafka/config/topics/limited", b'{"version":1,"config":{"max.message.bytes":"1"}}')
        for path in acls:
            person.set(path, allow_only("nobody"))
        operator.until(kafka.restart)
        operator.repeat(kafka.work)
        for topic, error in errors.items():
            operator.wait_for_error(error, partial(kafka.put, topic, "1"))
    for topic, notice in zip(errors, read_steps("kafka"), strict=True):
        operator.type_into_shell(notice.replace(ORDERS, topic))
        operator.until(partial(kafka.put, topic, "1"))


def kafka_topic(kafka: Kafka, operator: Operator) -> None:
    """A topic's znodes are deleted. It takes messages all the same."""
    with operator.mistake("/kafka") as person:
        person.delete(f"/kafka/brokers/topics/{ORDERS}", recursive=True)
        operator.repeat(kafka.work)
        operator.until(kafka.change)
    operator.until(kafka.restart)
    operator.repeat(kafka.work)


def solr_settings(solr: Solr, operator: Operator) -> None:
    """The aliases and a configset are overwritten. Then the collection's only replica moves."""

    def administer(action: str) -> None:
        operator.until(partial(solr.post, f"/solr/admin/collections?action={action}"))

    config, shard = "/solr/configs/plain/solrconfig.xml", f"collection={ORDERS}&shard=shard1"
    administer(f"CREATEALIAS&name=shop&collections={ORDERS}")
    with operator.mistake("/solr") as person:
        person.set("/solr/aliases.json", b"{}")
        person.set(config, person.get(config)[0].replace(b"/select", b"/wrong"))
        (replica,) = json.loads(person.get(f"/solr/collections/{ORDERS}/state.json")[0])[ORDERS]["shards"]["shard1"]["replicas"]
        administer(f"ADDREPLICA&{shard}&waitForFinalState=true")
        administer(f"DELETEREPLICA&{shard}&replica={replica}")
        operator.repeat(solr.work)
        operator.wait_for_error("404", partial(solr.put, "shop", "1"))
        operator.wait_for_error("404", solr.items)
    (reload,) = read_steps("solr")
    operator.until(partial(solr.post, reload))
    operator.until(partial(solr.put, "shop", "1"))
    operator.until(solr.items)


def clickhouse_table(clickhouse: ClickHouse, operator: Operator) -> None:
    """A table's znodes are deleted between inserts, so they come back from different moments. Another table works on."""
    table = f"/clickhouse/{ORDERS}"

    def delete_children(person: KazooClient, parent: str) -> None:
        for child in person.get_children(parent):
            person.delete(f"{parent}/{child}", recursive=True)

    def check() -> None:
        if clickhouse.post("/", f"SELECT active_replicas FROM system.replicas WHERE table = '{ORDERS}'").split() != ["1"]:
            raise Failed("the replica is not active")
        if clickhouse.post("/", "SELECT uniqExact(item) FROM payments").split() != ["2"]:
            raise Failed("the other table has lost a row")

    operator.until(partial(clickhouse.create, "payments"))
    with operator.mistake("/clickhouse") as person:
        for parent in ("log", "replicas/one/parts", "blocks"):
            operator.until(partial(delete_children, person, f"{table}/{parent}"))
            operator.until(clickhouse.work)
        operator.until(partial(person.delete, table, recursive=True))
        operator.wait_for_error("No node", clickhouse.work)
        operator.until(partial(clickhouse.put, "payments", "1"))
    operator.until(lambda: [clickhouse.post("/", statement) for statement in read_steps("clickhouse")])
    operator.until(partial(clickhouse.put, "payments", "2"))
    operator.until(check)


STORIES: dict[str, tuple[Callable[[Any, Operator], None], ...]] = {
    Kafka.name: (kafka_settings, kafka_topic),
    Solr.name: (solr_settings,),
    ClickHouse.name: (clickhouse_table,),
}
