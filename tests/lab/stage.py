"""The pool of regions: one region is open at a time. Scenarios reuse the region as long as its ensemble is healthy."""

from collections.abc import Mapping
from typing import Any

from tests.lab.errors import ConditionTimeout
from tests.lab.event_timeline import format_timeline
from tests.lab.group import Group
from tests.lab.ledger import Ledger
from tests.lab.network import Network
from tests.lab.region import Region
from tests.lab.scenario_helpers import StepFaults
from tests.lab.settings import deep_merge

# EC2 lists terminated instances for an hour, and the record lists the former holders of server ids. After a hundred other
# scenarios, each cycle would have to check all of them.
MAX_MACHINES = 24


class Stage:
    """The stage opens the regions for the scenarios.

    `region()` returns a new region, on loopback if no network is given. `three()` returns an ensemble of three: the former
    scenario's, if it is healthy, has the same settings, and has used only a few machines. `settings` change the lab's own
    settings of the machines.
    """

    def __init__(self, settings: Mapping[str, Any] | None = None) -> None:
        self.settings = settings or {}
        self.ledgers: list[Ledger] = []  # of the ensemble that the scenarios share
        self._region: Region | None = None
        self._three: Group | None = None
        self._settings_of_three: Mapping[str, Any] = {}

    def region(self, network: Network | None = None) -> Region:
        """Open a new region. Raises NotPossibleHere if the machine or the user cannot make this network."""
        self.close()
        region = Region(network)
        region.__enter__()
        self._region = region
        return region

    def three(self, more_settings: Mapping[str, Any] | None = None) -> Group:
        settings = deep_merge(self.settings, more_settings or {})
        if self._three is None or len(self._three.machines) > MAX_MACHINES or settings != self._settings_of_three:
            self._three = self.region().group(size=3, environment=StepFaults(), settings=settings)
            self._settings_of_three = settings
        self._three.scale(3)
        try:
            self._three.wait_serving(3)
        except ConditionTimeout as error:
            raise ConditionTimeout(f"the ensemble is not whole, perhaps by the story before: {error}") from error
        return self._three

    def close(self, keep_as: str = "") -> str:
        """End the region. If `keep_as` names a scenario, first copy the machines' folders, and return the copy's path."""
        region, self._region, self._three = self._region, None, None
        self.ledgers.clear()
        if region is None:
            return ""
        kept = region.scene.keep(keep_as) if keep_as else ""
        region.__exit__(None, None, None)
        return kept

    def told(self, since: float) -> str:
        """Return the region's events and each node's log lines since this Unix time."""
        return format_timeline(self._region, since) if self._region else ""
