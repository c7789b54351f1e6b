"""Records in SSM which client certificates were issued and revoked, so that a lost bucket undoes neither.

The ledger holds no secret. It is an append-only set of entries: each name that was issued, and each certificate that was revoked.
Its pages are the parameters `/zkboot/CLUSTER/clients/ledger.1`, `.2` and so on. SSM has no compare-and-set, and nodes may not
overwrite a parameter. So each page is written once. Of two concurrent writers, one is refused and takes the next number.
"""

from collections.abc import Iterable
from itertools import count
from textwrap import wrap
from typing import NamedTuple

from zkboot.world import StateStore

PAGE = 4096  # SSM's limit for the value of a standard parameter


class Ledger(NamedTuple):
    words: frozenset[str] = frozenset()
    pages: int = 0
    last: str = ""  # the text of the last page


UNREAD = Ledger()


def read(store: StateStore, cluster: str, known: Ledger = UNREAD) -> Ledger:
    """Return `known` extended by the pages that follow it. Raises `UnknownFact`.

    If the last page of `known` has changed, the ledger was lost in the meantime, and all pages are read.
    """
    if known.pages and store.get_secret(_parameter(cluster, known.pages)) != known.last:
        known = UNREAD
    while (page := store.get_secret(_parameter(cluster, known.pages + 1))) is not None:
        known = Ledger(known.words.union(page.split()), known.pages + 1, page)
    return known


def add(store: StateStore, cluster: str, known: Ledger, words: Iterable[str]) -> None:
    """Write the entries that `known` lacks into new pages. Raises `UnknownFact`."""
    numbers = count(known.pages + 1)
    for page in wrap(" ".join(sorted({*words} - known.words)), PAGE, break_on_hyphens=False):
        for number in numbers:
            at = _parameter(cluster, number)
            if store.create_secret(at, page) or store.get_secret(at) == page:
                break


def _parameter(cluster: str, number: int) -> str:
    return f"/zkboot/{cluster}/clients/ledger.{number}"  # no client's name has a dot
