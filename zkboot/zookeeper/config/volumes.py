"""The marker by which a node's volumes show that they are mounted.

The quick check of each minute calls this module, so it imports nothing slow.
"""

from zkboot import files
from zkboot.errors import UnknownFact
from zkboot.settings.keys import Node

VOLUME_MARKER = ".zkboot-volume"


def require_mounted_volumes(node: Node) -> None:
    """Raise UnknownFact if the data volume or the log volume lacks its marker. Raises OSError."""
    for volume, volume_kind in ((node.volume, "data"), (node.log_volume, "log")):
        if volume and not files.exists(f"{volume}/{VOLUME_MARKER}"):
            hint = "; journalctl -u zkboot-volume tells why" if node.service == "systemd" else ""
            raise UnknownFact(
                f"{volume} is not mounted: {VOLUME_MARKER} is missing there", f"mount the {volume_kind} volume{hint}"
            )
