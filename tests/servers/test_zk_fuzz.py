"""Changed copies of real files. A reader finds a change anywhere in a log or a snapshot and names its offset, and it never hangs.

A reader may accept only what ZooKeeper's own format leaves open: a log that ends earlier, with a length of 0 or -1 or a missing
end byte, as after a power cut. Its records are then the first of the true records.

A reader also accepts a change with the same Adler-32 checksum, for example about eleven bytes in reverse order. ZooKeeper's own
checksums cannot show it, so zkboot's reader cannot either. The SHA-256 of a backup's archive shows such a change if it happens
after the copy, and a drill shows it by the digest of the tree.

FUZZ=100 in the environment runs so many times more examples.
"""

import os
import re
import shutil
import zlib
from collections.abc import Iterator
from pathlib import Path
from typing import NamedTuple

import pytest
from hypothesis import HealthCheck, given, settings
from hypothesis import strategies as st
from kazoo.client import KazooClient

from tests.lab.servers import open_machines
from zkboot.backup import file_selection, tarball
from zkboot.backup.tarball import WrittenTarball
from zkboot.errors import DamagedData, UnknownFact
from zkboot.zookeeper.file_formats import data_files, transactions, txnlog

LARGEST = 2 * 1_048_575
AT_AN_OFFSET = re.compile(r"offset \d+")
TIMES = int(os.environ.get("FUZZ", "1"))
EXAMPLES = settings(max_examples=300 * TIMES, deadline=None, suppress_health_check=[HealthCheck.function_scoped_fixture])


class Real(NamedTuple):
    """Files that a real server has written: the folder, a log in the middle, and the newest snapshot."""

    folder: Path
    log: Path
    snapshot: Path


@pytest.fixture(autouse=True)
def no_pauses(monkeypatch: pytest.MonkeyPatch) -> None:
    """Skip the pauses: no server writes to these files, so more data will never come."""
    monkeypatch.setattr(file_selection, "RETRY_DELAY_SECONDS", 0.0)


@pytest.fixture(scope="module")
def real(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Real]:
    extra = {"admin.enableServer": False, "preAllocSize": 64}
    with open_machines(tmp_path_factory.mktemp("made"), 1, snap_count=40, extra=extra) as (machine,):
        machine.create()
        client = KazooClient(f"{machine.address}:2181")
        client.start()
        for number in range(90):
            client.create(f"/node-{number}", bytes(range(number)))
            if number % 3 == 0:
                client.delete(f"/node-{number}")
        many = client.transaction()
        many.create("/m")
        many.set_data("/node-1", b"B" * 40)
        many.commit()
        machine.kill()
        client.stop()
        kept = tmp_path_factory.mktemp("kept") / "version-2"
        shutil.copytree(machine.data / "version-2", kept)
    logs = data_files.list_data_files(str(kept), data_files.LOG_PREFIX)
    snapshots = data_files.list_data_files(str(kept), data_files.SNAPSHOT_PREFIX)
    yield Real(kept, Path(logs[-2].path), Path(snapshots[-1].path))


@st.composite
def mutations(draw: st.DrawFn) -> list[tuple[str, float, bytes]]:
    """Draw changes, one after the other: the kind, the place (as a share of the file's length) and the bytes."""
    kinds = st.sampled_from(["replace", "insert", "cut", "end", "zero", "swap"])
    where = st.floats(0, 1, exclude_max=True)
    return draw(st.lists(st.tuples(kinds, where, st.binary(min_size=1, max_size=40)), min_size=1, max_size=3))


def mutated(body: bytes, steps: list[tuple[str, float, bytes]], used: int) -> bytes:
    """Apply the changes to the `used` part of a preallocated log. Changes in the rest would test nothing."""
    for kind, where, data in steps:
        at = int(where * min(len(body), used))
        if kind == "replace":
            body = body[:at] + data + body[at + len(data) :]
        elif kind == "insert":
            body = body[:at] + data + body[at:]
        elif kind == "cut":
            body = body[:at] + body[at + len(data) :]
        elif kind == "end":
            body = body[:at]
        elif kind == "zero":
            body = body[:at] + bytes(len(data)) + body[at + len(data) :]
        else:
            middle = body[at : at + len(data)]
            body = body[:at] + middle[::-1] + body[at + len(data) :]
    return body


def sealed_alike(body: bytes, good: bytes) -> bool:
    return zlib.adler32(body) == zlib.adler32(good)


@EXAMPLES
@given(steps=mutations())
def test_a_log(real: Real, tmp_path: Path, steps: list[tuple[str, float, bytes]]) -> None:
    true = list(txnlog.read_log(str(real.log), LARGEST))
    path = tmp_path / real.log.name
    body = mutated(real.log.read_bytes(), steps, true[-1].end_offset)
    path.write_bytes(body)
    if sealed_alike(body, real.log.read_bytes()):
        return
    try:
        found = list(txnlog.read_log(str(path), LARGEST))
    except DamagedData as damage:
        assert AT_AN_OFFSET.search(str(damage)) and str(path) in str(damage)
        return
    known = {record.payload for record in true}
    assert all(record.payload in known for record in found), "a transaction that nobody made"
    order = [record.zxid for record in found]
    if order == sorted(set(order)) and order[:1] == [true[0].zxid] and order == list(range(order[0], order[0] + len(order))):
        assert [record.payload for record in found] == [record.payload for record in true[: len(found)]]


@EXAMPLES
@given(steps=mutations())
def test_a_snapshot(real: Real, tmp_path: Path, steps: list[tuple[str, float, bytes]]) -> None:
    good = real.snapshot.read_bytes()
    path = tmp_path / real.snapshot.name
    body = mutated(good, steps, len(good))
    path.write_bytes(body)
    if sealed_alike(body, good):
        return
    with pytest.raises(DamagedData, match=AT_AN_OFFSET) as raised:
        data_files.verify_snapshot_file(str(path))
    assert str(path) in str(raised.value)


@settings(EXAMPLES, max_examples=80 * TIMES)
@given(steps=mutations(), newest=st.booleans())
def test_what_a_backup_makes_of_a_folder(real: Real, tmp_path: Path, steps: list[tuple[str, float, bytes]], newest: bool) -> None:
    """The result is a complete set of files that can be counted, or an error, and never a wrong set.

    At worst, the set has an older snapshot of this folder.
    """
    folder = tmp_path / "version-2"
    shutil.rmtree(folder, ignore_errors=True)
    shutil.copytree(real.folder, folder)
    victim = folder / (real.snapshot.name if newest else real.log.name)
    good = victim.read_bytes()
    victim.write_bytes(mutated(good, steps, 8000))
    if sealed_alike(victim.read_bytes(), good):
        return
    try:
        with file_selection.open_consistent_files(file_selection.DataFolders(str(folder), str(folder), LARGEST), 0) as found:
            written: WrittenTarball = tarball.write_tarball(found, 1.7e9, LARGEST, lambda data: None)
    except (DamagedData, UnknownFact) as error:
        assert AT_AN_OFFSET.search(str(error)) or isinstance(error, UnknownFact), error
        return
    paths = [str(folder / Path(file.path).name) for file in written.files]
    true = data_files.verify_snapshot_file(str(real.folder / Path(paths[0]).name))
    assert data_files.verify_snapshot_file(paths[0]) == true
    last = {
        record.zxid: record.payload
        for log in data_files.list_data_files(str(real.folder), data_files.LOG_PREFIX)
        for record in txnlog.read_log(log.path, LARGEST)
    }
    for path in paths[1:]:
        assert all(last[record.zxid] == record.payload for record in txnlog.read_log(path, LARGEST))


def test_a_log_of_no_bytes(real: Real, tmp_path: Path) -> None:
    """A power cut can leave an empty log that was just created. A server starts with such files."""
    folder = tmp_path / "version-2"
    shutil.copytree(real.folder, folder)
    with file_selection.open_consistent_files(file_selection.DataFolders(str(folder), str(folder), LARGEST), 0) as found:
        last = found.last_zxid
    (folder / f"log.{last + 1:x}").touch()
    with file_selection.open_consistent_files(file_selection.DataFolders(str(folder), str(folder), LARGEST), last) as found:
        written = tarball.write_tarball(found, 1.7e9, LARGEST, lambda data: None)
    assert written.last == last and f"version-2/log.{last + 1:x}" not in [file.path for file in written.files]


def test_no_snapshot_yet(real: Real, tmp_path: Path) -> None:
    folder = tmp_path / "version-2"
    shutil.copytree(real.folder, folder, ignore=shutil.ignore_patterns("snapshot.*"))
    with (
        pytest.raises(UnknownFact, match="holds no snapshot yet, without which no server starts"),
        file_selection.open_consistent_files(file_selection.DataFolders(str(folder), str(folder), LARGEST), 0),
    ):
        pass


@EXAMPLES
@given(body=st.binary(max_size=200))
def test_a_transaction_that_is_none(real: Real, body: bytes) -> None:
    """The reader of transactions gets random bytes after a valid header."""
    (first, *_) = txnlog.read_log(str(real.log), LARGEST)
    record = first._replace(payload=first.payload[:32] + body)
    try:
        effect = transactions.decode_effect(record, "log.1")
    except DamagedData as damage:
        assert "log.1, offset" in str(damage)
    else:
        assert all(isinstance(path, str) for path, _ in effect.created_and_deleted_paths)
