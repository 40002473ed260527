"""How many shares an exit may close.

An exit closes only shares that its position has. That is enforced at two places: an exit is capped
just before it trades (`SpecialTrading.cap`), and after each command the exits of a position that
has shrunk are lowered together (oms.trading.exit_fitting).
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Callable, Iterable, Iterator
from itertools import islice
from typing import Final

from replicated_exchange.matching.types import BUY, STOPS, Side
from replicated_exchange.oms.accounts.ledger import Position
from replicated_exchange.oms.accounts.limits import AccountType
from replicated_exchange.oms.state.exchange_state import ExchangeState
from replicated_exchange.oms.state.order_state import (
    LinkedOrder,
    Order,
    SpecialOrder,
    is_exit,
    set_closing,
)
from replicated_exchange.oms.trading.account_checks import refusal_of_more
from replicated_exchange.oms.trading.margin_checks import loss_of_order, refusal_of_margin

_RIVALS_TOGETHER: Final = 32


def tie_stop(state: ExchangeState, order: Order) -> bool:
    """Make an exit of a stop order outside a list, if its position has that many shares without an
    exit. Return whether it has become one. An order that hides shares cannot be capped in a sweep,
    and one that rests already is a limit order."""
    if type(order) is not SpecialOrder or order.order_type not in STOPS or order.position is None:
        return False
    if order.is_hidden or order.display_qty or (order.is_triggered and order.level is not None):
        return False
    closes = order.leaves_qty <= without_exits(order.position, order.side)
    if is_tied_now := closes and state.rules.closing_stops_are_exits:
        set_closing(order, True)
    return is_tied_now


def has_exits(state: ExchangeState, symbol: str) -> bool:
    """Whether an instrument has active exits that follow their positions."""
    ledger = state.ledger
    if ledger is None or not state.rules.exits_follow_positions:
        return False
    return ledger.securities[symbol].positions_with_exits > 0


def is_tied(state: ExchangeState, order: Order) -> bool:
    """Whether an order is an exit that follows its position. Without a ledger there is none."""
    return is_exit(order) and order.position is not None and state.rules.exits_follow_positions


def needs_no_cover(state: ExchangeState, order: Order) -> bool:
    """Whether an order passes the checks of its account at any price, because it is an exit and
    only closes. A cash account must still have the money for a purchase."""
    if order.position is None or not is_tied(state, order):
        return False
    return order.side != BUY or order.position.account.account_type != AccountType.CASH


def closable(position: Position, side: int) -> int:
    """The shares that orders of this side can trade without opening a position."""
    return max(-position.quantity if side == BUY else position.quantity, 0)


def without_exits(position: Position, side: int) -> int:
    """The part of `closable` that has no active exit. It is negative if the exits are too large."""
    return closable(position, side) - (position.exits.shares[side == BUY] if position.exits else 0)


def has_only_exits(position: Position) -> bool:
    """Whether all shares that the open orders of a position hold are those of exits."""
    return [position.open_sell, position.open_buy] == (
        position.exits.shares if position.exits else [0, 0]
    )


def exceeds_position(order: Order) -> bool:
    """Whether an order is an exit that alone has more shares than its position."""
    position = order.position
    return (
        is_exit(order)
        and position is not None
        and order.leaves_qty > closable(position, order.side)
    )


class Closings:
    """Foresees what remains of the positions with exits while the orders of one side trade in turn.
    `own` is the position of the other side, which its trades with itself do not change."""

    def __init__(self, own: Position | None = None) -> None:
        self._own = own
        self._closed: Counter[Position] = Counter()
        self.first_capped: SpecialOrder | None = None
        self.lacking_qty = 0

    def add(self, order: Order, quantity: int) -> None:
        """Count a trade of the other side."""
        if order.position is not None and order.position.exits is not None:
            self._closed[order.position] -= quantity

    def trade(self, order: Order, quantity: int) -> int:
        """Count the next trade, and return its shares. An exit may have fewer than `quantity`."""
        position = order.position
        if position is None or position.exits is None:
            return quantity
        shares = -position.quantity if order.side == BUY else position.quantity
        left = max(shares - self._closed[position], 0)
        if is_exit(order) and quantity > left:
            self.first_capped = self.first_capped or order
            self.lacking_qty += quantity - left
            quantity = left
        if position is not self._own:
            self._closed[position] += quantity
        return quantity


class CountOfShares(Iterator[int]):
    """InstrumentBooks.count_shares without the shares that exits lose during the sweep."""

    def __init__(
        self, order: Order, start: Callable[[Callable[[Order, int], int]], Iterable[int]]
    ) -> None:
        self._closings, self._shares = Closings(order.position), 0
        self._steps = iter(start(self._closings.trade))

    def __next__(self) -> int:
        self._shares = next(self._steps)
        return self._shares

    def false_offer(self, needed_qty: int) -> SpecialOrder | None:
        """After the last step: an exit that makes the book seem to have the needed shares."""
        is_short = self._shares < needed_qty <= self._shares + self._closings.lacking_qty
        return self._closings.first_capped if is_short else None


def is_covered_beside_others(state: ExchangeState, order: LinkedOrder) -> bool:
    """Whether an account can cover the position that its other orders would open after this exit,
    which holds nothing yet."""
    position, quantity, is_buy = order.position, order.leaves_qty, order.side == BUY
    if position is None or position.only_closes(is_buy, quantity):
        return True
    side, value = BUY if is_buy else int(Side.SELL_SHORT), quantity * order.held_price
    if refusal_of_more(state, position, side, quantity, value, is_open=True) is not None:
        return False
    if not position.account.tracks_margin:
        return True
    listing = state.listings[order.symbol]
    loss = loss_of_order(position, order, quantity, order.held_price, listing)
    return refusal_of_margin(state, position, side, quantity, value, loss, is_open=True) is None


def rivals_of(state: ExchangeState, order: LinkedOrder) -> tuple[list[Order], int]:
    """Some of the account's orders that would close the same shares as an exit, the newest first,
    and the number of orders that were examined."""
    examined = 0

    def find() -> Iterator[Order]:
        nonlocal examined
        for session in state.sessions_with_orders_of(order.account):
            for other in session.open_orders_after(0, order.symbol, order.account):
                examined += 1
                is_rival = (other.side == BUY) == (order.side == BUY) and not is_exit(other)
                if is_rival and not state.routing.is_canceling(other.order_id):
                    yield other

    rivals = sorted(islice(find(), _RIVALS_TOGETHER), key=lambda each: -each.order_id)
    return rivals, examined
