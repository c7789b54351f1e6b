"""Kafka, Solr, HBase and ClickHouse. Each stores numbered items in `orders`, and must keep every acknowledged item."""

import itertools
import json
import shutil
import subprocess
import sys
from abc import abstractmethod
from collections.abc import Iterator
from contextlib import closing, suppress
from http.client import HTTPConnection, HTTPException
from string import Template

from kazoo.client import KazooClient

from tests.lab.machines import CHECKOUT
from tests.lab.manual import code_blocks
from tests.tools.apps.program import SOURCES, Failed, Place, Program, ask, free_ports

ORDERS = "orders"
TOOL_SECONDS = 180
REPAIRS = CHECKOUT / "docs/after-lost-writes.md"


class Store(Program):
    """Its tables, topics or collections are in ZooKeeper, and their items on its own disk."""

    def __init__(self, place: Place) -> None:
        super().__init__(place)
        self.ports = free_ports(3)
        self._numbers = map(str, itertools.count())
        self._acknowledged: set[str] = set()
        self._created = False

    @abstractmethod
    def create(self, table: str) -> None: ...

    @abstractmethod
    def put(self, table: str, item: str) -> None: ...

    @abstractmethod
    def items(self) -> list[str]: ...

    def ensure(self, table: str) -> None:
        """Create the table, unless an attempt that seemed to fail has created it."""
        try:
            self.create(table)
        except Failed as error:
            if "already exists" not in str(error):
                raise

    def work(self) -> None:
        if not self._created:
            self.ensure(ORDERS)
            self._created = True
        self.put(ORDERS, item := next(self._numbers))
        self._acknowledged.add(item)

    def change(self) -> None:
        self.create(table := f"more{next(self._numbers)}")
        self.put(table, "1")
        self.work()

    def faults(self) -> Iterator[str]:
        if missing := self._acknowledged - set(self.items()):
            yield f"{len(missing)} of {len(self._acknowledged)} acknowledged items are missing"

    def run_tool(self, *arguments: str) -> None:
        """Run a command-line tool of the application, which is a Java class. Raises Failed."""
        with suppress(subprocess.TimeoutExpired):
            if self.java(*arguments).wait(TOOL_SECONDS) == 0:
                return
        raise Failed(f"`{' '.join(arguments)}` has failed: see {self.folder / 'log'}")

    def post(self, path: str, body: str = "") -> str:
        try:
            with closing(HTTPConnection("127.0.0.1", self.ports[0], timeout=60)) as connection:
                connection.request("POST", path, body, {"Content-Type": "application/json"})
                answer = connection.getresponse()
                text = answer.read().decode()
        except (OSError, HTTPException) as error:
            raise Failed(error) from None
        if answer.status != 200:
            raise Failed(" ".join(text.split())[:600])
        return text


class Kafka(Store):
    name, title, source, steps = "kafka", "Kafka 3.9, two brokers", "kafka", "[steps](after-lost-writes.md#kafka)"
    flags: tuple[str, ...] = ()  # of the brokers' JVMs

    def start(self) -> None:
        with self.place.operator() as client:  # the session of a broker that was killed lasts a while
            client.delete("/kafka/brokers/ids", recursive=True)
            client.delete("/kafka/controller", recursive=True)
        for number, port in enumerate(self.ports[:2]):
            settings = {
                "broker.id": number,
                "listeners": f"PLAINTEXT://127.0.0.1:{port}",
                "log.dirs": f"broker-{number}",
                "zookeeper.connect": f"{self.place.connect_string}/kafka",
                "default.replication.factor": 2,  # of a topic that a producer creates
                "log.cleaner.enable": "false",
                "authorizer.class.name": "kafka.security.authorizer.AclAuthorizer",
                "allow.everyone.if.no.acl.found": "true",
            }
            (self.folder / f"{number}.properties").write_text("".join(f"{key}={value}\n" for key, value in settings.items()))
        self._brokers = [self._start_broker(number) for number in range(2)]
        self._client = self.java("-Dorg.slf4j.simpleLogger.defaultLogLevel=error", "Client", self.bootstrap_servers, asked=True)

    def _start_broker(self, number: int) -> "subprocess.Popen[str]":
        return self.java(*self.flags, "kafka.Kafka", f"{number}.properties")

    @property
    def bootstrap_servers(self) -> str:
        return ",".join(f"127.0.0.1:{port}" for port in self.ports[:2])

    def restart(self) -> None:
        self.stop()
        self.start()

    def restart_broker(self, number: int) -> None:
        """Shut one broker down in order, so that it hands its partitions over, and start it again."""
        self._brokers[number].terminate()
        try:
            self._brokers[number].wait(TOOL_SECONDS)
        except subprocess.TimeoutExpired:
            raise Failed(f"broker {number} does not shut down") from None
        self._brokers[number] = self._start_broker(number)

    def create(self, table: str) -> None:
        ask(self._client, f"create {table}")

    def put(self, table: str, item: str) -> None:
        ask(self._client, f"send {table} {item}")

    def items(self, topic: str = ORDERS) -> list[str]:
        return ask(self._client, f"read {topic}")

    def mend(self) -> None:
        (script,) = code_blocks(REPAIRS.read_text(), "python")
        with self.place.operator() as client:
            address, _ = client.hosts[0]
            before = read_kafka_counters(client)
            subprocess.run([sys.executable, "-c", script.replace("zk.orders.internal", address)], check=True, timeout=300)
            # Kafka itself does not show a counter that was not raised: it also comes through these faults without that step.
            if not_raised := [name for name, value in read_kafka_counters(client).items() if value <= before[name]]:
                raise Failed(f"the manual's script has not raised {', '.join(not_raised)}")
            topics = client.get_children("/kafka/brokers/topics")
        for partition in self.folder.glob("broker-*/*-0"):
            if partition.name.removesuffix("-0") not in topics:
                shutil.rmtree(partition)


def read_kafka_counters(client: KazooClient) -> dict[str, int]:
    """Return the numbers that an operator must raise after lost writes."""
    block = json.loads(client.get("/kafka/latest_producer_id_block")[0])
    partition = json.loads(client.get(f"/kafka/brokers/topics/{ORDERS}/partitions/0/state")[0])
    return {
        "block_start": int(block["block_start"]),
        "block_end": int(block["block_end"]),
        "controller_epoch": int(client.get("/kafka/controller_epoch")[0]),
        "leader_epoch": int(partition["leader_epoch"]),
    }


class Solr(Store):
    name, title, source, steps = "solr", "SolrCloud 9.9, one node", "solr", "[steps](after-lost-writes.md#solr)"

    def __init__(self, place: Place) -> None:
        super().__init__(place)
        shutil.copy(SOURCES / "settings/solr.xml", self.folder)
        with place.operator() as client:
            for name in ("solrconfig.xml", "schema.xml"):
                client.create(f"/solr/configs/plain/{name}", (SOURCES / "settings" / name).read_bytes(), makepath=True)

    def start(self) -> None:
        self.java(f"-DzkHost={self.place.connect_string}/solr", "Node", str(self.folder), str(self.ports[0]))

    def create(self, table: str) -> None:
        self.post(f"/solr/admin/collections?action=CREATE&name={table}&numShards=1&collection.configName=plain")

    def put(self, table: str, item: str) -> None:
        self.post(f"/solr/{table}/update", json.dumps([{"id": item}]))

    def items(self) -> list[str]:
        self.post(f"/solr/{ORDERS}/update?commit=true", "[]")
        return self.post(f"/solr/{ORDERS}/select?q=*:*&fl=id&rows=1000000&wt=csv", "{}").split()

    def mend(self) -> None:
        with self.place.operator() as client:
            collections = client.get_children("/solr/collections")
        for core in self.folder.glob("*_shard1_*"):
            if core.name.partition("_")[0] not in collections:
                shutil.rmtree(core)


class HBase(Store):
    name, title, source, steps = "hbase", "HBase 2.6, one region server", "hbase", "[steps](after-lost-writes.md#hbase)"

    def start(self) -> None:
        settings = {
            "hbase.zookeeper.quorum": self.place.connect_string,
            "hbase.rootdir": (self.folder / "root").as_uri(),
            "hbase.tmp.dir": self.folder / "tmp",
            "hbase.localcluster.assign.random.ports": "false",
            "hbase.master.port": self.ports[0],
            "hbase.regionserver.port": self.ports[1],
            "hbase.master.start.timeout.localHBaseCluster": 150_000,  # a busy machine needs more than the usual 30 s
            "hbase.master.info.port": -1,
            "hbase.regionserver.info.port": -1,
            "hbase.wal.provider": "filesystem",
            "hbase.unsafe.stream.capability.enforce": "false",  # it has no HDFS
            "hbase.client.operation.timeout": 30_000,
            "hbase.client.retries.number": 7,
        }
        lines = (f"<property><name>{key}</name><value>{value}</value></property>\n" for key, value in settings.items())
        (self.folder / "site.xml").write_text(f"<configuration>\n{''.join(lines)}</configuration>\n")
        opened = (f"--add-opens=java.base/{package}=ALL-UNNAMED" for package in ("java.nio", "sun.nio.ch", "java.lang"))
        log = f"-Dlog4j.configuration={(SOURCES / 'settings/log4j.properties').as_uri()}"
        self._node = self.java(*opened, log, "Node", "site.xml", asked=True)

    def create(self, table: str) -> None:
        ask(self._node, f"create {table}")

    def put(self, table: str, item: str) -> None:
        ask(self._node, f"put {table} {item}")

    def items(self) -> list[str]:
        return ask(self._node, f"scan {ORDERS}")

    def has_ended_with_session(self) -> bool:
        with self.place.operator() as client:
            return not (client.exists("/hbase/master") and client.get_children("/hbase/rs"))


class ClickHouse(Store):
    name, title, source = "clickhouse", "ClickHouse (Debian's), one replica", "clickhouse"
    steps = "[steps](after-lost-writes.md#clickhouse)"

    def start(self) -> None:
        hosts = (host.split(":") for host in self.place.connect_string.split(","))
        nodes = "".join(f"<node><host>{name}</host><port>{port}</port></node>" for name, port in hosts)
        settings = Template((SOURCES / "settings/clickhouse.xml").read_text())
        (self.folder / "config.xml").write_text(
            settings.substitute(nodes=nodes, http=self.ports[0], replicas=self.ports[1], tcp=self.ports[2])
        )
        self.native("usr/sbin/clickhouse-server", "--config-file=config.xml")

    def create(self, table: str) -> None:
        """Create the table, with the parts that `mend` has set aside."""
        engine = f"ReplicatedMergeTree('/clickhouse/{table}', 'one')"
        self.post("/", f"CREATE TABLE IF NOT EXISTS {table} (item UInt32) ENGINE = {engine} ORDER BY item")
        for part in self.folder.glob(f"aside/data/default/{table}/all_*"):
            part.rename(self.folder / f"db/data/default/{table}/detached/{part.name}")
        self.post("/", f"ALTER TABLE {table} ATTACH PARTITION tuple()")

    def put(self, table: str, item: str) -> None:
        self.post("/", f"INSERT INTO {table} VALUES ({item})")

    def items(self) -> list[str]:
        return self.post("/", f"SELECT item FROM {ORDERS}").split()

    def mend(self) -> None:
        shutil.rmtree(self.folder / "aside", ignore_errors=True)
        (self.folder / "db").rename(self.folder / "aside")
        with self.place.operator() as client:
            client.delete("/clickhouse", recursive=True)
        self._created = False
