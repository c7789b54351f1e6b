"""Chooses among the TLS stages of a member's server.

Two servers understand each other if their stages differ by at most 1. So a running ensemble can switch to TLS and back: its
members are replaced or restarted, and each round changes the stage by 1 ("Upgrading existing non-TLS cluster" in ZooKeeper's
administrator's guide).
"""

from collections.abc import Collection

from zkboot.model import TlsStage

# The key is the value of the setting zookeeper.tls.
STAGE_BY_TLS_SETTING = {
    "off": TlsStage.PLAIN,
    "on": TlsStage.TLS_ONLY,
    "required": TlsStage.TLS_ONLY,
}


def choose_compatible_stage(desired: TlsStage, member_stages: Collection[TlsStage]) -> TlsStage:
    """Return the TLS stage that is nearest to `desired`, and differs by at most 1 from each of `member_stages`.

    The members' stages differ by at most 1 from each other.
    """
    if not member_stages:
        return desired
    return TlsStage(max(min(desired, min(member_stages) + 1), max(member_stages) - 1))


def connects_with_tls(stage: TlsStage) -> bool:
    """Whether a member at this stage opens its connections with TLS. If it does, all other members accept TLS."""
    return stage >= TlsStage.USES_TLS
