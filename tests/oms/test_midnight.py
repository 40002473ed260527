"""The change of the trade date, in the state machine and the leader's service."""

from __future__ import annotations

from datetime import datetime
from zoneinfo import ZoneInfo

import pytest
from settlement_lab import FRI, MON, THU, TUE, WED, Settlement, money, refusal
from support.driver import Check, of_kind

from replicated_exchange.exchange.commands.clearing.settlement import doubt_about_run
from replicated_exchange.exchange.service.replicated import ExchangeService
from replicated_exchange.matching.types import BUY, SELL
from replicated_exchange.oms.calendar import Calendar
from replicated_exchange.oms.commands import CommandKind as Kind
from replicated_exchange.oms.events import (
    EventKind,
    Occasion,
    RejectReason,
    SystemEventCode,
    TradingState,
)
from replicated_exchange.oms.queries.clearing import clearing_facts
from replicated_exchange.oms.settlement_dates import as_number, plus_days
from replicated_exchange.oms.state import work
from replicated_exchange.oms.state.price_protection_rules import NO_PROTECTION
from replicated_exchange.oms.state_machine import ExchangeStateMachine
from replicated_exchange.oms.trading import market_change_stages

NEW_YORK, AUCKLAND = "America/New_York", "Pacific/Auckland"
SAT, NEXT_MON = plus_days(FRI, 1), plus_days(FRI, 3)


class Dated(Settlement):
    """Each entry follows the leader's urgent commands, as in a cluster."""

    def __init__(self, zone=NEW_YORK, start="2027-01-04T09:00", *, is_moved=True, **rules):
        self.zone, self.times = ZoneInfo(zone), []
        super().__init__(**{"automatic": True} | rules)
        self.now_ns = self.time_of(start)
        if is_moved:
            self.move(zone)

    def time_of(self, text):
        return int(datetime.fromisoformat(text).replace(tzinfo=self.zone).timestamp()) * 10**9

    @property
    def leader(self):
        return ExchangeService(ExchangeStateMachine(self.state))

    def entry(self, *commands):
        events = []
        for _ in range(5_000):
            if (urgent := self.leader.urgent_command(self.now_ns)) is None:
                break
            events += super().entry(urgent)
            self.now_ns += 1
        events += super().entry(*commands)
        self.times += [self.now_ns] * len(events)
        return events

    def move(self, zone):
        return self.do(Kind.SET_TIME_ZONE, zone) + self.run()

    def at(self, text):
        """Skip to a time, and do what the leader finds due then."""
        self.now_ns = self.time_of(text)
        events = self.run()
        for _ in range(3):
            events += self.run(*self.leader.due_commands(self.now_ns))
        return events

    def schedule(self, day):
        opens, closes = self.time_of(f"{day}T09:30"), self.time_of(f"{day}T16:00")
        phases = (opens, int(TradingState.TRADING)), (closes, int(TradingState.CLOSED))
        self.do(Kind.SCHEDULE_TRADING_DAY, int(day.replace("-", "")), phases, ())

    def trade_dates(self):
        """For each trade: the date of the close that follows it, and that of its time."""
        changes = of_kind(self.log, "TRADE_DATE_STARTED")[-1].changes
        calendar, found, waiting = Calendar(self.zone, changes), [], {}
        for event, time_ns in zip(self.log, self.times, strict=True):
            if event.kind == EventKind.ORDER_EXECUTED:
                waiting[event.match_number] = calendar.date_of(time_ns)
            elif closes([event]):
                found += [(event.date, date) for date in waiting.values()]
                waiting = {}
        return found


def opened(*arguments, **options):
    market = Dated(*arguments, **options)
    market.put(TradingState.TRADING)
    return market


def closes(events):
    ended = of_kind(events, "STATEMENT_ENDED")
    return [each.date for each in ended if each.occasion == Occasion.CLOSING]


def runs(events):
    return [each.date for each in of_kind(events, "SETTLEMENT_ORDERED")]


def test_midnight_closes_the_books_and_keeps_orders_and_their_names():
    market = opened()
    market.trade("A", "X", 60)
    market.order("X", BUY, 5, 9)
    resting = market.name
    assert not closes(market.at("2027-01-04T23:59:59"))
    events = market.at("2027-01-05T00:00")
    assert (closes(events), runs(events)) == ([MON], [MON])
    assert [each.volume for each in of_kind(events, "INSTRUMENT_DAY_ENDED")] == [60, 0]
    assert of_kind(events, "TRADE_DATE_STARTED")[0][2:4] == (TUE, market.time_of("2027-01-06"))
    of_sessions = ["ORDER_CANCELED", "TRADING_ACTION", "TRADING_DAY_STARTED"]
    assert not [name for name in of_sessions if of_kind(events, name)]
    codes = [each.code for each in of_kind(events, "SYSTEM_EVENT")]
    assert codes == [SystemEventCode.START_OF_MARKET_HOURS]
    order = market.new_order("X", BUY, 1, money(9), "ACME")
    (rejected,) = market.do(*order[:4], resting, *order[5:])
    assert RejectReason(rejected.reason).name.startswith("DUPLICATE")
    market.order("A", SELL, 5, 9)
    assert market.has("A") == (1_645, 35)
    assert market.state.listings["ACME"].day.volume == 5
    assert "have not settled" in market.withdraw("A", 1_001)
    assert runs(market.at("2027-01-06T00:00")) == [TUE]
    assert market.unsettled() == 45


@pytest.mark.parametrize(
    ("zone", "moments"),
    [
        (NEW_YORK, "2027-03-01T10:00 2027-03-04T20:00 2027-03-04T23:59:59 2027-03-05T00:00"),
        (NEW_YORK, "2027-12-31T15:02 2027-12-31T19:30 2028-01-01T00:00"),
        (NEW_YORK, "2027-03-13T23:59 2027-03-14T23:30 2027-03-15T00:30"),
        (NEW_YORK, "2027-11-06T23:59 2027-11-07T23:30 2027-11-08T00:00"),
        (AUCKLAND, "2027-04-03T09:00 2027-04-04T23:30 2027-04-05T00:00 2027-05-20T10:00"),
    ],
)
def test_a_trade_has_the_date_of_its_time_also_if_no_tick_came_before_it(zone, moments):
    market = opened(zone, f"{moments[:10]}T09:00")
    for moment in moments.split():
        market.order("A", SELL, 1)
        market.now_ns = max(market.time_of(moment), market.now_ns)
        market.order("X", BUY, 1)
    market.close()
    dates = [as_number(datetime.fromisoformat(each)) for each in moments.split()]
    assert market.trade_dates() == [(date, date) for date in dates]


def test_only_settlement_days_are_settled_and_each_once():
    market = opened(holidays=(TUE,))
    settled = []
    for day in range(4, 13):
        market.at(f"2027-01-{day:02}T12:00")
        market.trade("A", "X", 1)
        settled += runs(market.at(f"2027-01-{day + 1:02}T00:00"))
    assert settled == [MON, WED, THU, FRI, NEXT_MON, plus_days(NEXT_MON, 1)]
    assert market.unsettled() == 10


def test_after_an_outage_of_weeks_the_runs_catch_up():
    market = opened()
    market.trade("A", "X", 60)
    events = market.at("2027-02-03T08:00")
    assert (closes(events), runs(events)[-1], market.unsettled()) == ([MON], 2027_02_02, 0)


def test_operators_end_days_and_settle_several_times_on_one_date():
    market = opened()
    for due in (TUE, TUE):
        market.trade("A", "X", 10)
        market.close()
        assert (market.settle(), market.unsettled()) == (due, 0)
        market.put(TradingState.TRADING)
    market.trade("A", "X", 10)
    assert (runs(market.at("2027-01-05T00:00")), market.unsettled()) == ([], 100)
    assert (runs(market.at("2027-01-06T00:00")), market.unsettled()) == ([TUE], 0)
    assert [each.day for each in of_kind(market.log, "STATEMENT_ENDED")][-4:] == [1, 2, 3, 4]


def test_a_closed_market_still_settles():
    market = opened()
    market.trade("A", "X", 10)
    market.close()
    events = market.at("2027-01-05T00:00") + market.at("2027-01-06T00:00")
    assert (closes(events), runs(events), market.unsettled()) == ([], [MON, TUE], 0)


def test_a_run_without_a_date_does_not_go_ahead_on_a_weekend():
    market = opened(start="2027-01-08T10:00", automatic=False)
    market.trade("A", "X", 10)
    assert not runs(market.at("2027-01-09T10:00") + market.at("2027-01-10T10:00"))
    assert (market.settle(), market.unsettled()) == (FRI, 100)
    assert "is in the future" in doubt_about_run(NEXT_MON, clearing_facts(market.state))


@pytest.mark.parametrize("is_moved", [True, False])
def test_with_a_schedule_tomorrow_is_settled_only_by_force(is_moved):
    market = Dated(is_moved=is_moved)
    market.schedule("2027-01-04")
    market.at("2027-01-04T10:00")
    market.trade("A", "X", 10)
    market.at("2027-01-04T16:00")
    market.schedule("2027-01-05")
    market.at("2027-01-04T21:00")
    assert runs(market.log) == [MON]
    assert "is in the future" in doubt_about_run(TUE, clearing_facts(market.state))
    assert not doubt_about_run(MON, clearing_facts(market.state))
    market.at("2027-01-05T10:00")
    assert not doubt_about_run(TUE, clearing_facts(market.state))


def test_trades_outside_the_schedule_have_their_own_dates():
    market = Dated(start="2027-01-08T09:00")
    market.schedule("2027-01-08")
    market.at("2027-01-08T10:00")
    market.trade("A", "X", 1)
    market.at("2027-01-08T16:00")
    market.schedule("2027-01-11")
    market.at("2027-01-08T20:00")
    market.put(TradingState.TRADING)
    for moment in ("2027-01-08T20:01", "2027-01-09T11:00", "2027-01-11T10:00"):
        market.at(moment)
        market.trade("A", "X", 1)
    market.at("2027-01-11T16:00")
    assert market.trade_dates() == [(date, date) for date in (FRI, FRI, SAT, NEXT_MON)]


def test_a_closing_auction_that_an_outage_delays_has_the_date_on_which_it_trades():
    market = Dated()
    market.schedule("2027-01-04")
    market.at("2027-01-04T10:00")
    market.trade("A", "X", 1)
    market.put(TradingState.CLOSING_AUCTION)
    market.order("A", SELL, 5)
    market.order("X", BUY, 5)
    market.at("2027-01-05T08:00")
    market.schedule("2027-01-05")
    market.at("2027-01-05T08:01")
    assert (market.trade_dates(), runs(market.log)) == ([(MON, MON), (TUE, TUE)], [MON])


def test_the_limits_and_busts_of_the_day_follow_the_date():
    market = opened()
    sale, _ = market.trade("A", "X", 10)
    account = market.state.ledger.accounts["A"]
    assert (account.sold_value, account.order_count) == (money(100), 1)
    market.at("2027-01-05T00:00")
    assert (account.sold_value, account.order_count, account.day_result) == (0, 0, 0)
    assert market.state.trades.last_numbers[0] < sale.match_number
    market.at("2027-01-06T00:00")
    assert market.state.trades.last_numbers[0] >= sale.match_number


@pytest.mark.parametrize(
    ("rules", "last_day"),
    [
        ({}, 11),
        ({"automatic": False}, 11),
        ({"holidays": (NEXT_MON,)}, 12),
        ({"cycles": (("ACME", 0, 2),)}, 12),
        ({"cycles": (("", 0, 0),)}, 9),
        ({"holidays": tuple(range(NEXT_MON, NEXT_MON + 5))}, 14),
    ],
)
def test_a_trade_of_friday_can_be_busted_until_it_settles_and_for_six_days_at_most(rules, last_day):
    market = opened(start="2027-01-08T10:00", **rules)
    sale, _ = market.trade("A", "X", 10)
    for day in range(9, last_day + 2):
        market.at(f"2027-01-{day:02}T09:00")
        assert (market.state.trades.last_numbers[0] < sale.match_number) == (day <= last_day)
    market.restart()
    assert len(market.state.clearing.past_days) == 1


def test_one_run_catches_up_after_a_month():
    market = opened()
    market.trade("A", "X", 10)
    assert runs(market.at("2027-02-04T09:00")) == [2027_02_03]


def test_circuit_breakers_and_restricted_short_sales_count_the_new_date():
    market = opened()
    rules = NO_PROTECTION._replace(
        breaker_level_1=700, breaker_level_2=1_300, breaker_level_3=2_000, short_sale_decline=1_000
    )
    assert not refusal(market.do(Kind.SET_PROTECTION, tuple(rules), (("ACME", 0, 0, 1),)))
    market.trade("A", "X", 100, 7)
    market.at("2027-01-04T23:00")
    assert market.state.listings["ACME"].trading_state == TradingState.HALTED
    for day, days_left in ((5, 1), (6, 0)):
        events = market.at(f"2027-01-0{day}T00:00") + market.at(f"2027-01-0{day}T01:00")
        assert [each.days for each in of_kind(events, "SHORT_SALES_RESTRICTED")] == [days_left]
        assert market.state.listings["ACME"].trading_state == TradingState.TRADING


@pytest.mark.slow
@pytest.mark.parametrize("ends_day", [False, True])
def test_midnight_may_fall_between_any_two_pieces_of_long_work(monkeypatch, ends_day):
    monkeypatch.setattr(work, "UNITS_TOGETHER", 40)
    monkeypatch.setattr(work, "FEW_ORDERS", 1)
    monkeypatch.setattr(market_change_stages, "SMALL_MARKET", 0)
    has_work, pieces = True, 0
    while has_work:
        market = opened()
        market.put(TradingState.CLOSING_AUCTION)
        for _ in range(3):
            market.order("A", SELL, 2)
            market.order("X", BUY, 2)
        market.order("Y", BUY, 1, 9)
        market.now_ns = market.time_of("2027-01-04T23:59:59")
        reopen = Kind.SET_TRADING_STATE, "", int(TradingState.TRADING), ""
        market.apply(*[(Kind.END_DAY,)] * ends_day, reopen)
        for _ in range(pieces):
            if has_work := market.has_work:
                market.piece()
        market._check, pieces = Check.RESTART, pieces + 2
        market.now_ns = market.time_of("2027-01-05T00:00")
        market.entry()
        market._check = Check.INVARIANTS
        market.finish()
        market.close()
        dates = market.trade_dates()
        assert len(dates) == 3
        assert all(closed == made for closed, made in dates), (pieces, dates)
        assert closes(market.log) == sorted(closes(market.log))
    assert pieces > 6


def test_an_older_exchange_keeps_its_dates_until_it_is_moved():
    market = opened(is_moved=False)
    market.trade("A", "X", 10)
    assert not closes(market.at("2027-01-07T20:00"))
    events = market.move(NEW_YORK)
    (started,) = of_kind(events, "TRADE_DATE_STARTED")
    # It is Friday in UTC, and the store has rows of that date already.
    assert (closes(events), runs(events), started.date) == ([MON], [THU], FRI)
    assert started.ends_ns == market.time_of("2027-01-09T00:00")
    assert not of_kind(market.move(NEW_YORK), "TRADE_DATE_STARTED")


def test_a_zone_that_the_leader_does_not_know_changes_nothing():
    market = opened()
    assert "knows no time zone Mars/Base" in refusal(market.move("Mars/Base"))
    assert closes(market.at("2027-01-05T00:00")) == [MON]


def test_a_leader_that_lacks_the_zone_or_has_other_rules_for_it_goes_on():
    market = opened()
    ends_ns = market.state.dates.ends_ns
    assert not market.do(Kind.START_TRADE_DATE, NEW_YORK, MON, ends_ns + 1)
    for state in market.states:
        state.dates.changes = (state.dates.changes[0]._replace(zone="Mars/Base"),)
    (started,) = of_kind(market.at("2027-01-06T12:00"), "TRADE_DATE_STARTED")
    assert (started.date, started.ends_ns) == (WED, market.time_of("2027-01-07") + 1)
