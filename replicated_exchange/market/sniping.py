"""An experiment: what a fast trader earns from stale quotes, with and without fair access.

    python -m replicated_exchange.market.sniping

The hidden value changes once a second, and makers and sniper learn of it at the same moment. The
sniper's order and the makers' cancels then race to the exchange. Two further snipers try to get
around the rules. See docs/rules/fair-access.md.
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Sequence
from typing import Final, NamedTuple

from replicated_exchange.market.floor import Agent
from replicated_exchange.market.makers import MarketMaker
from replicated_exchange.market.messages import MILLISECOND_NS, SECOND_NS
from replicated_exchange.market.offline import START_NS, OfflineMarket, usual_instruments
from replicated_exchange.market.population import ACCOUNTS
from replicated_exchange.market.takers import NoiseTrader, Slicer, ValueTrader
from replicated_exchange.market.trader import IOC, Setting
from replicated_exchange.market.value import HiddenValue
from replicated_exchange.matching.types import (
    BUY,
    DAY,
    PEGGED,
    SELL,
    OrderType,
    PegType,
    SelfTradeAction,
    opposite_side,
)
from replicated_exchange.oms.commands import CommandKind, SetAccessRules
from replicated_exchange.oms.events import Event, EventKind, OrderExecuted
from replicated_exchange.oms.price import format_amount
from replicated_exchange.oms.state.fair_access import AccessRule
from replicated_exchange.oms.terms import Instruction, Terms

SYMBOL: Final = "AAPL"
RULES: Final = {
    "none": AccessRule(SYMBOL),
    "delay of 1 ms": AccessRule(SYMBOL, delay_ms=1),
    "delay of 3 ms": AccessRule(SYMBOL, delay_ms=3),
    "batches of 3 ms": AccessRule(SYMBOL, batch_ms=3),
}
_SNIPER: Final = "SNIPER"
_PACE: Final = 0.2
_SNIPER_DELAY_NS: Final = 100_000
_TIDY_NS: Final = 10 * MILLISECOND_NS
"""The sniper's orders rest for at most this long before and after the news."""
_HIDDEN: Final = int(Instruction.HIDDEN)
_OWN_GROUP: Final = Terms(self_trade_group=7, self_trade_action=SelfTradeAction.CANCEL_BOTH)
_SEEDS: Final = range(1, 6)
_MINUTES: Final = 60
_MINUTES_OF_METHODS: Final = 5


class AlertMaker(MarketMaker):
    """A maker that at once cancels the orders which a change of the value has passed."""

    usual_delay_ns = 2 * MILLISECOND_NS

    def on_start(self) -> None:
        super().on_start()
        self.wake_at(START_NS + SECOND_NS, self._on_news)

    def _on_news(self) -> None:
        self.wake_at(self.floor.now_ns + SECOND_NS, self._on_news)
        self.value.advance(self.floor.now_ns)
        for order in self.orders.values():
            if (order.price > self.value.price) == (order.side == BUY):
                self.cancel(order)


class Target(NamedTuple):
    """The order that takes a best price."""

    side: int
    quantity: int
    price: int


class Sniper(Agent):
    """Takes a best price that the latest change of the value has passed."""

    def __init__(self, setting: Setting, rule: AccessRule) -> None:
        super().__init__(setting.floor, _SNIPER, (setting.symbol,), _SNIPER_DELAY_NS)
        self._value, self._before = setting.value, setting.value.price
        self._tick = setting.floor.tickers[SYMBOL].instrument.tick_size
        self._wait_ns = (rule.delay_ms or rule.batch_ms) * MILLISECOND_NS
        self.attempts = 0

    def on_start(self) -> None:
        self._await_news(START_NS + SECOND_NS)

    def _await_news(self, time_ns: int) -> None:
        self.wake_at(time_ns - self.lead_ns(), self.prepare)
        self.wake_at(time_ns, self._on_news)

    def _on_news(self) -> None:
        self._await_news(self.floor.now_ns + SECOND_NS)
        self._value.advance(self.floor.now_ns)
        quote, before, now = self.quote(SYMBOL), self._before, self._value.price
        self._before = now
        stale: Target | None = None
        if quote.ask and before <= quote.ask < now:
            stale = Target(BUY, quote.ask_size, quote.ask)
        elif quote.bid and now < quote.bid <= before:
            stale = Target(SELL, quote.bid_size, quote.bid)
        self.attempts += stale is not None
        self.strike(stale)
        for order in self.orders.values():
            if order.prices is not None or not order.price:  # it may rest
                self.wake_at(self.floor.now_ns + _TIDY_NS, self.cancel, order)

    def lead_ns(self) -> int:
        """How long before the news `prepare` is called."""
        return 0

    def prepare(self) -> None:
        """Send the orders that must be there before the news."""

    def strike(self, stale: Target | None) -> None:
        """Act on the news, which may have made a best price stale."""
        if stale is not None:
            self.enter(SYMBOL, *stale, IOC)

    def target(self, side: int, least_ticks: int) -> Target | None:
        """The best price that a side could take, if the spread is so wide."""
        quote = self.quote(SYMBOL)
        if not quote.bid or quote.ask - quote.bid < least_ticks * self._tick:
            return None
        if side == BUY:
            return Target(BUY, quote.ask_size, quote.ask)
        return Target(SELL, quote.bid_size, quote.bid)

    def inside(self, target: Target, ticks: int) -> int:
        """The price so many ticks in front of a target."""
        return target.price - ticks * (self._tick if target.side == BUY else -self._tick)


class Trapper(Sniper):
    """Tries to pass the wait. It prepares a hidden order, a midpoint peg and a stop order. A quote
    for one share then moves the peg onto the hidden order, and their trade triggers the stop."""

    _trap: Target | None = None

    def lead_ns(self) -> int:
        return _TIDY_NS

    def prepare(self) -> None:
        quote = self.quote(SYMBOL)
        side = BUY if 2 * quote.last < quote.bid + quote.ask else SELL  # the stop must not trigger
        self._trap = trap = self.target(side, 3)
        if trap is not None:
            price = self.inside(trap, 1)
            self.enter(SYMBOL, opposite_side(side), 1, price, terms=Terms(instructions=_HIDDEN))
            self.enter(SYMBOL, side, 1, 0, DAY, PEGGED, Terms(peg=PegType.MIDPOINT))
            self.enter(SYMBOL, *trap, DAY, OrderType.STOP_LIMIT, Terms(stop_price=price))

    def strike(self, stale: Target | None) -> None:
        trap = self._trap
        if trap and stale and (trap.side, trap.price) == (stale.side, stale.price):
            self.enter(SYMBOL, trap.side, 1, self.inside(trap, 2))
        else:
            super().strike(stale)


class Withdrawer(Sniper):
    """Tries to decide at the last moment. Its order waits already when the news comes, and it
    enters a hidden order of the same self-trade group in front of it unless the news is good."""

    _side = BUY
    _waiting: Target | None = None

    def lead_ns(self) -> int:
        return max(self._wait_ns - _SNIPER_DELAY_NS, 0)

    def prepare(self) -> None:
        self._side = opposite_side(self._side)
        self._waiting = self.target(self._side, 2)
        if self._waiting is not None:
            self.enter(SYMBOL, *self._waiting, IOC, terms=_OWN_GROUP)

    def strike(self, stale: Target | None) -> None:
        waiting = self._waiting
        if waiting and stale and waiting.side == stale.side:
            return
        if waiting is not None:
            terms = _OWN_GROUP._replace(instructions=_HIDDEN)
            self.enter(SYMBOL, opposite_side(waiting.side), 1, self.inside(waiting, 1), terms=terms)
        super().strike(stale)


METHODS: Final = {"plain": Sniper, "trap": Trapper, "withdrawal": Withdrawer}


class Result(NamedTuple):
    """The stale prices that the sniper has seen, its shares, and its profit in 1/10,000 with the
    part that makers paid. Each trade counts at the hidden value, as if the sniper closed its
    position elsewhere."""

    attempts: int
    shares: int
    profit: int
    from_makers: int


def run(rule: AccessRule, seed: int, minutes: int, method: str = "plain") -> Result:
    """The same seed gives the same hidden value under every rule."""
    (instrument,) = usual_instruments([SYMBOL])
    setup = SetAccessRules(CommandKind.SET_ACCESS_RULES, (rule,))
    market = OfflineMarket([instrument], setup=[setup])
    value = HiddenValue(SYMBOL, instrument.reference_price, seed, START_NS, ())
    setting = Setting(market.floor, SYMBOL, value, seed, _PACE)
    AlertMaker(setting, ACCOUNTS.makers, 0)
    AlertMaker(setting, ACCOUNTS.makers, 1)
    ValueTrader(setting, ACCOUNTS.value)
    NoiseTrader(setting, ACCOUNTS.noise)
    Slicer(setting, ACCOUNTS.slicer)
    sniper = METHODS[method](setting, rule)
    sums: Counter[str] = Counter()

    def count(_: int, events: Sequence[Event]) -> None:
        fills = [OrderExecuted(*each) for each in events if each[0] == EventKind.ORDER_EXECUTED]
        for resting, taker in zip(fills[::2], fills[1::2], strict=True):
            own, other = (taker, resting) if taker.account == _SNIPER else (resting, taker)
            if own.account == _SNIPER != other.account:
                edge = round(value.price) - own.last_price
                profit = own.last_qty * (edge if own.side == BUY else -edge)
                sums.update(shares=own.last_qty, profit=profit)
                sums["from_makers"] += profit if other.account == ACCOUNTS.makers else 0

    market.observers.append(count)
    market.run(START_NS + minutes * 60 * SECOND_NS)
    return Result(sniper.attempts, sums["shares"], sums["profit"], sums["from_makers"])


def main() -> None:
    head = f"{'rule':<17}{'method':<11}{'minutes':>7}{'chances':>8}{'shares':>11}{'profit':>12}"
    print(f"{head}{'from makers':>13}  each seed")
    cases = [(name, "plain", _MINUTES) for name in RULES]
    cases += [("delay of 3 ms", method, _MINUTES_OF_METHODS) for method in METHODS]
    for name, method, minutes in cases:
        results = [run(RULES[name], seed, minutes, method) for seed in _SEEDS]
        attempts, shares, *money = map(sum, zip(*results, strict=True))
        each = ", ".join(format_amount(round(one.profit, -2)) for one in results)
        profit, from_makers = (format_amount(round(amount, -2)) for amount in money)
        sums = f"{attempts:>8,}{shares:>11,}{profit:>12}{from_makers:>13}"
        print(f"{name:<17}{method:<11}{minutes:>7}{sums}  {each}", flush=True)


if __name__ == "__main__":
    main()
