"""Only settled cash leaves an account, and the dates of runs."""

from __future__ import annotations

import pytest
from settlement_lab import FRI, MON, THU, TUE, WED, Settlement, money, refusal, time_of
from support.driver import of_kind

from replicated_exchange.exchange.service.replicated import ExchangeService
from replicated_exchange.matching.types import Side
from replicated_exchange.oms.accounts import cost
from replicated_exchange.oms.accounts.corporate_action_entitlements import ActionKind
from replicated_exchange.oms.commands import CommandKind as Kind
from replicated_exchange.oms.commands import ExecutedSide
from replicated_exchange.oms.events import TradingState
from replicated_exchange.oms.state import clearing
from replicated_exchange.oms.state_machine import ExchangeStateMachine


def opened(**rules) -> Settlement:
    market = Settlement(**rules)
    market.open(MON)
    return market


@pytest.mark.parametrize(("days", "due"), [(0, MON), (1, TUE), (2, WED)])
def test_proceeds_leave_after_the_run_of_their_date(days, due):
    market = opened(cycles=(("", 0, days),))
    market.trade("A", "X", 60)
    assert market.report("A").withdrawable == money(1_000)
    for date in range(MON, due + 1):
        if date > MON:
            market.open(date)
        market.close()
        assert "600.00 of its proceeds have not settled" in market.withdraw("A", "1000.01")
        assert "not settled" in refusal(
            market.do(Kind.TRANSFER_ASSETS, "A", "B", money(1_001), "", 0, "")
        )
        market.settle(date)
    assert market.unsettled() == 0
    assert market.withdraw("A", 1_600) == ""


def test_without_the_setting_proceeds_leave_at_once():
    market = opened(settled_cash=False)
    market.trade("A", "X", 60)
    assert market.report("A").unsettled == -1
    assert market.withdraw("A", 1_600) == ""


def test_purchases_of_the_same_date_are_netted_and_later_ones_are_not_paid_twice():
    market = opened()
    market.trade("A", "X", 60)
    market.trade("X", "A", 45, symbol="BOLT")
    assert market.unsettled() == 150
    market.close()
    market.open(TUE)
    market.trade("X", "A", 10)
    assert (market.has("A")[0], market.unsettled()) == (1_050, 50)
    assert market.report("A").withdrawable == money(1_000)


@pytest.mark.parametrize("is_next_day", [False, True])
def test_a_purchase_that_is_due_earlier_than_a_sale_does_not_offset_it(is_next_day):
    market = opened(cycles=(("ACME", 0, 2), ("BOLT", 0, 0)))
    market.trade("A", "X", 60)
    market.trade("X", "A", 60, symbol="BOLT")
    market.trade("A", "X", 15, symbol="BOLT")
    if is_next_day:
        market.close()
        market.open(TUE)
    assert (market.unsettled(), market.report("A").withdrawable) == (600, money(550))


def test_each_instrument_releases_its_proceeds_on_its_own_date():
    market = opened(cycles=(("ACME", 0, 2), ("BOLT", 0, 0)), holidays=(TUE,))
    market.trade("A", "X", 60)
    market.trade("A", "X", 15, symbol="BOLT")
    market.close()
    assert (market.unsettled(), market.settle(), market.unsettled()) == (750, MON, 600)
    market.open(TUE)
    assert (market.settle(WED), market.unsettled()) == (WED, 600)
    assert (market.settle(THU), market.unsettled()) == (THU, 0)


def test_more_trades_than_a_history_has_are_still_counted_on_their_date():
    market = opened(cycles=(("ACME", 0, 2), ("BOLT", 0, 0)))
    market.do(Kind.ADJUST_POSITIONS, (("A", "ACME", 1_000, 0),))
    trades = 2 * cost.ROWS_KEPT + 1
    for _ in range(trades):
        market.order("X", Side.BUY, 1)
    market.order("A", Side.SELL, trades)
    market.trade("A", "X", 15, symbol="BOLT")
    market.close()
    market.settle(MON)
    assert market.unsettled() == 10 * trades


def test_a_margin_account_borrows_against_shares_but_not_against_proceeds():
    market = opened()
    market.do(Kind.ADJUST_POSITIONS, (("M", "ACME", 1_000, money(10_000)),))
    assert market.report("M").withdrawable == money(1_000 + 7_500)
    market.trade("M", "X", 400)
    assert market.report("M").withdrawable == money(1_000 + 4_500)


def test_a_bust_of_an_unsettled_trade_takes_its_proceeds_back():
    market = opened()
    sale, _ = market.trade("A", "B", 60)
    market.trade("A", "X", 10)
    market.do(Kind.BUST_TRADE, sale.match_number, "")
    assert (market.unsettled("A"), market.unsettled("B")) == (100, 0)


def bust_of_yesterday(market, fills):
    sides = []
    for fill in fills:
        facts = fill._asdict() | {"event_seq": 1, "last_match_number": fill.match_number}
        sides.append(tuple(facts[name] for name in ExecutedSide._fields))
    assert of_kind(market.do(Kind.BUST_TRADES, tuple(sides), (), ""), "TRADE_BUSTED")


@pytest.mark.parametrize("is_next_day", [False, True])
def test_the_refund_for_a_settled_trade_waits_for_the_next_run(is_next_day):
    market = opened(cycles=(("", 0, 0),))
    fills = market.trade("A", "B", 60)
    market.close()
    market.settle(MON)
    if is_next_day:
        market.open(TUE)
        bust_of_yesterday(market, fills)
    else:
        market.do(Kind.BUST_TRADE, fills[0].match_number, "")
    assert (market.has("B")[0], market.unsettled("B"), market.unsettled("A")) == (1_000, 600, 0)
    market.settle(MON)
    assert market.unsettled("B") == 0


def test_a_bust_on_the_next_day_cancels_what_is_still_due():
    market = opened(cycles=(("", 0, 2),))
    fills = market.trade("A", "B", 60)
    market.close()
    market.open(TUE)
    bust_of_yesterday(market, fills)
    assert (market.unsettled("A"), market.unsettled("B")) == (0, 0)


def test_a_split_changes_no_proceeds_and_an_announced_dividend_waits_for_its_payment():
    market = opened(cycles=(("ACME", 0, 2),))
    market.trade("A", "X", 60)
    market.trade("A", "X", 10, symbol="BOLT")
    market.close()
    market.do(Kind.APPLY_CORPORATE_ACTION, "ACME", ActionKind.SPLIT, "", 3, 2, 0, True)
    market.do(Kind.ANNOUNCE_DIVIDEND, "ACME", TUE, FRI)
    for _ in range(2):  # the second dividend has no dates
        market.do(Kind.APPLY_CORPORATE_ACTION, "ACME", ActionKind.DIVIDEND, "", 0, 1, 10**8, True)
    market.open(TUE)
    assert "settle in the run of 2027-01-08" in market.withdraw("A", 1_500)
    left = []
    for date in (TUE, WED, THU, FRI):
        market.settle(date)
        left.append(market.unsettled())
    assert left == [660, 60, 60, 0]


def test_the_proceeds_of_a_failed_delivery_stay_until_the_ledger_states_its_end():
    market = opened()
    market.trade("A", "X", 60)
    market.close()
    market.settle()
    market.state_fails(("A", "ACME", money(250), 0, 0))
    assert market.report("A").withdrawable == money(1_350)
    market.state_fails()
    assert market.report("A").withdrawable == money(1_600)


@pytest.mark.parametrize(("owned", "withheld"), [(0, 1_000), (60, 400), (100, 0)])
def test_a_run_frees_only_covered_proceeds_until_the_ledger_confirms_it(owned, withheld):
    market = opened()
    market.do(Kind.ADJUST_POSITIONS, (("X", "ACME", owned, money(10 * owned)),) * bool(owned))
    market.trade("X", "Y", 100)
    market.close()
    before_the_run = len(market.log)
    market.settle()
    market.restart()
    assert market.unsettled("X") == withheld
    market.state_fails(event_seq=before_the_run)
    market.state_fails(end="B")
    assert "cannot be withdrawn" in market.withdraw("X", 101_001 - withheld)
    margin = withheld / 4  # of its short position
    assert market.report("X").withdrawable == money(101_000 - withheld - margin)
    market.state_fails()  # a loan has covered the rest
    assert market.unsettled("X") == 0


def test_without_a_ledger_each_short_sale_is_withheld_once_until_shares_cover_it():
    market = opened(cycles=(("", 0, 2),))
    for date, total in ((MON, 100), (TUE, 200), (WED, 300), (THU, 400)):
        market.trade("X", "Y", 10)
        assert market.unsettled("X") == total
        market.close()
        market.settle(date)
        market.open(date + 1)
        assert market.unsettled("X") == total
    market.do(Kind.ADJUST_POSITIONS, (("X", "ACME", 40, money(400)),))
    assert market.unsettled("X") == 200


def shares_out(market, name, shares, symbol):
    """Why a transfer is refused. A delivery must then be refused for the same reason."""
    problem = refusal(market.do(Kind.TRANSFER_ASSETS, name, "M", 0, symbol, shares, ""))
    if problem:
        assert problem in refusal(market.do(Kind.ADJUST_POSITIONS, ((name, symbol, -shares, 0),)))
    return problem


@pytest.mark.parametrize("ratio", [1, 2])
def test_bought_shares_leave_after_their_run(ratio):
    market = opened(cycles=(("", 0, 2),))
    market.trade("A", "X", 60)
    market.trade("X", "A", 60, symbol="BOLT")
    assert "100 settled BOLT to spare" in shares_out(market, "A", 101, "BOLT")
    market.close()
    market.open(TUE)
    market.close()
    if ratio > 1:
        market.do(Kind.APPLY_CORPORATE_ACTION, "BOLT", ActionKind.SPLIT, "", ratio, 1, 0, True)
    market.settle(TUE)
    assert shares_out(market, "A", 100 * ratio, "BOLT") == ""
    assert f"purchases of {60 * ratio} have not settled" in shares_out(market, "A", 1, "BOLT")
    market.settle(WED)
    assert shares_out(market, "A", 60 * ratio, "BOLT") == ""


def test_shares_that_unsettled_proceeds_have_paid_for_stay_after_their_own_run():
    market = opened(cycles=(("ACME", 0, 2), ("BOLT", 0, 0)))
    market.trade("A", "X", 60)
    market.trade("X", "A", 150, symbol="BOLT")
    market.close()
    market.settle(MON)
    assert "spent 500.00 of proceeds" in shares_out(market, "A", 250, "BOLT")
    market.settle(WED)
    assert shares_out(market, "A", 250, "BOLT") == ""


def test_an_exchange_that_never_settles_keeps_few_dates_and_all_proceeds():
    state = clearing.Clearing()
    for date in range(100, 200):
        state.add_unsettled(date, "A", 1)
    assert len(state.unsettled) == clearing.DATES_KEPT
    state.settle(198, 0)
    assert state.unsettled == {199: {"A": 101 - clearing.DATES_KEPT}}


# --- runs -----------------------------------------------------------------------------------------


def test_a_run_without_a_date_takes_the_next_one_only_after_another_day():
    market = opened()
    assert "no trading day has ended" in refusal(market.do(Kind.SETTLE, 0))
    market.trade("A", "X", 1)
    market.close()
    assert [market.settle(), market.settle()] == [TUE, TUE]
    market.open(MON)
    market.close()
    assert [market.settle(), market.settle()] == [WED, WED]


@pytest.mark.parametrize(
    ("date", "problem"),
    [
        (MON, "2027-01-05 is settled already"),
        (FRI + 1, "the next settlement day is 2027-01-11"),
        (2028_01_05, "more than 14 days after the last close"),
        (2027_02_30, "is no date"),
    ],
)
def test_a_wrong_date_is_refused(date, problem):
    market = opened()
    market.close()
    market.settle(TUE)
    assert problem in refusal(market.do(Kind.SETTLE, date))


def runs_of_a_schedule(market, trading_dates, last_date):
    """The times at which the leader settles, as (date, hour, settled date)."""
    runs, coming = [], list(trading_dates)
    for date in range(MON, last_date + 1):
        for hour in (2, 15, 21, 22):
            market.now_ns = time_of(date, hour)
            if coming and not market.state.trading_day.is_scheduled:
                day = coming.pop(0)
                opens, closes = time_of(day, 14), time_of(day, 21)
                phases = (opens, TradingState.TRADING), (closes, TradingState.CLOSED)
                market.do(Kind.SCHEDULE_TRADING_DAY, day, phases, ())
            leader = ExchangeService(ExchangeStateMachine(market.state))
            for _ in range(3):
                for command in leader.due_commands(market.now_ns):
                    ordered = of_kind(market.do(*command), "SETTLEMENT_ORDERED")
                    runs += [(date, hour, each.date) for each in ordered]
    return runs


def test_with_a_schedule_each_settlement_day_is_settled_once_without_an_operator():
    market = Settlement(automatic=True, holidays=(TUE,))
    market.do(Kind.SET_APPROVALS, 2)
    runs = runs_of_a_schedule(market, (MON, TUE, THU, FRI, FRI + 3), FRI + 3)
    on_time = [(date, 21, date) for date in (MON, THU, FRI, FRI + 3)]
    assert runs == sorted([*on_time, (WED, 22, WED)])


def test_without_the_switch_a_schedule_settles_nothing():
    assert runs_of_a_schedule(Settlement(), (MON, TUE), TUE) == []
