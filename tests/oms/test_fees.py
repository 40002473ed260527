"""Fees and rebates (docs/rules/fees.md), with the compiled core beside Python if there is
one."""

from __future__ import annotations

from collections import Counter
from random import Random

import pytest
from random_fees import random_fees
from support.driver import Check, Driver, of_kind
from support.seeds import seeds

from replicated_exchange import native
from replicated_exchange.gateway.records.trade_history import TradeHistory
from replicated_exchange.oms.accounts.fee_rates import (
    LIQUIDITIES,
    SIDES_OF_A_TRADE,
    Rate,
    Schedule,
    parse_rate,
)
from replicated_exchange.oms.accounts.limits import (
    AccountType,
    BreachAction,
    Limits,
    Scope,
    Setter,
    Status,
)
from replicated_exchange.oms.commands import CommandKind as Kind
from replicated_exchange.oms.events import CancelReason, EventKind, RejectReason, TradingState
from replicated_exchange.oms.events.table import decode
from replicated_exchange.oms.price import format_price, parse_price
from replicated_exchange.oms.queries.fees import fee_accounts_page, fee_facts
from replicated_exchange.oms.state_machine import ExchangeStateMachine
from replicated_exchange.oms.terms import Instruction, Terms

BUY, SELL = 1, 2
LIMIT, PEGGED = 2, 80
DAY, GTC, IOC, GTD = 0, 1, 3, 6
PRICES = {"AAPL": "100.00", "PENNY": "0.4567", "DUST": "0.0002"}


def units(text: str) -> int:
    return -parse_price(text[1:]) if text.startswith("-") else parse_price(text)


def rows(tier="standard", below_one=False, **rates) -> tuple:
    return tuple(
        (tier, int(LIQUIDITIES[name]), below_one, *parse_rate(text)) for name, text in rates.items()
    )


def fees_of(events, kind=EventKind.ORDER_EXECUTED) -> list[tuple[str, int]]:
    return [(each.account, each.fee) for each in of_kind(events, kind)]


def refusal(events) -> str:
    (refused,) = of_kind(events, EventKind.COMMAND_REFUSED)
    return refused[2]


class Fees(Driver):
    """A is a cash account; B and C are house accounts of other firms. Each has one session."""

    def __init__(self, cash="10000.00", counts=True, **rates) -> None:
        super().__init__(step_ns=10**6, check=Check.INVARIANTS)
        listed = tuple(
            (symbol, place, 1, 1, units(price), 9_000, 10**7)
            for place, (symbol, price) in enumerate(PRICES.items(), 1)
        )
        accounts = tuple((name, f"F{name}", 10**7, 10**15) for name in "ABC")
        self.load(listed, accounts)
        if counts:
            self.do(Kind.START_LEDGER, 10**9, (("A", AccountType.CASH, units(cash)),))
        self.open()
        if rates:
            self.set(rows(**rates))

    def set(self, rates=(), *, now=True, clear=(), **tiers) -> list[tuple]:
        return self.do(Kind.SET_FEES, clear, rates, tuple(tiers.items()), now)

    def order(self, who, side, quantity, symbol="AAPL", price="", tif=DAY, kind=LIMIT, **terms):
        limit = 0 if kind == PEGGED else units(price or PRICES[symbol])
        return self.apply(self.new_order(who, side, quantity, limit, symbol, kind, tif, **terms))

    def trade(self, quantity, symbol="AAPL", maker="B", taker="C", **more) -> list[tuple]:
        self.order(maker, SELL, quantity, symbol, **more)
        return self.order(taker, BUY, quantity, symbol, price=more.get("price", ""))

    def account(self, name="A"):
        return self.do(Kind.QUERY_ACCOUNT, name, 1, "R")[0]

    def fees(self, name="A"):
        return self.do(Kind.QUERY_FEES, name, 1, "R")[0]

    @property
    def fee_account(self) -> int:
        return fee_facts(self.machine.state, "")["fee_account"]["total"]


# --- the fee of an execution ---


@pytest.mark.parametrize(
    ("rates", "quantity", "symbol", "of_maker", "of_taker"),
    [
        ({"remove": "0.0030"}, 100, "AAPL", "0", "0.3000"),
        ({"add": "-0.00305", "remove": "0.0031"}, 33, "AAPL", "-0.1006", "0.1023"),
        ({"remove": "0.30%"}, 333, "PENNY", "0", "0.4563"),
        # 0.00001 is rounded up to a fee, and down to no rebate.
        ({"add": "-0.00001", "remove": "0.00001"}, 1, "AAPL", "0", "0.0001"),
        # The sum is rounded once: 0.00005 + 0.00004567.
        ({"remove": "0.00005+0.01%"}, 1, "PENNY", "0", "0.0001"),
        ({"add": "0.0020", "remove": "-0.0015"}, 100, "AAPL", "0.20", "-0.15"),
        # Neither exceeds the value, which is 0.02.
        ({"add": "-0.0020", "remove": "0.0030"}, 100, "DUST", "-0.02", "0.02"),
    ],
)
def test_an_execution_books_its_fee(rates, quantity, symbol, of_maker, of_taker):
    market = Fees(**rates)
    events = market.trade(quantity, symbol)
    assert fees_of(events) == [("B", units(of_maker)), ("C", units(of_taker))]
    value = quantity * units(PRICES[symbol])
    assert market.account("B").cash == value - units(of_maker)
    assert market.account("C").cash == -value - units(of_taker)
    assert market.fee_account == units(of_maker) + units(of_taker)


def test_without_a_fee_an_execution_has_no_field_for_it():
    for market, fields in ((Fees(), [20, 20]), (Fees(remove="0.0030"), [20, 22])):
        market.order("B", SELL, 100)
        purchase = market.new_order("C", BUY, 100, units(PRICES["AAPL"]))
        assert [len(each) for each in market.machine.apply(purchase, market.now_ns)[1:]] == fields


def test_fees_lower_the_result_of_the_day_and_no_price():
    market = Fees("20000.00", remove="0.0030")
    executed = decode(market.trade(100, taker="A")[-1])
    assert (executed.last_price, executed.cum_value) == (units("100.00"), units("10000.00"))
    report = market.account()
    assert report.equity - report.equity_before == units("-0.30")
    assert report.positions[0][:3] == ("AAPL", 100, units("10000.00"))


def test_prices_below_one_have_rates_of_their_own():
    market = Fees(add="-0.0020", remove="0.0030")
    market.set(rows(below_one=True, add="0", remove="0.30%"))
    assert fees_of(market.trade(333, "PENNY")) == [("B", 0), ("C", units("0.4563"))]
    assert fees_of(market.trade(100)) == [("B", units("-0.20")), ("C", units("0.30"))]
    market.trade(1, "PENNY", price="0.80")
    assert fees_of(market.trade(100, "PENNY", price="0.9999"))[0] == ("B", 0)
    assert fees_of(market.trade(100, "PENNY", price="1.00"))[0] == ("B", units("-0.20"))


def test_each_liquidity_has_its_rate():
    market = Fees(**{name: f"0.00{place}" for place, name in enumerate(LIQUIDITIES, 1)})
    hidden = market.trade(1, instructions=Instruction.HIDDEN)
    assert fees_of(hidden) == [("B", 20), ("C", 50)]
    assert fees_of(market.trade(200, display_qty=100)) == [
        *(("B", 1_000), ("C", 5_000), ("B", 3_000), ("C", 5_000))
    ]
    market.order("B", BUY, 1, price="99.00"), market.order("B", SELL, 1, price="101.00")
    assert fees_of(market.trade(1, kind=PEGGED, peg=3)) == [("B", 40), ("C", 60)]
    for call, end, fee in (
        (TradingState.AUCTION_CALL, TradingState.TRADING, 70),
        (TradingState.OPENING_AUCTION, TradingState.TRADING, 80),
        (TradingState.CLOSING_AUCTION, TradingState.CLOSED, 90),
    ):
        market.put(call), market.trade(1)
        assert fees_of(market.put(end)) == [("C", fee), ("B", fee)]


def test_a_rate_that_is_not_set_follows_the_standard_tier_and_then_a_more_general_one():
    given = rows(add="-0.002", add_hidden="0.001", remove="0.003") + rows("gold", add="-0.0029")
    gold = Schedule().changed((), given, ()).tariff("gold")
    found = {name: str(gold.rate(each, 5_000)) for name, each in LIQUIDITIES.items()}
    assert found == dict.fromkeys(("auction", "opening_auction", "closing_auction"), "0") | {
        "add": "-0.0029",
        **dict.fromkeys(("add_hidden", "add_reserve", "add_midpoint"), "0.0010"),
        **dict.fromkeys(("remove", "remove_midpoint"), "0.0030"),
    }


def test_an_order_keeps_its_terms_beside_the_fee():
    market = Fees(add="0.0010")
    executed = decode(market.trade(10, tif=GTD, expire_time_ns=10**15)[1])
    assert (Terms(*executed.terms).expire_time_ns, executed.fee) == (10**15, 100)
    busted = of_kind(market.do(Kind.BUST_TRADE, 1, ""), EventKind.EXECUTION_BUSTED)[0]
    assert (Terms(*busted.terms).expire_time_ns, busted.fee) == (10**15, 100)


@pytest.mark.skipif(not native.IS_COMPILED, reason=native.WHY_NOT)
def test_orders_with_fees_stay_in_the_compiled_core():
    market = Fees("20000.00", add="-0.0020", remove="0.0030+0.01%")
    market.trade(1, taker="A")
    before = market.machine.compiled.python_commands
    assert fees_of(market.trade(10, taker="A")) == [("B", -200), ("A", 1_300)]
    assert market.machine.compiled.python_commands == before


def test_fees_count_towards_the_loss_of_the_day():
    market = Fees("30000.00", remove="0.0030")
    limits = Limits(max_day_loss=units("0.50"), breach_action=BreachAction.KILL)
    market.do(Kind.SET_LIMITS, Setter.EXCHANGE, Scope.ACCOUNT, "A", tuple(limits))
    market.trade(100, taker="A")
    assert market.account().status == Status.ACTIVE
    market.trade(100, taker="A")
    assert market.account().status == Status.HALTED


# --- what a purchase holds ---


@pytest.mark.parametrize(
    ("cash", "rates", "is_accepted"),
    [
        ("10000.00", {}, True),
        ("10000.00", {"remove": "0.0030"}, False),
        ("10000.2999", {"remove": "0.0030"}, False),
        ("10000.30", {"remove": "0.0030"}, True),
        ("10000.30", {"remove": "0.0030", "closing_auction": "0.0031"}, False),
        ("10000.30", {"add": "-0.0030", "remove": "0.0030"}, True),
        ("10030.0099", {"remove": "0.30%"}, False),
        ("10030.01", {"remove": "0.30%"}, True),
    ],
)
def test_a_purchase_holds_the_highest_fee(cash, rates, is_accepted):
    market = Fees(cash, **rates)
    answer = decode(market.order("A", BUY, 100)[0])
    if is_accepted:
        assert (answer.kind, market.account().available) == (EventKind.ORDER_ACCEPTED, 0)
        assert market.fees().held == units(cash) - units("10000.00")
    else:
        assert (answer.reason, market.account().available) == (
            *(RejectReason.BUYING_POWER, units(cash)),
        )


@pytest.mark.parametrize(("cash", "is_accepted"), [("2500.2999", False), ("2500.30", True)])
def test_a_margin_account_needs_the_highest_fee_besides_its_margin(cash, is_accepted):
    market = Fees(cash, remove="0.0030")
    market.do(Kind.SET_ACCOUNT_TYPES, (("A", AccountType.MARGIN),))
    market.order("A", BUY, 60)
    assert bool(of_kind(market.order("A", BUY, 40), EventKind.ORDER_ACCEPTED)) is is_accepted
    assert market.account().available == (0 if is_accepted else units("1000.1199"))


def test_a_bust_that_takes_back_the_cash_for_fees_cancels_the_purchase():
    market = Fees("10000.20", remove="0.0030")
    market.do(Kind.ADJUST_POSITIONS, (("A", "PENNY", 1, 0),))
    market.trade(1, "PENNY", maker="A")
    assert of_kind(market.order("A", BUY, 100), EventKind.ORDER_ACCEPTED)
    market.do(Kind.BUST_TRADE, 1, "")
    assert not fees_of(market.order("B", SELL, 100))


def test_the_fees_of_open_purchases_cannot_be_withdrawn():
    market = Fees("10001.00", remove="0.0030")
    market.order("A", BUY, 100)
    assert refusal(market.do(Kind.ADJUST_CASH, "A", units("-0.71")))
    market.do(Kind.ADJUST_CASH, "A", units("-0.70"))
    assert market.account().cash == units("10000.30")


def test_a_replace_to_more_shares_for_the_same_value_must_cover_their_fees():
    market = Fees("10000.30", remove="0.0030")
    market.order("A", BUY, 100)
    asked = "AAPL", BUY, LIMIT, DAY, 200, units("50.00")
    (refused,) = market.do(Kind.REPLACE_ORDER, "A", 1, "R1", market.name, *asked)
    assert decode(refused).reason == RejectReason.BUYING_POWER


@pytest.mark.parametrize("rate", ["0.000001", "0.0001%", "0.000101+0.0219%"])
def test_fills_of_single_shares_do_not_overdraw_the_cash(rate):
    market = Fees("100.00", add=rate)
    market.order("A", BUY, 30, "PENNY")
    spare = market.account().available
    market.do(Kind.ADJUST_CASH, "A", -spare)
    paid = [fees_of(market.order("B", SELL, 1, "PENNY"))[0][1] for _ in range(30)]
    assert min(paid) > 0
    assert 0 <= market.account().cash == units("100.00") - spare - 30 * 4_567 - sum(paid)


def test_a_sale_never_costs_more_than_it_brings():
    market = Fees("0", remove="0.0030")
    market.do(Kind.ADJUST_POSITIONS, (("A", "DUST", 1_000, 0),))
    market.order("B", BUY, 1_000, "DUST")
    assert fees_of(market.order("A", SELL, 1_000, "DUST"))[1] == ("A", units("0.20"))
    assert market.account().cash == 0


# --- changes ---


def test_a_change_waits_for_the_next_trading_day():
    market = Fees(remove="0.0030")
    events = market.set(rows(remove="0.0025") + rows("gold", remove="0.0010"), now=False, C="gold")
    assert [decode(each).is_in_force for each in events] == [False, False]
    market.restart()
    assert fees_of(market.trade(100))[1] == ("C", units("0.30"))
    fees = market.fees("C")
    assert (fees.tier, fees.next_tier, fees.today) == ("standard", "gold", units("0.30"))
    assert (2, False, 3_000, 0) in fees.rates
    assert (2, False, 1_000, 0) in fees.next_rates

    events = market.next_day()
    assert of_kind(events, EventKind.FEE_TIERS_SET)[0][2:] == (True, 0, (("C", "gold"),))
    assert of_kind(events, EventKind.FEE_RATES_SET)[0].is_in_force
    assert fees_of(market.trade(100))[1] == ("C", units("0.10"))
    assert fees_of(market.trade(100, maker="C", taker="B"))[1] == ("B", units("0.25"))
    market.restart()
    assert market.fees("C")[-3:] == (units("0.10"), units("0.40"), 0)
    facts = fee_facts(market.machine.state, "")
    assert facts["fee_account"] == {"today": units("0.35"), "total": units("0.65")}
    assert facts["next_rates"] is None


def test_a_change_at_once_is_not_undone_by_one_that_waits():
    market = Fees()
    market.set(rows(add="0.0010"), now=False)
    market.set(rows(remove="0.0030"))
    assert fees_of(market.trade(100)) == [("B", 0), ("C", units("0.30"))]
    market.next_day()
    assert fees_of(market.trade(100)) == [("B", units("0.10")), ("C", units("0.30"))]


def test_a_new_account_pays_the_standard_rates():
    market = Fees(remove="0.0030")
    market.do(Kind.ADD_REFERENCE_DATA, (), (("D", "FD", 1_000, 10**12),), (("D", "D"),))
    assert fees_of(market.trade(100, taker="D"))[1] == ("D", units("0.30"))


@pytest.mark.parametrize("way", ["now", "next day", "tier"])
def test_higher_fees_cancel_the_newest_purchases_that_the_cash_does_not_cover(way):
    market = Fees("10000.20")
    for quantity in (50, 30, 20):
        market.order("A", BUY, quantity, tif=GTC)
    if way == "tier":
        market.set(rows("dear", add="0.0030"))
        events = market.set(A="dear")
    else:
        events = market.set(rows(add="0.0030"), now=way == "now")
        events += market.next_day()
    canceled = of_kind(events, EventKind.ORDER_CANCELED)
    assert [(each.quantity, each.reason) for each in canceled] == [(20, CancelReason.FEES_RAISED)]
    market.order("B", SELL, 100)
    assert market.account().cash == units("1999.96")


def test_higher_fees_that_the_cash_covers_cancel_nothing():
    market = Fees("10000.30")
    market.order("A", BUY, 100, tif=GTC)
    assert [each[0] for each in market.set(rows(add="0.0030"))] == [EventKind.FEE_RATES_SET]
    market.order("B", SELL, 100)
    assert market.account().cash == 0


@pytest.mark.parametrize(
    ("rates", "words"),
    [
        (rows(add="-0.00305"), "add at -0.00305 in tier standard and remove at 0.0030"),
        (rows("gold", add="-0.0031"), "add at -0.0031 in tier gold and remove at 0.0030"),
        (rows("free", remove="0"), "remove at 0 in tier free"),
        (rows(add_hidden="-0.0040"), "add_hidden at -0.0040"),
        (rows(remove_midpoint="0.0010"), "add_midpoint at -0.0020 in tier standard and remove_mid"),
        (rows("gold", auction="-0.000001"), "auction at -0.000001 in tier gold and auction at -"),
        (rows(add="-0.01%"), "a trade at 199999.99"),
        (rows(remove="0.30%"), "a trade at 0.0001"),
        (rows(below_one=True, add="-0.31%"), "a trade at 0.9999"),
        (rows(remove="1.000001"), "out of range"),
        (rows(remove="5.0001%"), "out of range"),
        (rows("Gold Tier", remove="0.0030"), "not the name of a tier"),
        ((("standard", 3, False, 0, 0),), "no kind of liquidity"),
        (sum((rows(f"t{n}", remove="0.003") for n in range(32)), ()), "at most 32 tiers"),
    ],
)
@pytest.mark.parametrize("now", [False, True])
def test_a_wrong_schedule_is_refused_and_changes_nothing(rates, words, now):
    market = Fees(add="-0.0020", remove="0.0030")
    before = fee_facts(market.machine.state, "")
    assert words in refusal(market.set(rates, now=now))
    assert fee_facts(market.machine.state, "") == before


def test_a_change_at_once_must_also_suit_the_schedule_that_waits():
    market = Fees(remove="0.0030")
    market.set(rows(remove="0.0010"), now=False)
    assert refusal(market.set(rows(add="-0.0020"))).startswith("on the next trading day, a trade")


def test_tiers_and_accounts_must_exist():
    market = Fees(remove="0.0030")
    assert "A would be in tier gold" in refusal(market.set(A="gold"))
    assert "no account Z" in refusal(market.set(Z="standard"))
    assert "no tier gold" in refusal(market.set(clear=("gold",)))
    market.set(rows("gold", remove="0.0010"), A="gold")
    assert "A would be in tier gold" in refusal(market.set(clear=("gold",)))
    market.set(clear=("gold", "standard"), A="standard")
    assert fees_of(market.trade(10, taker="A")) == [("B", 0), ("A", 0)]


def test_an_exchange_that_counts_no_cash_has_no_fees():
    market = Fees(counts=False)
    assert "does not count cash" in refusal(market.set(rows(remove="0.0030")))
    assert not any(any(row[2:]) for row in market.fees().rates)
    assert fee_accounts_page(market.machine.state, 0)["total"] == 0


@pytest.mark.parametrize(
    ("text", "rate"),
    [
        *(("0", Rate()), ("0.0030", Rate(3_000)), ("-0.00305", Rate(-3_050))),
        *(("0.30%", Rate(0, 3_000)), ("-0.0010+0.0001%", Rate(-1_000, 1))),
        ("0.0030-0.01%", Rate(3_000, -100)),
    ],
)
def test_a_rate_is_written_as_it_is_read(text, rate):
    assert (parse_rate(text), str(rate)) == (rate, text)


@pytest.mark.parametrize(
    "text", ["", "0,003", ".003", "3e-3", "0.0000001", "0.00001%", "1%+1%", "1+1", "--1", "1\n"]
)
def test_other_texts_are_no_rates(text):
    assert parse_rate(text) is None


# --- busts ---


@pytest.mark.parametrize("days", [0, 1])
def test_a_bust_returns_the_fee_that_was_booked(days):
    market = Fees("20000.00", add="-0.0020", remove="0.0030")
    market.trade(40, taker="A")
    market.order("B", SELL, 60), market.order("B", SELL, 7)
    market.order("A", BUY, 67)
    market.set(rows(add="0.0001", remove="0.0090"))
    market.restart()
    command = Kind.BUST_TRADE, 2, ""
    if days:
        market.next_day()
        history = TradeHistory({2})
        for number, event in enumerate(market.log, 1):
            history.take(number, event)
        (command,) = history.commands("")
    busted = fees_of(market.do(*command), EventKind.EXECUTION_BUSTED)
    assert busted == [("B", units("-0.12")), ("A", units("0.18"))]
    assert market.account().cash == units("20000.00") - 47 * units("100.003")
    assert market.fee_account == units("0.047")


@pytest.mark.parametrize("fees", [(-3_001, 3_000), (0, 10**8 + 1)])
def test_a_bust_with_impossible_fees_is_refused(fees):
    market, history = Fees(remove="0.0030"), TradeHistory({1})
    market.trade(100)
    for number, event in enumerate(market.log, 1):
        history.take(number, event)
    ((kind, sides, *rest),) = history.commands("")
    sides = tuple(side._replace(fee=fee) for side, fee in zip(sides, fees, strict=True))
    events = market.do(kind, sides, *rest)
    assert [each[0] for each in events] == [EventKind.BUST_REFUSED]


# --- any schedule ---


@pytest.mark.slow
@pytest.mark.parametrize("seed", seeds(range(3), in_ci=1))
def test_under_any_schedule_cash_stays_above_zero_and_no_trade_costs_the_exchange(seed):
    """A spends all its cash on orders that are filled in small parts, while the fees change."""
    random, market = Random(seed), Fees("300.00")
    for _ in range(500):
        draw, symbol = random.random(), random.choice(("PENNY", "PENNY", "AAPL", "DUST"))
        price = format_price(units(PRICES[symbol]) + random.randint(0, 1))
        terms = random.choice(({}, {}, {"instructions": Instruction.HIDDEN}))
        if draw < 0.06:
            market.do(*random_fees(random, list("ABC")))
        elif draw < 0.07:
            market.next_day()
        elif draw < 0.3:
            market.do(Kind.ADJUST_CASH, "A", random.choice((1, 2, 50, 300)) * 10_000)
            quantity = min(market.account().available // units(price), 60)
            while quantity and of_kind(
                market.order("A", BUY, quantity, symbol, price, random.choice((GTC, IOC)), **terms),
                EventKind.ORDER_REJECTED,
            ):
                quantity //= 2
            market.do(Kind.ADJUST_CASH, "A", -market.account().available)
        else:
            who, side = random.choice((("B", SELL), ("B", SELL), ("A", SELL), ("C", BUY)))
            market.order(who, side, random.choice((1, 1, 3, 20)), symbol, price, **terms)
        assert market.machine.state.ledger.accounts["A"].cash >= 0
    executions = of_kind(market.log, EventKind.ORDER_EXECUTED)
    of_trades, of_accounts = Counter(), Counter()
    for each in executions:
        of_trades[each.match_number] += each.fee
        of_accounts[each.account] += each.fee
    assert min(of_trades.values()) >= 0
    assert sum(each.account == "A" and each.fee > 0 for each in executions) > 20
    assert market.fee_account == sum(of_trades.values())
    assert {name: market.fees(name).total for name in "ABC"} == of_accounts
    for one, other in zip(executions[::2], executions[1::2], strict=True):
        assert (one.liquidity, other.liquidity) in SIDES_OF_A_TRADE


# --- two operators ---


def test_a_change_waits_for_a_second_operator_and_gives_way_to_a_later_one():
    machine = ExchangeStateMachine.restore(Fees(remove="0.0030").machine.snapshot_parts())

    def act(operator, *command):
        machine.state.operator = operator
        return machine.apply(command, 10**9)

    def propose(**rates):
        return act("ann", Kind.SET_FEES, (), rows(**rates), (), True)

    act("ann", Kind.SET_APPROVALS, 2)
    assert "would cost the exchange money" in refusal(propose(add="-0.0031"))
    for rates in ({"remove": "0.0010"}, {"remove": "0.0020"}, {"add": "-0.0025"}):
        assert of_kind(propose(**rates), EventKind.CHANGE_PROPOSED)
    (changed,) = of_kind(act("bob", Kind.APPROVE_CHANGE, 2, True), EventKind.FEE_RATES_SET)
    assert changed.rates == rows(remove="0.0020")
    assert list(machine.state.proposals.waiting) == [3]
    # It was sound beside the rate at which it was proposed.
    assert "would cost the exchange money" in refusal(act("bob", Kind.APPROVE_CHANGE, 3, True))
