"""The TLS levels of a member's server.

Two servers understand each other if their levels differ by at most 1. So a running ensemble can change to TLS and back: its
members are replaced or restarted, and each time changes the level by 1 ("Upgrading existing non-TLS cluster" in ZooKeeper's
administrator's guide).
"""

from collections.abc import Collection

from zkboot.model import Level

WANTED_LEVEL = {"off": Level.PLAIN, "on": Level.ALONE, "required": Level.ALONE}  # by the setting zookeeper.tls


def for_new_member(wish: Level, others: Collection[Level]) -> Level:
    """The level for a new member: the nearest to `wish` that differs by at most 1 from the levels of all others.

    The levels of the others differ by at most 1 from each other.
    """
    if not others:
        return wish
    return Level(max(min(wish, min(others) + 1), max(others) - 1))


def speaks(level: Level) -> bool:
    """Whether a member with this level makes TLS connections. If it does, all other members accept them."""
    return level >= Level.SPEAKS
