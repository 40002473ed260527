"""The names and the ISINs of the instruments, at both ends of their queries.

The reference data holds them (oms/identifiers.py). A process that shows them asks with the stamp of
its copy, so an unchanged list costs one short answer, however many instruments there are.
"""

from __future__ import annotations

import unicodedata
from collections.abc import Awaitable, Callable, Mapping
from contextlib import suppress
from itertools import islice
from typing import TYPE_CHECKING, Any, Final

from replicated_exchange.oms.queries import catalog

if TYPE_CHECKING:  # only a node needs the state, which takes long to load
    from replicated_exchange.oms.state.exchange_state import ExchangeState

LISTINGS_PER_PAGE: Final = 500
_LATEST: Final = 9999_12_31
_LONGEST_DESCRIPTION: Final = 80
"""A SecurityList of 50 such instruments stays below the 8,192 bytes that a FIX reader takes."""


def names_page(state: ExchangeState, known: str, first: int) -> tuple[str, int, list[Any]]:
    """The stamp of all names, the number of instruments, and (symbol, today's name) from index
    `first` on. A removed name is "". There are no rows if the stamp is the `known` one."""
    return _page(state, "name", known, first)


def isins_page(state: ExchangeState, known: str, first: int) -> tuple[str, int, list[Any]]:
    """The same for ISINs. An instrument that has ended leaves its ISIN to its successor."""
    ended = state.ended
    stamp, total, rows = _page(state, "isin", known, first, len(state.listings), len(ended))
    return stamp, total, [(symbol, isin) for symbol, isin in rows if symbol not in ended]


def _page(
    state: ExchangeState, field: str, known: str, first: int, *counts: int
) -> tuple[str, int, list[Any]]:
    date, values = state.dates.date or _LATEST, state.identifiers
    stamp = "-".join(map(str, (date, values.checksums[field], *counts)))
    if stamp == known:
        return stamp, 0, []
    rows = [
        (symbol, values.value("instrument", symbol, field, date))
        for symbol in islice(state.listings, first, first + LISTINGS_PER_PAGE)
        if min(values.dates("instrument", symbol, field), default=date + 1) <= date
    ]
    return stamp, len(state.listings), rows


class InstrumentNames:
    """A copy of the names. `ask` queries a node. `of_file` has those of exchange.toml, which count
    for instruments that never had a name on the exchange, as in one of an earlier release. With
    the query INSTRUMENT_ISINS, it is a copy of the ISINs."""

    def __init__(
        self,
        ask: Callable[[tuple[Any, ...]], Awaitable[Any]],
        of_file: Mapping[str, str],
        query: catalog.ValuesOfInstruments = catalog.INSTRUMENT_NAMES,
    ) -> None:
        self._query = query
        self._ask, self._of_file, self._stamp = ask, of_file, ""
        self.by_symbol = dict(of_file)
        """Changed in place."""

    async def read(self) -> Mapping[str, str]:
        """The last answer stays if no node answers, or if the node has an earlier release."""
        with suppress(OSError, ValueError):
            stamp, total, rows = await self._query.send(self._ask, self._stamp, 0)
            if total:
                found = dict(rows)
                for first in range(LISTINGS_PER_PAGE, total, LISTINGS_PER_PAGE):
                    found.update((await self._query.send(self._ask, "", first))[2])
                self._stamp = stamp  # after a change between the pages, the next call reads again
                self.by_symbol.clear()
                self.by_symbol.update(
                    (symbol, name) for symbol, name in {**self._of_file, **found}.items() if name
                )
        return self.by_symbol


def security_desc(name: str) -> str:
    """The field SecurityDesc(107) of FIX, which is ASCII; "" for an instrument without a name."""
    letters = unicodedata.normalize("NFKD", name.replace("ß", "ss"))
    plain = "".join(each for each in letters if not unicodedata.combining(each))
    text = plain.encode("ascii", "replace").decode()[:_LONGEST_DESCRIPTION]
    return text and f"107={text}\x01"
