"""The state of the exchange as a stream of plain values, its hash, and the way back.

A snapshot consists of parts, so that neither writer nor reader holds all of it beside the state. A
part contains only tuples, int, str, bool and bytes, so any codec can carry it (tuples may come back
as lists):

    (version, counters, accounts, listings, sessions,   once; no names or orders
     protection, trades, pending cancels,
     statuses and ledger if any, users if any,
     numbers of adjustments, watchlists and actions if any,
     names and lengths of sections if any)
    commands that traded                                oms.state.trades.Trades.rows
    positions                                           without the sums over open orders
    adjustments, watchlists
    recent corporate actions, histories of positions    oms.state.snapshots.corporate_action_rows
    names and orders                                    oms.state.snapshots.order_parts
    rows of each section                                see SECTIONS
    many users; customers                               oms.state.snapshots.customer_rows

The first part gives the numbers of all rows; each later part has at most ROWS_PER_PART of them.
Every iteration order is determined by the log (loading order, order of first use), so equal states
have equal parts, with and without the compiled core. The hash is the SHA-256 of the parts, with
stand-ins for the credentials (oms/credentials.py).

Snapshots of version 4, and the hash under rules 3 and 4, have the same rows but for orders and
names (oms.state.snapshots.snapshot_v4). Fields that these rules lack are therefore left out while
they have their initial values.
"""

from __future__ import annotations

import gc
import hashlib
from collections import deque
from collections.abc import Callable, Iterable, Iterator
from contextlib import contextmanager
from itertools import chain
from operator import attrgetter
from typing import Any, Final, NamedTuple

import msgspec

from replicated_exchange.matching.midpoint_book import MidpointBook
from replicated_exchange.oms.accounts.ledger import Ledger, Security
from replicated_exchange.oms.accounts.limit_sums import DAY_LOSS, DaySums
from replicated_exchange.oms.accounts.limits import NO_LIMITS, Limits, stored
from replicated_exchange.oms.accounts.quote_guard import QuoteGuard
from replicated_exchange.oms.accounts.statuses import Statuses
from replicated_exchange.oms.credentials import (
    Swap,
    command_without_secrets,
    stand_in,
    users_without_secrets,
)
from replicated_exchange.oms.state.approvals import Proposals
from replicated_exchange.oms.state.arrears import Arrears
from replicated_exchange.oms.state.auctions import Auctions
from replicated_exchange.oms.state.audit_trees import AuditTrees
from replicated_exchange.oms.state.band_interest import BandInterest
from replicated_exchange.oms.state.bookings import Bookings
from replicated_exchange.oms.state.cancels import Cancels
from replicated_exchange.oms.state.clearing import Clearing
from replicated_exchange.oms.state.closes import Closes
from replicated_exchange.oms.state.cohorts import Cohorts
from replicated_exchange.oms.state.competition import Competition
from replicated_exchange.oms.state.corporate_action_adjustments import Adjustments
from replicated_exchange.oms.state.dates import Dates
from replicated_exchange.oms.state.disks import ShortDisks
from replicated_exchange.oms.state.dividends import Dividends
from replicated_exchange.oms.state.exchange_state import ExchangeState
from replicated_exchange.oms.state.fair_access import FairAccess, LockedHalts
from replicated_exchange.oms.state.firm_actions import FirmActions
from replicated_exchange.oms.state.freezes import Freezes
from replicated_exchange.oms.state.gain_holds_old_rules import GainHolds
from replicated_exchange.oms.state.identifiers import Identifiers
from replicated_exchange.oms.state.indices import Indices
from replicated_exchange.oms.state.kyc import Kyc
from replicated_exchange.oms.state.kyc_findings import KycFindings
from replicated_exchange.oms.state.linked_orders import OrderLists
from replicated_exchange.oms.state.lost_history import LostHistory
from replicated_exchange.oms.state.mark_rules import MarkRules
from replicated_exchange.oms.state.night_orders import NightOrders
from replicated_exchange.oms.state.operator_tasks import Tasks, row_without_secrets
from replicated_exchange.oms.state.order_amounts import OrderAmounts
from replicated_exchange.oms.state.paper_accounts import PaperAccounts
from replicated_exchange.oms.state.partition_summaries import Summaries
from replicated_exchange.oms.state.partitions import Partitions
from replicated_exchange.oms.state.parts import Part, batches, take
from replicated_exchange.oms.state.payments import Payments
from replicated_exchange.oms.state.price_protection import PriceProtection
from replicated_exchange.oms.state.price_protection_rules import ProtectionRules
from replicated_exchange.oms.state.quarantine import Quarantine
from replicated_exchange.oms.state.receivables import Receivables
from replicated_exchange.oms.state.reference_data import Account, Instrument
from replicated_exchange.oms.state.repeats import Repeats
from replicated_exchange.oms.state.restores import Restores
from replicated_exchange.oms.state.routing import Routing
from replicated_exchange.oms.state.sessions import Mandate, Session
from replicated_exchange.oms.state.signups import Signups
from replicated_exchange.oms.state.snapshots.corporate_action_rows import (
    action_rows,
    restore_action_rows,
)
from replicated_exchange.oms.state.snapshots.customer_rows import customer_rows, restore_customers
from replicated_exchange.oms.state.snapshots.fee_rows import fee_values, restore_fees
from replicated_exchange.oms.state.snapshots.margin_rows import (
    credit_steps,
    day_rows,
    margin_values,
    own_margins,
    restore_credit_steps,
    restore_day,
    restore_margin,
    restore_own_margins,
)
from replicated_exchange.oms.state.snapshots.mark_rows import mark_rows, restore_marks
from replicated_exchange.oms.state.snapshots.order_parts import OrderLoader, indexes, order_parts
from replicated_exchange.oms.state.snapshots.snapshot_v4 import (
    digest_orders,
    held_prices,
    released_places,
    restore_released_orders,
)
from replicated_exchange.oms.state.stop_losses import StopEdges
from replicated_exchange.oms.state.trades import Bust, Trades
from replicated_exchange.oms.state.trading_day import TradingDay
from replicated_exchange.oms.state.trading_state import DayStatistics, Listing
from replicated_exchange.oms.state.users import Users
from replicated_exchange.oms.state.venue_fills import VenueFills
from replicated_exchange.oms.state.waiting_commands import Waiting
from replicated_exchange.oms.state.watchlists import Watchlists
from replicated_exchange.oms.state.work import Work
from replicated_exchange.oms.state.work_quotas import WorkQuotas
from replicated_exchange.oms.version import RULES, RULES_VERSION, Rules

SNAPSHOT_VERSION: Final = 5
ROWS_PER_PART = 2_000
"""Orders, names or other rows per part. The hash changes with this number."""

_RELEASED_VERSION: Final = 4
"""The version of the earlier releases. It does not name its rules; 3 and 4 have the same hash."""
_USERS_IN_FIRST_PART: Final = 5
"""Up to these rules the first part has all users, however many they are."""
_RISK_AT: Final = 8
"""The place of `_risk` in the first part. The users follow."""
_WATCHLISTS_PER_PART: Final = 100
_ACTION_ROWS_PER_PART: Final = 100

_OF_INVALID_DATA: Final = (
    *(ArithmeticError, AssertionError, AttributeError, LookupError, RecursionError),
    *(TypeError, ValueError, msgspec.DecodeError),
)
_encode: Final = msgspec.msgpack.Encoder().encode


class UnknownVersion(ValueError):
    """A snapshot has a version or rules that this program does not know."""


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
    "payments": Payments,
    "dividends": Dividends,
    "firm_actions": FirmActions,
    "work": Work,
    "waiting": Waiting,
    "mark_rules": MarkRules,
    "fair_access": FairAccess,
    "locked_halts": LockedHalts,
    "identifiers": Identifiers,
    "indices": Indices,
    "short_disks": ShortDisks,
    "quarantine": Quarantine,
    "dates": Dates,
    "audit_trees": AuditTrees,
    "closes": Closes,
    "restores": Restores,
    "lost_history": LostHistory,
    "tasks": Tasks,
    "auctions": Auctions,
    "competition": Competition,
    "clearing": Clearing,
    "arrears": Arrears,
    "receivables": Receivables,
    "gain_holds": GainHolds,
    "freezes": Freezes,
    "kyc": Kyc,
    "kyc_findings": KycFindings,
    "routing": Routing,
    "venue_fills": VenueFills,
    "repeats": Repeats,
    "lists": OrderLists,
    "order_amounts": OrderAmounts,
    "band_interest": BandInterest,
    "stop_edges": StopEdges,
    "debts": WorkQuotas,
    "signups": Signups,
    "cohorts": Cohorts,
    "partitions": Partitions,
    "summaries": Summaries,
    "paper_accounts": PaperAccounts,
    "night_orders": NightOrders,
}
"""Fields of ExchangeState that store themselves: `rows()` yields tuples of plain values, none while
the field has its initial value, and the class takes these rows back (with lists for tuples)."""
_FIELD_OF_SECTION: Final = {name: name for name in SECTIONS} | {"debts": "work_quotas"}
"""The names of the sections are part of the format, so one differs from that of its field."""

_HOURS: Final = _Fields("is_loaded", "market_hours_started", "random_state", "system_hours_ended")
_SESSION: Final = _Fields(
    "gateway_id", "is_open", "cancel_on_disconnect", "last_msg_seq_num", "order_entry_enabled"
)
_BAND: Final = _Fields("phase_ends_ns", "previous_close", "index_weight", "band_low", "band_high")
_SECURITY: Final = _Fields("mark", "marked_ns", "sector", "rate_bps")
_GUARD: Final = _Fields("free_ns", "last_order", "repeats", "repeated_ns")


@contextmanager
def without_collector() -> Iterator[None]:
    """Pause the garbage collector, for work that creates many objects and no cycles."""
    was_enabled = gc.isenabled()
    gc.disable()
    try:
        yield
    finally:
        if was_enabled:
            gc.enable()


class _Rows(NamedTuple):
    """The rows that the first part counts."""

    positions: list[tuple[Any, ...]]
    actions: list[tuple[Any, ...]]
    sections: dict[str, list[tuple[Any, ...]]]


def _rows(state: ExchangeState) -> _Rows:
    positions = [] if state.ledger is None else list(_position_rows(state.ledger))
    return _Rows(positions, list(action_rows(state)), _sections(state))


def snapshot_parts(state: ExchangeState) -> Iterator[Part]:
    """Yield the whole state in parts. The state must not change until the last one is consumed."""
    with without_collector():
        rows = _rows(state)
        first_part = _first_part(state, rows)
    yield first_part
    yield from batches(state.trades.rows(), ROWS_PER_PART)
    yield from batches(rows.positions, ROWS_PER_PART)
    yield from batches(state.adjustments.rows(), ROWS_PER_PART)
    yield from batches(state.watchlists.rows(), _WATCHLISTS_PER_PART)
    yield from batches(rows.actions, _ACTION_ROWS_PER_PART)
    yield from order_parts(state, ROWS_PER_PART)
    for of_section in rows.sections.values():
        yield from batches(of_section, ROWS_PER_PART)


def _first_part(state: ExchangeState, rows: _Rows) -> Part:
    listings, sessions = state.listings.values(), state.sessions.values()
    lengths = tuple((name, len(of_section)) for name, of_section in rows.sections.items())
    users = () if "users" in rows.sections else state.users.rows()
    later = [_risk(state, rows), users, _records(state, rows), lengths]
    while later and not any(later[-1]):
        later.pop()
    return (
        SNAPSHOT_VERSION,
        (state.rules.version, *_counters(state)),
        tuple(map(tuple, state.awake_accounts())),
        tuple((*_listing_head(each), tuple(map(len, each.places()))) for each in listings),
        tuple(
            (*_session_head(each), len(each.closed_orders), len(each.names)) for each in sessions
        ),
        _protection(state),
        _trades_head(state),
        state.cancels.values(),
        *later,
    )


def restore_parts(parts: Iterable[Part]) -> ExchangeState:
    """Return the state that the parts describe. Consumes only the parts of this snapshot.

    Raises UnknownVersion, or ValueError with an explanation for invalid data. The state follows the
    rules under which the snapshot was made.
    """

    def all_parts() -> Iterator[Part]:
        yield from parts
        raise EOFError  # unlike StopIteration it passes through generators

    try:
        with without_collector():
            return _restore(all_parts())
    except EOFError as error:
        raise ValueError("the snapshot ends too early") from error
    except _OF_INVALID_DATA as error:
        kind = UnknownVersion if isinstance(error, UnknownVersion) else ValueError
        raise kind(f"the snapshot cannot be restored: {error}") from error


def _restore(parts: Iterator[Part]) -> ExchangeState:
    head = next(parts)
    state = restore_without_orders(head)
    version, counters, _, listings, sessions, _, trades, *later = head
    cancels, risk, users, records, sections, *_ = *later, (), (), (), (), ()
    state.cancels = Cancels(*cancels)
    state.users = Users(users)
    is_released = version == _RELEASED_VERSION
    state.rules = RULES[_RELEASED_VERSION if is_released else counters[0]]
    if is_released:
        restore_released_orders(state, parts, listings, sessions)
    _restore_trades(state.trades, parts, *trades)
    if risk:
        _restore_risk(state, parts, *risk)
    if records:
        _restore_records(state, parts, *records)
    if not is_released:
        _restore_orders(state, parts, listings, sessions)
    _restore_sections(state, parts, sections)
    state.receivables.attach(state.ledger)
    for name, amount in state.freezes.pledges():
        state.started_ledger.accounts[name].pledged += amount
    state.note_short_disks()
    state.note_fails_and_kyc()
    state.note_partitions()
    state.note_fair_access()
    state.note_leaving()
    state.note_routing()
    state.note_busy()
    state.note_loss_limits()
    state.note_limit_shares()
    _restore_customers(state, parts, sections)
    if state.store is not None:
        state.store.compact()
    return state


def _restore_orders(
    state: ExchangeState, parts: Iterator[Part], listings: Part, sessions: Part
) -> None:
    loader = OrderLoader(state, parts)
    for session, (*_, closed, names) in zip(state.sessions.values(), sessions, strict=True):
        if closed or names:
            loader.load_session(session, closed, names)
    for listing, (*_, counts) in zip(state.listings.values(), listings, strict=True):
        loader.load_listing(listing, counts)
    loader.finish()


def restore_without_orders(first_part: Part) -> ExchangeState:
    """Return the state that the first part of a snapshot holds: no orders, names or trades.
    Raises ValueError as `restore_parts`."""
    version, *head = first_part
    if version not in (_RELEASED_VERSION, SNAPSHOT_VERSION):
        known = f"{_RELEASED_VERSION} and {SNAPSHOT_VERSION}"
        raise UnknownVersion(f"it has version {version}; this program reads {known}")
    counters, accounts, listings, sessions, protection, *later = head
    if version != _RELEASED_VERSION:
        rules, *counters = counters
        if rules not in RULES:
            raise UnknownVersion(f"it has rules {rules}; this program has rules {RULES_VERSION}")
    state = ExchangeState()
    _, _, risk, *_ = *later, (), ()
    state.proposals = Proposals(*risk[1][:1] if risk else ())  # whether commands wait
    _restore_counters(state, counters)
    for fields in accounts:
        state.add_account(Account(*fields))
    for instrument, *fields, counts in listings:
        _restore_listing_head(listing := state.add_listing(Instrument(*instrument)), fields)
        if version != _RELEASED_VERSION and len(counts) > len(listing.places()):
            listing.midpoint = MidpointBook()
    _restore_protection(state, *protection)
    for name, account, *fields, last_numbers, _, _ in sessions:
        session = state.add_session(name, account)
        _SESSION.restore(session, fields[:5])
        session.is_removed = any(fields[5:6])
        accounts, mandates = fields[6:] or ((), ())
        state.set_account_list(session, accounts)
        for further, has_ended in mandates:
            state.put_mandate(session, further, has_ended=has_ended)
            state.note_status(session, further)
        session.last_numbers.update(last_numbers)
        session.decide_whether_it_takes_orders()
    return state


def hash_state(state: ExchangeState) -> str:
    """Return a machine-independent SHA-256 of the state, in hexadecimal. O(state)."""
    with without_collector():
        if state.rules.hashes_the_snapshot:
            return _hash_parts(snapshot_parts(state))
        return _released_hash(state)


def hashed_parts(state: ExchangeState) -> tuple[str, Iterable[Part]]:
    """Return `hash_state` and `snapshot_parts` for the cost of one. The parts are all in memory."""
    if not state.rules.hashes_the_snapshot:
        return hash_state(state), snapshot_parts(state)
    with without_collector():
        parts = list(snapshot_parts(state))
    return _hash_parts(parts), parts


def _hash_parts(parts: Iterable[Part]) -> str:
    """Hash the parts as msgpack in its shortest form."""
    digest = hashlib.sha256()
    for part in without_secrets(iter(parts)):
        try:
            digest.update(_encode(part))
        except OverflowError, UnicodeEncodeError:  # values that no log holds, only a caller
            digest.update(_encode(ascii(part)))
    return digest.hexdigest()


def without_secrets(parts: Iterator[Part], swap: Swap = stand_in) -> Iterator[Part]:
    """Yield the parts with stand-ins for the credentials of users, proposals and tasks."""
    head = list(next(parts))
    later: list[Any] = [*head[_RISK_AT:], (), (), (), ()]
    risk, users, _, sections = later[:4]
    if risk and risk[1]:
        statuses, (approvals, last, waiting, *holders), ledger = risk
        waiting = tuple(
            (*row[:3], command_without_secrets(row[3], swap), *row[4:]) for row in waiting
        )
        head[_RISK_AT] = statuses, (approvals, last, waiting, *holders), ledger
    if users:
        head[_RISK_AT + 1] = users_without_secrets(users, swap)
    yield tuple(head)
    names = [name for name, rows in sections for _ in range(0, rows, ROWS_PER_PART)]
    of_sections: deque[Part] = deque()  # they are the last parts
    for part in parts:
        of_sections.append(part)
        if len(of_sections) > len(names):
            yield of_sections.popleft()
    for name, part in zip(names, of_sections, strict=True):
        if name == "tasks":
            yield tuple(row_without_secrets(row, swap) for row in part)
        else:
            yield users_without_secrets(part, swap) if name == "users" else part


def _released_hash(state: ExchangeState) -> str:
    """The hash under rules 3 and 4: small data as ascii() text, orders as columns of bytes, and
    incremental digests of the names."""
    rows, held = _rows(state), [] if state.ledger is None else held_prices(state)
    digest = hashlib.sha256()

    def add(*values: Any) -> None:
        digest.update(ascii(values).encode("ascii"))

    accounts = tuple(map(tuple, state.accounts.values()))
    add(_RELEASED_VERSION, _counters(state), accounts, _protection(state))
    add(_trades_head(state), state.trades.heads())
    if cancels := state.cancels.values():
        add(cancels)
    if any(risk := _risk(state, rows, len(held))):
        add((risk,))
    if state.ledger is not None:
        add(*rows.positions)
        add(*held)
    if users := state.users.rows():
        add(users)
    if records := _records(state, rows):
        add(records, *state.adjustments.rows(), *state.watchlists.rows())
    for *fields, last in rows.actions:
        add(*fields, len(last) if isinstance(last, bytes) else last)
        if isinstance(last, bytes):
            digest.update(last)
    for name, of_section in rows.sections.items():
        add(name, *of_section)
    symbols, owners = indexes(state.listings), indexes(state.sessions)
    for listing in state.listings.values():
        places = released_places(listing)
        add(*_listing_head(listing), *map(len, places))
        for place in places:
            digest_orders(digest, place, symbols, owners)
    for session in state.sessions.values():
        names = session.names.digest()
        add(*_session_head(session), len(session.closed_orders), len(session.names), names)
        digest_orders(digest, session.closed_orders, symbols, owners)
        # The columns cover the names of orders; this adds the targets of all other names.
        digest.update(session.names.target_bytes())
    return digest.hexdigest()


# --- the first part; each function is followed by its inverse -------------------------------------


def _counters(state: ExchangeState) -> tuple[Any, ...]:
    numbers = state.last_time_ns, state.last_order_reference_number, state.match_numbers.last
    return *numbers, *_HOURS.of(state), state.trading_day.values(), state.days_before


def _restore_counters(state: ExchangeState, values: Part) -> None:
    state.last_time_ns, last_order_number, state.match_numbers.last = values[:3]
    state.continue_orders_at(last_order_number)
    *hours, trading_day, state.days_before = values[3:]
    _HOURS.restore(state, hours)
    state.trading_day = TradingDay(*trading_day)


def _listing_head(listing: Listing) -> tuple[Any, ...]:
    trading = int(listing.trading_state), listing.trading_reason, listing.last_price
    statistics = listing.day.stored_values()
    day = statistics, listing.held or (), listing.price_before, listing.extensions
    kept: tuple[int | None, ...] = ()
    if listing.kept_price:
        kept = listing.kept_price, listing.kept_before
    if listing.quoted_price or listing.collar_price:
        kept = listing.kept_price, listing.kept_before, listing.quoted_price, listing.collar_price
    return tuple(listing.instrument), *trading, listing.indicated_ns, *day, *kept


def _restore_listing_head(listing: Listing, values: Part) -> None:
    listing.trading_state, listing.trading_reason, last_price, listing.indicated_ns = values[:4]
    day, held, listing.price_before, listing.extensions = values[4:8]
    listing.kept_price, listing.kept_before = values[8:10] or (0, 0)
    listing.record_last_price(last_price)
    listing.quoted_price, listing.collar_price = values[10:] or (None, 0)
    listing.day = DayStatistics(day)
    listing.held = tuple(held) or None


def _session_head(session: Session) -> tuple[Any, ...]:
    last_numbers = tuple(session.last_numbers.items())
    later: tuple[Any, ...] = (True,) if session.is_removed else ()
    if session.account_list or session.mandates:
        mandates = tuple((name, each.has_ended) for name, each in session.mandates.items())
        later = session.is_removed, tuple(session.account_list), mandates
    return session.name, session.account.account, *_SESSION.of(session), *later, last_numbers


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
        trades.add_bust(number, Bust(last_match_number, quantity, price, tuple(order_ids)))
    for row in chain.from_iterable(take(parts, count)):
        trades.restore_row(*row)


def _records(state: ExchangeState, rows: _Rows) -> tuple[int, ...]:
    numbers = len(state.adjustments), len(state.watchlists), state.watchlists.last_number
    if rows.actions:
        return *numbers, len(rows.actions)
    return numbers if any(numbers) else ()


def _restore_records(
    state: ExchangeState,
    parts: Iterator[Part],
    adjustments: int,
    watchlists: int,
    last_number: int,
    of_actions: int = 0,
) -> None:
    state.adjustments = Adjustments(chain.from_iterable(take(parts, adjustments)))
    state.watchlists = Watchlists(last_number, chain.from_iterable(take(parts, watchlists)))
    restore_action_rows(state, chain.from_iterable(take(parts, of_actions)))


def _sections(state: ExchangeState) -> dict[str, list[tuple[Any, ...]]]:
    """The rows of the SECTIONS that have any, and of those that other objects hold."""
    found = {name: getattr(state, field).rows() for name, field in _FIELD_OF_SECTION.items()}
    found["marks"] = mark_rows(state.listings)
    if len(state.users) > ROWS_PER_PART and state.rules.version > _USERS_IN_FIRST_PART:
        found["users"] = state.users.rows()
    found["day_trades"] = day_rows(state.ledger)
    found["customers"] = customer_rows(state)
    return {name: rows for name, each in found.items() if (rows := list(each))}


def _restore_sections(state: ExchangeState, parts: Iterator[Part], lengths: Part) -> None:
    for name, count in lengths:
        if name == "customers":
            return
        rows = _section_rows(parts, name, count)
        if name == "marks":
            restore_marks(state.listings, rows)
        elif name == "day_trades":
            restore_day(state.ledger, rows)
        elif name == "users":
            state.users = Users(rows)
        else:
            setattr(state, _FIELD_OF_SECTION[name], SECTIONS[name](rows))
        deque(rows, maxlen=0)


def _restore_customers(state: ExchangeState, parts: Iterator[Part], lengths: Part) -> None:
    """They come last, so that no lookup of the restore finds an idle one."""
    for name, count in lengths[-1:]:
        if name == "customers":
            restore_customers(state, _section_rows(parts, name, count))


def _section_rows(parts: Iterator[Part], name: str, count: int) -> Iterator[Part]:
    for part in take(parts, count):
        assert all(isinstance(row, (tuple, list)) for row in part), f"{name} has a wrong row"
        yield from part


# --- accounts -------------------------------------------------------------------------------------


def _risk(state: ExchangeState, rows: _Rows, held_count: int = 0) -> tuple[Any, ...]:
    """(statuses, proposals, () or the ledger), without the sums over open orders. Only version 4
    has rows of held prices, and restores its orders before the ledger."""
    of_ledger: tuple[Any, ...] = ()
    if state.ledger is not None:
        guards = tuple(_GUARD.of(each.guard) for each in _mandates(state))
        of_ledger = (
            _ledger_values(state.ledger, state.rules),
            len(rows.positions),
            held_count,
            guards,
        )
    return state.statuses.rows(), state.proposals.values(), of_ledger


def _mandates(state: ExchangeState) -> Iterator[Mandate]:
    for session in state.sessions.values():
        yield session
        yield from session.mandates.values()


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
    _restore_positions(state.ledger, chain.from_iterable(take(parts, position_count)))
    for account in state.ledger.accounts.values():
        account.count_result()
    held = dict(chain.from_iterable(take(parts, price_count)))
    for mandate, (free_ns, last_order, *rest) in zip(_mandates(state), guards, strict=True):
        _GUARD.restore(mandate.guard, (free_ns, tuple(last_order), *rest))
    for session in state.sessions.values():
        for order in session.open_orders.values():
            state.tie_to_position(order, held.get(order.order_id, order.price))


def _ledger_values(ledger: Ledger, rules: Rules) -> tuple[Any, ...]:
    securities = []
    for each in ledger.securities.values():
        terms = stored(each.volume), each.is_hard_to_borrow, tuple(each.splits)
        securities.append((each.symbol, *_SECURITY.of(each), *terms))
    accounts = []
    for account in ledger.roster:
        name = account.name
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
    if rules.version > _RELEASED_VERSION:  # a restore forgets the places of lifted limits
        limits = tuple(sorted(limits))
    frozen = tuple((*whose, *pause) for whose, pause in ledger.frozen.items())
    later = tuple(
        each
        for each in {
            "fees": fee_values(ledger),
            "margin": margin_values(ledger),
            "own_margins": own_margins(ledger),
            "lends_at_marks": ledger.lends_at_marks,
            "lends_at_credit_values": ledger.lends_at_credit_values,
        }.items()
        if each[1]
    )
    if steps := credit_steps(ledger):
        later += (("credit_steps", steps),)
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
    ledger.set_lending("lends_at_marks" in named, "lends_at_credit_values" in named)
    for symbol, *fields, volume, is_hard_to_borrow, splits in securities:
        ledger.add_security(security := Security(symbol, 0, splits=list(map(tuple, splits))))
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
    restore_credit_steps(ledger, *named.get("credit_steps", (0, ())))
    if "own_margins" in named:
        restore_own_margins(ledger, *named["own_margins"])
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
        position.base_qty, position.base_paid = position.quantity, position.paid
        numbers = (locate, 0) if isinstance(locate, int | str) else locate
        position.located, position.sold_short = map(int, numbers)
        position.traded_qty = int(traded_qty)
        account.equity += position.quantity * position.mark
        position.recount()
