"""News beyond the band, and stop orders that close a position. A command takes a second."""

from __future__ import annotations

from random import Random

import pytest
from agreement import first_difference
from holds_lab import (
    AT_THE_CLOSE,
    BUY,
    FIRMS,
    GTC,
    IOC,
    SELL,
    SHORT,
    STOP,
    STOP_LIMIT,
    Holds,
    money,
    refusal,
)
from naive_links import NaiveLinks
from support.driver import CONTINUE, SECOND_NS, Check, of_kind
from support.seeds import seeds

from replicated_exchange.oms.accounts.limits import AccountType
from replicated_exchange.oms.accounts.margin import US_RULES
from replicated_exchange.oms.commands import CommandKind as Kind
from replicated_exchange.oms.commands import SetMarginRules
from replicated_exchange.oms.events import CancelReason, EventKind, TradingState
from replicated_exchange.oms.handlers.market import clock_is_due
from replicated_exchange.oms.queries.bands import band_warnings
from replicated_exchange.oms.state import band_interest, sessions, work
from replicated_exchange.oms.state_machine import ExchangeStateMachine
from replicated_exchange.oms.trading import market_change_stages
from replicated_exchange.oms.version import RULES

BEYOND = "PRICE_OUT_OF_BAND"


class Market(Holds):
    def __init__(self, shares=0, account=AccountType.HOUSE, cash=0):
        super().__init__(account, cash)
        self._check = Check.NOTHING
        if shares:
            self.give(shares)

    def follow(self, version: int) -> None:
        for state in self.states:
            state.rules = RULES[version]

    def wait(self, seconds: int) -> None:
        """Restart, and let the leader look at the clock every five seconds."""
        self.restart()
        end_ns = self.now_ns + seconds * SECOND_NS
        for now_ns in range(self.now_ns + 4 * SECOND_NS, end_ns, 5 * SECOND_NS):
            self.now_ns = now_ns
            if clock_is_due(self.state, now_ns + SECOND_NS):
                self.do(Kind.CLOCK_TICK)
        self.now_ns = max(self.now_ns, end_ns)
        self.machine.check_invariants()

    def stop(self, side: int, quantity: int, price: float, limit: float = 0) -> None:
        kind = STOP_LIMIT if limit else STOP
        assert self.order("A", side, quantity, limit, kind, GTC, stop_price=money(price)) == ""

    def schedule(self, **seconds: int) -> None:
        phases = [(self.now_ns + at * SECOND_NS, int(TradingState[n])) for n, at in seconds.items()]
        self.do(Kind.SCHEDULE_TRADING_DAY, 20270302, tuple(phases), ())
        self.do(Kind.CLOCK_TICK)

    @property
    def pauses(self) -> int:
        return sum(each.reason == "LUDP" for each in of_kind(self.log, EventKind.TRADING_ACTION))

    @property
    def open_shares(self) -> list[int]:
        return [each.leaves_qty for each in self.state.sessions["A"].open_orders.values()]


def sides(price: float) -> tuple[int, int]:
    """The side that the band stops at this price, and the other one."""
    return (SELL, BUY) if price < 100 else (BUY, SELL)


# --- the band -------------------------------------------------------------------------------------


@pytest.mark.parametrize("has_limit", [True, False])
@pytest.mark.parametrize(
    ("price", "other", "gap_s"), [(60, "X", 5), (20, "B", 300), (350, "X", 60)]
)
def test_a_repeated_order_trades_beyond_the_band_in_two_minutes(price, other, gap_s, has_limit):
    market, (side, opposite) = Market(), sides(price)
    market.order(other, opposite, 5, price)
    assert market.order("A", side, 5, price * has_limit) == BEYOND * has_limit
    market.wait(gap_s)
    assert (market.pauses, market.open_shares) == (0, [])
    assert market.order("A", side, 5, price * has_limit) == ""
    market.wait(115)
    assert (market.pauses, market.fills()) == (1, [])
    market.wait(10)
    assert market.fills() == [(5, price)]
    assert market.listing.trading_state == TradingState.TRADING


@pytest.mark.parametrize("way", ["replace", "number"])
def test_a_bot_that_repeats_at_once_is_admitted_after_five_seconds(way):
    market = Market()
    market.order("X", BUY, 5, 60)
    market.order("A", SELL, 5, 100)
    asked = "AAPL", SELL, 2, 0, 5, money(60), 0, 0, "", b""
    answers = [
        market.replace(5, 60)
        if way == "replace"
        else refusal(market.do(Kind.ENTER_NUMBERED_ORDER, "A", 0, number, *asked))
        for number in range(1, 7)
    ]
    assert (answers, market.fills()) == ([BEYOND] * 5 + [""], [])
    market.wait(125)
    assert market.fills() == [(5, 60)]


@pytest.mark.parametrize(
    "case",
    [
        "honest",
        "alone",
        "live bid",
        "hidden bid",
        "no cross",
        "ioc",
        "late",
        "traded",
        "no shares",
        "rules 6",
    ],
)
def test_only_lasting_interest_of_two_accounts_pauses(case):
    market = Market(0 if case == "no shares" else 100, AccountType.CASH, 1_000)
    market.follow(6 if case == "rules 6" else 7)
    market.order("A" if case == "alone" else "X", BUY, 5, 59 if case == "no cross" else 60)
    if case.endswith("bid"):
        market.order("Y", BUY, 1, 99, instructions=int(case == "hidden bid"))
    sale = "A", SELL, 5, 60, None, IOC if case == "ioc" else GTC
    assert market.order(*sale) == BEYOND
    if case == "traded":
        market.trade("X", "Y", 1, 101)
    market.wait(605 if case == "late" else 10)
    expected = {"honest": "", "no shares": "SHORT_SALE_NOT_MARKED"}.get(case, BEYOND)
    assert (market.order(*sale), market.pauses) == (expected, case == "honest")


def test_each_account_has_its_own_slip_and_the_oldest_is_forgotten(monkeypatch):
    monkeypatch.setattr(band_interest, "ATTEMPTS_KEPT", 2)
    market = Market()
    market.order("X", BUY, 5, 60)
    for account in "ABYA":
        assert market.order(account, SELL, 5, 60) == BEYOND
        market.wait(5)
    assert market.order("Y", SELL, 5, 60) == ""


def test_a_pause_cannot_take_back_an_order_that_waits_under_fair_access():
    market = Market()
    market.order("X", BUY, 5, 60)
    market.order("X", SELL, 5, 100)
    market.order("A", SELL, 5, 60)
    market.wait(5)
    market.do(Kind.SET_ACCESS_RULES, (("AAPL", 3, 0),))
    market.order("B", BUY, 5, 100)
    assert market.order("A", SELL, 5, 60) == BEYOND
    market.do(Kind.RELEASE_ORDERS, b"", False)
    assert market.order("A", SELL, 5, 60) == ""


@pytest.mark.parametrize("price", [1, 60, 350])
@pytest.mark.parametrize(
    "phases",
    [{"OPENING_AUCTION": 0, "TRADING": 30, "CLOSED": 900}, {"CLOSING_AUCTION": 0, "CLOSED": 90}],
    ids=["opening", "close"],
)
def test_the_auctions_of_the_schedule_reach_an_agreed_price(phases, price):
    market = Market()
    market.schedule(**phases)
    market.order("X", BUY, 5, price)
    market.order("A", SELL, 5, price)
    market.wait(100)
    assert market.fills() == [(5, price)]


@pytest.mark.parametrize(
    ("buyer", "limit", "close_s"), [("X", 60, 50), ("A", 60, 90), ("X", 0, 90)]
)
def test_the_closing_collar_holds_against_late_lone_and_market_orders(buyer, limit, close_s):
    market = Market()
    market.schedule(CLOSING_AUCTION=0, CLOSED=close_s)
    market.order(buyer, BUY, 5, 60)
    market.order("A", SELL, 5, limit)
    market.wait(100)
    assert (market.listing.trading_state, market.fills()) == (TradingState.CLOSED, [])


@pytest.mark.parametrize(
    ("maker", "bid", "offer", "fills"),
    [
        ("X", 60, 60.1, [(100, 60)]),
        ("X", 299, 300, [(100, 300)]),
        ("X", 60, 100, []),
        ("X", 1, 1.01, []),
        ("A", 60, 60.1, []),
    ],
)
def test_a_market_on_close_order_reaches_a_narrow_quote(maker, bid, offer, fills):
    market = Market()
    market.schedule(CLOSING_AUCTION=0, CLOSED=90)
    market.order("A", sides(bid)[0], 100, tif=AT_THE_CLOSE)
    market.order(maker, BUY, 2_000, bid)
    market.order(maker, SELL, 2_000, offer)
    market.wait(100)
    assert (market.listing.trading_state, market.fills()) == (TradingState.CLOSED, fills)


@pytest.mark.parametrize("end", ["time", "order", "trade", "auction"])
@pytest.mark.parametrize(("resting", "price"), [(60, 60.1), (300, 299)])
def test_a_lone_market_maker_causes_a_warning_and_no_pause(resting, price, end):
    market, (side, opposite) = Market(), sides(price)
    market.order("X", opposite, 5, resting)
    for _ in range(3):
        assert band_warnings(market.state, market.now_ns) == []
        assert market.order("X", side, 5, price) == BEYOND
        market.wait(6)
    assert "`exchange market auction AAPL`" in band_warnings(market.state, market.now_ns)[0]
    if end == "time":
        market.wait(600)
    elif end == "order":
        market.order("Y", opposite, 5, 100)
    elif end == "trade":
        market.trade("A", "Y", 5, 101)
    else:
        market.put(TradingState.AUCTION_CALL)
        assert market.order("X", side, 5, price) == ""
        market.open()
    assert (band_warnings(market.state, market.now_ns), market.pauses) == ([], 0)


@pytest.mark.parametrize(
    ("bid", "gap_s", "rules"), [(99, 6, 7), (60, 0, 7), (60, 601, 7), (60, 6, 6)]
)
def test_slips_cause_no_warning(bid, gap_s, rules):
    market = Market()
    market.follow(rules)
    market.order("X", BUY, 5, bid)
    for _ in range(3):
        market.wait(gap_s)
        assert market.order("A", SELL, 5, 61) == BEYOND
    assert band_warnings(market.state, market.now_ns) == []


# --- stop orders ----------------------------------------------------------------------------------


def waiting(rules: int = 7) -> Market:
    market = Market(200)
    market.follow(rules)
    market.stop(SELL, 200, 95)
    market.trade("X", "Y", 100, 95)
    return market


@pytest.mark.parametrize("kind", ["stop", "trailing", "stop-limit"])
def test_a_protective_stop_takes_the_bid_that_comes_later(kind):
    market = Market(200, AccountType.CASH)
    if kind == "trailing":
        market.order("A", SELL, 200, 0, STOP, GTC, trail_amount=money(5))
    else:
        market.stop(SELL, 200, 95, 80 if kind == "stop-limit" else 0)
    market.trade("X", "Y", 100, 94)
    market.wait(30)
    market.order("X", BUY, 2_000, 93.9)
    assert (market.fills(), market.cancels(), market.pauses) == ([(200, 93.9)], [], 0)


def test_a_stop_ends_if_it_would_open_a_position_and_under_rules_6():
    market = Market(200)
    market.stop(SELL, 150, 95)
    market.stop(SELL, 51, 95)
    market.trade("X", "Y", 100, 94)
    assert (market.open_shares, market.cancels()) == ([150], [(51, "NO_MORE_SHARES")])
    assert waiting(6).cancels() == [(200, "NO_MORE_SHARES")]


@pytest.mark.parametrize(("shares", "stop", "price"), [(200, 95, 84), (-200, 105, 139)])
def test_a_waiting_stop_starts_the_auction(shares, stop, price):
    market, (side, opposite) = Market(shares), sides(price)
    market.stop(side, 200, stop)
    market.order("X", opposite, 200, price)
    market.trade("X", "Y", 100, stop)
    market.wait(15)
    assert market.pauses == 0
    market.wait(130)
    assert (market.fills(), market.pauses) == ([(200, price)], 1)


@pytest.mark.parametrize("firms", ["XY", "BY"])
def test_trades_lead_a_stop_to_37_only_past_an_auction_in_which_others_bid(firms):
    market = waiting()
    market.walk(37, *firms)
    market.order("X", BUY, 200, 37)
    market.wait(60)
    assert (market.fills(), market.pauses) == ([], 1)
    market.order("B", BUY, 300, 93)
    market.wait(90)
    assert market.fills() == [(200, 93)]


def triggered_by_one(sign: int = 1) -> Market:
    """X has triggered A's stop for 200 shares, 5.00 from the price, by a trade with itself."""
    market = Market(sign * 200)
    market.stop(SELL if sign > 0 else BUY, 200, 100 - 5 * sign)
    market.trade("X", "X", 1, 100 - 5 * sign)
    return market


@pytest.mark.parametrize(("sign", "far", "worst"), [(1, 19, 69.26), (-1, 500, 139.75)])
@pytest.mark.parametrize("way", ["far bid", "small bids", "self-trades", "bait", "own limit"])
def test_a_patient_member_leads_a_stop_no_further_than_its_reach(way, sign, far, worst):
    market, (side, opposite) = triggered_by_one(sign), sides(far)
    for step in range(1, 21) if way == "self-trades" else ():
        for each in (side, opposite):
            assert market.order("X", each, 100, 100 * (far / 100) ** (step / 20)) == ""
    for step in range(1, 7):
        if way == "small bids":
            market.order("X", opposite, 20, round(100 * 0.84 ** (sign * step)))
        elif way in ("bait", "own limit") and step == 1:
            market.order("X", opposite, 1, 100 - 20 * sign)
        market.wait(30)
        market.order("X", opposite, 300, far)
        if way == "own limit":
            market.order("X", side, 50, far)
        market.wait(300 if step < 6 else 7_200)
    assert all(sign * price >= sign * worst for _, price in market.fills())
    assert market.open_shares[0] >= 160
    assert market.pauses <= {"far bid": 0, "self-trades": 0, "small bids": 2}.get(way, 1)
    assert not clock_is_due(market.state, market.now_ns + SECOND_NS)


@pytest.mark.parametrize(
    ("firms", "shares", "is_market"),
    [
        ("FFGG", 1, False),
        ("FFGG", 100, False),
        ("FFFF", 1, False),
        ("FFFF", 10, True),
        ("FFGH", 1, True),
    ],
)
def test_a_stop_follows_trades_within_a_firm_only_if_they_are_the_market(
    firms, shares, is_market, monkeypatch
):
    for account, firm in zip("ABXY", firms, strict=True):
        monkeypatch.setitem(FIRMS, account, firm)
    market = triggered_by_one()
    market.walk(37, quantity=shares)
    market.order("X", BUY, 200, 37)
    market.wait(600)
    assert (market.fills(), market.open_shares) == (([(200, 37)], []) if is_market else ([], [200]))


@pytest.mark.parametrize(("stop", "far"), [(94, 19), (106, 400)])
def test_a_stop_that_one_account_triggers_in_an_auction_has_the_reach_from_before(stop, far):
    market, (side, opposite) = Market(200 if stop < 100 else -200), sides(far)
    market.stop(side, 200, stop)
    market.order("Y", BUY, 1, 80)
    for _ in range(2):
        market.order("X", SELL, 1, 80)
        market.wait(5)
    for account in "XY":
        market.do(Kind.CANCEL_ORDERS, account, 1, "C", "", 0)
    market.order("X", side, 50, far)
    market.order("X", opposite, 300, far)
    market.wait(900)
    assert (market.listing.last_price, market.fills(), market.pauses) == (money(far), [], 1)
    market.order("Y", side, 1, far)
    market.wait(150)
    assert market.fills() == [(200, far)]


@pytest.mark.parametrize("is_waiting", [True, False])
@pytest.mark.parametrize(("sign", "price"), [(1, 2), (1, 60), (-1, 900)])
def test_a_stop_fills_after_any_gap_on_which_two_accounts_agree(sign, price, is_waiting):
    market, (side, opposite) = Market(200 * sign), sides(price)
    market.stop(side, 200, 100 - 5 * sign)
    market.trade("X", "Y", 1, 100 - 5 * sign * is_waiting)
    market.order("X", opposite, 205, price)
    for seconds in (5, 130):
        market.order("Y", side, 5, price)
        market.wait(seconds)
    assert (market.fills(), market.pauses) == ([(200, price)], 1)


@pytest.mark.parametrize("units", [40, 10**6])
@pytest.mark.slow
def test_stops_rank_at_their_reach_also_in_an_auction_in_pieces(units, monkeypatch):
    market = Market(200)
    for limit in (0, 50, 0, 75):
        market.stop(SELL, 50, 95, limit)
    market.trade("X", "X", 1, 95)
    market.order("Y", BUY, 130, 80)
    market.wait(30)
    market.order("X", BUY, 500, 20)
    market.order("B", SELL, 10, 20)
    market.do(Kind.CLOCK_TICK)
    market.wait(60)
    monkeypatch.setattr(market_change_stages, "SMALL_MARKET", 0)
    monkeypatch.setattr(work, "UNITS_TOGETHER", units)
    market.now_ns += 60 * SECOND_NS
    market.entry((Kind.CLOCK_TICK,))
    for _ in range(100):
        if not market.state.work.waiting:
            break
        market.restart()
        market.apply(CONTINUE)
    assert not market.state.work.waiting
    assert market.fills() == [(50, 69.26), (50, 69.26), (20, 69.26)]


def test_a_stub_quote_gets_no_shares_and_starts_no_pause():
    market = waiting()
    market.order("X", BUY, 1_000, 1)
    market.wait(30)
    assert market.pauses == 0
    market.order("Y", BUY, 10, 84)
    market.wait(200)
    assert (market.fills(), market.open_shares, market.pauses) == ([(10, 84)], [190], 1)
    assert not market.state.band_interest.stops


def test_a_waiting_stop_follows_its_position():
    market = waiting()
    market.trade("X", "A", 150, 96)
    (reduced,) = of_kind(market.log, EventKind.ORDER_REDUCED)
    assert (reduced.reason, reduced.terms[0]) == (CancelReason.POSITION_REDUCED, money(95))
    market.order("X", BUY, 1_000, 94)
    assert market.fills() == [(150, 96), (50, 94)]


def test_a_replace_of_a_waiting_stop_has_all_checks_and_lets_only_a_closing_one_wait():
    market = Market(-100, AccountType.MARGIN, 30_000)
    market.stop(BUY, 50, 105)
    market.trade("X", "Y", 100, 105)
    assert market.replace(10_000, 0) == "BUYING_POWER"
    assert (market.replace(100, 0), market.open_shares) == ("", [100])
    assert (market.replace(101, 0), market.cancels()) == ("", [(101, "NO_MORE_SHARES")])
    market.wait(5)


@pytest.mark.parametrize(("stop", "price"), [(50, 65), (150, 120)])
def test_a_liquidation_shrinks_a_stop(stop, price):
    market, (side, opposite) = Market(0, AccountType.MARGIN, 10_000), sides(price)
    market.do(
        *SetMarginRules(Kind.SET_MARGIN_RULES, **US_RULES._replace(call_deadline_s=0)._asdict())
    )
    market.trade(*("AX" if side == SELL else "XA"), 200, 100, SHORT)
    market.stop(side, 200, stop)
    market.walk(price)
    market.order("X", opposite, 2_000, price)
    market.wait(120)
    held = abs(market.account.positions["AAPL"].quantity)
    assert 0 < held < 200
    assert market.open_shares == [held]


def test_a_margin_call_cancels_an_older_order_instead_of_the_stop():
    market = Market(0, AccountType.MARGIN, 14_000)
    market.trade("A", "X", 200, 100)
    assert market.order("A", SELL, 10, 110) == ""
    market.stop(SHORT, 200, 95)
    market.do(Kind.SET_MARK, "AAPL", money(37), True)
    market.wait(120)
    assert (market.cancels(), market.open_shares) == ([(10, "MARGIN_CALL")], [200])


def test_a_stop_loss_that_waits_under_rules_6_keeps_its_edge_and_gets_its_auction():
    market = Market(200)
    market.follow(6)
    legs = ("P", 2, money(110), ()), ("S", STOP, 0, (money(95),))
    rows = tuple((name, "", "AAPL", SELL, kind, GTC, 200, *rest, b"") for name, kind, *rest in legs)
    market.do(Kind.ENTER_LINKED_ORDERS, "A", 1, "L", 2, rows, 0)
    market.trade("X", "Y", 100, 95)
    market.order("X", BUY, 200, 70)
    market.wait(60)
    assert (market.pauses, len(market.state.stop_edges.reaches)) == (0, 1)
    market.follow(7)
    market.wait(150)
    assert (market.fills(), list(market.state.stop_edges.rows())) == ([(200, 70)], [])


# --- at random ------------------------------------------------------------------------------------


class ThinMarket(Market):
    """Few orders at wild prices. `script` has all commands with their times."""

    def __init__(self, seed: int):
        self.script: list[tuple[int, tuple]] = []
        super().__init__(100)
        chance = Random(seed)
        for step in range(500):
            if step == 440:
                self.schedule(TRADING=0, CLOSING_AUCTION=200, CLOSED=500)
            self._act(chance)

    def run(self, command):
        self.script.append((self.now_ns + SECOND_NS, tuple(command)))
        return super().run(command)

    def _act(self, chance: Random) -> None:
        who, side, shares = chance.choice("AABX"), chance.choice((BUY, SELL)), chance.randint(1, 60)
        last = min(max(self.listing.auction_reference / 10_000, 20), 500)
        price = round(last * chance.choice((0.1, 0.6, 0.85, 0.95, 1, 1.05, 1.2, 1.6, 7)))
        what = chance.random()
        if what < 0.3:
            self.now_ns += chance.choice((5, 20, 60)) * SECOND_NS
            self.do(Kind.CLOCK_TICK)
        elif what < 0.38:
            self.do(Kind.CANCEL_ORDERS, who, 1, f"N{self.number()}", "", side)
        elif what < 0.53:
            limit, kind = chance.choice(((0, STOP), (price, STOP_LIMIT)))
            self.order(who, side, shares, limit, kind, GTC, stop_price=money(round(last)))
        elif what < 0.63 and (own := list(self.state.sessions[who].open_orders.values())):
            order = chance.choice(own)
            head = Kind.REPLACE_ORDER, who, 1, f"N{self.number()}", order.cl_ord_id, "AAPL"
            asked = order.side, order.order_type, order.time_in_force
            self.do(*head, *asked, shares, order.price and money(price))
        else:
            self.order(who, side, shares, chance.choice((0, price, price, price)))


@pytest.mark.slow
@pytest.mark.parametrize("seed", seeds(range(1, 21), in_ci=2))
def test_a_thin_market_has_the_events_of_the_oracle(seed):
    market, oracle = ThinMarket(seed), NaiveLinks(sessions.CLOSED_ORDERS_KEPT)
    assert first_difference(ExchangeStateMachine(), oracle, market.script, 5, 25) == ""
    assert market.pauses
    assert of_kind(market.log, EventKind.ORDER_ADJUSTED)
