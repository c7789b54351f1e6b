"""Reads the machine's clocks and its boot id."""

import time

BOOT_ID_PATH = "/proc/sys/kernel/random/boot_id"


class SystemClock:
    """The machine's real clocks. This class implements the clock protocol of `zkboot.world`."""

    def now(self) -> float:
        return time.time()

    def monotonic(self) -> float:
        return time.clock_gettime(time.CLOCK_BOOTTIME)

    def boot_id(self) -> str:
        with open(BOOT_ID_PATH, encoding="ascii") as file:
            return file.read().strip()

    def sleep(self, seconds: float) -> None:
        time.sleep(seconds)
