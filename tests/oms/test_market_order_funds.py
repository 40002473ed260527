"""Market orders, and orders for an amount, can use the whole buying power and no more."""

from __future__ import annotations

import pytest
from holds_lab import BUY, MARKET, SELL, SHORT, Holds, money, refusal

from replicated_exchange.oms.accounts.limits import AccountType
from replicated_exchange.oms.commands import CommandKind as Kind
from replicated_exchange.oms.commands import EnterNotionalOrder
from replicated_exchange.oms.events import TradingState

ACCOUNTS = [(AccountType.CASH, 10_000), (AccountType.MARGIN, 2_500)]
"""Each has a buying power of 10,000.00."""


def buy_for(lab, amount: float) -> str:
    head = Kind.ENTER_NOTIONAL_ORDER, "A", 1, f"V{lab.number()}", "AAPL", BUY, MARKET, 0
    return refusal(lab.do(*EnterNotionalOrder(*head, money(amount), 0, None, b"", 0)))


@pytest.mark.parametrize("account", ACCOUNTS)
@pytest.mark.parametrize("amount", [9_500, 10_000])
def test_an_amount_within_the_buying_power_is_bought(account, amount):
    lab = Holds(*account)
    lab.order("Y", SELL, 1_000, 100)
    assert (buy_for(lab, 10_100), buy_for(lab, amount)) == ("BUYING_POWER", "")
    assert lab.fills() == [(amount // 100, 100)]


def test_an_amount_leaves_room_for_the_last_price_that_it_reaches():
    lab = Holds(*ACCOUNTS[0])
    lab.order("Y", SELL, 50, 100)
    lab.order("Y", SELL, 1_000, 104)
    buy_for(lab, 10_000)
    assert (lab.fills(), lab.cancels()) == ([(50, 100), (46, 104)], [])


@pytest.mark.parametrize(
    ("account", "side", "prices"),
    [
        (ACCOUNTS[0], BUY, (100, 101, 103)),
        (ACCOUNTS[1], BUY, (100, 100.10, 103)),
        (ACCOUNTS[1], SHORT, (100, 99.90, 97)),
    ],
)
def test_a_market_order_stops_at_the_price_that_its_account_covers(account, side, prices):
    lab = Holds(*account)
    for price in prices:
        lab.order("Y", SELL if side == BUY else BUY, 40, price)
    assert (lab.order("A", side, 101), lab.order("A", side, 99)) == ("BUYING_POWER", "")
    assert lab.fills() == [(40, price) for price in prices[:2]]
    assert lab.cancels() == [(19, "BUYING_POWER")]


def test_an_offer_below_the_band_counts_at_its_price():
    lab = Holds(*ACCOUNTS[0])
    lab.put(TradingState.PRE_OPEN)
    lab.order("Y", SELL, 1_000, 50)
    lab.open()
    assert (buy_for(lab, 10_000), lab.fills()) == ("", [(200, 50)])
