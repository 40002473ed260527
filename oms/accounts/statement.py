"""The statement of an account: a fold of events into lines with running balances.

The command line, REST and the trading page all use it. It is a pure function of the events, and
takes those of all sessions, or only those of the account's own. See docs/records/statements.md.
"""

from __future__ import annotations

from collections.abc import Iterable, Mapping
from dataclasses import dataclass, field
from typing import Final, NamedTuple

from replicated_exchange.matching.types import BUY
from replicated_exchange.oms import wire
from replicated_exchange.oms.events import (
    AccountBooked,
    BalancesStated,
    BookingReason,
    Event,
    EventKind,
    ExecutionBusted,
    Occasion,
    OrderExecuted,
    OrderExecutedAway,
)

CASH: Final = ""
"""The key of the cash among the symbols of balances."""

PURCHASE: Final = "buy"
SALE: Final = "sell"
BUST: Final = "bust"
FEE: Final = BookingReason.FEE.name.lower()
OPENING_CASH: Final = BookingReason.OPENING_CASH.name.lower()
OPENING_BALANCE: Final = "opening_balance"
UNEXPLAINED: Final = "unexplained"
"""The difference between the sum of the lines and a balance that the exchange has stated. It
appears only if the reader has missed events."""
REASONS: Final = (
    *(PURCHASE, SALE, BUST, OPENING_BALANCE, UNEXPLAINED),
    *(each.name.lower() for each in BookingReason),
)

_EXECUTED: Final = int(EventKind.ORDER_EXECUTED)
_AWAY: Final = int(EventKind.ORDER_EXECUTED_AWAY)
_BUSTED: Final = int(EventKind.EXECUTION_BUSTED)
BOOKINGS: Final = (int(EventKind.ACCOUNT_BOOKED), int(EventKind.BOOKING_REPORTED))
BALANCES: Final = (int(EventKind.BALANCES_STATED), int(EventKind.BALANCES_REPORTED))
KINDS: Final = frozenset((_EXECUTED, _AWAY, _BUSTED, *BOOKINGS, *BALANCES))
"""The kinds of the events that a statement needs."""


class Movement(NamedTuple):
    """A change of an account: `amount` is added to its cash, and `quantity` to its position.
    `reference` is the match number of a trade, or as in AccountBooked. The `note` of a trade is its
    order's name, and the venue of a fill elsewhere."""

    reason: str
    amount: int
    symbol: str = ""
    quantity: int = 0
    price: int = 0
    booking: int = 0
    reference: int = 0
    note: str = ""


class Line(NamedTuple):
    """A Movement with its event, and with the cash and the position in `symbol` after it."""

    event_seq: int
    time_ns: int
    reason: str
    amount: int
    symbol: str
    quantity: int
    price: int
    booking: int
    reference: int
    note: str
    cash: int
    position: int


def trade_note(order_name: str, venue: str) -> str:
    """The note of an execution. `venue` is "" for a trade of this exchange."""
    return f"{order_name} at {venue}" if venue else order_name


def movements(event: Event) -> list[Movement]:
    """The changes that an execution, a bust or a booking makes to its account. A fee is a movement
    of its own. Other events make none."""
    return _movements(_read(event))


def _read(
    event: Event,
) -> AccountBooked | BalancesStated | OrderExecuted | OrderExecutedAway | ExecutionBusted | None:
    """An event that a statement uses. A session's copy has the fields of its original."""
    kind = event[0]
    if kind == _EXECUTED:
        return wire.read(OrderExecuted, event)
    if kind in BOOKINGS:
        return wire.read(AccountBooked, event)
    if kind in BALANCES:
        return wire.read(BalancesStated, event)
    if kind == _AWAY:
        return wire.read(OrderExecutedAway, event)
    return wire.read(ExecutionBusted, event) if kind == _BUSTED else None


def _movements(record: wire.Record | None) -> list[Movement]:
    if isinstance(record, AccountBooked):
        reason = BookingReason(record.reason).name.lower()
        moved = record.amount, record.symbol, record.quantity, 0
        return [Movement(reason, *moved, record.number, record.reference, record.note)]
    if isinstance(record, OrderExecuted | OrderExecutedAway | ExecutionBusted):
        return _movements_of_trade(record)
    return []


def _movements_of_trade(
    side: OrderExecuted | OrderExecutedAway | ExecutionBusted,
) -> list[Movement]:
    reason, sign = PURCHASE if side.side == BUY else SALE, 1
    if isinstance(side, ExecutionBusted):
        reason, sign = BUST, -1
    quantity = sign * (side.last_qty if side.side == BUY else -side.last_qty)
    note = trade_note(side.cl_ord_id, "" if isinstance(side, OrderExecuted) else side.venue)
    price, names = side.last_price, (0, side.match_number, note)
    found = [Movement(reason, -quantity * price, side.symbol, quantity, price, *names)]
    if side.fee:
        found.append(Movement(FEE, -sign * side.fee, side.symbol, 0, 0, *names))
    return found


def lines_ending_at(seq: int, time_ns: int, event: Event, cash: int, position: int) -> list[Line]:
    """The lines that `Statement.take` has made of an event, given the balances of the last one."""
    moved = movements(event)
    before = {CASH: cash - sum(each.amount for each in moved)}
    if symbol := moved[0].symbol:
        before[symbol] = position - sum(each.quantity for each in moved)
    return _post(before, seq, time_ns, moved)


def _post(sums: dict[str, int], seq: int, time_ns: int, moved: Iterable[Movement]) -> list[Line]:
    lines = []
    for each in moved:
        cash = sums[CASH] = sums.get(CASH, 0) + each.amount
        position = 0
        if each.symbol:
            position = sums[each.symbol] = sums.get(each.symbol, 0) + each.quantity
        lines.append(Line(seq, time_ns, *each, cash, position))
    return lines


def with_opening(line: Line, opening: Mapping[str, int]) -> Line:
    """Add the opening balances of a statement to those of its line."""
    position = line.position + opening.get(line.symbol, 0) if line.symbol else 0
    return line._replace(cash=line.cash + opening.get(CASH, 0), position=position)


@dataclass(slots=True)
class Statement:
    """Takes events in their order, from any place of the log on.

    The statement starts again at the account's first booking, or at the opening balances of an
    exchange whose earlier events do not explain everything. Lines before `first_seq` are then void.
    A reader that starts later learns `opening` from the first balances that are stated. Pass each
    line through `with_opening` once that is known; in the first two cases it changes nothing.
    """

    account: str
    first_seq: int = 0  # 0 before the first event of the account
    first_ns: int = 0
    is_whole: bool = False  # it has started with the first booking or the opening balances
    last_booking: int = 0
    opening: dict[str, int] | None = None  # the balances before the first line
    sums: dict[str, int] = field(default_factory=dict)  # of all lines
    _stated: dict[str, int] = field(default_factory=dict)  # of an unfinished series of events

    @property
    def cash(self) -> int:
        return (self.opening or {}).get(CASH, 0) + self.sums.get(CASH, 0)

    @property
    def positions(self) -> dict[str, int]:
        """Shares by symbol, without empty positions."""
        opening = self.opening or {}
        symbols = sorted((opening.keys() | self.sums.keys()) - {CASH})
        shares = ((each, opening.get(each, 0) + self.sums.get(each, 0)) for each in symbols)
        return {symbol: quantity for symbol, quantity in shares if quantity}

    def take(self, seq: int, time_ns: int, event: Event) -> list[Line]:
        """Return the lines of the next event. Other accounts' events and copies make none."""
        record = _read(event)
        if record is None or record.account != self.account:
            return []
        if isinstance(record, BalancesStated):
            shares = (row[:2] for row in record.positions)
            is_opening = record.occasion == Occasion.OPENING
            facts = record.cash, shares, record.remaining
            return self.take_balances(seq, time_ns, *facts, is_opening=is_opening)
        moved = _movements(record)
        if booking := moved[0].booking:
            if booking <= self.last_booking:
                return []
            self.last_booking = booking
        if moved[0].reason == OPENING_CASH:
            self._start_again(seq, time_ns)
        elif not self.first_seq:
            self.first_seq, self.first_ns = seq, time_ns
        return _post(self.sums, seq, time_ns, moved)

    def take_balances(
        self,
        seq: int,
        time_ns: int,
        cash: int,
        positions: Iterable[tuple[str, int]],
        remaining: int = 0,
        *,
        is_opening: bool = False,
    ) -> list[Line]:
        """Take the true balances at this place; `remaining` positions follow in further calls.
        Return the lines that make the statement agree with them."""
        self._stated.update(positions)
        if remaining:
            return []
        stated, self._stated = {CASH: cash, **self._stated}, {}
        reason = UNEXPLAINED
        if is_opening and not self.is_whole:
            self._start_again(seq, time_ns)
            reason = OPENING_BALANCE
        elif not self.first_seq:
            self.first_seq, self.first_ns = seq, time_ns
        opening, sums = self.opening or {}, self.sums
        missing = {
            key: more
            for key in sorted(stated.keys() | opening.keys() | sums.keys())
            if (more := stated.get(key, 0) - opening.get(key, 0) - sums.get(key, 0))
        }
        if self.opening is None:
            self.opening = missing
            return []
        moved = (
            Movement(reason, 0, key, more) if key else Movement(reason, more)
            for key, more in missing.items()
        )
        return _post(sums, seq, time_ns, moved)

    def _start_again(self, seq: int, time_ns: int) -> None:
        self.first_seq, self.first_ns, self.is_whole = seq, time_ns, True
        self.opening, self.sums = {}, {}
