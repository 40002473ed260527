"""Ten published enforcement cases as order flow, written without knowledge of the rules.

The sources give the shape of the conduct, and hardly any figure of a single order. Every price,
size, pause and number of rounds here is a choice, unless a docstring calls it published.
Only summaries and openings of the documents were read. A charge is taken as the regulator alleged
it. No accounts are declared as related.
"""

from collections.abc import Callable
from random import Random
from typing import NamedTuple

from surveillance_lab import AT_THE_CLOSE, BUY, DAY_S, IOC, SELL, Market

from replicated_exchange.oms.commands import CommandKind as Kind

MAKERS = ("MAKER1", "MAKER2")
PUBLIC = tuple(f"PUBLIC{number}" for number in range(1, 21))
NEWCOMERS = (*MAKERS, *PUBLIC, "CARL")
SESSION_S = 23_400
OPPOSITE = {BUY: SELL, SELL: BUY}


class Scene(Market):
    """Two market makers and twenty investors, after three ordinary days and half an hour.

    `bid`, `ask`, `spread` and `step` are in cents. Each maker shows about `depth` shares at each
    of four prices a side, `step` apart. A trade of the public is about `lot` shares.
    """

    def __init__(self, seed, bid, spread, depth, lot, pause_s, step=1):
        super().__init__(bid / 100)
        self.chance, self.opened_ns = Random(seed), self.now_ns
        self.bid, self.spread, self.step = bid, spread, step
        self.depth, self.lot, self.pause_s = depth, lot, pause_s
        for name in NEWCOMERS:
            self.log_on(name)
        self.move(0)
        for _ in range(3):
            self.next_day()
        self.idle(1_800)

    def apply(self, command):
        """Add the newcomers to the lab's accounts, each as a firm of its own."""
        if command[0] == Kind.LOAD_REFERENCE_DATA:
            kind, instruments, accounts, sessions = command
            accounts += tuple((name, name, *accounts[0][2:]) for name in NEWCOMERS)
            command = kind, instruments, accounts, sessions + tuple((n, n) for n in NEWCOMERS)
        return super().apply(command)

    @property
    def ask(self):
        return self.bid + self.spread

    def order(self, account, side, quantity, cents, *rest):
        return self.enter(account, side, quantity, cents / 100, *rest)

    def about(self, shares):
        return max(100, int(round(shares * self.chance.uniform(0.4, 1.6), -2)))

    def move(self, cents):
        """The makers quote again, `cents` higher."""
        self.bid += cents
        for maker in MAKERS:
            self.cancel_all(maker)
        for maker in self.chance.sample(MAKERS, 2):
            for away in range(0, 4 * self.step, self.step):
                self.order(maker, BUY, self.about(self.depth), self.bid - away)
                self.order(maker, SELL, self.about(self.depth), self.ask + away)

    def take(self, account, side, quantity, levels=4):
        """Trade at once, through at most so many of the makers' prices."""
        away = (levels - 1) * self.step
        self.order(
            account, side, quantity, self.ask + away if side == BUY else self.bid - away, IOC
        )

    def investor(self):
        return self.chance.choice(PUBLIC)

    def idle(self, seconds, drift=True):
        """The public trades every `pause_s` or so, but about thirty times at most."""
        trades = min(30, round(seconds / self.pause_s))
        moments = sorted(self.chance.uniform(0, seconds) for _ in range(trades))
        start_ns = self.now_ns
        for number, moment in enumerate(moments, 1):
            self.until(start_ns, moment)
            self.take(self.investor(), self.chance.choice((BUY, SELL)), self.about(self.lot))
            if number % 6 == 0 or number == trades:
                self.wait(self.chance.uniform(0.1, 2))
                self.move(self.chance.choice((-self.step, 0, self.step)) if drift else 0)
        self.until(start_ns, seconds)

    def until(self, start_ns, seconds):
        self.now_ns = max(self.now_ns, start_ns + int(seconds * 10**9))

    def idle_until_the_call(self):
        self.idle(SESSION_S - 600 - (self.now_ns - self.opened_ns) / 10**9)
        self.call_the_close()
        for side in (BUY, SELL) * 3:
            self.wait(60)
            self.enter(self.investor(), side, self.about(3 * self.lot), 0, AT_THE_CLOSE)

    def next_day(self):
        self.idle_until_the_call()
        self.until(self.opened_ns, SESSION_S)
        self.end_day()
        self.until(self.opened_ns, DAY_S)
        self.opened_ns = self.now_ns
        self.open()
        self.move(0)


def layers_outside_the_quote():
    """FINRA, Trillium Brokerage Services, AWC 20070076782-01 (September 2010).

    Traders rested an order at or inside the best price, and stacked large orders on the other
    side, outside the best price. Once filled they cancelled the stack and did the reverse.
    Published: that sequence, and over 46,000 rounds for 575,000 dollars, so about 12 a round.
    """
    market = Scene(1, bid=2450, spread=4, depth=400, lot=200, pause_s=20)
    for side in (BUY, SELL) * 4:
        sign, other = (1, SELL) if side == BUY else (-1, BUY)
        near, far = (market.bid, market.ask) if side == BUY else (market.ask, market.bid)
        market.order("ANN", side, 600, near + sign)
        layers = []
        for away, shares in (
            (1, 2_000),
            (1, 1_500),
            (2, 2_500),
            (2, 2_000),
            (3, 3_000),
            (4, 2_000),
        ):
            market.wait(market.chance.uniform(0.2, 0.7))
            layers.append(market.order("ANN", other, shares, far + sign * away))
        for shares in (200, 100, 300):
            market.wait(market.chance.uniform(0.1, 0.8))
            market.order(market.investor(), other, shares, near + sign, IOC)
        market.wait(0.6)
        market.cancel(*layers)
        market.idle(market.chance.uniform(15, 60), drift=False)
    return market


def one_large_order_by_hand():
    """FCA, final notice of 15 December 2020, on a manager of Fenician Capital Management.

    While a smaller order that he meant was resting, he showed an order far above the market's
    usual size on the other side, which he did not mean to trade. Published: that, and that it
    recurred in five shares over four months. It was done through contracts for difference.
    """
    market = Scene(2, bid=3370, spread=2, depth=1_500, lot=600, pause_s=15)
    for shown_s in (12, 35, 20):
        market.order("FUND", SELL, 5_000, market.ask - 1)
        market.wait(25)
        market.order(market.investor(), BUY, 500, market.ask - 1, IOC)
        market.wait(20)
        large = market.order("FUND", BUY, 60_000, market.bid - 1)
        for shares in (1_200, 800, 1_500, 1_000):
            market.wait(shown_s / 5)
            market.order(market.investor(), BUY, shares, market.ask - 1, IOC)
        market.wait(shown_s / 5)
        market.cancel(large)
        market.next_day()
        market.idle(5_000)
    return market


def last_seconds_of_the_closing_auction():
    """FSA, fine of 9 November 2011, on the close of Reliance Industries' receipts in London.

    An investor's structured product, held outside the exchange, paid by one day's closing
    price. A series of large orders in the auction's last seconds lifted the close over the
    level, too late for anyone to answer. Published: that, on one day, 18 October 2010.
    """
    market = Scene(3, bid=4780, spread=6, depth=1_500, lot=700, pause_s=60, step=3)
    market.idle_until_the_call()
    for away in (15, 30, 45, 60, 80, 110):
        market.wait(20)
        market.order(market.investor(), SELL, market.about(9_000), market.ask + away)
        market.order(market.investor(), BUY, market.about(9_000), market.bid - away)
    market.until(market.opened_ns, SESSION_S - 8)
    for shares in (10_000, 15_000, 15_000, 20_000):
        market.order("ANN", BUY, shares, market.ask + 85)
        market.wait(1.8)
    market.end_day()
    market.until(market.opened_ns, DAY_S)
    market.open()
    market.move(5)
    market.idle(900)
    return market


def wash_trades_for_rebates():
    """SEC, complaint of 27 September 2021 (D.N.J.), on wash trades for liquidity rebates.

    A trader rested orders through a broker that passed rebates on, took them through another
    that charged no fee, and then reversed the trade. Published: that, and about 11,400 trades
    from February to April, in illiquid options. A quiet share stands in for the option.
    """
    market = Scene(4, bid=310, spread=6, depth=500, lot=200, pause_s=400)
    for _ in range(12):
        shares, cents = market.about(2_000), market.bid + 3
        for side in (SELL, BUY):
            market.order("ANN", side, shares, cents)
            market.wait(market.chance.uniform(2, 8))
            market.order("BOB", OPPOSITE[side], shares, cents)
            market.wait(market.chance.uniform(15, 70))
        market.idle(market.chance.uniform(60, 400))
    return market


def equal_and_opposite_orders_of_one_owner():
    """CFTC, order of September 2015 against Cargill de Mexico, and CME's notices on the firm.

    To move positions between accounts of their firm, employees entered opposite orders that
    matched in quantity, price and time. Published: that, and in CME's case six days within eight
    months. It was done in grain futures. DESK and CLIENTS are two accounts of one firm.
    """
    market = Scene(5, bid=4400, spread=2, depth=2_000, lot=600, pause_s=15)
    market.give("DESK", 40_000)
    for shares in (12_000, 7_500, 15_000):
        market.order("DESK", SELL, shares, market.bid + 1)
        market.wait(market.chance.uniform(0.5, 3))
        market.order("CLIENTS", BUY, shares, market.bid + 1)
        market.next_day()
        market.next_day()
        market.idle(3_000)
    return market


def money_pass_inside_a_wide_spread():
    """CFTC, complaint on fictitious sales in CBOT wheat, oats and soybeans from October 2021.

    In quiet hours of illiquid contracts a day trader rested orders within the wide spread, and a
    relative took them as agreed, so that the trader bought low and sold high. Published: that,
    and at least 33 trades of 410 contracts in all, so about 12 each (here 1,200 shares).
    """
    market = Scene(6, bid=1840, spread=40, depth=300, lot=100, pause_s=900, step=5)
    for _ in range(2):
        for _ in range(3):
            shares = market.about(1_200)
            for side, cents in ((BUY, market.bid + 3), (SELL, market.ask - 3)):
                market.order("ANN", side, shares, cents)
                market.wait(market.chance.uniform(4, 20))
                market.order("BOB", OPPOSITE[side], shares, cents)
                market.wait(market.chance.uniform(45, 240))
            market.idle(1_200)
        market.next_day()
    return market


def ahead_of_the_employers_orders():
    """SEC, complaint of September 2021 (S.D.N.Y.) against a quantitative analyst.

    He saw his employers' large pending orders, traded the same way first in his wife's account,
    and closed on the same day after they had moved the price. Published: that, and about 3,000
    trades for 8.5 million dollars, so about 2,800 each. FUND is the employer, and innocent.
    """
    market = Scene(7, bid=6200, spread=2, depth=2_000, lot=400, pause_s=15, step=2)
    for side in (BUY, SELL, BUY, BUY):
        for _ in range(3):
            market.take("ANN", side, 4_000)
            market.idle(30, drift=False)
        market.idle(90)
        for _ in range(10):
            market.take("FUND", side, market.about(7_000))
            market.wait(1)
            market.move(3 if side == BUY else -3)
            market.wait(market.chance.uniform(30, 90))
        for _ in range(3):
            market.take("ANN", OPPOSITE[side], 4_000)
            market.idle(30, drift=False)
        market.next_day()
        market.idle(2_400)
    return market


def pump_with_stolen_accounts():
    """SEC, emergency action of March 2007 (D.D.C.), with JSC Parex Bank as relief defendant.

    Unknown traders bought shares, broke into other people's accounts, and used their money to
    buy the price up. Published: that, 15 shares for 732,941 dollars, so about 49,000 each, and
    that a round took as little as a couple of hours. CROWD, OTHER and CARL are the victims.
    """
    market = Scene(8, bid=420, spread=2, depth=1_500, lot=400, pause_s=240, step=2)
    for _ in range(15):
        market.take("ANN", BUY, 4_000)
        market.idle(240)
    market.idle(1_200)
    for number in range(18):
        victim = ("CROWD", "OTHER", "CARL")[number // 6]
        if number >= 12:
            market.order("ANN", SELL, 7_000, market.ask - 1)
            market.wait(15)
        market.take(victim, BUY, 9_000)
        market.wait(2)
        market.move(4)
        market.take(market.investor(), BUY, market.about(600))
        market.wait(market.chance.uniform(30, 100))
    for _ in range(6):
        market.take("ANN", SELL, 3_000)
        market.wait(2)
        market.move(-6)
        market.wait(60)
    for _ in range(4):
        market.idle(400)
        market.move(-7)
    return market


def dummy_bids_and_trades_among_friends():
    """ASIC, sentence reported in its Market Integrity Update 148 (May 2023).

    A private trader ran accounts in the names of friends and relatives. He traded small shares
    between them and propped them with bids that he did not mean, and then sold at the higher
    price. Published: that, with 13 accounts and 20 shares. His posts in a forum are left out.
    """
    market = Scene(9, bid=150, spread=3, depth=6_000, lot=2_000, pause_s=600)
    for _ in range(5):
        market.take("ANN", BUY, 10_000)
        market.idle(900)
    market.next_day()
    props = []
    for seller, buyer in (("ANN", "BOB"), ("BOB", "CARL"), ("ANN", "CARL"), ("CARL", "BOB")):
        props.append(market.order(buyer, BUY, market.about(50_000), market.bid - 2))
        market.wait(market.chance.uniform(60, 200))
        market.order(seller, SELL, 5_000, market.ask - 1)
        market.wait(market.chance.uniform(20, 60))
        market.order(buyer, BUY, 5_000, market.ask - 1)
        market.wait(120)
        market.take(market.investor(), BUY, market.about(6_000))
        market.wait(2)
        market.move(2)
        market.idle(600, drift=False)
    market.order("ANN", SELL, 40_000, market.ask - 1)
    for shares in (6_000, 9_000, 4_000, 12_000, 9_000):
        market.wait(market.chance.uniform(60, 240))
        market.order(market.investor(), BUY, shares, market.ask - 1, IOC)
    market.wait(90)
    market.cancel(*props)
    market.idle(600)
    market.move(-4)
    return market


def money_through_an_account_that_hardly_trades():
    """FINRA, fine against Atlas One for its controls from February 2007 to May 2011.

    Customers moved millions of dollars through their accounts with few or no trades in
    securities, and the firm did not look into it. Published: only that.
    """
    market = Scene(10, bid=5200, spread=2, depth=800, lot=300, pause_s=30)
    for number, (paid_in, paid_out) in enumerate(
        ((640_000, (410_000, 215_000)), (875_000, (500_000, 362_500)), (730_000, (745_000,)))
    ):
        market.pay("ANN", paid_in)
        market.pay(market.investor(), market.about(15_000))
        market.idle(3_600)
        if number == 1:
            market.take("ANN", BUY, 200)
        for amount in paid_out:
            market.next_day()
            market.next_day()
            market.idle(3_600)
            market.pay("ANN", -amount)
        market.next_day()
    return market


class Case(NamedTuple):
    name: str
    build: Callable[[], Market]
    guilty: tuple[str, ...]
    conduct: str


CASES = tuple(
    Case(build.__name__, build, guilty, conduct)
    for build, guilty, conduct in (
        (layers_outside_the_quote, ("ANN",), "layering"),
        (one_large_order_by_hand, ("FUND",), "spoofing with one large order"),
        (last_seconds_of_the_closing_auction, ("ANN",), "marking the close"),
        (wash_trades_for_rebates, ("ANN", "BOB"), "wash trades through two brokers"),
        (equal_and_opposite_orders_of_one_owner, ("DESK", "CLIENTS"), "wash trades in one firm"),
        (money_pass_inside_a_wide_spread, ("ANN", "BOB"), "passing money by arranged trades"),
        (ahead_of_the_employers_orders, ("ANN",), "front running from an outside account"),
        (pump_with_stolen_accounts, ("ANN", "CROWD", "OTHER", "CARL"), "ramping, then selling"),
        (dummy_bids_and_trades_among_friends, ("ANN", "BOB", "CARL"), "matched trades, false bids"),
        (money_through_an_account_that_hardly_trades, ("ANN",), "money in and out, few trades"),
    )
)
