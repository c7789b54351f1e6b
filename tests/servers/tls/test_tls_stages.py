"""The rule by which a serving ensemble changes to or from TLS.

Members may join and leave, and the setting may change at any time.
"""

from itertools import product

from zkboot.model import TlsStage
from zkboot.settings.keys import Zookeeper
from zkboot.tls.stage_selection import choose_desired_stage, explain_why_tls_is_off
from zkboot.tls.tls_stages import choose_compatible_stage, connects_with_tls

SIZE = 4  # three members, and a replacement beside them


def together(levels: tuple[TlsStage, ...]) -> bool:
    return max(levels) - min(levels) <= 1


def reached() -> set[tuple[TlsStage, ...]]:
    """Return every ensemble that joins and leaves can produce, from each beginning, if the setting changes at any time."""
    known: set[tuple[TlsStage, ...]] = set()
    new = {(level,) for level in TlsStage}
    while new:
        known |= new
        joined = {tuple(sorted((*e, choose_compatible_stage(wish, e)))) for e, wish in product(known, TlsStage) if len(e) < SIZE}
        left = {e[:i] + e[i + 1 :] for e in known if len(e) > 1 for i in range(len(e))}
        new = (joined | left) - known
    return known


def test_no_two_members_are_ever_more_than_one_level_apart() -> None:
    found = reached()
    assert len(found) > 30 and all(together(levels) for levels in found)


def test_whoever_speaks_tls_is_understood_by_every_other() -> None:
    for levels in reached():
        assert not any(map(connects_with_tls, levels)) or TlsStage.PLAIN not in levels


def test_three_refreshes_lead_from_any_level_to_any_other() -> None:
    for level, wish in product(TlsStage, TlsStage):
        members = [level] * 3
        for _ in range(3 * len(members)):
            members = [*members[1:], choose_compatible_stage(wish, members)]
        assert members == [wish] * 3


def test_without_the_setting_an_ensemble_keeps_what_it_has() -> None:
    """A new ensemble uses TLS. One of the first release is plain text, and stays so with a new image."""
    unset, by_hand = Zookeeper(tls=""), Zookeeper(tls="", extra={"sslQuorum": True})
    assert choose_desired_stage(unset, ()) is TlsStage.TLS_ONLY and choose_desired_stage(by_hand, ()) is TlsStage.PLAIN
    for levels in reached():
        assert (
            choose_desired_stage(unset, levels)
            is choose_desired_stage(by_hand, levels)
            is (TlsStage.TLS_ONLY if any(levels) else TlsStage.PLAIN)
        )
        assert choose_compatible_stage(choose_desired_stage(unset, levels), levels) >= min(levels), (
            "nothing becomes less safe by itself"
        )


def test_tls_never_stays_off_without_a_reason() -> None:
    assert "because the settings have fips-mode" in explain_why_tls_is_off(Zookeeper(extra={"fips-mode": True}), ())
    assert "began without it" in explain_why_tls_is_off(Zookeeper(), [TlsStage.PLAIN])
    assert not explain_why_tls_is_off(Zookeeper(), ()) and not explain_why_tls_is_off(Zookeeper(tls="off"), [TlsStage.PLAIN])
