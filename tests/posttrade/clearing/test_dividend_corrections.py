"""A corrected dividend leaves accounts and ledger as the right one would have."""

from __future__ import annotations

from decimal import Decimal

import pytest
from clearing_lab import CASH_ACCOUNT, HOUSE, Lab, money
from clearing_play import Play
from payout_lab import PayoutLab, refusal
from support.seeds import seeds

from replicated_exchange.cluster.codec import pack, unpack
from replicated_exchange.oms.accounts.corporate_action_entitlements import ActionKind
from replicated_exchange.oms.accounts.limits import Scope, Status
from replicated_exchange.oms.commands import CommandKind as Command
from replicated_exchange.oms.commands import SetClearingRules
from replicated_exchange.oms.events import EventKind, TradingState
from replicated_exchange.oms.queries.clearing import clearing_facts
from replicated_exchange.oms.settlement_dates import plus_days
from replicated_exchange.oms.state import dividends, work
from replicated_exchange.oms.state_machine import ExchangeStateMachine
from replicated_exchange.posttrade.clearing import inputs
from replicated_exchange.posttrade.clearing.ledger import CASH, Kind

MON, TUE, WED, THU, FRI = range(2027_01_04, 2027_01_09)
DATES = inputs.AnnounceDividend("ACME", TUE, THU)


class Market(Lab):
    """Monday has ended. A holds 101 ACME, B has bought 40, and the short S has sold them."""

    def __init__(self, dates=None) -> None:
        accounts = {"A": (CASH_ACCOUNT, "10"), "B": (HOUSE, "9000"), "S": (HOUSE, "9000")}
        super().__init__(accounts, {"ACME": "100"})
        self.do(*SetClearingRules(Command.SET_CLEARING_RULES, settled_cash=True))
        self.give("A", 101)
        self.open(MON)
        self.match = self.trade("S", "B", 40, "100")
        self.close()
        if dates:
            self.must(dates)

    def do(self, *command) -> list:
        events = super().do(*command)
        self.machine.check_invariants()
        restored = ExchangeStateMachine.restore(unpack(pack(list(self.machine.snapshot_parts()))))
        assert restored.state_hash() == self.machine.state_hash()
        self.machine = restored
        return events

    def pay(self, cash: str) -> None:
        assert cash == "0" or self.action(ActionKind.DIVIDEND, cash=cash)

    def correct(self, cash=None, record_date=0, payment_date=0, force=False, number=1) -> str:
        units = None if cash is None else int(Decimal(cash) * 10**8)
        terms = units, record_date, payment_date, force
        events = self.do(Command.CORRECT_DIVIDEND, "ACME", number, *terms)
        self.check()
        return "".join(each.problem for each in events if each.kind == EventKind.COMMAND_REFUSED)

    def day(self, date: int) -> None:
        self.open(date)
        self.close()
        self.settle(date)

    def withdraw(self, amount: str) -> bool:
        events = self.do(Command.ADJUST_CASH, "A", -money(amount))
        return all(each.kind != EventKind.COMMAND_REFUSED for each in events)

    def money(self):
        books = Kind.HELD, Kind.DIVIDEND_CLAIM, Kind.DIVIDEND_OF_RECORD, Kind.ISSUER
        return [self.as_traded(name) for name in "ABS"], [self.book(each, CASH) for each in books]

    def values(self):
        state = self.machine.state
        listing, accounts = state.listings["ACME"], state.ledger.roster
        prices = listing.mark_price, listing.previous_close, self.house.state.price("ACME")
        ratios = [each[-2:] for each in state.adjustments.of("ACME") if each.after != each.before]
        results = [(each.equity, each.equity_before) for each in accounts]
        paid = [sum(held.paid for held in each.positions.values()) for each in accounts]
        return prices, ratios, results, paid


@pytest.mark.parametrize("dates", [None, DATES])
@pytest.mark.parametrize("right", ["0", "0.13125", "7"])
def test_a_correction_in_the_same_night_also_corrects_the_prices(dates, right, monkeypatch):
    monkeypatch.setattr(work, "UNITS_TOGETHER", 40)
    wrong, twin = Market(dates), Market(dates)
    wrong.pay("2.50")
    twin.pay(right)
    assert wrong.correct(right) == ""
    assert wrong.values() == twin.values()
    assert "these terms already" in wrong.correct(right)
    for market in (wrong, twin):
        assert market.bust(market.match)
        for date in (TUE, WED, THU):
            market.day(date)
    assert (wrong.money(), wrong.values()) == (twin.money(), twin.values())


@pytest.mark.parametrize("right", ["0", "0.25"])
@pytest.mark.parametrize("is_paid", [False, True])
def test_the_holders_of_the_ex_date_get_the_difference_whatever_they_hold_now(right, is_paid):
    wrong, twin = Market(DATES), Market(DATES)
    for market, cash in ((wrong, "2.50"), (twin, right)):
        market.pay(cash)
        market.open(TUE)
        market.trade("A", "S", 60, "99")
        market.close()
        market.settle(TUE)
        market.day(THU if is_paid else WED)
        market.open(FRI)
    mark = wrong.machine.state.listings["ACME"].mark_price
    assert wrong.correct(right) == ""
    assert wrong.machine.state.listings["ACME"].mark_price == mark
    for market in (wrong, twin):
        market.close()
        market.settle(FRI)
    assert wrong.money() == twin.money()


def test_a_correction_follows_an_earlier_bust_and_a_later_split():
    market = Market()
    market.pay("2")
    assert market.bust(market.match)
    assert market.action(ActionKind.SPLIT, 2, 1)
    assert market.correct("0") == ""
    assert [market.as_traded(name)[CASH] for name in "ABS"] == [money(10), *[money(9000)] * 2]
    assert market.machine.state.listings["ACME"].mark_price == money(50)


@pytest.mark.parametrize("amounts", [["2"], ["0", "22", "2"]])
@pytest.mark.parametrize(
    "later",
    [[(ActionKind.SPLIT, 2, 1)], [(ActionKind.DIVIDEND, 0, 1, "", "1"), (ActionKind.SPLIT, 4, 1)]],
)
def test_prices_follow_a_correction_through_later_actions(later, amounts):
    def prices(market):
        state = market.machine.state
        listing, security = state.listings["ACME"], state.ledger.securities["ACME"]
        accounts = [(each.equity, each.day_result) for each in state.ledger.roster]
        band = listing.band_low, listing.band_high, listing.previous_close
        return band, security.mark, security.long_value, state.closing_price(listing), accounts

    wrong, twin = Market(), Market()
    for market, cash in ((wrong, "20"), (twin, "2")):
        market.pay(cash)
        assert all(market.action(*terms) for terms in later)
    assert [wrong.correct(cash, number=1) for cash in amounts] == [""] * len(amounts)
    assert prices(wrong) == prices(twin)
    for date in (TUE, THU):
        wrong.day(date), twin.day(date)
    assert wrong.money() == twin.money()


def test_a_holder_who_has_withdrawn_the_dividend_gets_a_call():
    market = Market(DATES)
    market.pay("2")
    for date in (TUE, THU):
        market.day(date)
    assert market.withdraw("212")
    assert market.correct("0") == ""
    assert market.as_traded("A")[CASH] == -money(202)
    assert "A" in market.machine.state.ledger.calls.open
    held = market.book(Kind.HELD, CASH)["S"]
    market.day(FRI)
    assert market.book(Kind.HELD, CASH)["S"] >= held + money(80), "S does not wait for A"
    assert market.house.state.debtors.get("A")


@pytest.mark.parametrize("wrong", [(TUE, 2028_01_07), (2072_01_05, 2072_01_07)])
def test_wrong_dates_can_be_corrected_after_the_dividend(wrong):
    market = Market(inputs.AnnounceDividend("ACME", *wrong))
    market.pay("2")
    assert "add --force" in market.correct(record_date=TUE, payment_date=2029_01_08)
    assert "must be after the record date" in market.correct(record_date=WED, payment_date=TUE)
    assert market.correct(record_date=TUE, payment_date=THU) == ""
    market.day(TUE)
    assert "are recorded" in market.correct(record_date=WED)
    assert not market.withdraw("10.01")
    market.day(THU)
    assert market.book(Kind.HELD, CASH)["A"] == money(212)
    assert market.withdraw("212")
    assert "is paid already" in market.correct(payment_date=FRI)


def test_a_reversed_dividend_holds_nothing_back():
    market = Market(inputs.AnnounceDividend("ACME", TUE, 2072_01_07))
    market.pay("2")
    assert market.correct("0") == ""
    market.day(TUE)
    assert list(market.house.state.dividends) == []
    assert market.withdraw("10")


def test_wrong_corrections_are_refused(monkeypatch):
    monkeypatch.setattr(dividends, "DIVIDENDS_KEPT", 1)
    market = Market()
    market.pay("1")
    market.pay("2")
    assert "no dividend 1" in market.correct("0")
    for cash, problem in (("-1", "at least 0"), ("99", "below the price"), ("25", "--force")):
        assert problem in market.correct(cash, number=2)
    market.do(Command.SET_TRADING_STATE, "", TradingState.TRADING, "")
    assert "must be closed" in market.correct("0", number=2)


def test_an_announcement_is_listed_and_can_be_withdrawn():
    market = Market(DATES)
    assert clearing_facts(market.machine.state)["announcements"] == [("ACME", TUE, THU)]
    answers = [market.do(Command.WITHDRAW_ANNOUNCEMENT, "ACME")[0].kind for _ in range(2)]
    assert answers == [EventKind.DIVIDEND_ANNOUNCED, EventKind.COMMAND_REFUSED]
    assert clearing_facts(market.machine.state)["announcements"] == []
    market.pay("2")
    assert market.book(Kind.HELD, CASH)["A"] == money(212)


def test_other_actions_are_offset_as_the_manual_says():
    market = Market()
    before = [market.as_traded(name) for name in "ABS"]
    market.list("NEW", money(10))
    assert market.action(ActionKind.SPLIT, 4, 1)
    assert market.action(ActionKind.SPLIT, 1, 4)
    assert market.action(ActionKind.SPIN_OFF, 1, 1, "NEW")
    assert market.action(ActionKind.EXPIRY, symbol="NEW")
    assert [market.as_traded(name) for name in "ABS"] == before

    assert market.action(ActionKind.EXPIRY, cash="90")
    market.do(Command.SET_STATUS, Scope.EVERYBODY, "", "ACME", Status.ACTIVE)
    market.day(TUE)
    for name, held in zip("ABS", before, strict=True):
        market.give(name, held["ACME"])
        market.do(Command.ADJUST_CASH, name, -held["ACME"] * money(90), f"undo {name}")
    assert [market.as_traded(name) for name in "ABS"] == before


def test_a_correction_frees_nothing_before_the_ledger_has_paid_it():
    lab = PayoutLab({"A": (CASH_ACCOUNT, "10")}, {"ACME": "100"})
    lab.give("A", 100)
    lab.open(MON)
    lab.close()
    lab.must(inputs.AnnounceDividend("ACME", TUE, 2072_01_07))
    lab.action(ActionKind.DIVIDEND, cash="1")
    lab.confirm()
    assert not refusal(lab.do(Command.CORRECT_DIVIDEND, "ACME", 1, 2 * 10**8, 0, WED, False))
    free = [lab.withdrawable("A")]
    for step in (lab.confirm, lambda: lab.settle(WED), lab.confirm):
        step()
        free.append(lab.withdrawable("A"))
    assert free == [money(10)] * 3 + [money(210)]


class Corrections(Play):
    """Between the other moves, operators change the amounts and the dates of dividends."""

    corrected = 0

    def compare(self) -> None:
        lab, random = self.lab, self.random
        if (kept := list(lab.machine.state.dividends.kept.values())) and random.random() < 0.2:
            one, cash = random.choice(kept[-3:]), random.choice((None, 0, 7_654_321, 10**8))
            date = random.choice((0, plus_days(self.date, random.randint(0, 5))))
            terms = one.symbol, one.number, cash, 0, date, True
            self.corrected += not refusal(lab.do(Command.CORRECT_DIVIDEND, *terms))
            lab.machine.check_invariants()
        super().compare()


@pytest.mark.slow
@pytest.mark.parametrize("seed", seeds(range(16), in_ci=2))
def test_random_corrections_give_the_books_of_the_model(seed):
    play = Corrections(seed)
    play.run()
    assert play.corrected > 0
