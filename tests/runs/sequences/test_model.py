"""The judge of sequences finds each kind of broken promise, and accepts what the manual allows."""

from dataclasses import replace

import pytest

from tests.tools.sequences import draw
from tests.tools.sequences.events import COPY, EVENTS
from tests.tools.sequences.model import BUSY, Excuse, Generation, History, Order, Sight, Write, of_status, wrongs

FIRST = Generation(1, 0)
WHOLE = Generation(2, 10)
AFTER_B = Generation(2, 10, whole=False, zxid=2)
IMPORTED = AFTER_B._replace(order=Order(frozenset("xy"), done=True))
INTERRUPTED = AFTER_B._replace(order=Order(frozenset("xy"), done=False))
THIRD = Generation(3, 20)
BEFORE_D = Generation(3, 20, whole=False, zxid=2, order=Order(frozenset("abc"), done=True))
ALLOWED = [Excuse(1)]


def history(names: str, session_ended: bool, generations: list[Generation], excuses: list[Excuse]) -> History:
    """The client writes a, b, c and d, 3 s apart, and gets no answer for u. In the last generation it sees `names`."""
    writes = [Write(name, zxid, 3.0 * zxid) for zxid, name in enumerate("abcd", 1)]
    last = Sight([FIRST, *generations][-1].epoch + 2, frozenset(names), session_ended, [])
    return History([Sight(1, frozenset(), False, writes), last], [FIRST, *generations], {"u"}, excuses)


@pytest.mark.parametrize(
    ("names", "session_ended", "generations", "excuses", "wrong"),
    [
        ("abcd", False, [], [], ""),
        ("abcdu", False, [WHOLE, THIRD], [], ""),
        ("ab", True, [AFTER_B], ALLOWED, ""),
        ("ab", True, [AFTER_B, THIRD], ALLOWED, ""),
        ("xy", True, [IMPORTED, THIRD], [], ""),
        ("xy", True, [INTERRUPTED, THIRD], [], ""),
        ("abcd", False, [INTERRUPTED, THIRD], [], ""),
        ("abc", True, [INTERRUPTED, THIRD._replace(whole=False, zxid=3)], [], ""),
        ("ab", True, [AFTER_B, BEFORE_D], ALLOWED, ""),
        ("ab", True, [WHOLE, BEFORE_D], ALLOWED, "(c to c) are gone"),
        ("ab", True, [AFTER_B._replace(zxid=3), BEFORE_D], ALLOWED, "(c to c) are gone"),
        ("abc", False, [], ALLOWED, "says that nothing was lost"),
        ("abc", False, [WHOLE], ALLOWED, "says that nothing was lost"),
        ("abcd", True, [WHOLE], ALLOWED, "the session has ended"),
        ("ab", False, [AFTER_B], ALLOWED, "the session lives on"),
        ("abcd", True, [AFTER_B], [], "has ended the sessions, although"),
        ("ab", True, [AFTER_B], [], "are gone, although"),
        ("ab", True, [AFTER_B], [Excuse(3)], "are gone, although"),
        ("a", True, [AFTER_B], ALLOWED, "only writes after 0x2"),
        ("a", True, [AFTER_B._replace(zxid=1)], ALLOWED, "the writes of 6.0 s"),
        ("abd", True, [AFTER_B], ALLOWED, "a hole"),
        ("", True, [AFTER_B._replace(zxid=0)], [Excuse(1, 1000)], "the tree is empty"),
        ("abcdx", False, [WHOLE], [], "another history"),
        ("abcd", True, [IMPORTED, THIRD], ALLOWED, "another history"),
        ("x", True, [IMPORTED, THIRD._replace(whole=False)], ALLOWED, "(y to y) are gone"),
    ],
)
def test_judgement(names: str, session_ended: bool, generations: list[Generation], excuses: list[Excuse], wrong: str) -> None:
    found = "\n".join(wrongs(history(names, session_ended, generations, excuses)))
    assert wrong in found if wrong else not found


def test_a_busy_machine_never_makes_a_longer_loss_right() -> None:
    lossy = history("a", True, [AFTER_B._replace(zxid=1)], ALLOWED)
    assert [BUSY in wrong for wrong in wrongs(lossy)] == [False]
    lossy.writes = {name: write._replace(stalled=write.at / 2) for name, write in lossy.writes.items()}
    assert [BUSY in wrong for wrong in wrongs(lossy)] == [True]


def test_a_hidden_write_is_expected_as_long_as_its_history_goes_on() -> None:
    for names, generations, expected in (("acd", [], "abcd"), ("acd", [WHOLE], "abcd"), ("a", [AFTER_B], "a")):
        assert replace(history(names, False, generations, []), hidden=["b"]).sights[-1].tree == set(expected)


def test_status_must_tell_of_a_loss_also_after_a_later_generation() -> None:
    lossy, whole = history("ab", True, [AFTER_B, THIRD], ALLOWED), history("abcd", False, [WHOLE], [])
    assert list(of_status(lossy, "nothing was lost")) and not list(of_status(lossy, "the lost period is"))
    assert list(of_status(whole, "the lost period is")) and not list(of_status(whole, "nothing was lost"))


def test_the_first_hundred_seeds_draw_each_event_and_can_be_named_by_hand() -> None:
    sequences = [draw.drawn(seed) for seed in range(1, 101)]
    assert {step.event for one in sequences for step in one.steps} == set(EVENTS) - {"wait"}
    assert sum(COPY in one.needs for one in sequences) == 50 and {one.size for one in sequences} == {1, 2, 3, 4, 5}
    assert {len(one.steps) for one in sequences} == {2, 3, 4}
    assert [draw.named(one.seed, str(one)) for one in sequences] == sequences


@pytest.mark.parametrize("words", ["late", "improt", "import:soon", "import@nobody", "move-back", "move certificates"])
def test_a_wrong_name_is_refused(words: str) -> None:
    with pytest.raises(ValueError, match="there are: "):
        draw.named(1, words)
