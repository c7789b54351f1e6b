"""Fork markers, which say that a generation has two pasts: its members have served other transactions than its stream has.

That happens if most volumes come back from snapshots. The member that finds it (`fork_check`) writes the object
`<prefix><cluster id>/forked/<generation>`. From then on the generation uploads nothing, and only an operator begins the next one.
The marker is JSON with the proof and the *fork point*, which is the last transaction that both pasts have. An older marker has
only the proof, as text. A marker is never deleted. Its key sorts after those of all segments, so each listing includes it.

The quick check of each minute reads the texts, so this module imports nothing slow.
"""

import re
from collections.abc import Callable, Iterable
from contextlib import suppress

from zkboot import versioned_json
from zkboot.errors import ZkbootError
from zkboot.model import ClusterIdentity, KeptTransaction

MARKER_FOLDER = "forked/"
MARKER_NAME_PATTERN = re.compile(r"[0-9]{8}")
UNKNOWN_FORK_POINT = KeptTransaction(1, None)  # before each real transaction; the zxid 0 stands for an empty tree
FORK_PROBLEM = "the members have gone back to older data, as from snapshots of their volumes, and the bucket has another past"
FORK_ADVICE = (
    "first stop Kafka's brokers and Pulsar's bookies, if you have any. Then choose one past, and terminate no instance until"
    " then: `zkboot reseed --replace-live` keeps the members' data, and loses what was written between the snapshots and their"
    " return; `zkboot restore --replace-live` brings back the bucket's data, and loses what was written since their return."
    " Both need the policy `rescuer`; see docs/volume-snapshots.md"
)


class ForkedStream(ZkbootError):
    """The members' data and the stream are two pasts of one generation."""

    def __init__(self, consequence: str) -> None:
        super().__init__(f"{consequence}, because {FORK_PROBLEM}", FORK_ADVICE)


def build_marker_key(prefix: str, identity: ClusterIdentity) -> str:
    return f"{prefix}{identity.cluster_id}/{MARKER_FOLDER}{identity.generation:08}"


def encode_marker(proof: str, fork_point: KeptTransaction | None) -> bytes:
    position = {"zxid": hex(fork_point.zxid), "made_at": fork_point.made_at} if fork_point else {}
    return versioned_json.dump({"proof": proof, **position}).encode()


def parse_fork_point(marker: bytes) -> KeptTransaction:
    """Return the fork point. If the marker has none, the pasts may have parted at any time."""
    fields = versioned_json.parse_or_empty(marker.decode(errors="replace"))
    with suppress(KeyError, TypeError, ValueError):
        return KeptTransaction(int(fields["zxid"], 16), float(fields["made_at"]))
    return UNKNOWN_FORK_POINT


def parse_marker_keys(keys: Iterable[str], prefix: str, cluster_id: str) -> frozenset[int]:
    """Return the generations that a listing shows as forked."""
    folder = f"{prefix}{cluster_id}/{MARKER_FOLDER}"
    names = (key.removeprefix(folder) for key in keys if key.startswith(folder))
    return frozenset(int(name) for name in names if MARKER_NAME_PATTERN.fullmatch(name))


def list_forked_generations(
    list_objects: Callable[[str, str], Iterable[tuple[str, float]]], prefix: str, cluster_id: str
) -> frozenset[int]:
    """Raises UnknownFact."""
    return parse_marker_keys((key for key, _ in list_objects(f"{prefix}{cluster_id}/{MARKER_FOLDER}", "")), prefix, cluster_id)
