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

MAX_PAGE_CHARACTERS = 4096  # SSM's limit for the value of a standard parameter


class Ledger(NamedTuple):
    entries: frozenset[str] = frozenset()
    page_count: int = 0
    last_page: str = ""  # the text of the last page


EMPTY_LEDGER = Ledger()


def read_ledger(store: StateStore, cluster: str, known: Ledger = EMPTY_LEDGER) -> Ledger:
    """Return `known` extended by the pages that follow it. Raises `UnknownFact`.

    If the last page of `known` has changed, the ledger was lost in the meantime, and all pages are read.
    """
    if known.page_count and store.get_secret(_build_page_parameter_name(cluster, known.page_count)) != known.last_page:
        known = EMPTY_LEDGER
    while (page := store.get_secret(_build_page_parameter_name(cluster, known.page_count + 1))) is not None:
        known = Ledger(known.entries.union(page.split()), known.page_count + 1, page)
    return known


def append_entries(store: StateStore, cluster: str, known: Ledger, entries: Iterable[str]) -> None:
    """Write the entries that `known` lacks into new pages. Raises `UnknownFact`."""
    page_numbers = count(known.page_count + 1)
    for page in wrap(" ".join(sorted({*entries} - known.entries)), MAX_PAGE_CHARACTERS, break_on_hyphens=False):
        for page_number in page_numbers:
            parameter = _build_page_parameter_name(cluster, page_number)
            if store.create_secret(parameter, page) or store.get_secret(parameter) == page:
                break


def _build_page_parameter_name(cluster: str, page_number: int) -> str:
    return f"/zkboot/{cluster}/clients/ledger.{page_number}"  # no client's name has a dot
