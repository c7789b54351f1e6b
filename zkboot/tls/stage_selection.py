"""Derives the desired TLS stage from the settings and from the stages that the members have."""

from collections.abc import Collection

from zkboot.model import Claim, TlsStage
from zkboot.settings.keys import Zookeeper
from zkboot.settings.tls_properties import find_manual_tls_properties
from zkboot.tls.tls_stages import STAGE_BY_TLS_SETTING


def choose_desired_stage(zookeeper: Zookeeper, known_stages: Collection[int]) -> TlsStage:
    """Return the TLS stage that the settings ask for. `known_stages` has all members' stages, and this node's former stage.

    Without the setting zookeeper.tls, an existing ensemble keeps its mode. A new ensemble uses TLS, unless the operator has set
    TLS properties by hand.
    """
    if zookeeper.tls:
        return STAGE_BY_TLS_SETTING[zookeeper.tls]
    if known_stages:
        return TlsStage.TLS_ONLY if any(known_stages) else TlsStage.PLAIN
    return TlsStage.PLAIN if any(find_manual_tls_properties(zookeeper)) else TlsStage.TLS_ONLY


def choose_desired_stage_for_joiner(zookeeper: Zookeeper, claims: Collection[Claim], restarting_instance_id: str) -> TlsStage:
    """Return the TLS stage that a joining member aims at.

    During a rolling restart, this is the stage in the restarting member's claim, because that member's server may still run one
    stage behind its claim.
    """
    restarting_stages = (TlsStage(claim.tls) for claim in claims if claim.instance_id == restarting_instance_id)
    return next(restarting_stages, choose_desired_stage(zookeeper, [claim.tls for claim in claims]))


def resolve_tls_setting(zookeeper: Zookeeper, known_stages: Collection[int]) -> str:
    """Return the setting zookeeper.tls, or the mode that applies if the setting is empty: `on` or `off`."""
    return zookeeper.tls or ("on" if choose_desired_stage(zookeeper, known_stages) else "off")


def explain_why_tls_is_off(zookeeper: Zookeeper, known_stages: Collection[int]) -> str:
    """Return why TLS is off although the settings do not switch it off. Returns "" if TLS is on, or was switched off.

    `known_stages` has the same meaning as for `choose_desired_stage`.
    """
    if zookeeper.tls or choose_desired_stage(zookeeper, known_stages):
        return ""
    if manual_properties := ", ".join(sorted({name for _, name in find_manual_tls_properties(zookeeper)})):
        return (
            f"zkboot's TLS is off, because the settings have {manual_properties}: to use it, "
            'remove that and set zookeeper.tls = "on"'
        )
    return 'TLS is off, because this ensemble began without it: set zookeeper.tls = "on", or "off" to keep plain text'
