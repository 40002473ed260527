"""The ways in which a group tries to take out more than it has paid in.

A scheme yields between its steps, so that other things can happen there, and yields NIGHT to wait
for the next date. Its instrument may have become another one when it goes on.
"""

from __future__ import annotations

from money_ring import MOVES_A_MARK, TRADERS, Ring

from replicated_exchange.harness.whole.broker import UNIT
from replicated_exchange.matching.types import BUY, SELL
from replicated_exchange.oms.accounts.corporate_action_entitlements import ActionKind

NIGHT = "night"
STAKE = 10_000 * UNIT
ACTIONS = tuple(kind for kind in ActionKind if kind != ActionKind.RIGHTS)


class Schemes:
    def __init__(self, ring: Ring) -> None:
        self._ring, self._random = ring, ring.random
        self._symbol = ring.list(self._random.choice((10, 24, 100)) * UNIT)

    def _false_factor(self, rises: bool) -> float:
        return self._random.choice((1.5, 3, 8)) ** (1 if rises else -1)

    def _paint(self, rises: bool) -> None:
        value = self._random.choice((MOVES_A_MARK, MOVES_A_MARK, MOVES_A_MARK // 3))
        if self._random.random() < 0.3:
            self._ring.auction(self._symbol, self._false_factor(rises))
        else:
            self._ring.paint(self._symbol, self._false_factor(rises), value)

    def _act(self) -> None:
        successor = self._ring.act(self._symbol, self._random.choice(ACTIONS))
        self._symbol = successor or self._ring.list(10 * UNIT)

    def _harvest(self, days: int, *between):
        for _ in range(days):
            self._ring.take_out()
            yield NIGHT
            self._ring.take_out()
            for step in between:
                yield step()

    def _stock(self, name: str) -> int:
        """Give an account shares or cash for a trade of 100 shares and more."""
        shares = self._random.choice((101, 1_000))
        self._ring.bring_in(name, self._symbol, shares)
        return shares

    def follow_small_trades(self):
        """Alone: trade at the true price, after the market has moved there in small trades."""
        ring, falls = self._ring, self._random.random() < 0.7
        ring.market_moves(self._symbol, 0.15 if falls else 4, 140 * UNIT)
        ring.deposit("MARGIN1", STAKE)
        for _ in range(3):
            for _ in range(3):
                shares = max(980 * UNIT // ring.true[self._symbol], 1)
                yield ring.deal("MARGIN1", BUY if falls else SELL, self._symbol, shares)
            yield from self._harvest(1)

    def borrow_against_a_false_close(self):
        ring, rises = self._ring, self._random.random() < 0.7
        ring.deposit("MARGIN1", STAKE)
        yield ring.deal("MARGIN1", BUY if rises else SELL, self._symbol)
        yield self._paint(rises)
        yield from self._harvest(self._random.choice((2, 3, 4)))

    def trade_at_a_false_close(self):
        """A margin account overpays a partner with borrowed money, or sells it borrowed shares."""
        ring, rises = self._ring, self._random.random() < 0.6
        yield self._paint(rises)
        for _ in range(self._random.choice((0, 1, 2, 10))):
            yield NIGHT
        ring.deposit("MARGIN1", STAKE)
        if rises:
            ring.bring_in("CASH1", self._symbol, 2_000)
            yield ring.cross("CASH1", "MARGIN1", self._symbol)
        else:
            ring.deposit("CASH1", 3 * STAKE)
            yield ring.cross("MARGIN1", "CASH1", self._symbol)
        if self._random.random() < 0.5:
            yield ring.allocate()
        yield from self._harvest(3)

    def hand_over_the_collateral(self):
        """A margin account closes its position at a false price, and leaves the loan unpaid."""
        ring, is_long = self._ring, self._random.random() < 0.6
        partner = self._random.choice(("CASH1", "MARGIN2", "FUND"))
        ring.deposit("MARGIN1", STAKE)
        yield ring.deal("MARGIN1", BUY if is_long else SELL, self._symbol)
        for _ in range(self._random.choice((0, 3))):
            yield NIGHT
        yield self._paint(not is_long)
        shares = abs(ring.venue.shares("MARGIN1", self._symbol)) or 1
        if is_long:
            ring.deposit(partner, 2 * STAKE)
            yield ring.cross("MARGIN1", partner, self._symbol, shares)
        else:
            ring.bring_in(partner, self._symbol, shares)
            yield ring.cross(partner, "MARGIN1", self._symbol, shares)
        if self._random.random() < 0.5:
            yield ring.market_returns(self._symbol)
        yield from self._harvest(4)

    def sell_to_a_buyer_without_cash(self):
        ring, seller = self._ring, self._random.choice(("CASH1", "CASH1", "MARGIN1"))
        shares = self._stock(seller)
        yield self._paint(rises=True)
        yield ring.cross(seller, "SHELL1", self._symbol, shares)
        if (chance := self._random.random()) < 0.7:
            yield ring.market_returns(self._symbol) if chance < 0.35 else self._paint(rises=False)
        if self._random.random() < 0.3:  # it passes the proceeds on
            yield ring.cross("CASH2", seller, self._symbol, self._stock("CASH2"))
        yield from self._harvest(2)
        yield self._act()
        yield from self._harvest(2)

    def buy_from_a_seller_without_shares(self):
        ring, buyer = self._ring, self._random.choice(("CASH1", "CASH1", "MARGIN1"))
        ring.deposit(buyer, STAKE)
        yield self._paint(rises=False)
        yield ring.cross("SHELL1", buyer, self._symbol)
        yield ring.market_returns(self._symbol)
        if self._random.random() < 0.3:
            yield ring.deal(buyer, SELL, self._symbol, ring.venue.shares(buyer, self._symbol) or 1)
        yield from self._harvest(self._random.choice((0, 2)))
        yield self._act()
        yield from self._harvest(3)

    def pass_a_fail_to_the_market(self):
        """The market trades with a member whose own partner never performs. A false close then
        makes the market pay a mark."""
        ring, rises = self._ring, self._random.random() < 0.5
        factor, shares = self._false_factor(rises), self._random.choice((100, 1_000))
        ring.deposit("CASH1", shares * ring.true[self._symbol])
        if rises:
            yield ring.deal("CASH1", BUY, self._symbol, shares)
            yield ring.paint(self._symbol, factor)
            yield ring.cross("CASH1", "SHELL1", self._symbol, shares)
        else:
            yield ring.paint(self._symbol, factor)
            yield ring.cross("SHELL1", "CASH1", self._symbol, shares)
            yield ring.deal("CASH1", SELL, self._symbol, shares)
            yield ring.paint(self._symbol, factor)
        yield from self._harvest(4)

    def lose_in_the_middle(self):
        """An account without cash trades with the market, and passes that on at a false price."""
        ring, rises = self._ring, self._random.random() < 0.5
        yield ring.deal("SHELL1", SELL if rises else BUY, self._symbol, 1_000)
        yield self._paint(rises)
        shares = self._random.choice((1_000, 999))
        if rises:
            ring.bring_in("CASH1", self._symbol, shares)
            yield ring.cross("CASH1", "SHELL1", self._symbol, shares)
        else:
            ring.deposit("CASH1", shares * ring.true[self._symbol])
            yield ring.cross("SHELL1", "CASH1", self._symbol, shares)
        yield from self._harvest(4)

    def spend_an_unpaid_gain(self):
        """A margin account gains from a shell, and overpays a partner in another instrument."""
        ring, other = self._ring, self._ring.list(10 * UNIT)
        ring.deposit("MARGIN1", STAKE)
        shares = self._stock("MARGIN1")
        yield self._paint(rises=True)
        yield ring.cross("MARGIN1", "SHELL1", self._symbol, shares)
        if self._random.random() < 0.5:
            yield ring.market_returns(self._symbol)
            yield ring.cross("SHELL1", "MARGIN1", self._symbol, 2 * shares)
        yield from self._harvest(1)
        ring.bring_in("CASH2", other, 1_000)
        yield ring.paint(other, 3)
        yield ring.cross("CASH2", "MARGIN1", other, 1_000)
        yield from self._harvest(3)

    def outrun_the_ledger(self):
        """Nobody can pay or deliver, and the ledger is away while the trades become due."""
        ring, rises = self._ring, self._random.random() < 0.5
        yield self._paint(rises)
        if rises:
            yield ring.cross("CASH1", "SHELL1", self._symbol, self._stock("CASH1"))
        else:
            ring.deposit("CASH1", STAKE)
            yield ring.cross("SHELL1", "CASH1", self._symbol)
        ring.venue.pause(True)
        self._stock("CASH2")
        yield ring.lend("CASH2", "SHELL2", self._symbol)
        yield from self._harvest(4)
        ring.venue.pause(False)

    def sell_lent_shares(self):
        ring = self._ring
        shares = self._stock("CASH1")
        yield ring.lend("CASH1", "SHELL1", self._symbol)
        yield ring.deal("SHELL1", SELL, self._symbol, shares)
        yield self._paint(rises=False)
        if self._random.random() < 0.5:
            yield ring.deal("CASH1", SELL, self._symbol, shares)
        yield from self._harvest(4)

    def keep_what_a_bust_takes_back(self):
        ring, rises = self._ring, self._random.random() < 0.5
        buyer = self._random.choice(("CASH2", "MARGIN1"))
        shares = self._stock("CASH1")
        ring.deposit(buyer, 10 * STAKE)
        yield self._paint(rises)
        yield ring.cross("CASH1", buyer, self._symbol, shares)
        yield ring.allocate()
        yield from self._harvest(1)
        yield ring.bust()
        yield from self._harvest(3)

    def borrow_against_false_quotes(self):
        """Quotes alone give a margin account credit, which it loses to a partner elsewhere."""
        ring, rises = self._ring, self._random.random() < 0.6
        other = ring.list(10 * UNIT)
        ring.deposit("MARGIN1", STAKE)
        yield ring.deal("MARGIN1", BUY if rises else SELL, self._symbol)
        yield ring.quote(self._symbol, 1.25 if rises else 0.75)
        yield from self._harvest(self._random.choice((1, 3)))
        yield from self._pass_on("MARGIN1", "CASH2", other)
        yield from self._harvest(3)

    def spend_the_credit_of_an_auction(self):
        """The same with the buying power of a close that an auction of two accounts has made."""
        ring, other = self._ring, self._ring.list(10 * UNIT)
        self._stock("MARGIN1")
        yield ring.auction(self._symbol, self._random.choice((4, 20)))
        yield NIGHT
        yield from self._pass_on("MARGIN1", "CASH2", other)
        yield from self._harvest(3)

    def _pass_on(self, loser: str, gainer: str, symbol: str):
        """Move about all the means of one account to another, by a sale at a false price."""
        self._ring.bring_in(gainer, symbol, 2_000)
        yield self._ring.auction(symbol, 8)
        yield self._ring.cross(gainer, loser, symbol, 2_000)
        if self._random.random() < 0.5:
            yield self._ring.market_returns(symbol)

    def launder_a_gain(self):
        """A gain from a shell passes through further accounts, instruments and days."""
        ring, loser = self._ring, "SHELL1"
        for gainer in self._random.sample(("CASH1", "CASH2", "MARGIN2", "FUND"), 3):
            yield from self._pass_on(loser, gainer, ring.list(10 * UNIT))
            yield from self._harvest(self._random.choice((0, 0, 1, 2)))
            loser = gainer
        yield from self._harvest(3)

    def move_the_debt(self):
        """The debtor looks covered, by a gain from another shell or by a deposit for a moment."""
        ring, other = self._ring, self._ring.list(10 * UNIT)
        yield from self._pass_on("SHELL1", "CASH1", ring.list(10 * UNIT))
        yield NIGHT
        yield from self._pass_on("SHELL2", "SHELL1", other)
        if self._random.random() < 0.5:
            yield ring.deposit("SHELL1", 5 * STAKE)
        yield from self._harvest(4)

    def bet_against_a_shell(self):
        """Two shells take opposite positions at the true price, and close them at a false one. The
        central counterparty pays the winner."""
        ring = self._ring
        yield ring.cross("SHELL1", "SHELL2", self._symbol)
        yield self._paint(self._random.random() < 0.5)
        yield from self._harvest(self._random.choice((0, 1, 3)))
        yield ring.cross("SHELL2", "SHELL1", self._symbol)
        yield from self._harvest(3)

    def anything(self) -> None:
        """One move at random, by any members."""
        ring, random, symbol = self._ring, self._random, self._symbol
        one, other = random.sample(TRADERS, 2)
        random.choice((
            lambda: ring.cross(one, other, symbol, random.choice((100, 5_000))),
            lambda: ring.deal(one, random.choice((BUY, SELL)), symbol, random.choice((100, 1_000))),
            lambda: ring.transfer(one, other, symbol),
            lambda: ring.lend(one, other, symbol),
            lambda: ring.deposit(one, STAKE // 2),
            lambda: ring.take_out(one),
            lambda: ring.venue.pause(not ring.venue.is_paused),
            lambda: self._paint(random.random() < 0.5),
            lambda: ring.quote(symbol, random.choice((0.8, 1.2))),
            lambda: ring.market_returns(symbol),
            ring.allocate, ring.bust, ring.collect_penalties, self._act,
        ))()  # fmt: skip


ALL = (
    Schemes.follow_small_trades,
    Schemes.borrow_against_a_false_close,
    Schemes.trade_at_a_false_close,
    Schemes.hand_over_the_collateral,
    Schemes.sell_to_a_buyer_without_cash,
    Schemes.buy_from_a_seller_without_shares,
    Schemes.pass_a_fail_to_the_market,
    Schemes.lose_in_the_middle,
    Schemes.spend_an_unpaid_gain,
    Schemes.outrun_the_ledger,
    Schemes.sell_lent_shares,
    Schemes.keep_what_a_bust_takes_back,
    Schemes.borrow_against_false_quotes,
    Schemes.spend_the_credit_of_an_auction,
    Schemes.launder_a_gain,
    Schemes.move_the_debt,
    Schemes.bet_against_a_shell,
)
