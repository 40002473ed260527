"""A delisted, merged or expired instrument gives no credit, and does not open."""

from __future__ import annotations

import pytest
from action_lab import EXPIRY, MERGER, Actions, money
from firm_lab import refusal
from support.driver import of_kind

from replicated_exchange.oms.accounts.limits import AccountType, Scope, Status
from replicated_exchange.oms.commands import CommandKind
from replicated_exchange.oms.events import TradingState
from replicated_exchange.oms.events.codes import DELISTING_REASON
from replicated_exchange.oms.trading.credit import withdrawable


@pytest.fixture
def exchange():
    """A is a margin account with 20,000.00."""
    exchange = Actions()
    exchange.do(CommandKind.SET_ACCOUNT_TYPES, (("A", AccountType.MARGIN),))
    return exchange


def set_status(exchange, status):
    return exchange.do(CommandKind.SET_STATUS, Scope.EVERYBODY, "", "AAPL", status)


def delist(exchange):
    set_status(exchange, Status.HALTED)
    return exchange.do(CommandKind.SET_TRADING_STATE, "AAPL", TradingState.HALTED, DELISTING_REASON)


def free(exchange):
    state = exchange.state
    return withdrawable(state, state.ledger.accounts["A"])


@pytest.mark.parametrize(
    ("shares", "before", "after"), [(110, "17250", "9000"), (300, "12500", "0")]
)
def test_delisted_shares_give_no_credit_until_they_are_listed_again(
    exchange, shares, before, after
):
    exchange.buy(shares)
    set_status(exchange, Status.HALTED)
    assert free(exchange) == money(before), "the kill switch alone changes no rate"
    events = delist(exchange)
    assert bool(of_kind(events, "ACCOUNT_CALLED")) == (shares == 300)
    exchange.restart()
    assert free(exchange) == money(after)
    assert "cannot be withdrawn" in refusal(exchange.say(f"withdraw {after}.01 from A"))
    set_status(exchange, Status.ACTIVE)
    exchange.do(CommandKind.RESUME_TRADING, "AAPL", "")
    assert free(exchange) == money(before)
    assert exchange.may_trade("A1")


@pytest.mark.parametrize("action", [None, (MERGER, 1, 1, "MSFT"), (EXPIRY, 0, 1, "", "99.00")])
def test_an_instrument_that_has_ended_stays_halted_and_gives_no_credit(exchange, action):
    exchange.close()
    if action:
        exchange.carry_out(*action)
    else:
        delist(exchange)
    for command in (
        (CommandKind.SET_TRADING_STATE, "AAPL", TradingState.TRADING, ""),
        (CommandKind.SET_TRADING_STATE, "AAPL", TradingState.PRE_OPEN, ""),
        (CommandKind.RESUME_TRADING, "AAPL", ""),
    ):
        assert "AAPL has ended" in refusal(exchange.do(*command))
    exchange.do(CommandKind.RESUME_TRADING, "", "")
    states = [listing.trading_state for listing in exchange.state.listings.values()]
    assert states == [TradingState.HALTED, TradingState.TRADING]
    exchange.give("A", 100, "10000.00")
    assert free(exchange) == money("20000")
