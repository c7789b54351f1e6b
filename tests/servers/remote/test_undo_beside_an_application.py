"""The first run of an undo with --cluster gets through, while an application writes into the damaged znodes."""

import random
import re
import shlex
import threading
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager
from typing import Any

import pytest
from kazoo.client import KazooClient
from kazoo.exceptions import NodeExistsError

from tests.lab import ensemble, laptop
from tests.lab.restores import ensure_current_backup
from tests.lab.scenario_helpers import LONG_TIMEOUT_SECONDS
from tests.lab.settings import LONG_TIMEOUTS, deep_merge
from zkboot.cli import request_sender

USERS = [f"/users/u{number}" for number in range(5000)]
SECONDS_BETWEEN_WRITES = 0.01


@contextmanager
def storing_users(application: KazooClient) -> Iterator[set[str]]:
    """Store users in random order, and yield the growing set of those whose write was acknowledged."""
    stored: set[str] = set()
    is_over = threading.Event()

    def store() -> None:
        for path in random.Random(1).choices(USERS[100:], k=100_000):
            if is_over.wait(SECONDS_BETWEEN_WRITES):
                return
            try:
                application.create(path, b"new", makepath=True)
            except NodeExistsError:
                application.set(path, b"new")
            stored.add(path)

    with ThreadPoolExecutor() as pool:
        work = pool.submit(store)
        try:
            yield stored
        finally:
            is_over.set()
        work.result()


@pytest.mark.slow
@pytest.mark.parametrize("writes_before_the_answer", [200, pytest.param(3000, marks=pytest.mark.long)])
def test_the_first_run_gets_through(writes_before_the_answer: int, monkeypatch: pytest.MonkeyPatch) -> None:
    with laptop.open_stack_region() as region:
        laptop.SsmAgents(region, monkeypatch)
        zk = region.cluster(1, settings=deep_merge(LONG_TIMEOUTS, {"zookeeper": {"heap": "256m"}}))
        zk.wait_serving(1, LONG_TIMEOUT_SECONDS)
        ensure_current_backup(zk, zk.leader())
        with ensemble.client(zk.leader().address, 30) as application, ensemble.client(zk.leader().address, 30) as person:
            with application.transaction() as transaction:
                for path in ("/users", *USERS):
                    transaction.create(path, b"old")
            with person.transaction() as transaction:
                for path in (*USERS, "/users"):
                    transaction.delete(path)
            row = re.compile(f"zkboot (restore .*--session {person.client_id[0]:#x}) --until")
            command = zk.wait_until(lambda: row.search(laptop.run_zkboot_cli("history", "/users").out), "the stream has it")[1]

            with storing_users(application) as stored:

                def answer_slowly(*_: Any) -> None:
                    person.create("/users/later", b"new", makepath=True)  # this comes after the list, so it is not selected
                    count = len(stored) + writes_before_the_answer
                    zk.wait_until(lambda: len(stored) >= count, "the application has written on", 600)

                monkeypatch.setattr(request_sender, "confirm_with_cluster_name", answer_slowly)
                done = laptop.run_zkboot_cli(*shlex.split(command), "--delete-newer")
            assert done.code == 0 and "the undo has worked" in done.out, done.out + done.err
            assert f"as session {application.client_id[0]:#x}" in done.out and "is back" not in done.out
            answers = {path: application.get_async(path) for path in ("/users", "/users/later", *USERS)}
            expected = dict.fromkeys(["/users", *USERS], b"old") | dict.fromkeys(["/users/later", *stored], b"new")
            assert {path: answer.get()[0] for path, answer in answers.items()} == expected
