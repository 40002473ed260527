"""Dividends, mergers, spin-offs and splits: cash, positions, and the prices of the next day."""

from __future__ import annotations

import pytest
from support.driver import Check, Driver

from replicated_exchange.oms.commands import (
    AdjustPositions,
    ChangeInstruments,
    CommandKind,
    ConvertShares,
    SplitShares,
)
from replicated_exchange.oms.events import (
    AccountReported,
    CancelReason,
    EventKind,
    OrderCanceled,
    SharesConverted,
    TradingState,
)
from replicated_exchange.oms.handlers.corporate_actions import terms_in
from replicated_exchange.oms.queries.public_facts import adjustments_of
from replicated_exchange.oms.state.corporate_action_adjustments import AdjustmentKind
from replicated_exchange.oms.version import RULES

INSTRUMENTS = (
    ("AAPL", 1, 100, 1, 100_0000, 1_000, 10_000),
    ("INTC", 2, 100, 1, 30_0000, 1_000, 10_000),
)
ACCOUNTS = (("LONG", "FIRM1", 10_000, 10**12), ("SHORT", "FIRM2", 10_000, 10**12))
SESSIONS = (("L", "LONG"), ("S", "SHORT"))
MILLION = 1_000_000_0000


class Shareholders(Driver):
    """LONG and SHORT are house accounts with a million each."""

    def __init__(self):
        super().__init__(twins=False, check=Check.SNAPSHOT)
        self.load(INSTRUMENTS, ACCOUNTS, SESSIONS)
        self.do(CommandKind.START_LEDGER, 0, (("LONG", 3, MILLION), ("SHORT", 3, MILLION)))

    def account(self, session):
        (event,) = self.do(CommandKind.QUERY_ACCOUNT, session, 1, "")
        return AccountReported(*event)

    def shares(self, session):
        return {row[0]: row[1] for row in self.account(session).positions if row[1]}


@pytest.fixture
def exchange():
    """101 shares of AAPL on one account, and as many owed by the other; the market is closed."""
    exchange = Shareholders()
    rows = (("LONG", "AAPL", 101, 101 * 90_0000), ("SHORT", "AAPL", -101, -101 * 90_0000))
    exchange.do(*AdjustPositions(CommandKind.ADJUST_POSITIONS, rows))
    return exchange


def convert(exchange, into, new, old, cash, keeps):
    command = ConvertShares(CommandKind.CONVERT_SHARES, "AAPL", into, new, old, cash, keeps)
    return exchange.do(*command)


def test_a_dividend_is_paid_by_those_who_owe_shares(exchange):
    events = convert(exchange, "", 0, 1, 2_0000, True)
    assert SharesConverted(*events[0])[-2:] == (2, 0)
    assert exchange.account("L").cash == MILLION + 101 * 2_0000
    assert exchange.account("S").cash == MILLION - 101 * 2_0000
    assert exchange.machine.state.listings["AAPL"].previous_close == 98_0000
    for session in "LS":
        account = exchange.account(session)
        assert account.equity == account.equity_before, "a dividend is no profit of the day"


def test_a_merger_gives_other_shares_and_pays_parts_of_them(exchange):
    convert(exchange, "INTC", 1, 2, 85_0000, False)
    assert exchange.shares("L") == {"INTC": 50}
    assert exchange.shares("S") == {"INTC": -50}
    assert exchange.account("L").cash == MILLION + 101 * 85_0000 + 30_0000 // 2
    assert exchange.account("S").cash == MILLION - 101 * 85_0000 - 30_0000 // 2
    exchange.do(CommandKind.SET_TRADING_STATE, "", 2, "")
    assert exchange.machine.state.listings["AAPL"].trading_state == TradingState.HALTED
    refused = exchange.do(CommandKind.ENTER_ORDER, "L", 1, "", "A", "AAPL", 1, 2, 0, 1, 100_0000)[0]
    assert refused[0] == EventKind.ORDER_REJECTED, "nobody can buy what there is no more"


def test_a_spin_off_leaves_the_old_shares_at_a_lower_price(exchange):
    convert(exchange, "INTC", 1, 10, 0, True)
    assert exchange.shares("L") == {"AAPL": 101, "INTC": 10}
    assert exchange.machine.state.listings["AAPL"].previous_close == 97_0000


def test_a_split_gives_so_many_shares_and_pays_parts_of_them(exchange):
    exchange.do(*SplitShares(CommandKind.SPLIT_SHARES, "AAPL", 1, 2))
    assert exchange.shares("L") == {"AAPL": 50}
    account = exchange.account("L")
    assert account.cash == MILLION + 200_0000 // 2
    assert account.equity == account.equity_before


@pytest.mark.parametrize(
    ("into", "new", "old", "cash", "keeps", "problem"),
    [
        ("", 0, 1, 0, True, "holders must get cash or shares"),
        ("NOPE", 1, 1, 0, False, "there is no instrument NOPE"),
        ("AAPL", 1, 1, 0, False, "AAPL cannot be given for itself"),
        ("INTC", 1, 0, 0, False, "not between 1 for 10,000 and"),
        ("", 0, 1, 100_0000, True, "more than it is worth"),
    ],
)
def test_an_action_that_makes_no_sense_changes_nothing(
    exchange, into, new, old, cash, keeps, problem
):
    before = exchange.machine.state_hash()
    (event,) = convert(exchange, into, new, old, cash, keeps)
    assert event[0] == EventKind.COMMAND_REFUSED
    assert problem in event[2]
    exchange.machine.state.last_time_ns -= 1
    assert exchange.machine.state_hash() == before


def test_nothing_is_converted_while_it_trades(exchange):
    exchange.do(CommandKind.SET_TRADING_STATE, "", 2, "")
    (event,) = convert(exchange, "", 0, 1, 1_0000, True)
    assert event[2] == (
        "AAPL must be closed: wait for the end of the day, or type `exchange market close AAPL` "
        "first"
    )


def test_another_tick_cancels_the_orders_that_may_be_off_the_grid(exchange):
    exchange.do(CommandKind.SET_TRADING_STATE, "", 2, "")
    exchange.do(CommandKind.ENTER_ORDER, "L", 1, "", "A", "AAPL", 1, 2, 1, 5, 99_0100)
    exchange.do(CommandKind.SET_TRADING_STATE, "", 0, "")
    row = ("AAPL", 500, 10, 2_000, 500)
    events = exchange.do(*ChangeInstruments(CommandKind.CHANGE_INSTRUMENTS, (row,)))
    (canceled,) = (OrderCanceled(*e) for e in events if e[0] == EventKind.ORDER_CANCELED)
    assert canceled.reason == CancelReason.CORPORATE_ACTION
    exchange.do(CommandKind.SET_TRADING_STATE, "", 2, "")
    assert (
        exchange.do(CommandKind.ENTER_ORDER, "L", 1, "", "B", "AAPL", 1, 2, 0, 10, 99_0100)[0][16]
        == 11
    )
    assert (
        exchange.do(CommandKind.ENTER_ORDER, "L", 1, "", "C", "AAPL", 1, 2, 0, 10, 99_0500)[0][0]
        == 1
    )


def results(exchange, session="L"):
    """(cost, realized result) by symbol."""
    return {row[0]: (row[2], row[2] - row[3]) for row in exchange.account(session).positions}


@pytest.mark.parametrize(
    ("action", "expected"),
    [
        (("", 0, 1, 2_0000, True), {"AAPL": (9_090_0000, 202_0000)}),
        (("", 0, 1, 120_0000, False), {"AAPL": (0, 101 * 30_0000)}),
        (("", 0, 1, 0, False), {"AAPL": (0, -9_090_0000)}),
        (("INTC", 3, 1, 5_0000, False), {"AAPL": (0, 505_0000), "INTC": (9_090_0000, 0)}),
        (("INTC", 1, 202, 0, False), {"AAPL": (0, 15_0000 - 9_090_0000)}),
    ],
    ids=["dividend", "cash merger", "expiry", "shares and cash", "only a part of a share"],
)
def test_the_cash_of_an_action_is_a_realized_result(exchange, action, expected):
    terms, _ = terms_in(ConvertShares(CommandKind.CONVERT_SHARES, "AAPL", *action))
    exchange.do(CommandKind.APPLY_CORPORATE_ACTION, *terms, True)
    assert results(exchange) == expected
    opposite = {symbol: (-cost, -result) for symbol, (cost, result) in expected.items()}
    assert results(exchange, "S") == opposite


@pytest.mark.parametrize("version", [4, 5])
def test_actions_that_change_the_price_are_recorded_since_rules_5(exchange, version):
    exchange.machine.state.rules = RULES[version]
    exchange.do(*SplitShares(CommandKind.SPLIT_SHARES, "AAPL", 2, 1))
    exchange.do(*ConvertShares(CommandKind.CONVERT_SHARES, "AAPL", "", 0, 1, 2_0000, True))
    exchange.do(*ConvertShares(CommandKind.CONVERT_SHARES, "AAPL", "INTC", 1, 3, 1_0000, True))
    exchange.do(*ConvertShares(CommandKind.CONVERT_SHARES, "AAPL", "", 0, 1, 99_0000, True))
    exchange.do(*ConvertShares(CommandKind.CONVERT_SHARES, "INTC", "AAPL", 1, 1, 0, False))
    recorded = adjustments_of(exchange.machine.state, "AAPL", "INTC", "NONE")
    expected = [
        (AdjustmentKind.SPLIT, 1, 2),
        (AdjustmentKind.DIVIDEND, 48_0000, 50_0000),
        (AdjustmentKind.DIVIDEND, 47_0000, 48_0000),
        (AdjustmentKind.SPIN_OFF, 37_0000, 47_0000),
    ]
    assert [(each.kind, each.after, each.before) for each in recorded] == expected * (version == 5)
