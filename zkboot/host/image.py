"""Reads the machine image's build information, from the file that packer/provision/ writes."""

from zkboot import files

IMAGE_INFO_PATH = "/usr/share/zkboot/image"
SECONDS_PER_DAY = 86400


def read_age_days(now: float) -> float | None:
    """Return the image's age in days, or None if the age is unknown, as on an adopted machine. `now` is in seconds since 1970."""
    try:
        lines = (files.read_text(IMAGE_INFO_PATH) or "").splitlines()
        (built_at,) = (int(line.removeprefix("BUILT=")) for line in lines if line.startswith("BUILT="))
    except (OSError, ValueError):
        return None
    return round(max(now - built_at, 0) / SECONDS_PER_DAY, 1)
