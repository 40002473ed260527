"""Ledger invariants: its sums, recomputed from open orders and positions."""

from __future__ import annotations

from collections import Counter
from collections.abc import Iterable

from matching.types import Side
from oms.accounts.ledger import Ledger, Position
from oms.state.sessions import Session


def check_ledger(ledger: Ledger, sessions: Iterable[Session]) -> None:
    """Assert that each sum equals the total of its parts. O(open orders, positions)."""
    held: Counter[tuple[str, str, bool]] = Counter()
    held_values: Counter[tuple[str, bool]] = Counter()
    for session in sessions:
        for order in session.open_orders.values():
            what = f"order {order.order_id} of {order.owner}"
            position = order.position
            assert position is not None, f"{what} has no position"
            held_on = position.account.name
            assert (held_on, position.security.symbol) == (order.account, order.symbol), what
            assert order.held_qty == order.leaves_qty, f"{what} holds {order.held_qty}"
            is_buy = order.side == Side.BUY
            held[held_on, order.symbol, is_buy] += order.held_qty
            held_values[held_on, is_buy] += order.held_qty * order.held_price
    firms: Counter[str] = Counter()
    for name, account in ledger.accounts.items():
        held_buys, held_sells = held_values[name, True], held_values[name, False]
        assert account.held_buys == held_buys, f"{name} holds {account.held_buys}, not {held_buys}"
        traded = account.bought_value + account.sold_value
        gross_value = traded + held_buys + held_sells
        assert account.gross_value == gross_value, f"{name}: gross {account.gross_value}"
        firms[account.firm.name] += held_buys + held_sells
        positions = account.positions
        equity = account.cash + sum(
            each.quantity * each.security.mark for each in positions.values()
        )
        assert account.equity == equity, f"{name} has {account.equity}, not {equity}"
        for symbol, position in positions.items():
            open_shares = held[name, symbol, True], held[name, symbol, False]
            assert (position.open_buy, position.open_sell) == open_shares, f"{name} in {symbol}"
            _check_weights(position)
        need = sum(position.need for position in positions.values())
        assert account.need == need, f"{name} needs {need}, not {account.need}"
    for name, firm in ledger.firms.items():
        gross_value = firm.bought_value + firm.sold_value + firms[name]
        assert firm.gross_value == gross_value, f"firm {name}: {firm.gross_value}, {gross_value}"


def _check_weights(position: Position) -> None:
    """Assert that margin and exposure are current, or 0 if the account does not track them."""
    weights = (0, 0)
    if position.account.weighs:
        worst = position.worst_quantity()
        weights = position.need_of(worst), worst * position.security.mark
    assert (position.need, position.exposure) == weights, f"{position.security.symbol}: {weights}"
