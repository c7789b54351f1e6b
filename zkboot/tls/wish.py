"""The TLS level that the settings ask for."""

from collections.abc import Collection

from zkboot.model import Claim, Level
from zkboot.settings.keys import Zookeeper
from zkboot.settings.tls_properties import by_hand
from zkboot.tls.levels import WANTED_LEVEL


def wished(zookeeper: Zookeeper, known: Collection[int]) -> Level:
    """The level that the settings ask for. `known` are the levels of all members, and this node's own former level.

    Without the setting, an ensemble keeps what it has. A new ensemble uses TLS, unless the operator has set properties for TLS by
    hand.
    """
    if zookeeper.tls:
        return WANTED_LEVEL[zookeeper.tls]
    plain = not any(known) if known else any(by_hand(zookeeper))
    return Level.PLAIN if plain else Level.ALONE


def of_newcomer(zookeeper: Zookeeper, claims: Collection[Claim], restarting: str) -> Level:
    """The level that a new member aims at. It does not pass a member that is `restarting`, which may still run a level behind."""
    same = (Level(claim.tls) for claim in claims if claim.instance_id == restarting)
    return next(same, wished(zookeeper, [claim.tls for claim in claims]))


def named(zookeeper: Zookeeper, known: Collection[int]) -> str:
    """The setting, or what it stands for where it is not given: `on` or `off`."""
    return zookeeper.tls or ("on" if wished(zookeeper, known) else "off")


def why_off(zookeeper: Zookeeper, known: Collection[int]) -> str:
    """Why TLS is off although the settings do not say so; "" if it is on, or was switched off. `known` is as for `wished`."""
    if zookeeper.tls or wished(zookeeper, known):
        return ""
    if own := ", ".join(sorted({name for _, name in by_hand(zookeeper)})):
        return f'zkboot\'s TLS is off, because the settings have {own}: to use it, remove that and set zookeeper.tls = "on"'
    return 'TLS is off, because this ensemble began without it: set zookeeper.tls = "on", or "off" to keep plain text'
