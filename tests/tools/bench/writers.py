"""Clients that write until standard input ends, one write after the other: `python -m tests.tools.bench.writers HOSTS COUNT`.

It is a process of its own, so that the measured clients do not share an interpreter with the emulated region. It prints `ready`
when all clients are connected. At the end it prints JSON: when each write was acknowledged (monotonic), and how long each took,
in seconds.
"""

import json
import sys
import threading
import time
from contextlib import suppress

from kazoo.client import KazooClient
from kazoo.exceptions import KazooException

Write = tuple[float, float]


def main() -> None:
    hosts, count = sys.argv[1], int(sys.argv[2])
    writes: list[Write] = []
    ended, connected = threading.Event(), threading.Barrier(count + 1, timeout=60)
    given = hosts, writes, connected, ended
    threads = [threading.Thread(target=write, args=(number, *given), daemon=True) for number in range(count)]
    for thread in threads:
        thread.start()
    connected.wait()
    print("ready", flush=True)
    sys.stdin.read()
    ended.set()
    for thread in threads:
        thread.join()
    print(json.dumps(writes))


def write(number: int, hosts: str, writes: list[Write], connected: threading.Barrier, ended: threading.Event) -> None:
    client = KazooClient(hosts, timeout=30)
    client.start(30)
    try:
        client.ensure_path("/felt")
        path = client.create(f"/felt/{number}-", b"", sequence=True)
        connected.wait()
        while not ended.is_set():
            began = time.monotonic()
            with suppress(KazooException):
                client.set(path, b"x" * 200)
                now = time.monotonic()
                writes.append((now, now - began))
    finally:
        client.stop()
        client.close()


if __name__ == "__main__":
    main()
