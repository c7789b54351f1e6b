"""The parts of a zxid, the id of a transaction: the leader's epoch in the upper 32 bits, and a counter in the lower 32 bits.

The first transaction of an epoch has the counter 1. The version of a dynamic configuration is a zxid too.
"""

COUNTER_BITS = 32
MAX_COUNTER = (1 << COUNTER_BITS) - 1


def epoch_of(zxid: int) -> int:
    return zxid >> COUNTER_BITS


def counter_of(zxid: int) -> int:
    return zxid & MAX_COUNTER


def make_zxid(epoch: int, counter: int) -> int:
    return epoch << COUNTER_BITS | counter


def epoch_start_of(zxid: int) -> int:
    """Return the zxid with the same epoch and the counter 0. A new leader reports that zxid, but no transaction has it."""
    return zxid & ~MAX_COUNTER
