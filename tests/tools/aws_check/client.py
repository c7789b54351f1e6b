"""The remembering client, which runs on an instance of its own beside the ensemble.

It writes all the time and remembers each acknowledged write. The image has what it needs: Python, boto3 and kazoo.

    client.py write CLUSTER REGION         writes until it is stopped
    client.py tell SINCE                   how the ensemble and the writes are, with the longest gap since then; as JSON
    client.py check                        which acknowledged writes are missing; as JSON
    client.py create|delete|exists PATH    whether the znode exists afterwards
    client.py connects [REGION PARAMETER]  whether a member answers a read: in plain text, or with this certificate
    client.py servers HOSTS                the ids of the servers that many sessions with this connect string have reached
"""

import json
import logging
import re
import socket
import ssl
import sys
import threading
import time
from collections.abc import Iterable, Iterator, Sequence
from contextlib import contextmanager
from itertools import pairwise
from pathlib import Path
from typing import Any

FOLDER = Path("/var/lib/zkboot-check")
LOG = FOLDER / "acknowledged"  # a line for each acknowledged write: its number and the time
HOSTS = FOLDER / "hosts"  # the members' addresses, as the group has them now
CERTIFICATE = FOLDER / "client.pem"
ROOT = "/check"
TOGETHER = 1000  # writes below one znode, so that one answer can list them
PAUSE = 0.05  # seconds between writes
LOOK_EVERY = 3.0  # seconds between two looks at the members' addresses
CONNECT = 2.0  # seconds until a server that does not answer is left for the next; kazoo would wait for a whole session timeout
ANSWER = 3.0  # seconds until a write without an answer counts as unknown: neither acknowledged nor lost
PORT = 2181
SESSIONS = 20  # so many miss one of three servers once in a thousand times
READER = ("digest", "reader:reader")  # an ensemble with DNS records hides its configuration from all other clients


def path_of(number: int) -> str:
    return f"{ROOT}/{number // TOGETHER:05}/{number:08}"


def longest_gap(times: Sequence[float], since: float, now: float) -> float:
    """Return the longest time without an acknowledged write between `since` and `now`. It may have begun before."""
    before = [moment for moment in times if moment <= since][-1:] or [since]
    moments = [*before, *(moment for moment in times if since < moment <= now), now]
    return max(later - earlier for earlier, later in pairwise(moments))


def missing(acknowledged: Iterable[int], found: Iterable[int]) -> list[list[int]]:
    """Return the acknowledged writes that were not found, as ranges, because Systems Manager shortens long answers."""
    ranges: list[list[int]] = []
    for number in sorted(set(acknowledged) - set(found)):
        if ranges and ranges[-1][1] == number - 1:
            ranges[-1][1] = number
        else:
            ranges.append([number, number])
    return ranges


def remembered() -> tuple[list[int], list[float]]:
    """Return the numbers and the times of the acknowledged writes. The last line may still be incomplete."""
    lines = [line.split() for line in LOG.read_text().split("\n")[:-1]] if LOG.exists() else []
    return [int(number) for number, _ in lines], [float(moment) for _, moment in lines]


def client(**more: Any) -> Any:
    """Return a client that speaks TLS with the certificate for clients."""
    from kazoo.client import KazooClient
    from kazoo.handlers.threading import SequentialThreadingHandler

    handler: Any = SequentialThreadingHandler()
    connect = handler.create_connection
    handler.create_connection = lambda *given, **options: connect(*given, **{**options, "timeout": CONNECT})
    files = dict.fromkeys(("ca", "certfile", "keyfile"), str(CERTIFICATE))
    chosen = {"hosts": HOSTS.read_text(), "use_ssl": True, **files, **more}
    return KazooClient(timeout=10.0, handler=handler, check_hostname=True, **chosen)


@contextmanager
def connected(seconds: float, **more: Any) -> Iterator[Any]:
    one = client(**more)
    try:
        one.start(timeout=seconds)
        yield one
    finally:
        one.stop()
        one.close()


def fetch(ssm: Any, parameter: str, file: Path) -> None:
    """Fetch a certificate, unless it is here already."""
    if not file.exists():
        pem = ssm.get_parameter(Name=parameter, WithDecryption=True)["Parameter"]["Value"]
        file.touch(mode=0o600)
        file.write_text(pem)


def write(cluster: str, region: str) -> None:
    import boto3
    from kazoo.exceptions import KazooException, NoNodeError
    from kazoo.handlers.threading import KazooTimeoutError
    from kazoo.retry import KazooRetry

    FOLDER.mkdir(exist_ok=True)
    prepare(boto3.Session(region_name=region), cluster)
    writer = client(connection_retry=KazooRetry(max_tries=-1, delay=0.1, backoff=1, max_jitter=0))
    writer.start_async()
    followed = HOSTS.read_text()
    number = max(remembered()[0], default=0)
    with LOG.open("a") as log:
        while True:
            time.sleep(PAUSE)
            if (hosts := HOSTS.read_text()) != followed:
                writer.set_hosts(hosts)
                followed = hosts
            if not writer.connected:
                continue
            number += 1
            try:
                writer.create_async(path_of(number), str(number).encode()).get(timeout=ANSWER)
            except NoNodeError:
                parent = path_of(number).rpartition("/")[0]
                try:
                    writer.create_async(parent, makepath=True).get(timeout=ANSWER)
                except (KazooException, KazooTimeoutError):
                    continue
            except (KazooException, KazooTimeoutError):
                continue
            else:
                log.write(f"{number} {time.time():.3f}\n")
                log.flush()


def prepare(session: Any, cluster: str) -> None:
    """Fetch the certificate, and follow the members' addresses from now on."""
    from botocore.exceptions import BotoCoreError, ClientError

    ec2, ssm = session.client("ec2"), session.client("ssm")
    ours = [{"Name": "tag:aws:autoscaling:groupName", "Values": [f"zkboot-{cluster}"]}]
    running = [{"Name": "instance-state-name", "Values": ["running"]}]

    def look() -> bool:
        try:
            told = ec2.describe_instances(Filters=ours + running)["Reservations"]
            addresses = sorted(found["PrivateIpAddress"] for part in told for found in part["Instances"])
            fetch(ssm, f"/zkboot/{cluster}/client", CERTIFICATE)
        except (BotoCoreError, ClientError) as error:
            print(f"waiting: {error}", flush=True)
            return False
        if addresses:
            part = HOSTS.with_suffix(".part")
            part.write_text(",".join(f"{address}:{PORT}" for address in addresses))
            part.rename(HOSTS)
        return bool(addresses)

    def follow() -> None:
        while True:
            time.sleep(LOOK_EVERY)
            look()

    while not look():
        time.sleep(LOOK_EVERY)
    threading.Thread(target=follow, daemon=True).start()


def tell(since: float) -> dict[str, Any]:
    """Tell the time, the acknowledged writes, the longest gap, and for each voter's address the mode of its server."""
    now = time.time()
    numbers, times = remembered()
    return {
        "now": now,
        "acknowledged": len(numbers),
        "silent": now - times[-1] if times else None,
        "gap": longest_gap(times, since, now) if times else None,
        "voters": {address: mode_of(address) for address in voters()} if HOSTS.exists() else {},
    }


def voters() -> list[str]:
    from kazoo.exceptions import KazooException
    from kazoo.handlers.threading import KazooTimeoutError

    try:
        with connected(5, auth_data=[READER]) as reader:
            text = reader.get_async("/zookeeper/config").get(timeout=ANSWER)[0].decode()
    except (KazooException, KazooTimeoutError):
        return []
    return re.findall(r"^server\.\d+=([^:]+):\d+:\d+:participant;", text, re.MULTILINE)


def mode_of(address: str) -> str:
    """Return leader or follower, or "" if the server does not serve."""
    tls = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
    tls.load_verify_locations(CERTIFICATE)
    tls.load_cert_chain(CERTIFICATE)
    try:
        with tls.wrap_socket(socket.create_connection((address, PORT), ANSWER), server_hostname=address) as connection:
            connection.sendall(b"srvr")
            answer = b"".join(iter(lambda: connection.recv(4096), b""))
    except OSError:
        return ""
    found = re.search(rb"^Mode: (\w+)", answer, re.MULTILINE)
    return found[1].decode() if found else ""


def check() -> dict[str, Any]:
    """Read all acknowledged writes back. The answers count only after a write, which only a leader with a quorum accepts."""
    from kazoo.exceptions import NoNodeError

    numbers, _ = remembered()
    found: list[int] = []
    with connected(30) as reader:
        reader.create_async(f"{ROOT}/read", makepath=True, sequence=True).get(timeout=30)
        for folder in sorted({path_of(number).rpartition("/")[0] for number in numbers}):
            try:
                found += map(int, reader.get_children_async(folder).get(timeout=30))
            except NoNodeError:
                continue
    return {"acknowledged": len(numbers), "lost": missing(numbers, found)}


def znode(action: str, path: str) -> bool:
    """A repeated action changes nothing."""
    with connected(30) as one:
        if action == "create":
            one.ensure_path(path)
        elif action == "delete":
            one.delete(path, recursive=True)
        one.sync(path)
        return one.exists(path) is not None


def connects(region: str = "", parameter: str = "") -> bool:
    """A server that requires a certificate still gives everybody a session, and ends it at the first request."""
    import boto3
    from kazoo.exceptions import KazooException
    from kazoo.handlers.threading import KazooTimeoutError

    file = FOLDER / "application.pem"
    if parameter:
        fetch(boto3.client("ssm", region_name=region), parameter, file)
    try:
        with connected(10, use_ssl=bool(parameter), certfile=str(file), keyfile=str(file)) as one:
            return one.exists_async("/").get(timeout=10) is not None
    except (KazooException, KazooTimeoutError):
        return False


def servers(hosts: str) -> list[int]:
    """Each session must be able to write. The first byte of a session's id is the id of its server."""
    found = set()
    for _ in range(SESSIONS):
        with connected(15, hosts=hosts) as one:
            one.create_async(f"{ROOT}/through", makepath=True, ephemeral=True, sequence=True).get(timeout=ANSWER)
            found.add(one.client_id[0] >> 56 & 0xFF)
    return sorted(found)


def main(command: str, *arguments: str) -> None:
    logging.getLogger("kazoo").setLevel(logging.CRITICAL)  # it warns of every lost connection, and many are lost here
    commands: dict[str, Any] = {one.__name__: one for one in (write, check, connects, servers)}
    commands["tell"] = lambda since: tell(float(since))
    print(json.dumps(commands[command](*arguments) if command in commands else znode(command, *arguments)))


if __name__ == "__main__":
    main(*sys.argv[1:])
