"""A new server's data is compared with the leader's by the digests of real servers."""

from collections.abc import Callable
from contextlib import suppress
from pathlib import Path

from tests.lab.ensemble import client
from tests.lab.servers import Machine, machines
from zkboot.errors import UnknownFact
from zkboot.model import Comparison, Role
from zkboot.zookeeper import formats


def falsify(machine: Machine, text: bytes, other: bytes) -> None:
    """Replace a text in the machine's transaction logs."""
    for log in (machine.data / "version-2").glob("log.*"):
        with log.open("rb") as file:
            formats.expect_header(file, str(log))
            begin = file.tell()
            records = [record.payload for record in formats.read_records(file, str(log), begin, 1 << 20)]
        packed = b"".join(formats.pack_record(payload.replace(text, other)) for payload in records)
        log.write_bytes(log.read_bytes()[:begin] + packed)


def until(new: Machine, old: Machine, what: str, holds: Callable[[Comparison], bool]) -> None:
    """Compare until this holds. A server that has just joined does not always answer."""

    def compared() -> bool:
        with suppress(UnknownFact):
            return holds(new.server.compare(new.address, old.address))
        return False

    new.wait(what, compared)


def test_other_data_are_found_and_only_while_they_differ(tmp_path: Path) -> None:
    """A server that copies the leader's data during writes differs until it has these writes too."""
    with machines(tmp_path, 2) as (one, two):
        one.create()
        two.join(one, Role.OBSERVER)
        with client(one.address) as session:
            session.create("/price", b"12 euro")
            until(two, one, "the same data", lambda found: found.behind == 0 == found.mismatches)
            two.kill()
            falsify(two, b"12 euro", b"13 euro")
            two.start()
            until(two, one, "other data", lambda found: found.mismatches > 0)
            session.set("/price", b"14 euro")
            until(two, one, "the same data again", lambda found: found.behind == 0 == found.mismatches)
