"""A new server's data is compared with the leader's by the digests of real servers."""

from collections.abc import Callable
from contextlib import suppress
from pathlib import Path

from tests.lab.ensemble import client
from tests.lab.gray import falsify
from tests.lab.servers import Machine, machines
from tests.lab.settings import SMALL_JVM
from zkboot.errors import UnknownFact
from zkboot.model import Comparison, Role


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
            falsify(two.data, b"12 euro")
            two.start()
            until(two, one, "other data", lambda found: found.mismatches > 0)
            session.set("/price", b"14 euro")
            until(two, one, "the same data again", lambda found: found.behind == 0 == found.mismatches)
            assert not two.server.pulse(two.address).differs

            two.kill()
            other = Machine(tmp_path, 2, jvm_flags=(*SMALL_JVM, "-Dfile.encoding=ISO-8859-1"))
            other.address = two.address
            session.create("/müller")
            other.start()
            until(other, one, "a charset is no difference", lambda found: found.behind == 0 == found.mismatches)
            assert other.server.pulse(other.address).differs
