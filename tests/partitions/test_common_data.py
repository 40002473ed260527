"""Home's members and rules reach every partition, in whatever order and however late."""

from __future__ import annotations

import pytest
from support.partitioned import BUY, SELL, UNIT, Partitioned, common_data, names

from replicated_exchange.oms.accounts.limits import AccountType, Limits, Scope, Setter
from replicated_exchange.oms.commands import CommandKind as Kind
from replicated_exchange.oms.operators.reach import REACHES, Reach
from replicated_exchange.oms.operators.table import DECLARED

ACCOUNTS = {"ANN": ("cash", 10_000, "F"), "BOB": ("margin", 10_000, "F")}
CHANGES = [
    (Kind.SET_ACCOUNT_TYPES, (("ANN", AccountType.MARGIN),)),
    (
        Kind.SET_CLEARING_RULES,
        (("", 0, 2),),
        (20270318,),
        (),
        (6, 7),
        (("", 50),),
        True,
        True,
        True,
    ),
    (Kind.SET_CLEARING_MEMBER, "ANN", 5_0000, True, True),
    (Kind.SET_FEES, (), (("gold", 2, False, 3_000, 0),), (("ANN", "gold"),), True),
    (Kind.SET_FEES, (), (("gold", 2, False, 4_000, 0),), (("BOB", "gold"),), False),
    (Kind.ADD_REFERENCE_DATA, (), (("CAT", "G", 10, 10**9),), (("S9", "CAT"),)),
    (Kind.SET_SESSION_ACCOUNTS, "ANN", ("*",)),
    (Kind.MOVE_ACCOUNT, "BOB", "H", True),
    (Kind.REMOVE_SESSIONS, ("S9",)),
    (Kind.SET_KYC_STATES, (("CAT", 5),)),
    (Kind.SET_LIMITS, Setter.EXCHANGE, Scope.ACCOUNT, "ANN", Limits(max_long=500)),
    (Kind.SET_LIMITS, Setter.EXCHANGE, Scope.FIRM, "H", Limits(max_net_value=700 * UNIT)),
    (Kind.PROTECT_QUOTES, "BOB", "", (10**9, 500, 0, 0)),
    (Kind.SET_MARGIN_RULES, 6_000, None, None, None, None, 1, None, None),
    (Kind.SET_ACCOUNT_MARGIN, "BOB", 7_000, 4_000, None, 100 * UNIT),
    (Kind.SET_TIME_ZONE, "Europe/Berlin"),
    (Kind.SET_PRICE_RULES, 5, 500),
    (Kind.SET_MARK_RULES, 5_000 * UNIT),
    (Kind.SET_PAYMENT_LIMIT, 1_000_000 * UNIT),
    (Kind.CHANGE_ACCOUNTS, (("ANN", 500, 10**10),)),
    (Kind.BLOCK_PAYOUTS, "ANN", True, "court order"),
    (Kind.ADD_USER, "ann", "ANN", 2, ("secret", "K1", bytes(32))),
    (Kind.SET_USER_ROLE, "ann", 1, "ANN", ""),
    (Kind.REVOKE_USER, "ann"),
    (Kind.SET_APPROVALS, 2),
]


def test_each_operator_command_has_a_reach():
    assert set(REACHES) == set(DECLARED)


def test_each_change_reaches_the_other_partition_and_none_is_taken_there():
    exchange = Partitioned(ACCOUNTS)
    for change in CHANGES:
        assert REACHES[change[0]] == Reach.COMMON
        before = common_data(exchange.state(1))
        assert exchange.operate(1, *change), change
        assert exchange.operate(0, *change) == "", change
        assert before != common_data(exchange.state(1)) == common_data(exchange.state(0)), change
    assert "secret" not in repr(exchange.backup(1))
    exchange.check()


@pytest.mark.parametrize("way", ["away", "restored"])
def test_a_partition_that_has_missed_all_changes_catches_up(way):
    exchange = Partitioned(ACCOUNTS)
    backup, exchange.down = exchange.backup(1), {1} if way == "away" else set()
    for change in CHANGES:
        assert exchange.operate(0, *change) == ""
    exchange.down = set()
    if way == "restored":
        exchange.restore(1, backup)
    exchange.relay()
    assert common_data(exchange.state(1)) == common_data(exchange.state(0))
    exchange.check()


def test_after_a_restore_of_home_the_others_return_to_its_data():
    exchange = Partitioned(ACCOUNTS)
    backup = exchange.backup(0)
    for change in CHANGES:
        assert exchange.operate(0, *change) == ""
    exchange.restore(0, backup)
    exchange.relay()
    at_home, other = common_data(exchange.state(0)), common_data(exchange.state(1))
    left = {
        (key[1], field)
        for key, value in at_home.items()
        for field in value._fields
        if getattr(value, field) != getattr(other[key], field)
    }
    assert left == {("", "cycles"), ("", "penalty_rate"), ("ANN", "sessions")}  # only additions
    exchange.check()


def test_a_session_that_a_restored_home_gives_to_another_account_trades_for_neither():
    exchange = Partitioned(ACCOUNTS)
    backup = exchange.backup(0)
    exchange.operate(0, Kind.ADD_REFERENCE_DATA, (), (), (("S9", "ANN"),))
    exchange.restore(0, backup)
    assert exchange.operate(0, Kind.ADD_REFERENCE_DATA, (), (), (("S9", "BOB"),)) == ""
    assert names(exchange.order("S9", "NVDA", BUY, 1, 90)) == ["OrderRejected"]


def test_a_part_that_misfits_its_new_type_gets_a_call():
    exchange = Partitioned(ACCOUNTS)
    assert exchange.trade("BOB", "NVDA", BUY, 150, 100) == ["OrderAccepted", "OrderExecuted"]
    change = Kind.SET_ACCOUNT_TYPES, (("BOB", AccountType.CASH),)
    assert "it owes 5,000.00" in exchange.operate(0, *change)
    exchange.trade("BOB", "NVDA", SELL, 150, 100)
    exchange.advance(1)
    exchange.trade("BOB", "NVDA", BUY, 150, 100)  # home learns of it only with the next round
    assert exchange.operate(0, *change) == ""
    for _ in range(3):
        exchange.advance(2.5)
    assert exchange.part(1, "BOB").is_called
    assert names(exchange.order("BOB", "AAPL", BUY, 1, 90)) == ["OrderRejected"]


def test_a_new_account_trades_everywhere_with_its_deposit():
    exchange = Partitioned(ACCOUNTS, 3)
    member = (), (("CAT", "G", 1_000, 10**10),), (("CAT", "CAT"),), (("CAT", 1, 3_000 * UNIT),)
    assert exchange.operate(0, Kind.ADD_REFERENCE_DATA, *member) == ""
    assert exchange.cash("CAT") == [3_000, 0, 0]
    for symbol in ("NVDA", "TSLA", "AAPL"):
        assert exchange.trade("CAT", symbol, BUY, 10, 100) == ["OrderAccepted", "OrderExecuted"]
    assert exchange.cash("CAT") == [0, 0, 0]
