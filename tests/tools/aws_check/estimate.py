"""What the check makes, and what that costs. The prices are those of us-east-1; other regions take up to half as much again."""

from collections.abc import Iterable, Sequence
from typing import NamedTuple

from tests.tools.aws_check.stories import Story

GIB = 20 + 8  # disks of each instance
# US dollars an hour.
INSTANCE = {"t3.small": 0.0208, "t3.medium": 0.0416, "m7i-flex.large": 0.0958, "m7i.large": 0.1008, "m6i.large": 0.096}
PUBLIC_ADDRESS = 0.005
GIB_HOUR = 0.08 / 730
REQUESTS_AND_FIGURES = 0.13  # S3, CloudWatch, a load balancer
IMAGE_MINUTES = 9
APPLY_MINUTES = 4
DESTROY_MINUTES = 8


class Estimate(NamedTuple):
    """`dollars` is None if the price of the instance type is not known here."""

    minutes: int
    dollars: float | None

    def sentence(self) -> str:
        price = "The price of this instance type is not known here" if self.dollars is None else f"It costs about {self.told()}"
        return f"{price}, and takes about {self.minutes} minutes."

    def told(self) -> str:
        return f"{max(self.dollars or 0, 0.1):.1f} US dollars"


def duration(story_minutes: Iterable[int], build: bool) -> int:
    """Return the minutes from the beginning until everything is removed."""
    return APPLY_MINUTES + sum(story_minutes) + DESTROY_MINUTES + (IMAGE_MINUTES if build else 0)


def instances(stories: Iterable[Story]) -> int:
    """Return how many instances run at once, at most: the members and the client. The image's builder has ended before."""
    return max((story.members for story in stories), default=3) + 1


def estimate(instance_type: str, stories: Sequence[Story], build: bool) -> Estimate:
    minutes = duration((story.minutes for story in stories), build)
    if instance_type not in INSTANCE:
        return Estimate(minutes, None)
    hourly = instances(stories) * (INSTANCE[instance_type] + PUBLIC_ADDRESS + GIB * GIB_HOUR) + REQUESTS_AND_FIGURES
    return Estimate(minutes, hourly * minutes / 60)
