"""After the bust of an allocated trade, the accounts and the ledger have what a market without that
trade gives them."""

import pytest
from clearing_lab import CASH_ACCOUNT, HOUSE, MARGIN, Lab, money

from replicated_exchange.matching.types import BUY, SELL
from replicated_exchange.oms.accounts.corporate_action_entitlements import ActionKind
from replicated_exchange.oms.commands import CommandKind
from replicated_exchange.oms.events import BustRefusal, EventKind
from replicated_exchange.oms.events.table import decode
from replicated_exchange.oms.state_machine import ExchangeStateMachine
from replicated_exchange.oms.version import RULES
from replicated_exchange.posttrade.clearing.inputs import AnnounceDividend
from replicated_exchange.posttrade.clearing.ledger import CASH, Kind

MON, TUE, WED, THU = range(2027_01_04, 2027_01_08)
FIRMS = {"DESK": "F", "ONE": "F", "TWO": "F", "X": "G", "FUND": "G"}
TYPES = {"TWO": MARGIN, "X": HOUSE}


def opened() -> Lab:
    accounts = {name: (TYPES.get(name, CASH_ACCOUNT), "10000") for name in FIRMS}
    lab = Lab(accounts, {"ACME": "10", "BOLT": "2"}, firms=FIRMS)
    lab.give("X", 500), lab.give("FUND", 500), lab.give("ONE", 7)
    lab.open(MON)
    return lab


def block(lab, *fills) -> int:
    """DESK buys these (shares, price) from X with one order. Return its id."""
    for quantity, price in fills:
        lab.order("X", "ACME", SELL, quantity, money(price))
    total = sum(quantity for quantity, _ in fills)
    return lab.order("DESK", "ACME", BUY, total, money(fills[-1][1]))[0].order_id


def books(lab) -> dict:
    ledger = lab.machine.state.ledger
    lab.machine.check_invariants(), lab.check()
    assert not ledger.calls.issued
    return {
        name: (
            account.cash,
            account.equity - account.equity_before,
            {
                s: (p.quantity, p.cost, p.paid)
                for s, p in account.positions.items()
                if p.quantity or p.paid
            },
        )
        for name, account in ledger.accounts.items()
    }


def restart(lab) -> None:
    before = lab.machine.state_hash()
    lab.machine = ExchangeStateMachine.restore(lab.machine.snapshot_parts())
    assert lab.machine.state_hash() == before


def next_morning(lab) -> None:
    lab.close(), lab.settle(TUE), lab.open(TUE)


def dividend_and_split(lab) -> None:
    lab.close(), lab.must(AnnounceDividend("ACME", TUE, THU))
    assert lab.action(ActionKind.DIVIDEND, cash="0.30")
    assert lab.action(ActionKind.SPLIT, 3, 2)
    lab.open(TUE)


def settled_and_merged(lab) -> None:
    lab.close(), lab.settle(TUE)
    assert lab.action(ActionKind.MERGER, 4, 1, "BOLT", cash="2.30")
    lab.open(TUE)


def a_fund_trades_on(lab) -> None:
    next_morning(lab)
    lab.trade("ONE", "X", 12, "10.30"), lab.trade("X", "ONE", 5, "10.30")
    lab.close()


@pytest.mark.parametrize("is_late", [False, True])
@pytest.mark.parametrize(
    "meanwhile", [restart, next_morning, dividend_and_split, settled_and_merged, a_fund_trades_on]
)
def test_the_accounts_keep_the_other_trades_at_their_average_price(meanwhile, is_late):
    busted, without = opened(), opened()
    plans = (busted, [(30, "10.00"), (60, "10.30")], 60), (without, [(60, "10.30")], 40)
    for lab, fills, first in plans:
        order_id = block(lab, *fills)
        lab.trade("X", "FUND", 100, "10.30")  # which sets the mark
        if is_late:
            lab.close()
        assert lab.allocate("DESK", order_id, (("ONE", first), ("TWO", first // 2))) == ""
        meanwhile(lab), restart(lab)
    assert busted.bust(1)
    assert books(busted) == books(without)
    for lab in (busted, without):
        lab.close(), lab.settle(THU)
    for asset in (CASH, "ACME", "BOLT"):
        assert busted.book(Kind.HELD, asset) == without.book(Kind.HELD, asset)


def test_a_bust_follows_an_allocation_and_actions_from_several_days_ago():
    """Each day uses the same id for its allocation."""
    busted, without = opened(), opened()
    plans = (busted, [(30, "10.00"), (60, "10.30")], 60), (without, [(60, "10.30")], 40)
    for lab, fills, first in plans:
        lab.do(CommandKind.START_TRADE_DATE, "UTC", MON, 2**62)
        order_id = block(lab, *fills)
        lab.trade("X", "FUND", 100, "10.30")
        assert lab.allocate("DESK", order_id, (("ONE", first), ("TWO", first // 2)), "J") == ""
        dividend_and_split(lab)
        for _ in range(3):
            assert lab.allocate("DESK", block(lab, (200, "6.70")), (("TWO", 200),), "J") == ""
            lab.close(), lab.open(TUE), restart(lab)
    assert busted.bust(1)
    reports = [decode(each) for each in busted.log if each[0] == EventKind.EXECUTION_BUSTED]
    assert [each.days_before for each in reports] == [1, 1]
    assert books(busted) == books(without)
    for lab in (busted, without):
        lab.close(), lab.settle(THU)
    for asset in (CASH, "ACME"):
        assert busted.book(Kind.HELD, asset) == without.book(Kind.HELD, asset)


def test_nobody_is_liquidated_for_a_void_trade_that_both_sides_have_allocated():
    lab = opened()
    lab.do(CommandKind.SET_MARGIN_RULES, None, None, None, None, None, 1, 0, None)
    before = books(lab)
    bought = block(lab, (90, "10.00"))
    assert lab.allocate("DESK", bought, (("ONE", 45), ("TWO", 45))) == ""
    assert lab.allocate("X", bought - 1, (("FUND", 80), ("X", 10))) == ""
    next_morning(lab)
    assert lab.bust(1)
    assert books(lab) == before
    lab.close(), lab.settle(WED)
    assert lab.book(Kind.HELD) == {"X": 500, "FUND": 500, "ONE": 7}


@pytest.mark.parametrize("shares", [(("TWO", 90),), ()])
def test_a_bust_follows_only_the_allocation_that_stands(shares):
    lab = opened()
    before, order_id = books(lab), block(lab, (90, "10.00"))
    lab.allocate("DESK", order_id, (("ONE", 90),), "J1")
    assert lab.allocate("DESK", order_id, shares, replaces="J1") == ""
    next_morning(lab)
    assert lab.bust(1)
    assert books(lab) == before


def test_busts_in_turn_round_the_shares_and_leave_nothing():
    lab = opened()
    before, order_id = books(lab), block(lab, (1, "10.00"), (3, "10.01"), (3, "10.02"))
    lab.allocate("DESK", order_id, (("ONE", 1), ("DESK", 2), ("TWO", 4)))
    for number, shares in ((1, [8, 2, 3]), (3, [7, 1, 2])):
        assert lab.bust(number)
        assert [lab.as_traded(name)["ACME"] for name in ("ONE", "DESK", "TWO")] == shares
    assert lab.as_traded("TWO")[CASH] == money("9979.98")
    assert lab.bust(2)
    assert books(lab) == before


def test_one_command_corrects_an_allocation_once():
    lab = opened()
    order_id = block(lab, (10, "10.00"), (20, "10.00"), (60, "10.30"))
    lab.allocate("DESK", order_id, (("ONE", 60), ("TWO", 30)))
    events = lab.do(CommandKind.BUST_TRADES, lab.sides_of(1) + lab.sides_of(2), (), "")
    assert [each.shares for each in events if each.kind == EventKind.SHARES_ALLOCATED] == [
        (("ONE", -60, money("612")), ("TWO", -30, money("306"))),
        (("ONE", 40, -money("412")), ("TWO", 20, -money("206"))),
    ]


def test_a_trade_stands_once_an_account_has_exercised_the_rights_of_its_allocation():
    lab = opened()
    lab.allocate("DESK", block(lab, (90, "10.00")), (("TWO", 90),))
    lab.close()
    assert lab.action(ActionKind.RIGHTS, 1, 1, "BOLT", cash="5")
    lab.do(CommandKind.EXERCISE_RIGHTS, "TWO", "BOLT", 90)
    assert lab.do(CommandKind.BUST_TRADE, 1, "")[0].refusal == BustRefusal.RIGHTS_EXERCISED


def test_an_allocation_from_before_the_finish_of_the_upgrade_is_followed():
    lab = opened()
    before, lab.machine.state.rules = books(lab), RULES[5]
    lab.allocate("DESK", block(lab, (90, "10.00")), (("TWO", 90),))
    lab.machine.state.rules = RULES[6]
    next_morning(lab)
    assert lab.bust(1)
    assert books(lab) == before
