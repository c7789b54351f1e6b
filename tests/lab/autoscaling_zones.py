"""In which zones Auto Scaling launches and terminates. Each instance is given by the name of its zone.

The rules are those of the EC2 Auto Scaling User Guide, "Instance distribution" and "Availability Zone rebalancing".
"""

from collections.abc import Collection, Sequence


def emptiest_zones(instances: Sequence[str], zones: Collection[str]) -> list[str]:
    """Return the zones in which the next instance may be launched. The guide does not say which of them AWS takes."""
    fewest = min(map(instances.count, zones))
    return sorted(zone for zone in zones if instances.count(zone) == fewest)


def fullest_zones(instances: Sequence[str], zones: Collection[str]) -> list[str]:
    """Return those of `zones` in which an instance may be terminated."""
    most = max(map(instances.count, zones))
    return sorted(zone for zone in set(zones) if instances.count(zone) == most)


def is_unbalanced(instances: Sequence[str], zones: Collection[str]) -> bool:
    """Return whether the group would be more even if one instance moved to one of `zones`."""
    return bool(instances and zones) and max(map(instances.count, instances)) - min(map(instances.count, zones)) > 1
