"""The effect of a bust on one account: it gets the cash, shares and cost that it would have had
without the trade.

Corporate actions divide the past of a position into periods (oms.accounts.cost.Holding). The bust
takes the trade out of its period, applies the next action again, and starts the following period
with the difference. An action that gives other shares carries a difference to that instrument.
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Callable

from replicated_exchange.matching.types import BUY
from replicated_exchange.oms.accounts.corporate_action_entitlements import entitlement, gain
from replicated_exchange.oms.accounts.cost import Holding, cost_after
from replicated_exchange.oms.accounts.ledger import AccountState, Ledger, Position
from replicated_exchange.oms.commands import ExecutedSide
from replicated_exchange.oms.events import BookingReason, BustRefusal, Event
from replicated_exchange.oms.settlement_dates import dividend_note
from replicated_exchange.oms.state.clearing import Allocation
from replicated_exchange.oms.state.corporate_actions import AppliedAction
from replicated_exchange.oms.state.exchange_state import ExchangeState
from replicated_exchange.oms.trading import settlement_receivables
from replicated_exchange.oms.trading.bookings import book
from replicated_exchange.oms.trading.daily_results import correct_close
from replicated_exchange.oms.trading.settlement_cash import note_bust, note_entitlement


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
    buyers = [name for side in sides if side.side == BUY for name in _holders(state, side)]
    exercises = (recent.exercised.get((name, symbol), 0) for name in buyers for symbol in reached)
    return BustRefusal.RIGHTS_EXERCISED if max(exercises, default=0) >= trade.match_number else None


def allocation_of(state: ExchangeState, side: ExecutedSide) -> tuple[str, Allocation] | None:
    """The id and the record of the allocation that a bust of this side must follow."""
    is_of_today = side.match_number > state.trades.last_numbers[1]
    allocations, by_order = state.clearing.allocations_of(is_of_today, side.match_number)
    alloc_id = by_order.get(side.order_id, "")
    found = allocations.get(side.account, {}).get(alloc_id)
    if found is None or found.symbol != side.symbol or not state.rules.busts_follow_allocations:
        return None
    return alloc_id, found


def _holders(state: ExchangeState, side: ExecutedSide) -> list[str]:
    """The accounts that have the shares of one side of a trade."""
    found = allocation_of(state, side)
    return [side.account] if found is None else [name for name, _, _ in found[1].standing]


class _Revision:
    """Follows the difference that an edit of a position's past makes, from then until now."""

    def __init__(
        self, position: Position, edit: Callable[[Holding], None], ended: list[str]
    ) -> None:
        self._ended = ended  # Closes.ended
        self._account = position.account.name
        self._edit: Callable[[Holding], None] | None = edit
        self.differences = {position.security.symbol: (0, 0)}
        """By symbol: the difference in shares and in cost at the start of the next period."""
        self.cash: Counter[str] = Counter()
        self.unpaid: Counter[AppliedAction] = Counter()  # dividends, which are not in `cash`
        self.paid: Counter[str] = Counter()  # Position.paid, besides the value of the trade
        self.gain = 0  # the part of the change of equity that is no result of a day
        self.since_close: Counter[str] = Counter()
        """The shares, and under "" the cash, that stem from instruments ending after the close."""

    def revise(self, symbol: str, holding: Holding) -> None:
        """Revise the next period of a position that the trade has reached."""
        if self._edit is None:
            holding.start_with(*self.differences[symbol])
        else:
            self._edit(holding)
            self._edit = None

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


class Reversal:
    """Changes the past of one position, and books what follows from it.

    `edit` revises the period of the change, which precedes all corporate actions after trade
    `number`. It adds `cash` to the account. The caller then books the shares as they were traded,
    and the cash, and calls `adjust` for the rest.
    """

    def __init__(
        self,
        state: ExchangeState,
        position: Position,
        number: int,
        edit: Callable[[Holding], None],
        cash: int,
        is_in_close: bool,
    ) -> None:
        self._state, self._securities = state, state.started_ledger.securities
        self._account = account = position.account
        self._symbol = position.security.symbol
        self._revision = revision = _Revision(position, edit, state.closes.ended)
        self._roundings = 0
        """The ledger rounds the trade and not the position, so each may leave a share more due."""
        for action in state.recent_actions.since(number):
            revision.pass_action(action)
            if action.terms.old_shares > 1 and action.terms.symbol in revision.differences:
                self._roundings += 1
            if then := action.holdings.get((account.name, action.terms.symbol)):
                state.dividends.note_holder(action.dividend, account.name, then.quantity)
        self.revised: dict[Position, Holding] = {}
        for symbol in revision.differences:
            each = account.position_in(self._securities[symbol])
            self.revised[each] = Holding(each.quantity, each.cost, each.history or bytearray())
            revision.revise(symbol, self.revised[each])
        if is_in_close:
            held = self.revised.items()
            moved = Counter({now.security.symbol: new.quantity - now.quantity for now, new in held})
            moved[""] = cash + revision.cash.total() + revision.unpaid.total()
            moved.subtract(revision.since_close)
            _take_out_of_close(state, account, moved)
        else:
            account.equity_before += revision.gain

    def adjust(self, match_number: int) -> list[Event]:
        """Bring the account to its revised cash, shares and cost, and return the bookings."""
        state, account, revision = self._state, self._account, self._revision
        account.review()
        events: list[Event] = []
        for position, holding in self.revised.items():
            symbol, more_cost = position.security.symbol, holding.cost - position.cost
            moved = holding.quantity - position.quantity + self._roundings, 0
            settlement_receivables.note_bust(state, position, match_number, self._symbol, moved)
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
                reference=match_number,
            )
            position.history = holding.history
        for action, amount in revision.unpaid.items():
            note_entitlement(state, account.name, action, amount)
            events += book(
                state,
                account,
                BookingReason.BUST_ADJUSTMENT,
                amount,
                self._securities[action.terms.symbol],
                realized=amount,
                is_result=True,
                reference=match_number,
                note=dividend_note(action.payment_date),
            )
        return events


def shares_of_today(state: ExchangeState, symbol: str, number: int, quantity: int) -> int:
    """What the splits after trade `number` have made of so many shares, rounded down."""
    for action in state.recent_actions.since(number):
        if action.terms.symbol == symbol:
            quantity = action.terms.in_new_shares(quantity)
    return quantity


def reverse_trade(
    state: ExchangeState,
    ledger: Ledger,
    side: ExecutedSide,
    is_of_today: bool,
    instead: tuple[int, int, int] = (0, 0, 0),
) -> tuple[list[Event], list[Position]]:
    """Take one side of a trade, and all that followed from it, off its account. Return the bookings
    of everything beyond the opposite trade, and the changed positions. `instead` has the shares,
    the value and the fee of a trade that takes its place."""
    account, security = ledger.accounts[side.account], ledger.securities[side.symbol]
    number, value = side.match_number, side.last_qty * side.last_price
    sign = 1 if side.side == BUY else -1
    quantity = security.shares_now(side.last_qty, number)
    traded = account.position_in(security)
    new_qty, new_value, new_fee = instead
    old, new = (sign * quantity, sign * value), (sign * new_qty, sign * new_value)
    money = sign * (value - new_value)

    def edit(holding: Holding) -> None:
        if new_qty:
            holding.replace_change(number, old, new)
        else:
            holding.remove_trade(number, *old)

    cash, is_in_close = money + side.fee - new_fee, state.closes.includes(number)
    reversal = Reversal(state, traded, number, edit, cash, is_in_close)
    shares = shares_of_today(state, side.symbol, number, quantity)
    shares -= shares_of_today(state, side.symbol, number, new_qty)
    traded.uncount(sign > 0, shares, value - new_value, is_of_today)
    traded.book(-sign * side.last_qty, -sign * value)
    if new_qty:
        traded.book(*new)
    moved = sign * (new_qty - side.last_qty)
    traded.leave_out(moved, -money)
    settlement_receivables.note_bust(state, traded, number, side.symbol, (moved, money))
    note_bust(state, account.name, side.symbol, money, number)
    return reversal.adjust(number), list(reversal.revised)


def _take_out_of_close(state: ExchangeState, account: AccountState, moved: Counter[str]) -> None:
    """Change the base of the day's result by these shares, and by the cash under "". The gain or
    loss that a trade had made until the close belongs to an earlier day."""
    change = moved.pop("")
    for symbol, quantity in moved.items():
        change += quantity * state.closes.mark_of(state.listings[symbol])
        state.closes.add_shares(symbol, account.name, quantity)
    correct_close(state, account, change)
