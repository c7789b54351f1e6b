"""Checks of which writes an ensemble's stream has stored, and which writes a restore has kept."""

import re
import time
from contextlib import suppress

from tests.lab.group import Group
from tests.lab.ledger import Ledger
from tests.lab.scenario_helpers import read_cluster_record
from zkboot.backup.backup_location import stream_prefix_for
from zkboot.stream import segments
from zkboot.stream.segments import Segment

LEDGER_PATH_PATTERN = re.compile(rb"/ledger/([0-9a-f]+)/([0-9]{8})")
WITH_STREAM = {"backup": {"stream": "on"}}


class EnsembleKilled(Exception):
    """Raised to leave a ledger's block without its final check, because no ensemble is left to read the writes from."""


def list_stored_segments(zk: Group, bucket: str = "") -> list[Segment]:
    """Return the segments in the cluster's bucket, or in another one, as a restore lists them."""
    prefix = stream_prefix_for(f"backups/{zk.plan.cluster}/")
    keys = ((key, 0.0) for key in zk.region.objects(prefix, bucket or zk.plan.bucket))
    return list(segments.parse_segment_keys(keys, prefix, read_cluster_record(zk)["cluster_id"]))


def streamed_write_numbers(zk: Group, ledger: Ledger) -> set[int]:
    """Return the numbers of the ledger's writes that the stream has, from the cluster's first transaction without a gap."""
    contents = zk.region.objects("streams/", zk.plan.bucket)
    chain = segments.select_covering_segments(list_stored_segments(zk), 0)
    payloads = (record.payload for segment in chain for record in segments.decode_records(contents[segment.key], segment.key))
    matches = filter(None, map(LEDGER_PATH_PATTERN.search, payloads))
    return {int(match[2]) for match in matches if match[1].decode() == ledger.name}


def measure_loss_after_power_cut(zk: Group, shippers: int) -> float:
    """Write until all machines lose their power and their disks. Returns how many seconds of acknowledged writes are lost."""
    with suppress(EnsembleKilled), Ledger(zk) as ledger:
        ledger.wait_writing()
        zk.wait_until(
            lambda: len({s.server_id for s in list_stored_segments(zk) if s.after_zxid < s.last_zxid}) == shippers,
            "all servers send",
        )
        written = ledger.acknowledged
        zk.wait_until(lambda: max(streamed_write_numbers(zk, ledger), default=0) > written, "the stream goes on")
        time.sleep(time.time() % 3)  # any moment between two turns
        for machine in zk.living:
            machine.power_cut()
        raise EnsembleKilled
    streamed = streamed_write_numbers(zk, ledger)
    missing = [number for number in ledger.numbers if number not in streamed]
    assert all(number > max(streamed) for number in missing), "there is no hole before the stream's end"
    # The time of the power cuts does not count: on a busy machine they take a while, and the first ones already end all writes.
    return ledger.when(missing[-1]) - ledger.when(missing[0]) if missing else 0.0
