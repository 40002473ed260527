"""What honest members can withdraw after a gap, beside strangers who borrow or default."""

from __future__ import annotations

from decimal import Decimal

import pytest

from replicated_exchange import Exchange

pytestmark = pytest.mark.slow


def market(holders: str = "", **accounts) -> Exchange:
    """X has closed at 100.00. M and N make its market."""
    return Exchange(
        start="2027-03-01T10:00",
        seed=1,
        instruments={"X": "100.00"},
        accounts={"M": 5_000_000, "N": 5_000_000, **accounts},
        positions={name: {"X": 100 if name in holders else 20_000} for name in "MN" + holders},
    )


def margin(cash: int) -> dict:
    return {"type": "margin", "cash": cash}


def trade(exchange, seller: str, buyer: str, shares: int, price, short=False) -> None:
    exchange.trader(seller).sell("X", shares, price, short=short)
    exchange.trader(buyer).buy("X", shares, price)


def gap(exchange, price: int) -> None:
    exchange.run("market auction X")
    trade(exchange, "M", "N", 100, price)
    exchange.run("market resume X")
    exchange.advance(seconds=3)


def go_to(exchange, day: int) -> None:
    exchange.jump_to(f"2027-03-{day:02}T10:00")
    exchange.advance(seconds=5)


def payout(exchange, name: str) -> tuple[Decimal, dict[str, Decimal]]:
    trader = exchange.trader(name)
    rows = trader.get("/v1/portfolio")["withheld"]
    return trader.portfolio().withdrawable, {row["reason"]: Decimal(row["amount"]) for row in rows}


def test_a_deposit_does_not_wait_for_a_stranger_who_buys_on_margin():
    with market("C", C=0, D=30_000, L=margin(30_000)) as exchange:
        gap(exchange, 300)
        trade(exchange, "M", "D", 100, 300)
        go_to(exchange, 2)
        for name in "CD":
            trade(exchange, name, "N", 100, 299)
        trade(exchange, "M", "L", 195, 300)
        assert payout(exchange, "D")[1] == {"CREDIT_VALUES": 18_900}  # a loss is no gain of the day
        go_to(exchange, 4)
        assert payout(exchange, "D") == (29_900, {})
        free, withheld = payout(exchange, "C")
        assert withheld == {"UNCOVERED_TRADES": 29_900 - free}


def test_sellers_share_the_debt_of_a_liquidated_stranger_until_the_price_is_confirmed():
    with market("CD", C=0, D=0, S=margin(10_000)) as exchange:
        trade(exchange, "S", "M", 100, 100, short=True)
        go_to(exchange, 2)
        gap(exchange, 300)
        exchange.trader("M").sell("X", 100, "300.10")
        exchange.jump_to("10:02")
        for name in "CD":
            trade(exchange, name, "M", 100, 300)
        go_to(exchange, 4)
        assert round(sum(payout(exchange, name)[1]["UNCOVERED_TRADES"] for name in "CD")) == 10_007
        go_to(exchange, 15)
        assert exchange.trader("S").portfolio().cash == -10_010
        assert payout(exchange, "C") == payout(exchange, "D") == (30_000, {})


@pytest.mark.parametrize("price", [60, 20])
def test_a_buyer_after_a_crash_can_withdraw_the_rest_of_its_cash(price):
    with market(C=10_000, L=margin(10_000)) as exchange:
        gap(exchange, price)
        trade(exchange, "L", "C", 100, price, short=True)
        trade(exchange, "L", "M", 200, price, short=True)
        go_to(exchange, 3)
        assert payout(exchange, "C") == (10_000 - 100 * price, {})


@pytest.mark.parametrize(("spends_it", "withheld"), [(False, 0), (True, 450)])
def test_the_refund_of_a_bust_waits_only_if_the_seller_cannot_afford_it(spends_it, withheld):
    with market(C=10_000, D=margin(2_500)) as exchange:
        trade(exchange, "M", "D", 50, 100)
        trade(exchange, "D", "C", 50, 109)
        go_to(exchange, 2)
        if spends_it:
            exchange.run("accounts withdraw D 2500")
        exchange.run("market bust 2 --reason wrong")
        exchange.advance(seconds=5)
        assert sum(payout(exchange, "C")[1].values()) == withheld
