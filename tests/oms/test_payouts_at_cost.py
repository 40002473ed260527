"""Under rules 6, a payout counts no position at a value that a false price can raise."""

from __future__ import annotations

import pytest
from settlement_lab import MON, Settlement, money, refusal

from replicated_exchange.matching.types import Side
from replicated_exchange.oms.commands import CommandKind as Kind
from replicated_exchange.oms.commands import MoveAccount
from replicated_exchange.oms.version import RULES


def opened() -> Settlement:
    market = Settlement(settled_cash=False)
    market.follow(RULES[6])
    market.open(MON)
    return market


def closes(market, *prices, by="XY") -> None:
    """Two accounts make the close of one day for each price."""
    for day, price in enumerate(prices, 1):
        market.trade(*by, 200, price)
        market.trade(*by[::-1], 200, price)
        market.close()
        market.open(MON + day)


def take_out(market, name, shares, symbol="ACME") -> str:
    return refusal(market.do(Kind.ADJUST_POSITIONS, ((name, symbol, -shares, 0),)))


@pytest.mark.parametrize("prices", [(), (11,), (11, 12, 13, 14)])
def test_a_rise_gives_a_margin_account_nothing_to_withdraw_and_holds_no_deposit(prices):
    market = opened()
    market.trade("X", "M", 200)
    closes(market, *prices)
    assert market.report("M").withdrawable == money(1_000 - 2_000 // 4)
    assert ("counts at its cost" in market.withdraw("M", 501)) == bool(prices)


def test_a_fall_frees_no_proceeds_of_a_short_sale():
    market = opened()
    market.trade("M", "X", 200, side=Side.SELL_SHORT)
    closes(market, 9, 8, 7)
    assert market.report("M").withdrawable == money(1_000 - 2_000 // 4)


def test_a_rise_of_one_position_lets_no_other_shares_leave():
    market = opened()
    market.trade("X", "M", 200)
    market.trade("X", "M", 100, symbol="BOLT")
    closes(market, 11, 12, 13, 14)
    assert "count at no more than their cost" in take_out(market, "M", 34, "BOLT")
    assert take_out(market, "M", 33, "BOLT") == ""


def test_a_house_account_keeps_the_proceeds_of_its_short_position():
    market = opened()
    market.trade("X", "A", 100, side=Side.SELL_SHORT)
    closes(market, 9, 8, by="YM")
    assert market.has("X")[0] == 101_000
    assert market.report("X").withdrawable == money(100_000)


def test_a_house_account_delivers_out_only_shares_that_it_has_paid_for():
    market = opened()
    assert market.withdraw("Y", 99_500) == ""
    market.trade("X", "Y", 200)
    closes(market, 11, 12, by="XM")
    assert "lacks 10.00" in take_out(market, "Y", 51)
    assert take_out(market, "Y", 50) == ""


def test_a_firm_keeps_what_covers_the_debt_of_its_house_account():
    market = opened()
    market.do(*MoveAccount(Kind.MOVE_ACCOUNT, "Y", "F", True))
    assert market.withdraw("Y", 100_000) == ""
    market.trade("A", "Y", 100, 14)
    market.close()
    market.open(MON + 1)
    assert [market.withdraw(name, 1_000) for name in "BM"] == ["", ""]
    assert take_out(market, "A", 100, "BOLT") == ""
    assert "accounts of firm F owe 400.00" in market.withdraw("A", 2_001)
    assert market.withdraw("A", 2_000) == ""
