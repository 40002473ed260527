"""The state of the exchange as a stream of plain values, its hash, and the way back.

A snapshot consists of parts, so that neither writer nor reader holds all of it beside the state. A
part contains only tuples, int, str, bool and bytes, so any codec can carry it (tuples may come back
as lists):

    (version, counters, accounts, listings, sessions,   once; no names or orders
     protection, trades, pending cancels,
     statuses and ledger if any, users if any,
     numbers of adjustments, watchlists and actions if any,
     names and lengths of sections if any)
    columns of orders                                   per listing: displayed, hidden, waiting
                                                        stops, triggered stops, pegged without a
                                                        price to follow, collected, for the close
    columns of orders                                   per session: closed orders, oldest first,
    (names, targets, order_ids)                        and all names in order of first use
    commands that traded                                oms.state.trades.Trades.rows
    positions                                           without the sums over open orders
    (order_id, price)                                   of orders held at a different price
    adjustments, watchlists
    recent corporate actions, histories of positions    oms.state.action_rows
    rows of each section                                see SECTIONS

The first part gives the numbers of orders and names; each later part has at most ROWS_PER_PART of
them. Orders are stored as one list per field, which decodes faster than one row per order. A symbol
is stored as the index of its listing. Orders appear in the sequence in which they came to rest or
will trade, which restores their priority. The target of a name is one byte: NAMES_NO_ORDER, the
final OrdStatus of a forgotten order, or AN_ORDER, which consumes the next entry of `order_ids`.

Every iteration order is determined by the log (loading order, order of first use), so equal states
have equal parts. Fields that rules 3 lack are left out while they have their initial values.
"""

from __future__ import annotations

import gc
import hashlib
import sys
from array import array
from collections.abc import Callable, Iterable, Iterator, Sequence
from itertools import chain, compress, islice
from operator import attrgetter
from typing import Any, Final, TypeAlias, TypeVar

from oms.accounts.ledger import Ledger, Security
from oms.accounts.limits import NO_LIMITS, Limits, stored
from oms.accounts.quote_guard import QuoteGuard
from oms.accounts.statuses import Statuses
from oms.accounts.sums import DAY_LOSS, DaySums
from oms.state.action_rows import action_rows, restore_action_rows
from oms.state.adjustments import Adjustments
from oms.state.bookings import Bookings
from oms.state.cancels import Cancels
from oms.state.closes import Closes
from oms.state.exchange_state import ExchangeState
from oms.state.fee_snapshot import fee_values, restore_fees
from oms.state.firm_actions import FirmActions
from oms.state.margin_snapshot import margin_values, restore_margin
from oms.state.mark_rules import MarkRules
from oms.state.names import AN_ORDER
from oms.state.order_state import Order, SpecialOrder
from oms.state.price_protection import PriceProtection
from oms.state.proposals import Proposals
from oms.state.protection_rules import ProtectionRules
from oms.state.reference_data import Account, Instrument
from oms.state.sessions import Session
from oms.state.trades import Bust, Trades
from oms.state.trading_day import TradingDay
from oms.state.trading_state import DayStatistics, Listing
from oms.state.users import Users
from oms.state.watchlists import Watchlists
from oms.state.work import Work
from oms.terms import Terms

SNAPSHOT_VERSION: Final = 4
ROWS_PER_PART = 2_000
"""Orders or names per part. This many orders fit in the CPU cache while their columns are built."""

_WATCHLISTS_PER_PART: Final = 100
_ACTION_ROWS_PER_PART: Final = 100
_HASHED_TOGETHER: Final = 2_000
"""Orders hashed as one group of columns. Changing this number changes the hash."""

Part: TypeAlias = Sequence[Any]
"""One part of a snapshot: a tuple, or the list that a codec returns for it."""

T = TypeVar("T")


class _Fields:
    """Attributes that a snapshot stores as they are, in this order."""

    def __init__(self, *names: str) -> None:
        self._names = names
        self.of: Callable[[Any], tuple[Any, ...]] = attrgetter(*names)

    def restore(self, target: object, values: Iterable[Any]) -> None:
        for name, value in zip(self._names, values, strict=True):
            setattr(target, name, value)


SECTIONS: Final[dict[str, Callable[[Iterable[Part]], Any]]] = {
    "bookings": Bookings,
    "firm_actions": FirmActions,
    "work": Work,
    "mark_rules": MarkRules,
    "closes": Closes,
}
"""Fields of ExchangeState that store themselves: `rows()` yields tuples of plain values, none while
the field has its initial value, and the class takes these rows back (with lists for tuples)."""

_HOURS: Final = _Fields("is_loaded", "market_hours_started", "random_state", "system_hours_ended")
_SESSION: Final = _Fields(
    "gateway_id", "is_open", "cancel_on_disconnect", "last_msg_seq_num", "order_entry_enabled"
)
_BAND: Final = _Fields("phase_ends_ns", "previous_close", "index_weight", "band_low", "band_high")
_SECURITY: Final = _Fields("mark", "marked_ns", "sector", "rate_bps")
_GUARD: Final = _Fields("free_ns", "last_order", "repeats", "repeated_ns")


def snapshot_parts(state: ExchangeState) -> Iterator[Part]:
    """Yield the whole state in parts. The state must not change until the last one is consumed."""
    listings, sessions = state.listings.values(), state.sessions.values()
    risk, users, records = _risk(state), state.users.rows(), _records(state)
    sections = _sections(state)
    later = [risk, users, records, tuple((name, len(rows)) for name, rows in sections.items())]
    while later and not any(later[-1]):
        later.pop()
    yield (
        SNAPSHOT_VERSION,
        _counters(state),
        tuple(map(tuple, state.accounts.values())),
        tuple((*_listing_head(each), tuple(map(len, each.places()))) for each in listings),
        tuple(
            (*_session_head(each), len(each.closed_orders), len(each.names)) for each in sessions
        ),
        _protection(state),
        _trades_head(state),
        state.cancels.values(),
        *later,
    )
    symbols = _indexes(state.listings)
    for listing in listings:
        for place in listing.places():
            yield from _order_parts(place, symbols)
    for session in sessions:
        yield from _order_parts(session.closed_orders, symbols)
        yield from session.names.pieces(ROWS_PER_PART)
    yield from _batches(state.trades.rows(), ROWS_PER_PART)
    if state.ledger is not None:
        yield from _batches(_position_rows(state.ledger), ROWS_PER_PART)
        yield from _batches(_held_prices(state), ROWS_PER_PART)
    yield from _batches(state.adjustments.rows(), ROWS_PER_PART)
    yield from _batches(state.watchlists.rows(), _WATCHLISTS_PER_PART)
    yield from _batches(action_rows(state), _ACTION_ROWS_PER_PART)
    for rows in sections.values():
        yield from _batches(rows, ROWS_PER_PART)


def restore_parts(parts: Iterable[Part]) -> ExchangeState:
    """Return the state that the parts describe. Consumes only the parts of this snapshot.

    Raises ValueError with an explanation for another version or for invalid data. The garbage
    collector is paused meanwhile, because restoring creates no garbage.
    """

    def all_parts() -> Iterator[Part]:
        yield from parts
        raise EOFError  # unlike StopIteration it passes through generators

    was_enabled = gc.isenabled()
    gc.disable()
    try:
        state = _restore(all_parts())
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


def _restore(parts: Iterator[Part]) -> ExchangeState:
    head = next(parts)
    state = restore_without_orders(head)
    _, _, _, listings, sessions, _, trades, *later = head
    cancels, risk, users, records, sections, *_ = *later, (), (), (), (), ()
    state.cancels = Cancels(*cancels)
    state.users = Users(users)
    symbols = list(state.listings)
    unnamed: dict[int, Order] = {}

    def orders_of(count: int) -> list[Order]:
        orders: list[Order] = []
        for columns in _take(parts, count, in_columns=True):
            orders += (piece := _restore_orders(columns, symbols))
            unnamed.update(zip(columns[0], piece, strict=True))
        return orders

    for listing, (*_, counts) in zip(state.listings.values(), listings, strict=True):
        _restore_places(listing, *map(orders_of, counts))
    for session, (*_, closed, names) in zip(state.sessions.values(), sessions, strict=True):
        for order in orders_of(closed):
            session.closed_orders.append(order)
        _restore_names(session, _take(parts, names, in_columns=True), unnamed)
        for order in session.open_orders.values():
            state.remember_expiry(order)
    assert not unnamed, f"{len(unnamed)} orders have no name"
    _restore_trades(state.trades, parts, *trades)
    if risk:
        _restore_risk(state, parts, *risk)
    if records:
        _restore_records(state, parts, *records)
    _restore_sections(state, parts, sections)
    state.note_leaving()
    state.note_busy()
    return state


def restore_without_orders(first_part: Part) -> ExchangeState:
    """Return the state that the first part of a snapshot holds: no orders, names or trades.
    Raises ValueError as `restore_parts`."""
    version, *head = first_part
    if version != SNAPSHOT_VERSION:
        raise ValueError(f"it has version {version}; this program reads {SNAPSHOT_VERSION}")
    counters, accounts, listings, sessions, protection, *later = head
    state = ExchangeState()
    _, _, risk, *_ = *later, (), ()
    state.proposals = Proposals(*risk[1][:1] if risk else ())  # whether commands wait
    _restore_counters(state, counters)
    for fields in accounts:
        state.add_account(Account(*fields))
    for instrument, *fields, _ in listings:
        _restore_listing_head(state.add_listing(Instrument(*instrument)), fields)
    _restore_protection(state, *protection)
    for name, account, *fields, last_numbers, _, _ in sessions:
        session = state.add_session(name, account)
        _SESSION.restore(session, fields[:5])
        session.is_removed = any(fields[5:])
        session.last_numbers.update(last_numbers)
        session.decide_whether_it_takes_orders()
    return state


def hash_state(state: ExchangeState) -> str:
    """Return a machine-independent SHA-256 of the snapshot contents, in hexadecimal.

    Small data is hashed as ascii() text, which is canonical for int, str, bool and tuple (repr
    depends on the interpreter's Unicode tables). Orders are hashed as byte columns, because there
    may be a million and matching waits. The day's names contribute incremental digests.
    """
    digest = hashlib.sha256()

    def add(*values: Any) -> None:
        digest.update(ascii(values).encode("ascii"))

    accounts = tuple(map(tuple, state.accounts.values()))
    add(SNAPSHOT_VERSION, _counters(state), accounts, _protection(state))
    add(_trades_head(state), state.trades.heads())
    if cancels := state.cancels.values():
        add(cancels)
    if any(risk := _risk(state)):
        add((risk,))
    if state.ledger is not None:
        add(*_position_rows(state.ledger))
        add(*_held_prices(state))
    if users := state.users.rows():
        add(users)
    if records := _records(state):
        add(records, *state.adjustments.rows(), *state.watchlists.rows())
    for *fields, last in action_rows(state):
        add(*fields, len(last) if isinstance(last, bytes) else last)
        if isinstance(last, bytes):
            digest.update(last)
    for name, rows in _sections(state).items():
        add(name, *rows)
    symbols, owners = _indexes(state.listings), _indexes(state.sessions)
    for listing in state.listings.values():
        places = listing.places()
        add(*_listing_head(listing), *map(len, places))
        for place in places:
            _digest_orders(digest, place, symbols, owners)
    for session in state.sessions.values():
        names = session.names.digest()
        add(*_session_head(session), len(session.closed_orders), len(session.names), names)
        _digest_orders(digest, session.closed_orders, symbols, owners)
        # The columns cover the names of orders; this adds the targets of all other names.
        digest.update(session.names.target_bytes())
    return digest.hexdigest()


def _digest_orders(
    digest: hashlib._Hash, orders: Iterable[Order], symbols: dict[str, int], owners: dict[str, int]
) -> None:
    for piece in _batches(orders, _HASHED_TOGETHER):
        names = [order.cl_ord_id for order in piece]
        columns = _order_columns(piece, symbols)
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


def _indexes(names: Iterable[str]) -> dict[str, int]:
    return {name: place for place, name in enumerate(names)}


def _batches(rows: Iterable[T], size: int) -> Iterator[tuple[T, ...]]:
    rows = iter(rows)
    while piece := tuple(islice(rows, size)):
        yield piece


def _take(parts: Iterator[Part], count: int, in_columns: bool = False) -> Iterator[Part]:
    """Yield the next parts, which hold `count` rows together."""
    while count > 0:
        part = next(parts)
        rows = len(part[0] if in_columns else part)
        assert rows, "a part is empty"
        count -= rows
        yield part
    assert count == 0, f"{-count} more rows than declared"


# --- the first part; each function is followed by its inverse -------------------------------------


def _counters(state: ExchangeState) -> tuple[Any, ...]:
    numbers = state.last_time_ns, state.last_order_reference_number, state.match_numbers.last
    return *numbers, *_HOURS.of(state), state.trading_day.values(), state.days_before


def _restore_counters(state: ExchangeState, values: Part) -> None:
    state.last_time_ns, state.last_order_reference_number, state.match_numbers.last = values[:3]
    *hours, trading_day, state.days_before = values[3:]
    _HOURS.restore(state, hours)
    state.trading_day = TradingDay(*trading_day)


def _listing_head(listing: Listing) -> tuple[Any, ...]:
    trading = int(listing.trading_state), listing.trading_reason, listing.last_price
    day = listing.day.values(), listing.held or (), listing.price_before, listing.extensions
    kept = (listing.kept_price, listing.kept_before) if listing.kept_price else ()
    return tuple(listing.instrument), *trading, listing.indicated_ns, *day, *kept


def _restore_listing_head(listing: Listing, values: Part) -> None:
    listing.trading_state, listing.trading_reason, last_price, listing.indicated_ns = values[:4]
    day, held, listing.price_before, listing.extensions = values[4:8]
    listing.kept_price, listing.kept_before = values[8:] or (0, 0)
    listing.record_last_price(last_price)
    listing.day = DayStatistics(day)
    listing.held = tuple(held) or None


def _session_head(session: Session) -> tuple[Any, ...]:
    last_numbers = tuple(session.last_numbers.items())
    removed = (True,) if session.is_removed else ()
    return session.name, session.account.account, *_SESSION.of(session), *removed, last_numbers


def _protection(state: ExchangeState) -> tuple[Any, ...]:
    rules = tuple(state.protection)
    if not state.protection.short_sale_decline:
        rules = rules[:-1]
    listed = state.listings.values()
    rows = tuple(
        (*_BAND.of(each), each.protection.values() if each.protection else ()) for each in listed
    )
    restricted = tuple(
        (each.symbol, each.short_sale_days) for each in listed if each.short_sale_days
    )
    splits = tuple((each.symbol, *each.split) for each in listed if each.split != (1, 1))
    later = (restricted, splits) if splits else (restricted,) if restricted else ()
    return rules, state.market_hours_since_ns, state.breaker_level, rows, *later


def _restore_protection(
    state: ExchangeState, rules: Part, since_ns: int, breaker_level: int, rows: Part, *later: Part
) -> None:
    state.protection = ProtectionRules(*rules)
    state.market_hours_since_ns, state.breaker_level = since_ns, breaker_level
    restricted, splits = (*later, (), ())[:2]
    for listing, (*band, protection) in zip(state.listings.values(), rows, strict=True):
        _BAND.restore(listing, band)
        listing.protection = PriceProtection(*protection) if protection else None
    for symbol, days in restricted:
        state.listings[symbol].short_sale_days = days
    for symbol, new_shares, old_shares in splits:
        state.listings[symbol].split = (new_shares, old_shares)


def _trades_head(state: ExchangeState) -> tuple[Any, ...]:
    trades = state.trades
    busted = tuple((number, *bust) for number, bust in trades.busted.items())
    last_numbers = (trades.last_numbers,) if any(trades.last_numbers) else ()
    return len(trades.heads()), busted, *last_numbers


def _restore_trades(
    trades: Trades, parts: Iterator[Part], count: int, busted: Part, last_numbers: Part = (0, 0, 0)
) -> None:
    before, today, counted = last_numbers
    trades.last_numbers = before, today, counted
    for number, last_match_number, quantity, price, order_ids in busted:
        trades.busted[number] = Bust(last_match_number, quantity, price, tuple(order_ids))
    for row in chain.from_iterable(_take(parts, count)):
        trades.restore_row(*row)


def _records(state: ExchangeState) -> tuple[int, ...]:
    numbers = len(state.adjustments), len(state.watchlists), state.watchlists.last_number
    if count := sum(1 for _ in action_rows(state)):
        return *numbers, count
    return numbers if any(numbers) else ()


def _restore_records(
    state: ExchangeState,
    parts: Iterator[Part],
    adjustments: int,
    watchlists: int,
    last_number: int,
    of_actions: int = 0,
) -> None:
    state.adjustments = Adjustments(chain.from_iterable(_take(parts, adjustments)))
    state.watchlists = Watchlists(last_number, chain.from_iterable(_take(parts, watchlists)))
    restore_action_rows(state, chain.from_iterable(_take(parts, of_actions)))


def _sections(state: ExchangeState) -> dict[str, list[tuple[Any, ...]]]:
    """The rows of the SECTIONS that have any."""
    return {name: rows for name in SECTIONS if (rows := list(getattr(state, name).rows()))}


def _restore_sections(state: ExchangeState, parts: Iterator[Part], lengths: Part) -> None:
    for name, count in lengths:
        setattr(state, name, SECTIONS[name](list(chain.from_iterable(_take(parts, count)))))


# --- accounts -------------------------------------------------------------------------------------


def _risk(state: ExchangeState) -> tuple[Any, ...]:
    """(statuses, proposals, () or the ledger), without the sums over open orders."""
    of_ledger: tuple[Any, ...] = ()
    if state.ledger is not None:
        guards = tuple(_GUARD.of(session.guard) for session in state.sessions.values())
        counts = sum(1 for _ in state.ledger.positions()), len(_held_prices(state))
        of_ledger = _ledger_values(state.ledger), *counts, guards
    return state.statuses.rows(), state.proposals.values(), of_ledger


def _restore_risk(
    state: ExchangeState, parts: Iterator[Part], statuses: Part, proposals: Part, of_ledger: Part
) -> None:
    state.statuses = Statuses(statuses)
    state.proposals = Proposals(*proposals)
    state.ledger = _restore_ledger(*of_ledger[0]) if of_ledger else None
    for name in () if state.ledger is None else state.ledger.calls.open:
        state.statuses.set_called(name, True)
    for session in state.sessions.values():
        state.guard_session(session)
    if state.ledger is None:
        return
    _, position_count, price_count, guards = of_ledger
    _restore_positions(state.ledger, chain.from_iterable(_take(parts, position_count)))
    for account in state.ledger.accounts.values():
        account.count_result()
    held_prices = dict(chain.from_iterable(_take(parts, price_count)))
    for session, (free_ns, last_order, *rest) in zip(state.sessions.values(), guards, strict=True):
        _GUARD.restore(session.guard, (free_ns, tuple(last_order), *rest))
        for order in session.open_orders.values():
            state.tie_to_position(order, held_prices.get(order.order_id, order.price))


def _held_prices(state: ExchangeState) -> list[tuple[int, int]]:
    """(order_id, held price) of the open orders that are not held at their working price."""
    orders = chain.from_iterable(each.open_orders.values() for each in state.sessions.values())
    return [(each.order_id, each.held_price) for each in orders if each.held_price != each.price]


def _ledger_values(ledger: Ledger) -> tuple[Any, ...]:
    securities = []
    for each in ledger.securities.values():
        terms = stored(each.volume), each.is_hard_to_borrow, tuple(each.splits)
        securities.append((each.symbol, *_SECURITY.of(each), *terms))
    accounts = []
    for name, account in ledger.accounts.items():
        money = stored(account.cash), stored(account.equity_before), *_day_sums(account)
        quotes = tuple((symbol, guard.values()) for symbol, guard in account.quotes.items())
        accounts.append((name, account.firm.name, int(account.account_type), *money, quotes))
    firms = tuple((name, *_day_sums(firm)) for name, firm in ledger.firms.items())
    limits = tuple(
        (*whose, setter, limits.values())
        for whose, by_setter in ledger.limits.items()
        for setter, limits in by_setter.items()
        if limits != NO_LIMITS
    )
    frozen = tuple((*whose, *pause) for whose, pause in ledger.frozen.items())
    later = tuple(
        each
        for each in {"fees": fee_values(ledger), "margin": margin_values(ledger)}.items()
        if each[1]
    )
    return ledger.revalue_ns, tuple(securities), tuple(accounts), firms, limits, frozen, *later


def _restore_ledger(
    revalue_ns: int,
    securities: Part,
    accounts: Part,
    firms: Part,
    limits: Part,
    frozen: Part,
    *later: Part,
) -> Ledger:
    """`later` are (name, values) of what rules 4 lack; each is absent while it is unused."""
    named = {name: values for name, values in later}  # noqa: C416
    ledger = Ledger(revalue_ns)
    for symbol, *fields, volume, is_hard_to_borrow, splits in securities:
        ledger.securities[symbol] = security = Security(symbol, 0, splits=list(map(tuple, splits)))
        _SECURITY.restore(security, fields)
        security.volume, security.is_hard_to_borrow = int(volume), is_hard_to_borrow
    for name, *_ in firms:  # in their own order, which differs once accounts have moved
        ledger.firm_named(name)
    for name, firm_name, account_type, cash, *_ in accounts:
        ledger.add_account(name, firm_name, account_type, int(cash))
    for scope, name, setter, fields in limits:
        ledger.set_limits(scope, name, setter, Limits(*fields))
    for name, _, _, _, equity_before, *sums, quotes in accounts:
        account = ledger.accounts[name]
        account.equity_before = int(equity_before)
        account.quotes = {symbol: QuoteGuard(*values) for symbol, values in quotes}
        _restore_day_sums(account, sums)
    for name, *sums in firms:
        _restore_day_sums(ledger.firms[name], sums)
    ledger.frozen = {(name, symbol): (end_ns, status) for name, symbol, end_ns, status in frozen}
    restore_margin(ledger, named.get("margin", ()))
    if "fees" in named:
        restore_fees(ledger, *named["fees"])
    return ledger


def _day_sums(sums: DaySums) -> tuple[Any, ...]:
    """Under a limit on the loss, the levels end with its last reading if that was a breach. During
    a revaluation it differs from the loss."""
    levels: tuple[int | str, ...] = tuple(meter.level for meter in sums.meters)
    if sums.limits.max_day_loss:
        loss = sums.meters[-1]
        levels += (stored(loss.used if loss.used >= loss.most else 0),)
    return stored(sums.bought_value), stored(sums.sold_value), sums.order_count, levels


def _restore_day_sums(sums: DaySums, values: Part) -> None:
    bought_value, sold_value, sums.order_count, levels = values
    sums.bought_value, sums.sold_value = int(bought_value), int(sold_value)
    sums.gross_value = sums.bought_value + sums.sold_value
    if sums.limits.max_day_loss:
        *levels, last_loss = levels
    for meter, level in zip(sums.meters, levels, strict=True):
        meter.set_level(level)
        meter.used = int(last_loss) if meter.control == DAY_LOSS else sums.used(meter.control)
    sums.set_alert_bounds()


def _position_rows(ledger: Ledger) -> Iterator[tuple[Any, ...]]:
    for each in ledger.positions():
        held = stored(each.quantity), stored(each.paid), stored(each.cost)
        # The two numbers of a locate share a field, so that the row keeps its length.
        located = stored(each.located)
        locate = (located, stored(each.sold_short)) if each.sold_short else located
        of_day = locate, stored(each.traded_qty)
        yield each.account.name, each.security.symbol, *held, *of_day


def _restore_positions(ledger: Ledger, rows: Iterable[Part]) -> None:
    for name, symbol, quantity, paid, cost, locate, traded_qty in rows:
        account = ledger.accounts[name]
        position = account.position_in(ledger.securities[symbol])
        position.quantity, position.paid, position.cost = int(quantity), int(paid), int(cost)
        numbers = (locate, 0) if isinstance(locate, int | str) else locate
        position.located, position.sold_short = map(int, numbers)
        position.traded_qty = int(traded_qty)
        account.equity += position.quantity * position.mark
        if account.tracks_margin:
            position.update_margin()


# --- orders and names -----------------------------------------------------------------------------


def _order_parts(orders: Iterable[Order], symbols: dict[str, int]) -> Iterator[Part]:
    for piece in _batches(orders, ROWS_PER_PART):
        yield tuple(map(tuple, _order_columns(piece, symbols)))


def _order_columns(orders: Sequence[Order], symbols: dict[str, int]) -> list[list[Any]]:
    """The fields of orders other than owner, name and place. They are written out because
    attrgetter is slower. Enumeration members that came with a command become integers."""
    return [
        [order.order_id for order in orders],
        [order.order_reference_number for order in orders],
        [symbols[order.symbol] for order in orders],
        [int(order.side) for order in orders],
        [int(order.order_type) for order in orders],
        [int(order.time_in_force) for order in orders],
        [order.quantity for order in orders],
        [order.price for order in orders],
        [order.leaves_qty for order in orders],
        [order.cum_qty for order in orders],
        [order.cum_value for order in orders],
        [order.ord_status for order in orders],
        [order.group_id for order in orders],
        [order.special_values() for order in orders],
    ]


def _restore_orders(columns: Part, symbols: list[str]) -> list[Order]:
    """Create orders that do not rest. `_restore_names` adds owner, account, firm and name."""
    orders: list[Order] = []
    rows = zip(zip(*columns[:8], strict=True), zip(*columns[8:], strict=True), strict=True)
    for (order_id, number, symbol, side, order_type, tif, quantity, price), progress in rows:
        leaves_qty, cum_qty, cum_value, ord_status, group_id, special = progress
        order = (SpecialOrder if special else Order)(
            number, "", "", "", symbols[symbol], side, order_type, tif, quantity, price
        )
        order.order_id, order.group_id, order.ord_status = order_id, group_id, ord_status
        order.leaves_qty, order.cum_qty, order.cum_value = leaves_qty, cum_qty, cum_value
        if isinstance(order, SpecialOrder):
            order.set_special_values((Terms(*special[0]), *special[1:]), "")
        orders.append(order)
    return orders


def _restore_places(listing: Listing, *places: list[Order]) -> None:
    """Put the orders of an instrument into the places that Listing.places lists."""
    displayed, hidden, stops, triggered, parked, collected, for_close = places
    with_terms = [order for order in chain(*places) if isinstance(order, SpecialOrder)]
    for order in sorted(with_terms, key=attrgetter("order_reference_number")):
        listing.remember(order)
        if order.is_pegged:
            listing.pegs.add(order)

    def special(orders: list[Order]) -> Iterator[SpecialOrder]:
        for order in orders:
            assert isinstance(order, SpecialOrder), f"order {order.order_id} has no terms"
            yield order

    listing.book.add_resting(displayed)
    for order in special(hidden):
        listing.books.pool_of(order).add(order)
    for order in special(stops):
        listing.stops.add(order)
    for order in special(triggered):
        listing.trigger(order)
    for order in special(parked):
        order.level = listing.pegs
    for each in collected:
        listing.collected.add(each)
    for order in special(for_close):
        listing.keep_for_close(order)
    listing.decide_whether_it_is_plain()


def _restore_names(session: Session, parts: Iterable[Part], unnamed: dict[int, Order]) -> None:
    """Restore a session's names and assign them to its orders, which leave `unnamed`."""
    account = session.account
    entered: dict[int, Order] = {}
    for names, targets, order_ids in parts:
        orders = list(map(unnamed.pop, order_ids))
        named_count = targets.count(AN_ORDER)
        assert named_count == len(orders), f"{named_count} names mean {len(orders)} orders"
        order_names, values = names, orders
        if named_count < len(names):
            order_names = compress(names, map(AN_ORDER.__eq__, targets))
            named = iter(orders)
            values = [next(named) if each == AN_ORDER else each for each in targets]
        for order, name in zip(orders, order_names, strict=True):
            order.cl_ord_id, order.owner, order.account = name, session.name, account.account
            if isinstance(order, SpecialOrder):
                order.set_terms(order.terms, account.firm)
        session.names.restore(names, values, session.last_numbers)
        entered.update(zip(order_ids, orders, strict=True))
    for order in session.closed_orders:
        del entered[order.order_id]
    # A replaced order has a later name, but keeps its position in entry order.
    if (in_order := sorted(entered)) != list(entered):
        entered = {order_id: entered[order_id] for order_id in in_order}
    session.open_orders.update(entered)
