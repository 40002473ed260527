"""Sessions that are removed, and accounts that change their firm (docs/rules/accounts.md)."""

from __future__ import annotations

from random import Random

import pytest
from firm_lab import BUY, FIRMS, SELL, SESSIONS, Firms, refusal
from support.driver import of_kind

from replicated_exchange.oms.accounts.limits import Scope, Status
from replicated_exchange.oms.commands import CommandKind
from replicated_exchange.oms.events import EventKind
from replicated_exchange.oms.queries.accounts import risk_facts
from replicated_exchange.oms.state import cancels
from replicated_exchange.oms.state.replicated_configuration import replicated_configuration

GTC, CANCEL_NEWEST = 1, 1
GROUP = {"self_trade_group": 7, "self_trade_action": CANCEL_NEWEST}


def move(firms, account, firm, is_new=False):
    return firms.do(CommandKind.MOVE_ACCOUNT, account, firm, is_new)


def remove(firms, *names):
    return firms.do(CommandKind.REMOVE_SESSIONS, names)


def log_on(firms, name):
    return EventKind(firms.do(CommandKind.OPEN_SESSION, name, "GW", False, False)[0].kind).name


def add_again(firms, name, account):
    return firms.do(CommandKind.ADD_REFERENCE_DATA, (), (), ((name, account),))


# --- removed sessions ---


@pytest.mark.parametrize("is_counted", [True, False])
@pytest.mark.parametrize("is_logged_on", [True, False])
def test_a_removed_session_loses_its_orders_and_stays_out(is_logged_on, is_counted):
    firms = Firms(is_counted)
    if is_logged_on:
        log_on(firms, "A1")
    firms.order("A1", BUY, 10, "99.00", tif=GTC)
    firms.order("A2", BUY, 10, "98.00", tif=GTC)
    events = [each for each in remove(firms, "A1") if each.owner]
    names = ["ORDER_CANCELED", "SESSION_REMOVED", "SESSION_CLOSED"][: 2 + is_logged_on]
    assert [(each.owner, EventKind(each.kind).name) for each in events] == [
        ("A1", n) for n in names
    ]
    assert not firms.may_trade("A1"), "an order that was under way"
    firms.restart()
    firms.next_day()
    assert (log_on(firms, "A1"), firms.may_trade("A1")) == ("SESSION_REFUSED", False)
    assert len(firms.state.sessions["A2"].open_orders) == 1
    assert "A1" not in dict(replicated_configuration(firms.state).sessions)
    assert "belongs to account A for good" in refusal(add_again(firms, "A1", "B"))
    add_again(firms, "A1", "A")
    assert (log_on(firms, "A1"), firms.may_trade("A1")) == ("SESSION_OPENED", True)


def test_no_order_of_a_removed_session_trades_while_it_waits_for_its_cancel(monkeypatch):
    monkeypatch.setattr(cancels, "CANCELED_TOGETHER", 1)
    firms = Firms()
    for _ in range(4):
        firms.order("A1", BUY, 10)
    sale = CommandKind.ENTER_ORDER, "X1", 1, "", "S", "AAPL", SELL, 2, 0, 40, 100_0000
    events = firms.machine.apply_all([(CommandKind.REMOVE_SESSIONS, ("A1",)), sale], 10**12)
    kinds = [event[0] for event in events]
    assert (kinds.count(EventKind.ORDER_CANCELED), EventKind.ORDER_EXECUTED in kinds) == (4, False)


@pytest.mark.parametrize(
    ("party", "owners"), [("account A", ["A1", "A2"]), ("firm F", ["A1", "A2", "B1"])]
)
def test_each_session_of_the_party_is_warned_and_no_other(party, owners):
    firms = Firms()
    firms.say(f"limits of {party}: max_orders 2")
    assert [each.owner for each in of_kind(firms.order("A2", BUY, 1), "LIMIT_NEARED")] == owners


def test_warnings_go_to_a_session_that_is_left():
    firms = Firms()
    firms.say("limits of account A: max_orders 2")
    remove(firms, "A1")
    assert [each.owner for each in of_kind(firms.order("A2", BUY, 1), "LIMIT_NEARED")] == ["A2"]


@pytest.mark.parametrize(
    ("name", "cause"),
    [("NONE", "there is no session NONE"), ("B1", "removed already"), ("web-A", "web users")],
)
def test_one_wrong_name_removes_nobody(name, cause):
    firms = Firms()
    firms.do(CommandKind.ADD_USER, "ann", "A", 2, ("", "", b""))
    remove(firms, "B1")
    assert cause in refusal(remove(firms, "A1", name))
    assert firms.may_trade("A1")


# --- moved accounts ---


def used(firms, firm):
    return risk_facts(firms.state, Scope.FIRM, firm)["used"]


def test_the_sums_of_the_day_and_open_orders_count_for_the_new_firm():
    firms = Firms()
    firms.say("limits of firm G: max_gross_value 3100.00, max_day_loss 1000.00")
    trade = of_kind(firms.trade("A1", "M1", 10, "110.00"), "ORDER_EXECUTED")[0]
    firms.order("A2", BUY, 10, "90.00")
    before = used(firms, "F")
    events = move(firms, "A", "G")
    assert events[0][2:6] == ("A", "F", "G", 1)
    assert [(e.owner, e.name, e.percent) for e in of_kind(events, "LIMIT_NEARED")] == [
        (owner, "G", 50) for owner in ("A1", "A2", "X1", "Y1")
    ]
    assert (used(firms, "G"), set(used(firms, "F").values())) == (before, {0})
    assert of_kind(firms.order("X1", BUY, 12), "ORDER_REJECTED")
    firms.do(CommandKind.BUST_TRADE, trade.match_number, "")
    firms.do(CommandKind.CANCEL_ORDERS, "A2", 1, "C", "", 0)
    assert used(firms, "G")["gross_value"] == 0


@pytest.mark.parametrize(
    ("limits", "cause"),
    [
        ("firm G: max_gross_value 1000.00", "with A, firm G would have used 1,100.00 of its"),
        ("firm G: max_day_loss 50.00", "with A, firm G would have used 100.00 of its max_day_loss"),
        ("firm F: max_net_value 500.00", "without A, firm F would have used 1,100.00"),
    ],
)
def test_a_move_takes_no_firm_to_a_limit(limits, cause):
    firms = Firms()
    firms.trade("A1", "B1", 10, "110.00")
    firms.say(f"limits of {limits}, breach_action KILL")
    assert cause in refusal(move(firms, "A", "G"))
    firms.next_day()
    assert of_kind(move(firms, "A", "G"), "ACCOUNT_MOVED")


@pytest.mark.parametrize("kind", [CommandKind.SET_STATUS, CommandKind.SET_STATUS_AS_FIRM])
@pytest.mark.parametrize("symbol", ["", "MSFT"])
def test_a_move_escapes_no_status_of_the_old_firm(kind, symbol):
    firms = Firms()
    firms.do(kind, Scope.FIRM, "F", symbol, Status.HALTED)
    assert move(firms, "A", "G")[0].kept == ((Scope.ACCOUNT, "A", symbol, Status.HALTED),)
    firms.do(kind, Scope.FIRM, "F", symbol, Status.ACTIVE)
    assert (firms.may_trade("A1", "MSFT"), firms.may_trade("A1")) == (False, bool(symbol))
    assert firms.may_trade("X1", "MSFT")
    firms.do(CommandKind.SET_STATUS, Scope.ACCOUNT, "A", symbol, Status.ACTIVE)
    assert firms.may_trade("A1", "MSFT")


def test_the_new_firm_cannot_lift_what_the_old_one_has_set():
    firms, whose = Firms(), (Scope.SESSION, "A2", "")
    firms.do(CommandKind.SET_STATUS_AS_FIRM, *whose, Status.SUSPENDED)
    move(firms, "A", "G")
    firms.do(CommandKind.SET_STATUS_AS_FIRM, *whose, Status.ACTIVE)
    assert (firms.may_trade("A1"), firms.may_trade("A2")) == (True, False)


@pytest.mark.parametrize("is_counted", [True, False])
def test_the_statuses_of_the_new_firm_apply_at_once(is_counted):
    firms = Firms(is_counted)
    firms.order("A1", BUY, 10)
    firms.order("A1", BUY, 10, symbol="MSFT")
    firms.say("status of firm G in AAPL: HALTED")
    assert [each.symbol for each in of_kind(move(firms, "A", "G"), "ORDER_CANCELED")] == ["AAPL"]
    firms.say("status of firm F: HALTED")
    assert (firms.may_trade("A1"), firms.may_trade("A1", "MSFT")) == (False, True)


@pytest.mark.parametrize("terms", [{}, {"display_qty": 5}, {"instructions": 2}])
def test_resting_orders_prevent_self_trades_with_the_new_firm(terms):
    firms = Firms()
    firms.order("A1", BUY, 10, **GROUP, **terms)
    assert not of_kind(firms.order("B1", SELL, 1, **GROUP), "ORDER_EXECUTED")
    move(firms, "A", "G")
    assert not of_kind(firms.order("X1", SELL, 1, **GROUP), "ORDER_EXECUTED")
    assert of_kind(firms.order("B1", SELL, 1, **GROUP), "ORDER_EXECUTED")


def test_an_order_that_its_own_firm_has_held_up_trades_after_the_move():
    firms = Firms()
    firms.order("A1", BUY, 10, min_qty=10, **GROUP)
    for _ in range(2):
        assert not of_kind(firms.order("B1", SELL, 5, **GROUP), "ORDER_EXECUTED")
    assert len(of_kind(move(firms, "A", "G"), "ORDER_EXECUTED")) == 4


@pytest.mark.parametrize(
    ("account", "firm", "cause"),
    [
        ("NONE", "G", "there is no account NONE"),
        ("A", "F", "belongs to firm F already"),
        ("A", "TYPO", "there is no firm TYPO"),
        ("A", "", "1 to 12 ASCII"),
    ],
)
def test_a_wrong_move_is_refused(account, firm, cause):
    assert cause in refusal(move(Firms(), account, firm))


@pytest.mark.slow
@pytest.mark.parametrize("seed", range(2))
def test_random_moves_keep_the_invariants_in_the_core_and_in_snapshots(seed):
    random, firms, moves = Random(seed), Firms(), 0
    for firm in "FG":
        firms.say(f"limits of firm {firm}: max_day_loss 400.00, max_gross_value 90000.00")
    for _ in range(200):
        (session, account), luck = random.choice(SESSIONS), random.random()
        if luck < 0.15:
            events = move(firms, random.choice([*FIRMS]), random.choice("FGHK"), is_new=True)
            moves += len(of_kind(events, "ACCOUNT_MOVED"))
        elif luck < 0.2:
            kind = random.choice((CommandKind.SET_STATUS, CommandKind.SET_STATUS_AS_FIRM))
            firms.do(kind, Scope.FIRM, random.choice("FG"), "AAPL", random.choice((0, 0, 0, 3)))
        elif luck < 0.3:
            firms.say(f"status of account {account} in AAPL: ACTIVE")
            firms.do(CommandKind.CLOCK_TICK)
        elif luck < 0.32:
            firms.next_day()
        else:
            terms = random.choice(({}, GROUP, GROUP | {"min_qty": 5}))
            side, price = random.choice((BUY, SELL)), f"{random.randint(97, 103)}.00"
            firms.order(session, side, random.randint(5, 30), price, tif=GTC, **terms)
    assert moves >= 10


def test_a_move_needs_two_operators_and_a_removal_one():
    firms = Firms()
    firms.do(CommandKind.SET_APPROVALS, 2)
    (proposed,) = firms.act("olga", CommandKind.MOVE_ACCOUNT, "M", "NEW", True)
    assert of_kind(firms.act("olga", CommandKind.REMOVE_SESSIONS, ("M1",)), "SESSION_REMOVED")
    firms.act("otto", CommandKind.APPROVE_CHANGE, proposed.number, True)
    assert sorted(firms.state.accounts_of) == ["F", "G", "NEW"]
