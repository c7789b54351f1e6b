"""What the image says about itself. packer/provision/ writes the file."""

from zkboot import files

FILE = "/usr/share/zkboot/image"
DAY = 86400


def days(now: float) -> float | None:
    """The image's age in days. `now` is in seconds since 1970. None if it is unknown, as on images up to 0.8.0."""
    try:
        lines = (files.read_text(FILE) or "").splitlines()
        (built,) = (int(line.removeprefix("BUILT=")) for line in lines if line.startswith("BUILT="))
    except (OSError, ValueError):
        return None
    return round(max(now - built, 0) / DAY, 1)
