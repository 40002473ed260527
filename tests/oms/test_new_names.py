"""A new name is refused if an operator could mistake it for one that exists."""

from __future__ import annotations

import pytest
from firm_lab import Firms, refusal
from support.driver import of_kind

from replicated_exchange.oms.commands import CommandKind
from replicated_exchange.oms.events.users import UserRole
from replicated_exchange.oms.version import CURRENT_RULES, RULES

ADD = CommandKind.ADD_REFERENCE_DATA
BLANK, CASE = "has a blank at an end or an invisible character", "only by case or blanks"


def accounts(*rows):
    return ADD, (), tuple((name, firm, 10**6, 10**15) for name, firm in rows), ()


def user(name):
    return CommandKind.ADD_USER, name, "", UserRole.VIEWER, ("hash", "", b"")


def sector(symbol, name):
    return CommandKind.SET_SECURITIES, ((symbol, name, 2_500, 0, False),)


@pytest.mark.parametrize(
    ("command", "problem"),
    [
        (accounts(("A ", "F")), f"account 'A ' {BLANK}"),
        (accounts((" NEW", "F")), BLANK),
        (accounts(("A\u200b", "F")), BLANK),
        (accounts(("a", "F")), f"account 'a' differs from 'A' {CASE}"),
        (accounts(("NEW", "f")), f"firm 'f' differs from 'F' {CASE}"),
        (accounts(("NEW", "F ")), BLANK),
        (accounts(("NEW", "F"), ("New", "F")), CASE),
        (accounts(("NEW", "K"), ("MORE", "k")), CASE),
        ((ADD, (), (), (("a1", "A"),)), f"session 'a1' differs from 'A1' {CASE}"),
        ((ADD, (("aapl", 100, 1, 100_0000, 5_000, 10**6),), (), ()), CASE),
        ((CommandKind.MOVE_ACCOUNT, "A", "g", True), CASE),
        ((CommandKind.MOVE_ACCOUNT, "A", "K ", True), BLANK),
        (user("Anna"), CASE),
        (user("ben "), BLANK),
        (sector("MSFT", "tech"), CASE),
        (sector("MSFT", "Tech "), BLANK),
    ],
)
def test_a_name_that_looks_like_another_is_refused(command, problem):
    exchange = Firms()
    exchange.do(*user("anna"))
    exchange.do(*sector("AAPL", "Tech"))
    exchange.restart()
    assert problem in refusal(exchange.do(*command))


def test_names_that_exist_keep_working():
    exchange = Firms()
    states = [getattr(exchange.machine, "compiled", exchange.machine).state, exchange.state]
    twins = accounts(("A ", "f"), ("a", "F "))
    for rules in (RULES[4], CURRENT_RULES):
        for state in states:
            state.rules = rules
        assert not of_kind(exchange.do(*twins), "COMMAND_REFUSED")
    exchange.do(*accounts(("NEW", "f")))
    exchange.do(CommandKind.ADJUST_CASH, "A ", 100)
    assert exchange.state.accounts_of["f"] == ["A ", "NEW"]
    assert exchange.state.ledger.accounts["A "].cash == 100


def test_the_name_of_a_firm_without_accounts_is_free():
    exchange = Firms()
    exchange.do(CommandKind.MOVE_ACCOUNT, "M", "G", False)
    exchange.do(*accounts(("NEW", "h")))
    assert exchange.state.accounts_of["h"] == ["NEW"]
