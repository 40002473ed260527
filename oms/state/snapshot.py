"""The state of the exchange as a stream of plain values, and its hash. restore.py is the inverse.

A snapshot consists of parts, so that neither writer nor reader holds all of it beside the state. A
part contains only tuples, int, str, bool and bytes, so any codec can carry it (tuples may come back
as lists):

    (version, counters, accounts, listings, sessions,   once; no names or orders
     protection, trades, pending cancels,
     statuses and ledger if any, users if any)
    columns of orders                                   per listing: displayed, hidden, waiting
                                                        stops, triggered stops, pegged without a
                                                        price to follow, collected, for the close
    columns of orders                                   per session: closed orders, oldest first,
    (names, meanings, order_ids)                        and all names in order of first use
    commands that traded                                oms.state.trades.Trades.rows
    positions                                           oms.accounts.stored.position_rows
    (order_id, price)                                   of orders held at a different price

The first part gives the numbers of orders and names; each later part has at most ROWS_PER_PART of
them. Orders are stored as one list per field (ORDER_COLUMNS), which decodes faster than one row per
order. A symbol is stored as the index of its listing. Orders appear in the sequence in which they
came to rest or will trade, which restores their priority. The meaning of a name is one byte:
NAMES_NO_ORDER, the final OrdStatus of a forgotten order, or AN_ORDER, which consumes the next entry
of `order_ids`.

Every iteration order is determined by the log (loading order, order of first use), so equal states
have equal parts.
"""

from __future__ import annotations

import hashlib
import sys
from array import array
from collections.abc import Iterable, Iterator, Sequence
from itertools import islice
from typing import Any, Final, Protocol, TypeAlias

from oms.accounts.stored import ledger_values, position_rows
from oms.state.exchange_state import ExchangeState
from oms.state.order_state import ORDER_COLUMNS, Order, order_columns
from oms.state.sessions import Session
from oms.state.trading_state import Listing

SNAPSHOT_VERSION: Final = 4
ROWS_PER_PART = 2_000
"""Orders or names per part. This many orders fit in the CPU cache while their columns are built."""

Part: TypeAlias = Sequence[Any]
"""One part of a snapshot: a tuple, or the list that a codec returns for it. The functions below
define the format."""


class Orders(Protocol):
    """A collection of orders in a sequence that the log determines."""

    def __iter__(self) -> Iterator[Order]: ...

    def __len__(self) -> int: ...


_HASHED_TOGETHER: Final = 2_000
"""Orders hashed as one group of columns. Changing this number changes the hash."""

_SYMBOL: Final = ORDER_COLUMNS.index("symbol")


def snapshot_parts(state: ExchangeState) -> Iterator[Part]:
    """Yield the whole state in parts. The state must not change until the last one is consumed."""
    yield (
        SNAPSHOT_VERSION,
        _counters(state),
        _account_rows(state),
        tuple(
            (*_listing_head(each), tuple(len(place) for place in _places_of(each)))
            for each in state.listings.values()
        ),
        tuple(
            (*_session_head(each), len(each.closed_orders), len(each.names))
            for each in state.sessions.values()
        ),
        _protection(state),
        _trades_head(state),
        state.cancels.values(),
        *_risk_and_users(state),
    )
    symbols = _places(state.listings)
    for listing in state.listings.values():
        for place in _places_of(listing):
            yield from _orders_parts(place, symbols)
    for session in state.sessions.values():
        yield from _orders_parts(session.closed_orders, symbols)
        yield from session.names.pieces(ROWS_PER_PART)
    rows = state.trades.rows()
    while piece := tuple(islice(rows, ROWS_PER_PART)):
        yield piece
    if state.ledger is not None:
        for of_ledger in (position_rows(state.ledger), iter(_held_prices(state))):
            while piece := tuple(islice(of_ledger, ROWS_PER_PART)):
                yield piece


def hash_state(state: ExchangeState) -> str:
    """Return a machine-independent SHA-256 of the snapshot contents, in hexadecimal.

    Small data is hashed as ascii() text, which is canonical for int, str, bool and tuple (repr
    depends on the interpreter's Unicode tables). Orders are hashed as byte columns, because there
    may be a million and matching waits. The day's names contribute incremental digests.
    """
    digest = hashlib.sha256()

    def add(*values: Any) -> None:
        digest.update(ascii(values).encode("ascii"))

    add(SNAPSHOT_VERSION, _counters(state), _account_rows(state), _protection(state))
    add(_trades_head(state), state.trades.heads())
    if cancels := state.cancels.values():
        add(cancels)
    if risk := _risk(state):
        add(risk)
    if state.ledger is not None:
        add(*position_rows(state.ledger))
        add(*_held_prices(state))
    if users := state.users.rows():
        add(users)
    symbols, owners = _places(state.listings), _places(state.sessions)
    for listing in state.listings.values():
        places = _places_of(listing)
        add(*_listing_head(listing), *map(len, places))
        for place in places:
            _digest_orders(digest, place, symbols, owners)
    for session in state.sessions.values():
        names = session.names.digest()
        add(*_session_head(session), len(session.closed_orders), len(session.names), names)
        _digest_orders(digest, session.closed_orders, symbols, owners)
        # The columns cover the names of orders; this adds the meanings of all other names.
        digest.update(session.names.meaning_bytes())
    return digest.hexdigest()


def _digest_orders(
    digest: hashlib._Hash, orders: Iterable[Order], symbols: dict[str, int], owners: dict[str, int]
) -> None:
    orders = iter(orders)
    while piece := list(islice(orders, _HASHED_TOGETHER)):
        names = [order.cl_ord_id for order in piece]
        columns = _columns(piece, symbols)
        special = columns.pop()
        if any(special):
            digest.update(ascii(special).encode("ascii"))
        columns.append([owners[order.owner] for order in piece])
        columns.append(list(map(len, names)))
        for column in columns:
            numbers = array("Q", column)
            if sys.byteorder == "big":
                numbers.byteswap()
            digest.update(numbers.tobytes())
        # A name may be any text, even one that is not valid in UTF-8.
        digest.update("".join(names).encode("utf-8", "surrogatepass"))


def _places_of(listing: Listing) -> tuple[Orders, ...]:
    """The containers of an instrument's open orders."""
    return (
        listing.book,
        (*listing.books.hidden, *listing.books.demanding),
        listing.stops,
        tuple(listing.triggered.values()),
        tuple(listing.parked_pegs()),
        listing.collected,
        tuple(listing.for_close.values()),
    )


def _places(names: Iterable[str]) -> dict[str, int]:
    return {name: place for place, name in enumerate(names)}


def _counters(state: ExchangeState) -> tuple[Any, ...]:
    return (
        state.last_time_ns,
        state.last_order_reference_number,
        state.match_numbers.last,
        state.is_loaded,
        state.market_hours_started,
        state.random_state,
        state.system_hours_ended,
        state.trading_day.values(),
        state.days_before,
    )


def _account_rows(state: ExchangeState) -> tuple[tuple[Any, ...], ...]:
    return tuple(tuple(account) for account in state.accounts.values())


def _listing_head(listing: Listing) -> tuple[Any, ...]:
    """(instrument, trading state, reason, last price, time of the last auction indication,
    statistics of the day, () or the held state and reason, last price at the start of market hours,
    number of call extensions)."""
    return (
        tuple(listing.instrument),
        int(listing.trading_state),
        listing.trading_reason,
        listing.last_price,
        listing.indicated_ns,
        listing.day.values(),
        listing.held or (),
        listing.price_before,
        listing.extensions,
    )


def _protection(state: ExchangeState) -> tuple[Any, ...]:
    """(rules, start of market hours, circuit breaker level, one row per listing). A row is (end of
    its phase, previous close, weight, band, () or its PriceProtection values). Short sale
    restrictions with their duration, and splits, follow if there are any. Protection that rules 3
    can express has the format of rules 3."""
    rules = tuple(state.protection)
    if not state.protection.short_sale_decline:
        rules = rules[:-1]
    restricted = tuple(
        (symbol, listing.short_sale_days)
        for symbol, listing in state.listings.items()
        if listing.short_sale_days
    )
    splits = tuple(
        (symbol, *listing.split)
        for symbol, listing in state.listings.items()
        if listing.split != (1, 1)
    )
    return (
        rules,
        state.market_hours_since_ns,
        state.breaker_level,
        tuple(
            (
                listing.phase_ends_ns,
                listing.previous_close,
                listing.index_weight,
                listing.band_low,
                listing.band_high,
                () if listing.protection is None else listing.protection.values(),
            )
            for listing in state.listings.values()
        ),
        *((restricted,) if restricted or splits else ()),
        *((splits,) if splits else ()),
    )


def _risk(state: ExchangeState) -> tuple[Any, ...]:
    """() or ((statuses, proposals, () or (ledger, number of positions, number of held prices, one
    row per session)),)."""
    statuses = state.statuses.rows()
    proposals = state.proposals.values()
    ledger = state.ledger
    if ledger is None:
        return ((statuses, proposals, ()),) if statuses or proposals else ()
    guards = tuple(
        session.guard.values() for session in state.sessions.values() if session.guard is not None
    )
    counts = sum(1 for _ in ledger.positions()), len(_held_prices(state))
    return ((statuses, proposals, (ledger_values(ledger), *counts, guards)),)


def _risk_and_users(state: ExchangeState) -> tuple[Any, ...]:
    """The result of _risk, followed by the rows of the users if there are any."""
    risk, users = _risk(state), state.users.rows()
    return (*(risk or (((), (), ()),)), users) if users else risk


def _held_prices(state: ExchangeState) -> list[tuple[int, int]]:
    """(order_id, held price per share) of the open orders whose held price differs from their
    working price."""
    return [
        (order.order_id, order.held_price)
        for session in state.sessions.values()
        for order in session.open_orders.values()
        if order.held_price != order.price
    ]


def _trades_head(state: ExchangeState) -> tuple[Any, ...]:
    """(number of remembered commands that traded, busted trades, first match numbers unless they
    are those of rules 3)."""
    trades = state.trades
    busted = tuple((number, *bust) for number, bust in trades.busted.items())
    firsts = (trades.last_numbers,) if any(trades.last_numbers) else ()
    return len(trades.heads()), busted, *firsts


def _session_head(session: Session) -> tuple[Any, ...]:
    """(name, account, gateway, is open, cancel on disconnect, last message number, is order entry
    enabled, (channel, last number used) of each channel)."""
    return (
        session.name,
        session.account.account,
        session.gateway_id,
        session.is_open,
        session.cancel_on_disconnect,
        session.last_msg_seq_num,
        session.order_entry_enabled,
        tuple(session.last_numbers.items()),
    )


def _columns(orders: list[Order], symbols: dict[str, int]) -> list[list[Any]]:
    """Columns of orders, with symbols as indexes into `symbols`."""
    columns = order_columns(orders)
    columns[_SYMBOL] = [symbols[symbol] for symbol in columns[_SYMBOL]]
    return columns


def _orders_parts(orders: Iterable[Order], symbols: dict[str, int]) -> Iterator[Part]:
    orders = iter(orders)
    while piece := list(islice(orders, ROWS_PER_PART)):
        yield tuple(map(tuple, _columns(piece, symbols)))
