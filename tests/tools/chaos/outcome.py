"""The result of a cell, and the file that keeps it."""

from typing import Any, NamedTuple

from tests.tools.report.played import Results, kept_in

BIN = 0.5  # seconds; the writes of this time are counted together

HEALED = "healed"
LOST = "lost"  # recovered, without writes that no survivor held
HALTED = "halted"  # no disk is left, and the ensemble did not come back from the bucket: an operator must decide
UNTOUCHED = "nothing was struck"  # no server ran there, or no member asked AWS meanwhile
IMPOSSIBLE = "not possible here"
PROBLEM = "problem"


class Said(NamedTuple):
    """One sentence of zkboot. `second` counts from the beginning of the run's ledger."""

    second: float
    who: str  # the instance, and its role when the cell began
    text: str


class Outcome(NamedTuple):
    """The result. Times are seconds since the beginning of the ledger, or -1 if the event did not happen."""

    cell: str
    kind: str  # HEALED or another kind
    why: str = ""  # the reason, if the kind is not HEALED
    acknowledged: int = 0
    lost: int = 0
    lost_seconds: float = 0.0  # from the first lost write to the fault
    unknown: int = 0  # writes without an answer
    longest_gap: float = 0.0  # seconds without an acknowledged write
    struck: float = -1.0
    ended: float = -1.0  # the end of a fault that lasts
    healed: float = -1.0
    took: float = 0.0  # seconds, the whole cell
    writes: tuple[int, ...] = ()  # acknowledged in each BIN
    sentence: str = ""
    said: tuple[Said, ...] = ()
    code: str = ""  # the digest of zkboot's code in this run

    @property
    def time_to_heal(self) -> float:
        """The seconds from the fault to the recovery. For a fault that lasts, they count from its end."""
        return max(0.0, self.healed - max(self.struck, self.ended)) if self.healed >= 0 else -1.0

    @property
    def name(self) -> str:
        return self.cell

    @property
    def bad(self) -> bool:
        return self.kind == PROBLEM

    @property
    def line(self) -> str:
        if self.kind in (IMPOSSIBLE, PROBLEM, UNTOUCHED):
            return f"{self.cell}: {self.kind}: {self.why}"
        healed = self.kind if self.kind == HALTED else f"healed after {self.time_to_heal:.1f} s"
        lost = "not read back" if self.kind == HALTED else f"{self.lost} lost ({self.lost_seconds:.1f} s)"
        figures = f"{self.acknowledged} writes, {lost}, longest gap {self.longest_gap:.1f} s"
        return f"{self.cell}: {healed}, {figures} ({self.took:.0f} s): {self.sentence}"


def of_json(fields: dict[str, Any]) -> Outcome:
    found = Outcome(**fields)
    return found._replace(writes=tuple(found.writes), said=tuple(Said(*said) for said in found.said))


RESULTS = Results(kept_in("chaos"), of_json)
