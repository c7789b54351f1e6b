"""The matrix of cells: which machines are struck, by which fault, and at which moment."""

from typing import NamedTuple

WHO = {
    "leader": "the leader",
    "follower": "a follower",
    "observer": "the observer",
    "majority": "the leader and a follower, two of three voters",
    "all": "all of them",
}
FAULTS = {
    "process killed": "the server's process gets KILL",
    "hung": "the server's process is stopped, and stays so until it is restarted",
    "stuck": "the server answers, but commits nothing, until it is restarted",
    "fsync hangs": "the server's log is not flushed, until it is restarted",
    "deaf": "the server's election port is closed, until it is restarted",
    "power": "the machine loses power, and gets it back",
    "reboot": "the machine is rebooted in order",
    "terminated": "the host burns: EC2 says terminated, the disk is gone, the group launches another",
    "disk wiped": "the machine loses power, and comes back with an empty disk",
    "disk full": "no space is left on the data volume, for a while",
    "partitioned": "no packet passes to the other members, for a while; AWS and clients reach it",
    "AWS out": "each call to AWS ends without an answer, for a while",
    "throttled": "AWS refuses each call as too many, for a while",
    "clock jumped": "zkboot's clock is ten minutes ahead for a while, and then put back",
}
MOMENTS = {
    "under writes": "a client writes the whole time",
    "idle": "nothing is written from before the fault until it is healed",
    "joining": "a fifth member is about to be let in",
    "leaving": "the group takes a follower, which is about to leave",
    "reseeding": "an operator made the leader reseed: it leads the next generation alone, the others join it",
    "backup": "a backup is being uploaded from a follower",
}
# The data of these machines is lost. Writes that no survivor held cannot be kept. If no data is left, the bucket has all but the
# last seconds.
GONE = ("terminated", "disk wiped")


class Cell(NamedTuple):
    who: str
    fault: str
    moment: str

    @property
    def name(self) -> str:
        return f"{self.moment}/{self.fault}/{self.who}"

    @property
    def only_bucket(self) -> bool:
        """Whether no disk with data is left, but only the bucket. Then nothing may be created over the former data."""
        return self.fault in GONE and self.who == "all"

    @property
    def may_replace(self) -> bool:
        """Whether a later generation may continue, because too few voters remain or an operator replaces the generation."""
        return self.moment == "reseeding" or (self.fault in GONE and self.who in ("majority", "all"))


def every_cell() -> list[Cell]:
    return [Cell(who, fault, moment) for moment in MOMENTS for fault in FAULTS for who in WHO]
