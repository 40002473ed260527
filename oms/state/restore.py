"""Rebuilds the state of the exchange from the parts of a snapshot (oms/state/snapshot.py)."""

from __future__ import annotations

import gc
from collections.abc import Iterable, Iterator, Sequence
from itertools import chain, compress
from typing import Any, Final

from oms.accounts.statuses import Statuses
from oms.accounts.stored import restore_ledger, restore_positions
from oms.state.cancels import Cancels
from oms.state.exchange_state import ExchangeState
from oms.state.names import AN_ORDER
from oms.state.order_state import ORDER_COLUMNS, Order, SpecialOrder, restore_orders
from oms.state.price_protection import PriceProtection
from oms.state.proposals import Proposals
from oms.state.protection_rules import ProtectionRules
from oms.state.reference_data import Account, Instrument
from oms.state.sessions import Session
from oms.state.snapshot import SNAPSHOT_VERSION, Part
from oms.state.trades import Bust
from oms.state.trading_day import TradingDay
from oms.state.trading_state import DayStatistics, Listing
from oms.state.users import Users

_TRADES: Final = 5
_CANCELS: Final = 6
_RISK: Final = 7
_USERS: Final = 8
"""Indexes of trades, cancels, risk and users in the first part."""


def restore_parts(parts: Iterable[Part]) -> ExchangeState:
    """Return the state that the parts describe. Consumes only the parts of this snapshot.

    Raises ValueError with an explanation for another version or for invalid data. The garbage
    collector is paused meanwhile, because restoring creates no garbage.
    """
    was_enabled = gc.isenabled()
    gc.disable()
    try:
        state = _restore(_all_of(parts))
        if state.store is not None:
            state.store.compact()
        return state
    except EOFError as error:
        raise ValueError("the snapshot ends too early") from error
    except (ArithmeticError, AssertionError, LookupError, TypeError, ValueError) as error:
        raise ValueError(f"the snapshot cannot be restored: {error}") from error
    finally:
        if was_enabled:
            gc.enable()


def _all_of(parts: Iterable[Part]) -> Iterator[Part]:
    """Yield the parts, then raise EOFError, which unlike StopIteration passes through
    generators."""
    yield from parts
    raise EOFError


def restore_without_orders(first_part: Part) -> ExchangeState:
    """Return the state that the first part of a snapshot holds: no orders, names or trades.
    Raises ValueError as `restore_parts`."""
    state, *_ = _restore_head(*_head_of(first_part))
    return state


def _head_of(first_part: Part) -> list[Part]:
    """The fields after the version. An older snapshot may have fewer: newer fields are at the end
    and default to their initial values."""
    version, *head = first_part
    if version != SNAPSHOT_VERSION:
        raise ValueError(f"it has version {version}; this program reads {SNAPSHOT_VERSION}")
    return head


def _restore(parts: Iterator[Part]) -> ExchangeState:
    head = _head_of(next(parts))
    state, place_counts, closed_counts, name_counts = _restore_head(*head)
    trade_count = _restore_trades_head(state, *head[_TRADES:_CANCELS])
    for cancels in filter(None, head[_CANCELS:_RISK]):
        state.cancels = Cancels(cancels)
    for users in head[_USERS:]:
        state.users = Users(users)
    symbols = list(state.listings)
    unnamed: dict[int, Order] = {}

    def orders_of(count: int) -> Iterator[list[Order]]:
        while count > 0:
            orders = _restore_orders(next(parts), symbols, unnamed)
            count -= len(orders)
            yield orders
        assert count == 0, f"{-count} more orders than declared"

    for listing, (displayed, *others) in zip(state.listings.values(), place_counts, strict=True):
        for orders in orders_of(displayed):
            _restore_displayed(listing, orders)
        _restore_places(listing, [chain.from_iterable(orders_of(count)) for count in others])
    heads = zip(state.sessions.values(), closed_counts, name_counts, strict=True)
    for session, closed_count, name_count in heads:
        for order in chain.from_iterable(orders_of(closed_count)):
            session.closed_orders.append(order)
        _restore_names(session, name_count, parts, unnamed)
    assert not unnamed, f"{len(unnamed)} orders have no name"
    while trade_count > 0:
        rows = next(parts)
        trade_count -= len(rows)
        for row in rows:
            state.trades.restore_row(*row)
    assert trade_count == 0, f"{-trade_count} more trade rows than declared"
    for session in state.sessions.values():
        for order in session.open_orders.values():
            state.remember_expiry(order)
    if len(head) > _RISK:
        statuses, proposals, of_ledger = head[_RISK]
        if proposals:
            state.proposals = Proposals(proposals)
        _restore_risk(state, statuses, of_ledger, parts)
    state.note_leaving()
    return state


def _restore_risk(
    state: ExchangeState, statuses: Part, of_ledger: Part, parts: Iterator[Part]
) -> None:
    """Restore the statuses and, if there is one, the ledger with the holds of the open orders."""
    state.statuses = Statuses(statuses)
    guards: Sequence[Any] = ()
    held_prices: dict[int, int] = {}
    if of_ledger:
        values, position_count, price_count, guards = of_ledger
        state.ledger = ledger = restore_ledger(values)
        restore_positions(ledger, _rows(parts, position_count))
        for order_id, price in _rows(parts, price_count):
            held_prices[order_id] = price
    for session in state.sessions.values():
        state.guard_session(session)
    guarded = [session for session in state.sessions.values() if session.guard is not None]
    for session, fields in zip(guarded, guards, strict=True):
        assert session.guard is not None, f"{session.name} has no account in the ledger"
        session.guard.restore(fields)
        for order in session.open_orders.values():
            state.tie_to_position(order, held_prices.get(order.order_id, order.price))


def _rows(parts: Iterator[Part], count: int) -> Iterator[Part]:
    """Yield `count` rows from parts that contain only rows."""
    while count > 0:
        rows = next(parts)
        count -= len(rows)
        yield from rows
    assert count == 0, f"{-count} more rows than declared"


def _restore_displayed(listing: Listing, orders: list[Order]) -> None:
    """Put the displayed orders, by far the largest group, into the book."""
    listing.book.add_resting(orders)
    for order in orders:
        if isinstance(order, SpecialOrder) and order.display_qty:
            listing.special[order.order_id] = order


def _restore_places(listing: Listing, places: list[Iterator[Order]]) -> None:
    """Restore the other orders of an instrument to their places, given as in _places_of."""
    hidden, stops, triggered, parked, collected, for_close = places
    pegs: list[SpecialOrder] = []

    def as_special(orders: Iterable[Order]) -> Iterator[SpecialOrder]:
        for order in orders:
            assert isinstance(order, SpecialOrder), f"order {order.order_id} has no terms"
            listing.remember(order)
            if order.is_pegged:
                pegs.append(order)
            yield order

    for special in as_special(hidden):
        listing.books.pool_of(special).add(special)
    for special in as_special(stops):
        listing.stops.add(special)
    for special in as_special(triggered):
        special.level = listing.triggered
        listing.triggered[special.order_id] = special
    for special in as_special(parked):
        special.level = listing.pegs
    for order in collected:
        listing.collected.add(order)
        if isinstance(order, SpecialOrder):
            listing.remember(order)
    for special in as_special(for_close):
        special.level = listing.for_close
        listing.for_close[special.order_id] = special
    for special in sorted(pegs, key=lambda order: order.order_reference_number):
        listing.pegs[special.order_id] = special
    listing.decide_whether_it_is_plain()


def _restore_head(
    counters: Part,
    accounts: Part,
    listings: Part,
    sessions: Part,
    protection: Part = (),
    *_later: Part,
) -> tuple[ExchangeState, list[Sequence[int]], list[int], list[int]]:
    """Return the state without orders and names, the order counts per listing and place, and the
    counts of closed orders and of names per session."""
    state = ExchangeState()
    (
        state.last_time_ns,
        state.last_order_reference_number,
        state.match_numbers.last,
        state.is_loaded,
        state.market_hours_started,
        state.random_state,
        *later,
    ) = counters
    if later:
        state.system_hours_ended, trading_day, *days_before = later
        state.trading_day = TradingDay(*trading_day)
        state.days_before = days_before[0] if days_before else 0
    for fields in accounts:
        account = Account(*fields)
        state.accounts[account.account] = account
    for instrument_fields, trading_state, trading_reason, last_price, *more, _ in listings:
        listing = state.add_listing(Instrument(*instrument_fields))
        listing.trading_state = trading_state
        listing.trading_reason = trading_reason
        listing.record_last_price(last_price)
        listing.indicated_ns, day, *later = more
        listing.day = DayStatistics(day)
        if later and later[0]:
            held_state, held_reason = later[0]
            listing.held = (held_state, held_reason)
        if len(later) > 1:
            _, listing.price_before, listing.extensions = later
    if protection:
        _restore_protection(state, *protection)
    for name, account_name, *fields, _, _ in sessions:
        session = state.add_session(name, account_name)
        (
            session.gateway_id,
            session.is_open,
            session.cancel_on_disconnect,
            session.last_msg_seq_num,
            session.order_entry_enabled,
            last_numbers,
        ) = fields
        session.last_numbers.update(last_numbers)
        session.decide_whether_it_takes_orders()
    return (
        state,
        [row[-1] for row in listings],
        [row[-2] for row in sessions],
        [row[-1] for row in sessions],
    )


def _restore_trades_head(state: ExchangeState, trades: Part = (0, ())) -> int:
    """Return the number of trade rows that follow."""
    count, busted, *firsts = trades
    for last_numbers in firsts:
        before, today, counted = last_numbers
        state.trades.last_numbers = (before, today, counted)
    assert type(count) is int, f"{count!r} commands traded"
    for number, last_match_number, *more in busted:
        quantity, price, order_ids = more or (0, 0, ())
        bust = Bust(last_match_number, quantity, price, tuple(order_ids))
        state.trades.busted[number] = bust
    return count


def _restore_protection(
    state: ExchangeState,
    rules: Part,
    since_ns: int,
    breaker_level: int,
    rows: Part,
    restricted: Part = (),
    splits: Part = (),
) -> None:
    state.protection = ProtectionRules(*rules)
    state.market_hours_since_ns = since_ns
    state.breaker_level = breaker_level
    for listing, row in zip(state.listings.values(), rows, strict=True):
        listing.phase_ends_ns, listing.previous_close, listing.index_weight, *band, values = row
        listing.band_low, listing.band_high = band
        if values:
            listing.protection = PriceProtection.restore(values)
    for symbol, days in restricted:
        state.listings[symbol].short_sale_days = days
    for symbol, new_shares, old_shares in splits:
        state.listings[symbol].split = (new_shares, old_shares)


def _restore_orders(part: Part, symbols: list[str], unnamed: dict[int, Order]) -> list[Order]:
    """Create the orders of a part and add them to `unnamed` by order_id."""
    columns = dict(zip(ORDER_COLUMNS, part, strict=True))
    columns["symbol"] = [symbols[place] for place in columns["symbol"]]
    orders = restore_orders(columns.values())
    unnamed.update(zip(columns["order_id"], orders, strict=True))
    return orders


def _restore_names(
    session: Session, count: int, parts: Iterator[Part], unnamed: dict[int, Order]
) -> None:
    """Restore a session's names and assign them to its orders, which leave `unnamed`."""
    names, account = session.names, session.account.account
    entered: dict[int, Order] = {}
    used = 0
    while used < count:
        cl_ord_ids, meanings, order_ids = next(parts)
        orders = list(map(unnamed.pop, order_ids))
        named_count = meanings.count(AN_ORDER)
        assert named_count == len(orders), f"{named_count} names mean {len(orders)} orders"
        order_names: Iterable[str] = cl_ord_ids
        values: Sequence[Order | int] = orders
        if named_count < len(cl_ord_ids):
            order_names = compress(cl_ord_ids, map(AN_ORDER.__eq__, meanings))
            named = iter(orders)
            values = [next(named) if each == AN_ORDER else each for each in meanings]
        for order, cl_ord_id in zip(orders, order_names, strict=True):
            order.cl_ord_id = cl_ord_id
            order.owner = session.name
            order.account = account
            if isinstance(order, SpecialOrder):
                order.set_terms(order.terms, session.account.firm)
        names.restore(cl_ord_ids, values, session.last_numbers)
        used += len(cl_ord_ids)
        entered.update(zip(order_ids, orders, strict=True))
    assert used == count, f"{session.name} has {used - count} more names than declared"
    for order in session.closed_orders:
        del entered[order.order_id]
    # A replaced order has a later name, but keeps its position in entry order.
    in_order = sorted(entered)
    if in_order != list(entered):
        entered = {order_id: entered[order_id] for order_id in in_order}
    session.open_orders.update(entered)
