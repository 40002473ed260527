"""The section of a snapshot with the small trades, quotes and moves that marks are waiting for."""

from __future__ import annotations

from collections.abc import Iterable, Iterator, Mapping, Sequence
from typing import Any

from replicated_exchange.oms.accounts.limits import stored
from replicated_exchange.oms.state.trading_state import ANY_PRICE, Listing, Move, Pull, Quote


def mark_rows(listings: Mapping[str, Listing]) -> Iterator[tuple[Any, ...]]:
    for symbol, each in listings.items():
        if each.small_shares or each.quotes or each.replaced_close or each.mark_range != ANY_PRICE:
            small = stored(each.small_shares), stored(each.small_value)
            bounds = *each.mark_range, tuple(each.move or ())
            yield symbol, *small, each.replaced_close, *bounds, *map(tuple, each.quotes)
        if each.pull or each.self_trade_mark:
            yield symbol, each.self_trade_mark, tuple(each.pull or ())


def restore_marks(listings: Mapping[str, Listing], rows: Iterable[Sequence[Any]]) -> None:
    for symbol, *values in rows:
        listing = listings[symbol]
        if len(values) == 2:
            listing.self_trade_mark, pull = values
            listing.pull = Pull(*pull) if pull else None
            continue
        shares, value, replaced_close, floor, ceiling, move, *quotes = values
        listing.small_shares, listing.small_value = int(shares), int(value)
        listing.quotes, listing.mark_range = tuple(map(Quote._make, quotes)), (floor, ceiling)
        listing.move, listing.replaced_close = Move(*move) if move else None, replaced_close
