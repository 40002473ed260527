"""An experiment: what a fast trader earns from stale quotes, with and without fair access.

    python -m replicated_exchange.market.sniping

The hidden value changes once a second, and makers and sniper learn of it at the same moment. The
sniper's order and the makers' cancels then race to the exchange. See docs/reference/fair-access.md.
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Sequence
from typing import Final, NamedTuple

from matching.types import BUY, SELL
from oms.commands import CommandKind, SetAccessRules
from oms.events import Event, EventKind, OrderExecuted
from oms.price import format_amount
from oms.state.fair_access import AccessRule
from replicated_exchange.market.floor import Agent
from replicated_exchange.market.makers import MarketMaker
from replicated_exchange.market.messages import MILLISECOND_NS, SECOND_NS
from replicated_exchange.market.offline import START_NS, OfflineMarket, usual_instruments
from replicated_exchange.market.population import ACCOUNTS
from replicated_exchange.market.takers import NoiseTrader, Slicer, ValueTrader
from replicated_exchange.market.trader import IOC, Setting
from replicated_exchange.market.value import HiddenValue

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
_SEEDS: Final = range(1, 6)
_MINUTES: Final = 60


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


class Sniper(Agent):
    """Takes a best price that the latest change of the value has passed."""

    def __init__(self, setting: Setting) -> None:
        super().__init__(setting.floor, _SNIPER, (setting.symbol,), _SNIPER_DELAY_NS)
        self._value, self._before = setting.value, setting.value.price
        self.attempts = 0

    def on_start(self) -> None:
        self.wake_at(START_NS + SECOND_NS, self._on_news)

    def _on_news(self) -> None:
        self.wake_at(self.floor.now_ns + SECOND_NS, self._on_news)
        self._value.advance(self.floor.now_ns)
        quote, before, now = self.quote(SYMBOL), self._before, self._value.price
        self._before = now
        if quote.ask and before <= quote.ask < now:
            self.enter(SYMBOL, BUY, quote.ask_size, quote.ask, IOC)
        elif quote.bid and now < quote.bid <= before:
            self.enter(SYMBOL, SELL, quote.bid_size, quote.bid, IOC)
        else:
            return
        self.attempts += 1


class Result(NamedTuple):
    """The sniper's orders, its shares, and its profit in 1/10,000 with the part that makers paid.
    Each trade counts at the hidden value, as if the sniper closed its position elsewhere."""

    attempts: int
    shares: int
    profit: int
    from_makers: int


def run(rule: AccessRule, seed: int, minutes: int) -> Result:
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
    sniper = Sniper(setting)
    sums: Counter[str] = Counter()

    def count(_: int, events: Sequence[Event]) -> None:
        fills = [OrderExecuted(*each) for each in events if each[0] == EventKind.ORDER_EXECUTED]
        for resting, taker in zip(fills[::2], fills[1::2], strict=True):
            if taker.account == _SNIPER:
                edge = round(value.price) - taker.last_price
                profit = taker.last_qty * (edge if taker.side == BUY else -edge)
                sums.update(shares=taker.last_qty, profit=profit)
                sums["from_makers"] += profit if resting.account == ACCOUNTS.makers else 0

    market.observers.append(count)
    market.run(START_NS + minutes * 60 * SECOND_NS)
    return Result(sniper.attempts, sums["shares"], sums["profit"], sums["from_makers"])


def main() -> None:
    print(f"{'rule':<16}{'orders':>8}{'shares':>10}{'profit':>10}{'from makers':>13}  each seed")
    for name, rule in RULES.items():
        results = [run(rule, seed, _MINUTES) for seed in _SEEDS]
        attempts, shares, *money = map(sum, zip(*results, strict=True))
        each = ", ".join(format_amount(round(one.profit, -2)) for one in results)
        profit, from_makers = (format_amount(round(amount, -2)) for amount in money)
        print(f"{name:<16}{attempts:>8,}{shares:>10,}{profit:>10}{from_makers:>13}  {each}")


if __name__ == "__main__":
    main()
