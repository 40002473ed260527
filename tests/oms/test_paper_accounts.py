"""Resets and closings book only play money, and only for the account's owner."""

from __future__ import annotations

import pytest
from operator_lab import Operators
from support.partitioned import Partitioned

from replicated_exchange.exchange.lost_events import effects
from replicated_exchange.exchange.lost_events.items import Found
from replicated_exchange.oms.accounts.limits import AccountType, Scope, Status
from replicated_exchange.oms.commands import CommandKind as Kind
from replicated_exchange.oms.events import TradingState
from replicated_exchange.oms.events.kyc import KycState
from replicated_exchange.oms.events.users import TO_WEB_GATEWAYS
from replicated_exchange.oms.queries.self_service import customer_facts
from replicated_exchange.oms.state import bookings, cancels, paper_accounts
from replicated_exchange.oms.state.signups import SignupMode, SignupRules
from replicated_exchange.oms.state.snapshots.invariants import check_invariants
from replicated_exchange.oms.trading.payments import payment_facts

CASH, ANN, BUY, SELL = 10_000_0000, "C000000001", 1, 2
RULES = SignupRules(int(SignupMode.OPEN), 9, int(AccountType.CASH), CASH, False, "", 500, 10**10)
DEPOSIT = Kind.ADJUST_CASH, ANN, 5_0000


class Site(Operators):
    def __init__(self, rules=7, **changes):
        super().__init__(1, rules=rules)
        self.do(Kind.SET_SIGNUP_RULES, *RULES._replace(**changes))
        self.do(Kind.SET_TRADING_STATE, "", int(TradingState.TRADING), "")
        self.do(Kind.SIGN_UP, TO_WEB_GATEWAYS, "R", ANN, "key", b"a" * 16, b"a" * 16, b"", "hash")
        if rules > 6:
            self.do(Kind.SET_MAX_RESETS, 2)

    def order(self, side, quantity, price=100_0000, session=f"web-{ANN}"):
        self.do(
            Kind.ENTER_ORDER, session, 0, "", f"O{self.now_ns}", "AAPL", side, 2, 0, quantity, price
        )

    def buy(self, quantity=10):
        self.order(SELL, quantity, session="S")
        self.order(BUY, quantity)

    def own(self, kind, *values, user="c000000001"):
        events = self.do(
            kind, TO_WEB_GATEWAYS, user, self.state.users.get(user).generation, "R", *values
        )
        check_invariants(self.state)
        return events

    def facts(self, user="c000000001"):
        return customer_facts(self.state, TO_WEB_GATEWAYS, user)

    def held(self):
        """Cash, shares and open orders."""
        account = self.state.ledger.accounts[ANN]
        shares = sum(each.quantity for each in account.positions.values())
        return account.cash, shares, len(self.state.sessions[f"web-{ANN}"].open_orders)


def test_each_reset_counts_once_up_to_the_limit():
    site = Site()
    for number in (1, 2):
        site.buy()
        site.order(SELL, 5, 105_0000)
        assert site.own(Kind.RESET_OWN_ACCOUNT, number - 1) == []
        assert site.held() == (9_000_0000, 10, 1)
        site.own(Kind.RESET_OWN_ACCOUNT, number)
        assert site.held() == (CASH, 0, 0)
    assert site.own(Kind.RESET_OWN_ACCOUNT, 3) == []
    assert "no reset left" in site.facts()["of_reset"]
    assert "blocked" in site.act("ann", Kind.ADJUST_CASH, ANN, -1_0000).problem


@pytest.mark.parametrize(
    ("command", "cause"),
    [
        (DEPOSIT, "real money"),
        ((Kind.ADJUST_POSITIONS, ((ANN, "INTC", 5, 0),)), "real money"),
        ((Kind.TRANSFER_ASSETS, "LONG", ANN, 5_0000, "", 0, ""), "real money"),
        ((Kind.BLOCK_PAYOUTS, ANN, False, ""), "real money"),
        ((Kind.SET_STATUS, int(Scope.ACCOUNT), ANN, "", int(Status.REDUCING)), "is restricted"),
        ((Kind.SET_KYC_STATES, ((ANN, int(KycState.AML_REVIEW)),)), "is restricted"),
        ((Kind.ADD_USER, "bob2", ANN, 2, ("hash", "", b"")), "not the only trader"),
        ((Kind.SET_USER_ROLE, ANN.lower(), 1, "", ""), "not the only trader"),
    ],
)
def test_neither_is_possible_after(command, cause, monkeypatch):
    monkeypatch.setattr(bookings, "REVERSIBLE_KEPT", 2)
    site = Site()
    site.buy()
    assert site.facts()["of_reset"] == site.facts()["of_closing"] == ""
    for each in (command, *[(Kind.ADJUST_CASH, "LONG", 1_0000)] * 2):
        assert site.act("ann", *each).outcome == "carried out"
    before = site.held()
    assert site.own(Kind.RESET_OWN_ACCOUNT, 1) == site.own(Kind.CLOSE_OWN_ACCOUNT) == []
    assert cause in site.facts()["of_reset"]
    if cause == "real money":
        assert "no paper account" in site.act("ann", Kind.CLOSE_ACCOUNT, ANN).problem
    assert site.held() == before


@pytest.mark.parametrize(
    "command",
    [
        DEPOSIT,
        (Kind.TRANSFER_ASSETS, "LONG", ANN, 5_0000, "", 0, ""),
        (Kind.ADJUST_POSITIONS, ((ANN, "INTC", 5, 0),)),
    ],
)
def test_a_payment_warns_and_its_reversal_gives_the_paper_account_back(command):
    site = Site()
    fields = (command[0], ANN, "INTC", 5) if command[0] == Kind.ADJUST_POSITIONS else command

    def warns():
        found = payment_facts(site.state, int(fields[0]), *fields[1:], "")["warnings"]
        return any("is a paper account" in each for each in found)

    assert warns()
    assert payment_facts(site.state, int(Kind.ADJUST_CASH), "LONG", 5_0000, "")["warnings"] == []
    for _ in range(2):
        site.do(*command)
    for booking in [x.number for x in site.state.bookings.reversible.values() if x.account == ANN]:
        assert (warns(), site.facts()["is_paper"]) == (False, False)
        assert site.act("ann", Kind.REVERSE_BOOKING, booking, True).outcome == "carried out"
    site.own(Kind.RESET_OWN_ACCOUNT, 1)
    assert (site.held(), len(site.facts()["resets_ns"])) == ((CASH, 0, 0), 1)


def test_a_payment_beyond_the_remembered_ones_is_never_taken_for_reversed(monkeypatch):
    monkeypatch.setattr(paper_accounts, "FUNDING_MAX", 1)
    site = Site()
    for _ in range(3):
        site.do(*DEPOSIT)
    for booking in [*site.state.bookings.reversible][:2]:
        site.do(Kind.REVERSE_BOOKING, booking, True)
    site.state.bookings.reversible.clear()  # as after 10,000 later payments
    assert not site.facts()["is_paper"]


def test_a_deposit_under_rules_6_counts_too():
    site = Site(rules=6)
    assert site.facts()["is_paper"]
    site.do(*DEPOSIT)
    assert not site.facts()["is_paper"]
    assert list(site.state.paper_accounts.rows()) == []


@pytest.mark.parametrize("is_reversed", [False, True])
@pytest.mark.parametrize("payment", [DEPOSIT, (Kind.ADJUST_POSITIONS, ((ANN, "AAPL", 5, 0),))])
def test_it_still_counts_when_later_bookings_have_displaced_it(payment, is_reversed, monkeypatch):
    monkeypatch.setattr(bookings, "REVERSIBLE_KEPT", 2)
    site = Site(rules=6)
    site.do(*payment)
    if is_reversed:
        site.do(Kind.REVERSE_BOOKING, max(site.state.bookings.reversible), True)
    site.rules = 8
    other = site.state.sessions["S"].account.account
    for _ in range(3):
        site.do(Kind.ADJUST_CASH, other, 1_0000)
    assert {each.account for each in site.state.bookings.reversible.values()} == {other}
    assert site.facts()["is_paper"] is is_reversed


@pytest.mark.parametrize(
    ("rules", "warns"),
    [({"rules": 8}, True), ({"rules": 8, "cash": 0}, False), ({"rules": 7}, False)],
)
def test_a_withdrawal_warns_where_it_may_be_play_money(rules, warns):
    site = Site(**rules)
    other = site.state.sessions["S"].account.account
    for amount in (-1_0000, 1_0000):
        found = payment_facts(site.state, int(Kind.ADJUST_CASH), other, amount, "")["warnings"]
        assert any("may have won" in each for each in found) is (warns and amount < 0)


def test_no_reset_pays_a_deficit():
    site = Site(account_type=int(AccountType.MARGIN))
    site.buy(190)
    site.do(Kind.SET_MARK, "AAPL", 40_0000, True)
    assert site.own(Kind.RESET_OWN_ACCOUNT, 1) == site.own(Kind.CLOSE_OWN_ACCOUNT) == []
    site.do(Kind.SET_MARK, "AAPL", 55_0000, True)
    assert ANN in site.state.ledger.calls.open
    site.own(Kind.RESET_OWN_ACCOUNT, 1)
    assert site.held() == (CASH, 0, 0)
    assert ANN not in site.state.ledger.calls.open


def test_a_member_decides_nothing_for_the_team():
    site = Site()
    site.do(Kind.ADD_TEAMS, 0, (), 1, (("Bulls", "T1", "T1", "t1"),), ("",), ("K3",), (bytes(32),))
    assert site.own(Kind.RESET_OWN_ACCOUNT, 1, user="t1") == []
    assert site.own(Kind.CLOSE_OWN_ACCOUNT, user="t1") == []
    assert "belongs to a team" in site.facts("t1")["of_closing"]


@pytest.mark.parametrize(
    ("command", "cash"), [((Kind.RESET_OWN_ACCOUNT, 1), CASH), ((Kind.CLOSE_OWN_ACCOUNT,), 0)]
)
def test_nothing_is_booked_before_the_last_cancel(command, cash, monkeypatch):
    monkeypatch.setattr(cancels, "CANCELED_TOGETHER", 3)
    site = Site()
    site.buy()
    for _ in range(5):
        site.order(SELL, 1, 105_0000)
    site.own(*command)
    assert site.held() == (9_000_0000, 10, 2)
    site.own(*command)
    assert site.held() == (cash, 0, 0)


def test_an_account_for_real_money_closes_once_it_is_empty():
    site = Site(cash=0)
    assert "need paper accounts" in site.act("ann", Kind.SET_MAX_RESETS, 1).problem
    site.do(*DEPOSIT)
    assert site.own(Kind.CLOSE_OWN_ACCOUNT) == []
    site.do(Kind.ADJUST_CASH, ANN, -5_0000)
    site.own(Kind.CLOSE_OWN_ACCOUNT)
    assert site.facts()["is_closed"]


def test_more_resets_and_a_closing_take_two_operators():
    site = Site()
    site.do(Kind.SET_APPROVALS, 2)
    site.agree(Kind.SET_MAX_RESETS, 3)
    assert site.act("ann", Kind.SET_MAX_RESETS, 0).outcome == "carried out"
    assert site.own(Kind.RESET_OWN_ACCOUNT, 1) == []
    site.agree(Kind.CLOSE_ACCOUNT, ANN)
    assert site.held() == (0, 0, 0)


def test_a_restore_repeats_a_revocation_and_a_closing_but_books_no_play_money():
    site = Site()
    site.buy()
    site.own(Kind.ADD_OWN_KEY, "K1", 0, bytes(32))
    lost = site.own(Kind.REVOKE_OWN_KEY, "K1") + site.own(Kind.RESET_OWN_ACCOUNT, 1)
    lost += site.own(Kind.CLOSE_OWN_ACCOUNT)
    kept = (each for each in lost if each[0] in effects.KINDS and effects.matters(each))
    found = [Found(number, number, each) for number, each in enumerate(kept, 1)]
    assert [each.command for each in effects.items_in(found, lambda _: True)] == [
        (Kind.REVOKE_USER_KEY, "K1"),
        (Kind.SET_KYC_STATES, ((ANN, KycState.ACCOUNT_CLOSED),)),
    ]


@pytest.mark.parametrize("by_operator", [False, True])
def test_with_partitions_a_closing_cancels_everywhere_and_books_nothing(by_operator):
    exchange, session = Partitioned({}), f"web-{ANN}"
    assert exchange.operate(0, Kind.SET_SIGNUP_RULES, *RULES) == ""
    assert "one partition" in exchange.operate(0, Kind.SET_MAX_RESETS, 1)
    exchange.apply(0, (Kind.SIGN_UP, TO_WEB_GATEWAYS, "R", ANN, "k", bytes(16), bytes(16), b"", ""))
    exchange.relay()
    exchange.order(session, "NVDA", BUY, 10, 99)
    assert exchange.state(1).sessions[session].open_orders
    if by_operator:
        assert exchange.operate(0, Kind.CLOSE_ACCOUNT, ANN) == ""
    else:
        exchange.apply(0, (Kind.CLOSE_OWN_ACCOUNT, TO_WEB_GATEWAYS, ANN.lower(), 1, "R"))
        exchange.relay()
    exchange.order(session, "NVDA", BUY, 10, 99)
    assert not exchange.state(1).sessions[session].open_orders
    assert sum(exchange.cash(ANN)) == 10_000
    exchange.check()
