"""Protection of market makers: a halt after too many trades in a short time, and its end."""

from __future__ import annotations

import pytest
from account_lab import AAPL, BUY, SELL, Accounts, reasons
from support.driver import SECOND_NS

from replicated_exchange.oms.accounts.limits import AccountType, BreachAction, Scope, Status
from replicated_exchange.oms.accounts.quote_guard import QuoteRules
from replicated_exchange.oms.commands import CommandKind
from replicated_exchange.oms.events import RejectReason

WINDOW_S, PAUSE_S = 100, 50


def protected(symbol: str = "", shares: int = 0, value: int = 0) -> Accounts:
    """Account A offers 1,000 AAPL and 1,000 MSFT. Each command takes a second."""
    exchange = Accounts(AccountType.HOUSE)
    rules = QuoteRules(WINDOW_S * SECOND_NS, shares, value, PAUSE_S * SECOND_NS)
    exchange.do(CommandKind.PROTECT_QUOTES, "A", symbol, tuple(rules))
    exchange.order("A1", SELL, 1_000)
    exchange.order("A1", SELL, 1_000, 50_0000, symbol="MSFT")
    return exchange


def wait(exchange: Accounts, seconds: int) -> None:
    exchange.now_ns += seconds * SECOND_NS
    exchange.do(CommandKind.CLOCK_TICK)


@pytest.mark.parametrize("most", [{"shares": 100}, {"value": 8_000_0000}], ids=str)
def test_the_trades_of_all_instruments_count_together(most):
    exchange = protected(**most)
    exchange.order("B1", BUY, 60)
    exchange.order("B1", BUY, 40, 50_0000, symbol="MSFT")
    assert exchange.report().status == Status.ACTIVE
    exchange.order("B1", BUY, 1)
    assert exchange.report().status == Status.HALTED
    assert (exchange.position()[5], exchange.position(symbol="MSFT")[5]) == (0, 0)
    wait(exchange, PAUSE_S)
    assert exchange.report().status == Status.ACTIVE


def test_the_protection_of_one_instrument_leaves_the_others():
    exchange = protected("AAPL", shares=100)
    exchange.order("B1", BUY, 500, 50_0000, symbol="MSFT")
    exchange.order("B1", BUY, 101)
    assert (exchange.position()[5], exchange.position(symbol="MSFT")[5]) == (0, 500)
    assert reasons(exchange.order("A1", SELL, 1)) == [RejectReason.STATUS_SUSPENDED]


def test_trades_before_the_window_do_not_count():
    exchange = protected(shares=100)
    exchange.order("B1", BUY, 100)
    wait(exchange, WINDOW_S)
    exchange.order("B1", BUY, 100)
    assert exchange.report().status == Status.ACTIVE


def test_the_end_of_a_pause_does_not_lift_a_suspension():
    exchange = protected(shares=100)
    exchange.stop("A", Status.SUSPENDED, Scope.ACCOUNT)
    exchange.order("B1", BUY, 101)
    assert exchange.report().status == Status.HALTED
    wait(exchange, PAUSE_S)
    assert exchange.report().status == Status.SUSPENDED


def test_the_end_of_a_pause_does_not_lift_a_breach():
    exchange = protected(shares=100)
    exchange.order("B1", BUY, 101)
    exchange.limit(max_net_value=100 * AAPL, breach_action=BreachAction.KILL)
    wait(exchange, PAUSE_S)
    assert exchange.report().status == Status.HALTED
