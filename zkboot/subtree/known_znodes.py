"""The changes that an undo does not take back, because a known application would then destroy data.

An application may have any chroot, so only the end of a path counts. `kept_changes` applies the table, and says when it yields.
"""

import re
from typing import NamedTuple

from zkboot.zookeeper.file_formats.znode_tree import Znode


class KnownZnodes(NamedTuple):
    ending: re.Pattern[str]
    kept_actions: tuple[str, ...]  # these changes stay
    reason: str
    number: re.Pattern[bytes] | None = None  # finds the number in the data that the application never lowers
    may_begin_again: bool = False  # whether the application itself deletes the znode, and later counts from 0 in a new one

    @property
    def is_request(self) -> bool:
        return self.kept_actions == REQUEST_ACTIONS

    def read_number(self, znode: Znode | None) -> int | None:
        match = self.number and znode and self.number.search(znode.data)
        return int(match[1]) if match else None


# An application deletes a request when it has carried it out, in the same session as the request's effects.
REQUEST_ACTIONS = ("deleted", "changed")
# A deleted counter does come back, with its last value.
COUNTER_ACTIONS = ("created", "changed")
KAFKA_COUNTER = "a counter of Kafka, which must never go back"

KNOWN_ZNODES = (
    KnownZnodes(
        re.compile("/admin/(delete_topics/[^/]+|reassign_partitions|preferred_replica_election)$"),
        REQUEST_ACTIONS,
        "a request, which Kafka would carry out again",
    ),
    KnownZnodes(
        re.compile("/overseer/(queue|queue-work|collection-queue-work)/qn-[^/]+$"),
        REQUEST_ACTIONS,
        "a request, which Solr would carry out again",
    ),
    KnownZnodes(
        re.compile("/latest_producer_id_block$"), COUNTER_ACTIONS, KAFKA_COUNTER, re.compile(rb'"block_end"\s*:\s*"?(\d{1,19})')
    ),
    KnownZnodes(re.compile("/controller_epoch$"), COUNTER_ACTIONS, KAFKA_COUNTER, re.compile(rb"^\s*(\d{1,19})\s*$")),
    # These have epochs, and say which replicas have all the data. Kafka and Solr delete a replica that they no longer list.
    KnownZnodes(re.compile("/brokers/topics/[^/]+$"), ("changed",), "the replicas of a Kafka topic, which must never go back"),
    KnownZnodes(
        re.compile(r"/brokers/topics/[^/]+/partitions(/\d+(/state)?)?$"),
        COUNTER_ACTIONS,
        "the state of a Kafka partition, which must never go back",
        re.compile(rb'"leader_epoch"\s*:\s*(\d{1,19})'),
        may_begin_again=True,
    ),
    KnownZnodes(
        re.compile(r"/collections/[^/]+/(state\.json(/[^/]+)?|terms/[^/]+)$"),
        COUNTER_ACTIONS,
        "the state of a Solr collection, which must never go back",
    ),
)

KAFKA_TOPIC = re.compile("/brokers/topics/([^/]+)$")
NEW_TOPIC = "a new topic of Kafka, which has its own id and messages"


def find_known_znodes(path: str) -> KnownZnodes | None:
    """Return the table's row for this znode."""
    return next((known for known in KNOWN_ZNODES if known.ending.search(path)), None)


def find_reason_to_keep(path: str, action: str) -> str:
    """Return why this change of a znode must stay; "" if it may be taken back."""
    known = find_known_znodes(path)
    return known.reason if known and action in known.kept_actions else ""


def find_topic_settings(path: str) -> str:
    """If this is the znode of a Kafka topic, return the path of the topic's settings. Otherwise the result is empty."""
    topic = KAFKA_TOPIC.search(path)
    return f"{path[: topic.start()]}/config/topics/{topic[1]}" if topic else ""
