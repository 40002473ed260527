"""A market with accounts that cannot pay, and short ways to ask for their books."""

from __future__ import annotations

from clearing_lab import CASH_ACCOUNT, HOUSE, Lab, money

from replicated_exchange.oms.accounts.margin_calls import CallReason
from replicated_exchange.oms.commands import CommandKind, SetClearingRules
from replicated_exchange.oms.events import EventKind
from replicated_exchange.oms.version import RULES_VERSION
from replicated_exchange.posttrade.clearing import debts, fails
from replicated_exchange.posttrade.clearing.ledger import CASH, Kind

MONDAY, TUESDAY, WEDNESDAY, THURSDAY, FRIDAY = range(2027_01_04, 2027_01_09)
RICH, POOR = (HOUSE, 1_000_000), (HOUSE, 0)


def a_lab(settled_cash=False, version=RULES_VERSION, **changes) -> Lab:
    """S sells and B buys. ACME costs 100.00."""
    accounts = {"S": POOR, "B": POOR, "L": POOR, "X": RICH, "Y": RICH} | changes
    lab = Lab(accounts, {"ACME": 100, "BOLT": 100}, version=version)
    rules = {"restrict_fails": True, "settled_cash": settled_cash}
    lab.do(*SetClearingRules(CommandKind.SET_CLEARING_RULES, **rules))
    lab.open(MONDAY)
    return lab


def close_at(lab: Lab, price: str) -> None:
    """Two other accounts trade there and back, which nets to nothing."""
    for _ in range(5):
        lab.trade("X", "Y", 1_000, price)
        lab.trade("Y", "X", 1_000, price)
    lab.close()
    assert lab.house.state.price("ACME") == money(price)


def settle(lab: Lab, date: int) -> None:
    lab.settle(date)
    lab.state_debts()


def cash(lab: Lab, kind=Kind.HELD) -> dict:
    return {name: n / 10_000 for name, n in lab.book(kind, CASH).items() if name not in "XY"}


def owed(lab: Lab) -> dict:
    return {each.account: each.amount / 10_000 for each in debts.open_debts(lab.house.state)}


def calls(lab: Lab) -> dict:
    found = lab.machine.state.ledger.calls.open.items()
    return {name: CallReason(call.reason).name for name, call in found}


def deposit(lab: Lab, name: str, amount) -> str:
    events = lab.do(CommandKind.ADJUST_CASH, name, money(amount))
    lab.state_debts()
    return "".join(each.problem for each in events if each.kind == EventKind.COMMAND_REFUSED)


def fail_of(lab: Lab, name: str):
    (found,) = fails.open_fails(lab.house.state, ("ACME", name))
    return found


def unpaid_purchase(version=RULES_VERSION) -> Lab:
    """B has no cash for the 100 shares that it has bought at 100.00. They close at 80.00."""
    lab = a_lab(version=version, S=(CASH_ACCOUNT, 0))
    lab.give("S", 100)
    lab.trade("S", "B", 100, "100")
    close_at(lab, "80")
    settle(lab, TUESDAY)
    return lab
