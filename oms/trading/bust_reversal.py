"""The effect of a bust on one account: it gets the cash, shares and cost that it would have had
without the trade.

Corporate actions divide the past of a position into periods (oms.accounts.cost.Holding). The bust
takes the trade out of its period, applies the next action again, and starts the following period
with the difference. An action that gives other shares carries a difference to that instrument.
"""

from __future__ import annotations

from collections import Counter

from matching.types import BUY
from oms.accounts.cost import Holding, cost_after
from oms.accounts.entitlements import entitlement, gain
from oms.accounts.ledger import AccountState, Ledger, Position
from oms.commands import ExecutedSide
from oms.events import BookingReason, BustRefusal, Event
from oms.settlement_dates import dividend_note
from oms.state.exchange_state import ExchangeState
from oms.state.recent_actions import AppliedAction
from oms.trading.bookings import book
from oms.trading.settled_cash import note_bust, note_entitlement


def refusal_of_reversal(state: ExchangeState, sides: list[ExecutedSide]) -> BustRefusal | None:
    """Why the consequences of a trade cannot be reversed, or None."""
    if state.ledger is None or not state.rules.busts_reverse_actions:
        return None
    trade, recent = sides[0], state.recent_actions
    quantity = trade.last_qty
    for last_match_number, new, old in state.ledger.securities[trade.symbol].splits:
        if trade.match_number <= last_match_number:
            quantity, fraction = divmod(quantity * new, old)
            if fraction:
                return BustRefusal.FRACTION_UNKNOWN
    reached = {trade.symbol}
    for action in recent.since(trade.match_number):
        if action.terms.symbol in reached:
            reached.add(action.terms.into)
    buyers = [side.account for side in sides if side.side == BUY]
    exercises = (recent.exercised.get((name, symbol), 0) for name in buyers for symbol in reached)
    return BustRefusal.RIGHTS_EXERCISED if max(exercises, default=0) >= trade.match_number else None


class _Revision:
    """Follows the difference that one side of a trade makes, from the trade until now."""

    def __init__(self, side: ExecutedSide, quantity: int, value: int, ended: list[str]) -> None:
        self._ended = ended  # Closes.ended
        self._account = side.account
        self._trade: tuple[int, int, int] | None = side.match_number, quantity, value
        self.differences = {side.symbol: (0, 0)}
        """By symbol: the difference in shares and in cost at the start of the next period."""
        self.cash: Counter[str] = Counter()
        self.unpaid: Counter[AppliedAction] = Counter()  # dividends, which are not in `cash`
        self.paid: Counter[str] = Counter()  # Position.paid, besides the value of the trade
        self.gain = 0  # the part of the change of equity that is no result of a day
        self.since_close: Counter[str] = Counter()
        """The shares, and under "" the cash, that stem from instruments ending after the close."""

    def revise(self, symbol: str, holding: Holding) -> None:
        """Revise the next period of a position that the trade has reached."""
        if self._trade is None:
            holding.start_with(*self.differences[symbol])
        else:
            holding.remove_trade(*self._trade)
            self._trade = None

    def pass_action(self, action: AppliedAction) -> None:
        symbols = action.terms.symbol, action.terms.into
        if not action.terms.ends_instrument:  # it keeps the value of shares, but not their number
            self.since_close[""] += self.since_close.pop(symbols[0], 0) * action.prices.before
        reached = [symbol for symbol in symbols if symbol in self.differences]
        if not reached:
            return
        before = self._count(action, -1)
        for symbol in reached:
            self.revise(symbol, action.holdings.setdefault((self._account, symbol), Holding()))
        for symbol, old, new in zip(symbols, before, self._count(action, 1), strict=True):
            if symbol in reached or old != new or self.paid[symbol]:
                self.differences[symbol] = new[0] - old[0], new[1] - old[1]

    def _count(self, action: AppliedAction, sign: int) -> list[tuple[int, int]]:
        """Add or subtract what the action pays for the account's recorded positions. Return the
        shares and cost of both positions afterwards."""
        terms = action.terms
        held, other = (
            action.holdings.get((self._account, symbol)) or Holding()
            for symbol in (terms.symbol, terms.into)
        )
        got = entitlement(terms, action.prices, held.quantity, held.cost)
        cash = got.cash + got.fraction_cash
        if action.payment_date:
            self.unpaid[action] += sign * cash
        else:
            self.cash[terms.symbol] += sign * cash
            self.paid[terms.symbol] -= sign * (cash + got.new_cost)
        self.paid[terms.into] += sign * got.new_cost
        if not terms.ends_instrument:
            self.gain += sign * gain(action.prices, held.quantity, got)
        elif terms.symbol in self._ended:
            self.since_close[""] += sign * cash
            self.since_close[terms.symbol] -= sign * held.quantity
            self.since_close[terms.into] += sign * got.new_quantity
        cost = cost_after(other.quantity, other.cost, got.new_quantity, got.new_cost)
        return [(got.kept_quantity, got.kept_cost), (other.quantity + got.new_quantity, cost)]


def reverse_trade(
    state: ExchangeState, ledger: Ledger, side: ExecutedSide, is_of_today: bool
) -> tuple[list[Event], list[Position]]:
    """Take one side of a trade, and all that followed from it, off its account. Return the bookings
    of everything beyond the opposite trade, and the changed positions."""
    account, security = ledger.accounts[side.account], ledger.securities[side.symbol]
    number, value = side.match_number, side.last_qty * side.last_price
    sign = 1 if side.side == BUY else -1
    quantity = security.shares_now(side.last_qty, number)
    revision = _Revision(side, sign * quantity, sign * value, state.closes.ended)
    for action in state.recent_actions.since(number):
        revision.pass_action(action)
        if action.terms.symbol == side.symbol:
            quantity = action.terms.in_new_shares(quantity)
    revised: dict[Position, Holding] = {}
    for symbol in revision.differences:
        position = account.position_in(ledger.securities[symbol])
        revised[position] = Holding(
            position.quantity, position.cost, position.history or bytearray()
        )
        revision.revise(symbol, revised[position])

    if state.closes.includes(number):
        moved = Counter(
            {each.security.symbol: revised[each].quantity - each.quantity for each in revised}
        )
        moved[""] = sign * value + side.fee + revision.cash.total() + revision.unpaid.total()
        moved.subtract(revision.since_close)
        _take_out_of_close(state, account, moved)
    else:
        account.equity_before += revision.gain
    traded = account.position_in(security)
    traded.uncount(sign > 0, quantity, value, is_of_today)
    traded.book(-sign * side.last_qty, -sign * value)
    note_bust(state, account.name, side.symbol, sign * value, is_of_today=is_of_today)
    account.review()
    events: list[Event] = []
    for position, holding in revised.items():
        symbol, more_cost = position.security.symbol, holding.cost - position.cost
        events += book(
            state,
            account,
            BookingReason.BUST_ADJUSTMENT,
            revision.cash[symbol],
            position.security,
            holding.quantity - position.quantity,
            more_cost,
            realized=more_cost - revision.paid[symbol],
            is_result=True,
            reference=number,
        )
        position.history = holding.history
    for action, amount in revision.unpaid.items():
        note_entitlement(state, account.name, action, amount)
        events += book(
            state,
            account,
            BookingReason.BUST_ADJUSTMENT,
            amount,
            ledger.securities[action.terms.symbol],
            realized=amount,
            is_result=True,
            reference=number,
            note=dividend_note(action.payment_date),
        )
    return events, list(revised)


def _take_out_of_close(state: ExchangeState, account: AccountState, moved: Counter[str]) -> None:
    """Change the base of the day's result by these shares, and by the cash under "". The gain or
    loss that a trade had made until the close belongs to an earlier day."""
    account.equity_before += moved.pop("")
    for symbol, quantity in moved.items():
        account.equity_before += quantity * state.closes.mark_of(state.listings[symbol])
        state.closes.add_shares(symbol, account.name, quantity)
