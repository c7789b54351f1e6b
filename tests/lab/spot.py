"""Spot instances of Auto Scaling groups, which moto launches as on-demand instances.

The rules are those of "InstancesDistribution" in the API reference of EC2 Auto Scaling, and of "Spot Instance interruption
notices" in the EC2 User Guide:
- A group's first instances are on demand, up to the base capacity. Of the others, a percentage is on demand.
- EC2 announces an interruption in the instance's metadata, two minutes before it terminates the instance.
- Without capacity rebalancing, Auto Scaling does nothing before that. It replaces the instance as any other terminated one.
"""

import math
import time
from collections.abc import Sequence
from typing import Any

from moto.autoscaling.models import FakeAutoScalingGroup, InstanceState

INTERRUPTION_NOTICE_SECONDS = 120.0  # seconds
ON_DEMAND = "on-demand"


def purchase_options(group: FakeAutoScalingGroup, staying: Sequence[InstanceState]) -> dict[str, Any]:
    """Return how the group launches its next instance: the options of RunInstances for its type and its purchase."""
    policy = group.mixed_instances_policy
    if not policy:
        return {"instance_type": group.instance_type}
    overrides, distribution = policy["LaunchTemplate"].get("Overrides"), policy["InstancesDistribution"]
    kind = overrides[0].get("InstanceType") if overrides else None
    base = min(int(distribution.get("OnDemandBaseCapacity", 0)), len(staying) + 1)
    share = int(distribution.get("OnDemandPercentageAboveBaseCapacity", 100)) / 100
    on_demand = sum(state.instance.lifecycle != "spot" for state in staying)
    spot = on_demand >= base + math.ceil((len(staying) + 1 - base) * share)
    return {"instance_type": kind or group.instance_type, "instance_market_options": {"MarketType": "spot"} if spot else None}


def format_metadata_time(seconds: float) -> str:
    """Return a time since the epoch in the form of the instance metadata."""
    return time.strftime("%Y-%m-%dT%H:%M:%SZ", time.gmtime(seconds))
