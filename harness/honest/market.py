"""True prices, the dealer that quotes them, and the fund that trades on news."""

from __future__ import annotations

from decimal import Decimal
from typing import Final

from replicated_exchange.clients.errors import Rejected
from replicated_exchange.clients.orders import Order
from replicated_exchange.harness.honest.world import (
    BUSY,
    DEALER,
    FUND,
    PRICES,
    Promise,
    World,
    cents,
)

QUOTED: Final = 200_000
"""The shares of the dealer's bid, and of its offer."""
_NEWS: Final = Decimal("0.07")
"""So far from the last trade, the fund trades even a thin instrument."""


class Market:
    def __init__(self, world: World) -> None:
        self.world = world
        self.bids = {symbol: Decimal(price) for symbol, price in PRICES.items()}
        self._last = dict(self.bids)
        self._ahead: dict[str, list[float]] = {symbol: [] for symbol in PRICES}

    def offer(self, symbol: str) -> Decimal:
        return cents(self.bids[symbol] * Decimal("1.002") + Decimal("0.01"))

    def move(self, *, before_the_opening: bool) -> dict[str, Decimal]:
        """Withdraw the quotes, and draw new prices. Returns those at which the fund has traded."""
        world, news = self.world, {}
        world.trader(DEALER).cancel_all()
        for symbol, bid in self.bids.items():
            self.bids[symbol] = price = cents(float(bid) * self._factor(symbol))
            if symbol in BUSY or abs(price / self._last[symbol] - 1) > _NEWS:
                news[symbol] = price
        deals = [_Deal(world, symbol, price, self._last[symbol]) for symbol, price in news.items()]
        if before_the_opening:
            world.note("opening auctions", str([each.attempt() for each in deals]))
            world.exchange.jump_to("09:30")
        world.within_minutes(lambda: sum(each.attempt() for each in deals) == len(deals))
        for deal in deals:
            deal.end()
            self._last[deal.symbol] = self._last_price(deal.symbol)
            if self._last[deal.symbol] != deal.price:
                del news[deal.symbol]
        return news

    def about_to_crash(self) -> list[str]:
        """The instruments that lose a third or more on the next day."""
        return [symbol for symbol, ahead in self._ahead.items() if ahead and ahead[0] < 2 / 3]

    def _last_price(self, symbol: str) -> Decimal:
        holdings = self.world.trader(DEALER).get("/v1/portfolio")["holdings"]
        found = next(each["lastPrice"] for each in holdings if each["symbol"] == symbol)
        return cents(Decimal(found or self._last[symbol]))

    def _factor(self, symbol: str) -> float:
        """Calm weeks alternate with gaps, crashes and rallies. Prices stay in a usual range."""
        chance, ahead, bid = self.world.chance, self._ahead[symbol], self.bids[symbol]
        if not ahead:
            falls = bid > 300 or (bid > 25 and chance.random() < 0.55)
            days = range(chance.randint(4, 9))
            ahead += [1 + chance.gauss(0, 0.015) for _ in days]
            if chance.random() < 0.5:
                what = "gaps"
                ahead.append(chance.uniform(0.4, 0.88) if falls else chance.uniform(1.12, 2.4))
            else:
                what, factors = ("crashes", (0.9, 0.93)) if falls else ("rallies", (1.05, 1.2))
                ahead += [chance.uniform(*factors) for _ in days]
            self.world.counts[what] += 1
        return ahead.pop(0)

    def quote(self, symbol: str) -> None:
        dealer = self.world.trader(DEALER)
        for send, price in ((dealer.buy, self.bids[symbol]), (dealer.sell, self.offer(symbol))):
            try:
                send(symbol, QUOTED, price)
            except Rejected as error:
                self.world.expect(Promise.ORDINARY, False, f"a quote in {symbol}: {error}")

    def note_trade(self, symbol: str) -> None:
        self._last[symbol] = self.bids[symbol]

    def adjust(self, symbol: str, ratio: Decimal, dividend: Decimal) -> None:
        for prices in (self.bids, self._last):
            prices[symbol] = cents(prices[symbol] / ratio - dividend)

    def check_marks(self) -> None:
        """Call this when the quotes have just been entered."""
        world = self.world

        def outside() -> list[str]:
            return [
                f"{symbol} counts at {each.mark} beside {self.bids[symbol]} to {self.offer(symbol)}"
                for symbol, each in world.trader(DEALER).positions().items()
                if not self.bids[symbol] <= each.mark <= self.offer(symbol)
            ]

        world.wait(120)
        is_kept = world.within_minutes(lambda: not outside())
        world.expect(Promise.MARK, is_kept, "" if is_kept else ", ".join(outside()))


class _Deal:
    """The dealer and the fund agree on a price. Each sends its order until it is accepted. The
    trade leaves the book empty, so a stop that it triggers finds no other side at first."""

    def __init__(self, world: World, symbol: str, price: Decimal, last: Decimal) -> None:
        self.world, self.symbol, self.price = world, symbol, price
        self._shares = world.chance.choice((5, 100, 100, 300, 2_000))
        dealer, fund = world.trader(DEALER), world.trader(FUND)
        self._unsent = [dealer.buy, fund.sell] if price < last else [dealer.sell, fund.buy]
        self._orders: list[Order] = []
        self._answer = ""
        world.note("agreed prices", f"{self._shares} {symbol} at {price} after {last}")

    @property
    def has_traded(self) -> bool:
        return any(order.filled for order in self._orders)

    def attempt(self) -> bool:
        for send in [] if self.has_traded else [*self._unsent]:
            try:
                self._orders.append(send(self.symbol, self._shares, self.price))
                self._unsent.remove(send)
            except Rejected as error:
                self._answer = str(error)
                self.world.note("rejections at the band", self._answer)
        return self.has_traded

    def end(self) -> None:
        text = f"{self.symbol} has not traded at {self.price}: {self._orders}, {self._answer}"
        if not self.world.expect(Promise.AGREED_PRICE, self.has_traded, text):
            self.world.exchange.run("market auction", self.symbol)  # so that the run can go on
            self.attempt()
            self.world.exchange.run("market open", self.symbol)
        if sum(order.filled for order in self._orders[-1:]) < self._shares or self._unsent:
            for order in self._orders:
                order.cancel()
