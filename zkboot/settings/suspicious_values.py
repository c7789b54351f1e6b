"""Finds the settings that are valid, but will probably not work as the operator expects. Each gets a warning."""

import difflib
from collections.abc import Iterator

from zkboot.settings import redaction, server_properties, sizing
from zkboot.settings.keys import EXTRA_PROPERTIES_KEY, Settings, Zookeeper
from zkboot.text import format_size


def find_setting_warnings(settings: Settings) -> Iterator[str]:
    """Yield the warnings for a member on this machine."""
    if settings.backup.prefix.lower().startswith("s3://"):
        yield (
            f"backup.prefix begins with s3://, but it chooses no bucket: the backups go to the bucket {settings.backup.bucket}."
            f" Name the bucket in backup.bucket, and set a prefix such as backups/{settings.cluster}/ on all members. Then run"
            " `zkboot backup`, because the earlier backups stay under the former prefix"
        )
    zookeeper = settings.zookeeper
    yield from find_unknown_properties(zookeeper)
    try:
        memory_bytes = sizing.read_total_memory_bytes()
    except OSError:
        # An operator's machine may have no /proc, and runs no server.
        return
    heap = zookeeper.heap or sizing.compute_heap_size(memory_bytes)
    if sizing.parse_jvm_size(heap) >= memory_bytes:
        yield (
            f"zookeeper.heap is {heap}, but this machine has only {format_size(memory_bytes)} of memory, so the kernel would end"
            " the server: give the heap at most half of the memory"
        )
    if 2 * zookeeper.jute_maxbuffer >= sizing.parse_jvm_size(heap):
        yield (
            f"zookeeper.jute_maxbuffer lets a single request fill the heap of {heap}, which ends the server: lower it to the size"
            " of your largest request"
        )


def find_unknown_properties(zookeeper: Zookeeper) -> Iterator[str]:
    """Yield a warning for each key in `[zookeeper.extra]` that ZooKeeper does not read. Upper and lower case differ."""
    known_names = server_properties.list_known_properties()
    prefixes = tuple(name.removesuffix("*") for name in known_names if name.endswith("*"))
    name_by_lower_case = {name.lower(): name for name in known_names}
    for name in zookeeper.extra:
        if name not in known_names and not name.startswith(prefixes):
            similar = difflib.get_close_matches(name.lower(), name_by_lower_case, 1, 0.8)
            advice = (
                f"did you mean {name_by_lower_case[similar[0]]}?" if similar else "remove it, unless your own plugin reads it"
            )
            yield f"{EXTRA_PROPERTIES_KEY}.{redaction.redact_text(name)} is not a known property of ZooKeeper: {advice}"
