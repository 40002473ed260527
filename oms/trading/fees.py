"""The fees of orders: their booking with each execution, and the cash that a purchase holds."""

from __future__ import annotations

from replicated_exchange.oms.accounts.ledger import AccountState
from replicated_exchange.oms.events import Event, RejectReason
from replicated_exchange.oms.price import format_exactly, format_price
from replicated_exchange.oms.state.order_state import Order
from replicated_exchange.oms.trading.reports import with_fee
from replicated_exchange.oms.trading.risk import Refusal


def charged(executed: Event, order: Order, quantity: int, price: int, liquidity: int) -> Event:
    """Book the fee of an execution, and return its OrderExecuted with the fee."""
    position = order.position
    if position is None or (tariff := position.account.tariff) is None:
        return executed
    fee = tariff.fee(liquidity, quantity, price)
    position.account.pay_fee(fee)
    return with_fee(executed, fee)


def late_text(late: int) -> str:
    """The addition to the facts of a rejection for the cash that a purchase cannot use."""
    return f" ({format_exactly(late)} of the cash will not have settled in time)" if late else ""


def refusal_of_fees(account: AccountState, shares: int, value: int, late: int) -> Refusal | None:
    """Reject a signed change in the open purchases of a cash account if it raises their cost with
    the highest fees above the cash that is not `late`. More shares for less value can, too."""
    fees = account.held_fees(shares, value)
    cost = account.held_buys + value + fees
    if cost <= account.cash - late or cost <= account.held_buys + account.held_fees():
        return None
    facts = f"{format_price(cost - fees)} and up to {format_price(fees)} in fees"
    found = f"{account.name}: open purchases with this one cost {facts}{late_text(late)}"
    return RejectReason.BUYING_POWER, found, format_price(max(account.cash - late, 0))
