"""Derives the desired TLS stage from the settings and from the stages that the members have."""

from collections.abc import Collection

from zkboot.model import Claim, TlsStage
from zkboot.settings.keys import Zookeeper
from zkboot.settings.tls_properties import by_hand
from zkboot.tls.levels import WANTED_LEVEL


def wished(zookeeper: Zookeeper, known: Collection[int]) -> TlsStage:
    """Return the TLS stage that the settings ask for. `known_stages` has all members' stages, and this node's former stage.

    Without the setting zookeeper.tls, an existing ensemble keeps its mode. A new ensemble uses TLS, unless the operator has set
    TLS properties by hand.
    """
    if zookeeper.tls:
        return WANTED_LEVEL[zookeeper.tls]
    if known:
        return TlsStage.TLS_ONLY if any(known) else TlsStage.PLAIN
    return TlsStage.PLAIN if any(by_hand(zookeeper)) else TlsStage.TLS_ONLY


def of_newcomer(zookeeper: Zookeeper, claims: Collection[Claim], restarting: str) -> TlsStage:
    """Return the TLS stage that a joining member aims at.

    During a rolling restart, this is the stage in the restarting member's claim, because that member's server may still run one
    stage behind its claim.
    """
    same = (TlsStage(claim.tls) for claim in claims if claim.instance_id == restarting)
    return next(same, wished(zookeeper, [claim.tls for claim in claims]))


def named(zookeeper: Zookeeper, known: Collection[int]) -> str:
    """Return the setting zookeeper.tls, or the mode that applies if the setting is empty: `on` or `off`."""
    return zookeeper.tls or ("on" if wished(zookeeper, known) else "off")


def why_off(zookeeper: Zookeeper, known: Collection[int]) -> str:
    """Return why TLS is off although the settings do not switch it off. Returns "" if TLS is on, or was switched off.

    `known_stages` has the same meaning as for `choose_desired_stage`.
    """
    if zookeeper.tls or wished(zookeeper, known):
        return ""
    if own := ", ".join(sorted({name for _, name in by_hand(zookeeper)})):
        return f'zkboot\'s TLS is off, because the settings have {own}: to use it, remove that and set zookeeper.tls = "on"'
    return 'TLS is off, because this ensemble began without it: set zookeeper.tls = "on", or "off" to keep plain text'
