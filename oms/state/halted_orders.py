"""The orders that must not trade because their owner is halted, until their cancel reaches them."""

from __future__ import annotations

from collections.abc import Iterable, Mapping

from replicated_exchange.oms.state.cancels import Cancel
from replicated_exchange.oms.state.trading_state import Listing


class Leaving:
    """Keeps `Listing.leaving` of all instruments. It follows from the pending cancels.

    Listings without a halt of their own share one dict. A halt in all instruments therefore visits
    them only if it is the first to start or the last to end."""

    __slots__ = ("_by_symbol", "_listings", "everywhere")

    def __init__(self, listings: Mapping[str, Listing]) -> None:
        self._listings = listings
        self.everywhere: dict[str, int] = {}
        self._by_symbol: dict[str, dict[str, int]] = {}

    def note(self, session: str, symbol: str, through: int) -> int:
        """The orders of a session (Cancel.whose) in an instrument ("": all) leave, up to the
        order_id `through`; with 0 they have left. Return the number of listings that this has
        visited."""
        if symbol:
            own = self._by_symbol.setdefault(symbol, {})
            listing = self._listings[symbol]
            if not own:
                listing.leaving = dict(self.everywhere)
            _put(own, session, through)
            self._merge(listing, session)
            if not own:
                del self._by_symbol[symbol]
                listing.leaving = self.everywhere
            listing.decide_whether_it_is_plain()
            return 1
        had_any = bool(self.everywhere)
        _put(self.everywhere, session, through)
        for each in self._by_symbol:
            self._merge(self._listings[each], session)
        if had_any == bool(self.everywhere):
            return len(self._by_symbol)
        for listing in self._listings.values():
            if had_any:
                listing.decide_whether_it_is_plain()
            else:
                listing.is_plain = False
        return len(self._listings)

    def note_all(self, halts: Iterable[Cancel]) -> None:
        """Start again from these cancels. O(listings, cancels)."""
        self.everywhere.clear()
        self._by_symbol.clear()
        for listing in self._listings.values():
            listing.leaving = self.everywhere
            listing.decide_whether_it_is_plain()
        for cancel in sorted(halts, key=lambda each: each.through):
            self.note(cancel.whose, cancel.symbol, cancel.through)

    def _merge(self, listing: Listing, session: str) -> None:
        own = self._by_symbol[listing.symbol]
        _put(listing.leaving, session, max(own.get(session, 0), self.everywhere.get(session, 0)))


def _put(leaving: dict[str, int], session: str, through: int) -> None:
    if through:
        leaving[session] = through
    else:
        leaving.pop(session, None)
