"""The heap that an operator has raised with `zkboot heap`. It lasts as long as the instance.

Only the server's JVM gets this size. The metric HeapUsed keeps measuring against the configured heap, because that is the heap of
the next new instance.
"""

from zkboot import files
from zkboot.errors import UsageError
from zkboot.settings import sizing
from zkboot.settings.keys import Settings
from zkboot.settings.string_formats import HEAP_SIZE

# The JVM itself, zkboot and the kernel need the rest of the memory.
MAX_SHARE_OF_MEMORY = 0.85
MIN_RESERVED_BYTES = 640 * sizing.MIB


def get_configured_heap(settings: Settings, memory_bytes: int) -> str:
    return settings.zookeeper.heap or sizing.compute_heap_size(memory_bytes)


def read_effective_heap(settings: Settings, memory_bytes: int) -> str:
    """Return the value of -Xmx for the server's next start. Raises OSError."""
    configured = get_configured_heap(settings, memory_bytes)
    raised = files.read_text(_get_path(settings)) or ""
    return max(configured, raised, key=sizing.parse_jvm_size) if HEAP_SIZE.matches(raised) else configured


def compute_largest_heap(settings: Settings, memory_bytes: int) -> str:
    free_bytes = max(min(int(memory_bytes * MAX_SHARE_OF_MEMORY), memory_bytes - MIN_RESERVED_BYTES), 0)
    largest = f"{(free_bytes - free_bytes % sizing.HEAP_STEP_BYTES) // sizing.MIB}m"
    return max(get_configured_heap(settings, memory_bytes), largest, key=sizing.parse_jvm_size)


def store_heap(settings: Settings, memory_bytes: int, heap: str) -> None:
    """Store the heap for the server's next starts. Raises UsageError for a size that this machine cannot use, and OSError."""
    smallest = get_configured_heap(settings, memory_bytes)
    largest = compute_largest_heap(settings, memory_bytes)
    if not sizing.parse_jvm_size(smallest) <= sizing.parse_jvm_size(heap) <= sizing.parse_jvm_size(largest):
        raise UsageError(
            f"the heap stays as it is, because {heap} is out of range",
            f"choose a size from {smallest}, as in the settings, to {largest}, which the memory allows",
        )
    files.make_folder(settings.node.state_dir)
    files.write_atomically(_get_path(settings), heap)


def _get_path(settings: Settings) -> str:
    return f"{settings.node.state_dir}/heap"
