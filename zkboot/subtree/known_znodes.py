"""The changes that an undo does not take back, because a known application would then destroy data.

An application may have any chroot, so only the end of a path counts. A `--path` of exactly such a znode overrides the table.
"""

import re
from typing import NamedTuple


class KnownZnodes(NamedTuple):
    ending: re.Pattern[str]
    kept_actions: tuple[str, ...]  # these changes stay
    reason: str


# An application deletes a request when it has carried it out, in the same session as the request's effects.
REQUEST_ACTIONS = ("deleted", "changed")
# A deleted counter does come back, with its last value.
COUNTER_ACTIONS = ("created", "changed")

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
        re.compile("/(latest_producer_id_block|controller_epoch)$"),
        COUNTER_ACTIONS,
        "a counter of Kafka, which must never go back",
    ),
    # These have epochs, and say which replicas have all the data. Kafka and Solr delete a replica that they no longer list.
    KnownZnodes(re.compile("/brokers/topics/[^/]+$"), ("changed",), "the replicas of a Kafka topic, which must never go back"),
    KnownZnodes(
        re.compile(r"/brokers/topics/[^/]+/partitions(/\d+(/state)?)?$"),
        COUNTER_ACTIONS,
        "the state of a Kafka partition, which must never go back",
    ),
    KnownZnodes(
        re.compile(r"/collections/[^/]+/(state\.json(/[^/]+)?|terms/[^/]+)$"),
        COUNTER_ACTIONS,
        "the state of a Solr collection, which must never go back",
    ),
)

KAFKA_TOPIC = re.compile("/brokers/topics/([^/]+)$")
NEW_TOPIC = "a new topic of Kafka, which has its own id and messages"


def find_reason_to_keep(path: str, action: str) -> str:
    """Return why this change of a znode must stay; "" if it may be taken back."""
    return next((known.reason for known in KNOWN_ZNODES if action in known.kept_actions and known.ending.search(path)), "")


def find_topic_settings(path: str) -> str:
    """If this is the znode of a Kafka topic, return the path of the topic's settings. Otherwise the result is empty."""
    topic = KAFKA_TOPIC.search(path)
    return f"{path[: topic.start()]}/config/topics/{topic[1]}" if topic else ""
