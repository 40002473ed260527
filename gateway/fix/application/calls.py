"""News(B) about calls and liquidation."""

from __future__ import annotations

from replicated_exchange.gateway.fix.application.texts import Message, news
from replicated_exchange.matching.types import BUY
from replicated_exchange.oms.accounts.margin_call_texts import call_text
from replicated_exchange.oms.events import AccountCalled, CallEnded, LiquidationOrdered
from replicated_exchange.oms.price import format_price


def call_news(called: AccountCalled) -> Message:
    return news(
        f"Account {called.account} must meet a call and can only reduce positions",
        call_text(called),
    )


def call_ended_news(ended: CallEnded) -> Message:
    headline = f"The call of account {ended.account} has ended"
    return news(
        headline,
        "Orders that add to a position are accepted again, unless another restriction applies",
    )


def liquidation_news(order: LiquidationOrdered) -> Message:
    action = "buys" if order.side == BUY else "sells"
    return news(
        f"The exchange closes a position of account {order.account}",
        f"It {action} {order.quantity:,} {order.symbol}, limit {format_price(order.price)}, "
        f"immediate or cancel. The reports have ClOrdID(11)={order.cl_ord_id}",
    )
