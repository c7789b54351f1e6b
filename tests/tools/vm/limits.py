"""Stories that give each unit with a memory limit its largest input. The unit must do its work, and must not be killed."""

import http.client
import secrets
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import closing, contextmanager

from tests.lab import ensemble
from tests.lab.vm.machine import TIMEOUT_SECONDS
from tests.lab.vm.region import METRICS_PORT
from tests.tools.vm.member import Member

MB = 1_000_000  # a little less than the largest request to a server
RECORD_MB = 67  # the end of a session, as large as jute.maxbuffer.extrasize allows with this heap
JOURNAL_MB = 30
CONNECTIONS = 50  # a server takes 60 from one address, and zkboot-metrics.service has 64 threads
# Each client asks for more than the kernel's buffers hold, and all ask before any reads.
SLOW_READERS = f"""
import socket, struct
def framed(message): return struct.pack(">i", len(message)) + message
def read(file): return file.read(struct.unpack(">i", file.read(4))[0])
files = [socket.create_connection(("127.0.0.1", 2181)).makefile("rwb") for _ in range({CONNECTIONS})]
for file in files:
    file.write(framed(struct.pack(">iqiqi16x", 0, 0, 40_000, 0, 16))); file.flush(); read(file)
    for xid in range(1, 5): file.write(framed(struct.pack(">ii", xid, 4) + framed(b"/large") + bytes(1)))
    file.flush()
print(sum(len(read(file)) for file in reversed(files) for _ in range(4)))
"""
LONG_LINES = f"""
for line in $(seq {JOURNAL_MB}); do
    {{ printf 'PRIORITY=3\\nMESSAGE=%s' $line; head --bytes={MB} /dev/zero | tr '\\0' x; echo; }} | logger --journald
done
"""


@contextmanager
def surviving(member: Member, unit: str) -> Iterator[None]:
    """Expect that the same process runs in the unit after the block, and that the kernel has killed none."""
    show = (
        f"systemctl show --property=InvocationID {unit}; grep oom_kill /sys/fs/cgroup/system.slice/{unit}.service/memory.events"
    )
    before = member.machine.shell(show)
    member.tell(f"loading {unit}.service")
    yield
    assert member.machine.shell(show) == before, f"{unit} was killed, or has failed"


def peak(member: Member, unit: str) -> str:
    used, limit = member.machine.shell(f"cd /sys/fs/cgroup/system.slice/{unit}.service; cat memory.peak memory.max").split()
    return f"at most {int(used) >> 20} of {int(limit) >> 20} MiB, with the page cache"


def stream(member: Member) -> str:
    with surviving(member, "zkboot-stream"):
        with ensemble.client(member.machine.address, TIMEOUT_SECONDS) as client:
            client.create("/session")  # the server keeps metrics under each name of the top level
            for _ in range(RECORD_MB):
                client.create(f"/session/{secrets.token_hex(MB // 2)}", ephemeral=True)

        def sent() -> bool:
            return any(int(key.split("-")[-2], 16) >= zxid for key in member.keys("streams"))

        with ensemble.client(member.machine.address, TIMEOUT_SECONDS) as client:
            zxid = client.retry(client.set, "/", b"").mzxid
        member.wait(sent, "the write after the large record is in the bucket")
    return f"a record of {RECORD_MB} MB: {peak(member, 'zkboot-stream')}"


def logs(member: Member) -> str:
    last = secrets.token_hex()
    with surviving(member, "zkboot-logs"):
        with member.region.aws_unavailable(calls="logs:*"):
            member.machine.shell(f"{LONG_LINES} logger --priority=err {last}")
        member.wait(lambda: member.logged(last), "the last line is in CloudWatch Logs", 10)
    return f"a backlog of {JOURNAL_MB} lines of 1 MB: {peak(member, 'zkboot-logs')}"


def metrics(member: Member) -> str:
    def scrape(_: int) -> bytes:
        with closing(http.client.HTTPConnection(member.machine.address, METRICS_PORT, TIMEOUT_SECONDS)) as connection:
            connection.request("GET", "/metrics")
            return connection.getresponse().read()

    with surviving(member, "zkboot-metrics"), ThreadPoolExecutor(CONNECTIONS) as pool:
        member.wait(lambda: b"znode_count" in (page := scrape(0)) and b"zkboot_" in page, "the page is complete", 10)
        pages = list(pool.map(scrape, range(CONNECTIONS)))
    assert all(b"zkboot_" in page for page in pages), "a page has no metrics"
    return f"{CONNECTIONS} scrapes at once: {peak(member, 'zkboot-metrics')}"


def localhost(member: Member) -> str:
    with ensemble.client(member.machine.address, TIMEOUT_SECONDS) as client:
        client.create("/large", bytes(MB))
    with surviving(member, "zookeeper-localhost"):
        read = int(member.machine.shell(f"python3 <<'END'{SLOW_READERS}END")) // MB
    assert read == 4 * CONNECTIONS, f"the clients got only {read} MB"
    return f"{CONNECTIONS} clients that read {read} MB late: {peak(member, 'zookeeper-localhost')}"
