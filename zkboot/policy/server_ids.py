"""Which server id a new member takes."""

from collections.abc import Set

from zkboot.model.ensemble import MAX_SERVER_ID
from zkboot.policy.dns_names import ALWAYS_LISTED_NUMBERS, ALWAYS_PUBLISHED_NUMBERS


def choose_server_id(taken_ids: Set[int], id_offset: int, has_dns_names: bool) -> int | None:
    """Return the lowest free id above the offset, or None if there is none.

    With DNS names, a server takes the name with its id away from the member to which that name is lent. So the ids 4 to 6 are
    avoided, and once a server has a higher id than 3, the ids 1 to 3 too. Only an ensemble that has no other id left takes them.
    """
    free_ids = [server_id for server_id in range(id_offset + 1, MAX_SERVER_ID + 1) if server_id not in taken_ids]
    avoided_ids = set(ALWAYS_PUBLISHED_NUMBERS) if has_dns_names else set()
    if taken_ids <= set(ALWAYS_LISTED_NUMBERS):
        avoided_ids -= set(ALWAYS_LISTED_NUMBERS)
    avoided_ids.add(MAX_SERVER_ID)  # with `extendedTypesEnabled`, ZooKeeper refuses this id
    return min(free_ids, key=lambda server_id: server_id in avoided_ids, default=None)
