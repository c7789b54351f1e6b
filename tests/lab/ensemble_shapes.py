"""The server lines, ids, addresses and properties of ensembles, as common installers, charts and guides write them."""

from collections.abc import Mapping, Sequence
from pathlib import Path
from typing import NamedTuple

from tests.lab.layouts import ANSIBLE, CONFLUENT, DEBIAN, PUPPET, Layout

TARBALL = Layout("opt/zookeeper/conf/zoo.cfg", "var/lib/zookeeper", "opt/zookeeper/lib")
TIMING_LINES = "tickTime=300\ninitLimit=100\nsyncLimit=40\n"
PORT_LINE = "clientPort=2181\n"
DYNAMIC_LINES = "reconfigEnabled=true\nstandaloneEnabled=false\n4lw.commands.whitelist=cons, conf, srvr, mntr, ruok\n"


class Shape(NamedTuple):
    """How the servers are set up.

    A server's line may have its `{address}`, its host `{name}`, the address of its `{second}` network interface, the `{public}`
    address that the network translates, and its `{position}`, which begins at 0.
    """

    line: str = "{address}:2888:3888"
    own_line: str = ""  # a server's line in its own file, if that is different
    last_line: str = ""  # the last server's line in all files, if that is different
    ids: tuple[int, ...] = (1, 2, 3)
    properties: str = PORT_LINE
    client_port: int = 2181
    layout: Layout = TARBALL
    dynamic_file: str = ""  # the server lines are in this file, below the machine's root
    own_name_address: str = "{address}"  # in /etc/hosts
    root_owns_conf: bool = False
    is_linked: bool = False  # the configuration file is a link
    newline: str = "\n"
    refusal: str = ""  # the cause that the first check must name, if the ensemble cannot be adopted


SHAPES: Mapping[str, Shape] = {
    "administrator's guide": Shape(),
    "own line 0.0.0.0": Shape(own_line="0.0.0.0:2888:3888"),
    "docker image": Shape(
        "{name}:2888:3888;2181", "0.0.0.0:2888:3888;2181", properties="standaloneEnabled=true\nautopurge.purgeInterval=0\n"
    ),
    "debian with cloud-init's hosts": Shape(
        "{name}:2888:3888",
        properties=f"{PORT_LINE}quorumListenOnAllIPs=true\n",
        layout=DEBIAN,
        own_name_address="127.0.1.1",
        root_owns_conf=True,
    ),
    "helm chart": Shape(
        "{name}:2888:3888;2181",
        properties=f"{PORT_LINE}quorumListenOnAllIPs=true\nreconfigEnabled=false\nmaxCnxns=0\npreAllocSize=1024\n",
    ),
    "puppet with a leader that serves no client": Shape(
        properties=f"{PORT_LINE}clientPortAddress={{address}}\nleaderServes=no\n4lw.commands.whitelist=stat,ruok\n", layout=PUPPET
    ),
    "confluent's playbook": Shape("{name}:2888:3888", layout=CONFLUENT, root_owns_conf=True),
    "ansible with prometheus": Shape(
        "{name}:2888:3888",
        properties=f"{PORT_LINE}4lw.commands.whitelist=*\nmetricsProvider.httpPort=7000\n"
        "metricsProvider.className=org.apache.zookeeper.metrics.prometheus.PrometheusMetricsProvider\n",
        layout=ANSIBLE,
        is_linked=True,
    ),
    "exhibitor with ids from addresses": Shape("{address}\\:2888\\:3888", ids=(17, 130, 255)),
    "kubernetes operator": Shape(
        "{name}:2888:3888:participant;2181",
        properties=f"{DYNAMIC_LINES}skipACL=yes\nquorumListenOnAllIPs=false\n",
        dynamic_file="var/lib/zookeeper/zoo.cfg.dynamic",
    ),
    "elastic addresses": Shape("{public}:2888:3888", "0.0.0.0:2888:3888"),
    "0.0.0.0 has spread": Shape(
        last_line="0.0.0.0:2888:3888",
        properties=f"{PORT_LINE}{DYNAMIC_LINES}",
        dynamic_file="opt/zookeeper/conf/zoo.cfg.dynamic.100000000",
    ),
    "hadoop's ports, edited on windows": Shape(
        "{address}:3181:4181",
        properties="clientPort = 5181 \nforceSync=no\nsnapshot.trust.empty=true\n",
        client_port=5181,
        newline="\r\n",
    ),
    "enforced logins": Shape(
        properties=f"{PORT_LINE}enforce.auth.enabled=true\nenforce.auth.schemes=digest\n", refusal="with enforce.auth.enabled"
    ),
    "ids from a loop's index": Shape("{name}:2888:3888:participant;0.0.0.0:2181", ids=(0, 1, 2), refusal="has server 0"),
    "ids like kafka's brokers": Shape(ids=(1001, 1002, 1003), refusal="ids from 1 to 255"),
    "second interface": Shape("{second}:2888:3888", refusal="a second address of this machine"),
    "second interface behind 0.0.0.0": Shape(
        "{second}:2888:3888", "0.0.0.0:2888:3888", refusal="a second address of this machine"
    ),
    "plain port only for a sidecar": Shape(
        "{name}:2888:3888:participant;127.0.0.1:2181", properties="", refusal="is only at 127.0.0.1"
    ),
    "weights": Shape(properties=f"{PORT_LINE}group.1=1:2:3\nweight.1=1\nweight.2=1\nweight.3=1\n", refusal="one vote"),
    "ports of a guide for one machine": Shape("{address}:288{position}:388{position}", refusal="different ports"),
    "two voters and an observer": Shape(last_line="{address}:2888:3888:observer", refusal="three voters"),
}


def derive_addresses(address: str, position: int) -> dict[str, object]:
    """Return the values for a server's line."""
    first, second, third, fourth = address.split(".")
    return {
        "address": address,
        "name": f"zk{position}.example",
        "second": f"{first}.{second}.{int(third) + 100}.{fourth}",
        "public": f"{first}.{second}.{int(third) + 200}.{fourth}",
        "position": position,
    }


def write_files(shape: Shape, root: Path, addresses: Sequence[str], position: int) -> None:
    """Write one server's configuration, and its machine's file `hosts`."""
    values = [derive_addresses(address, index) for index, address in enumerate(addresses)]
    lines = [*[shape.line] * (len(addresses) - 1), shape.last_line or shape.line]
    lines[position] = shape.own_line or lines[position]
    members = "".join(f"server.{n}={line.format(**value)}\n" for n, line, value in zip(shape.ids, lines, values, strict=True))
    if shape.dynamic_file:
        (root / shape.dynamic_file).write_text(members)
        members = f"dynamicConfigFile={root / shape.dynamic_file}\n"
    properties = (shape.layout.lines + shape.properties).format(root=root, **values[position])
    file = root / shape.layout.file
    if shape.is_linked:
        file.unlink(missing_ok=True)
        file.symlink_to(root / "managed.cfg")
    text = f"dataDir={root}/{shape.layout.data}\n{TIMING_LINES}admin.enableServer=false\n{properties}{members}"
    file.write_text(text, newline=shape.newline)
    hosts = ["{address}"] * len(values)
    hosts[position] = shape.own_name_address
    names = "".join(f"{host} {{name}}\n".format(**value) for host, value in zip(hosts, values, strict=True))
    (root / "hosts").write_text(f"127.0.0.1 localhost\n{names}")
