"""A strategy that offers at the best bid and the best ask, within a limit on its position.

exchange backtest examples/backtest_quoter.py
"""

from replicated_exchange.backtest import Order, Strategy


class Quoter(Strategy):
    size = 100
    position_limit = 300

    def on_start(self) -> None:
        self.bids: dict[str, Order] = {}
        self.asks: dict[str, Order] = {}
        self.every(0.5, self.follow_the_market)

    def follow_the_market(self) -> None:
        for symbol in self.symbols:
            quote, position = self.quote(symbol), self.position(symbol)
            if not quote.is_trading or quote.bid is None or quote.ask is None:
                self.cancel_all(symbol)
                continue
            sides = (
                (self.bids, self.buy, quote.bid, position + self.size),
                (self.asks, self.sell, quote.ask, self.size - position),
            )
            for orders, send, price, exposure in sides:
                order = orders.get(symbol)
                if order and order.is_open:
                    if order.price != price:
                        order.cancel()  # it can still trade, so its successor waits
                elif exposure <= self.position_limit:
                    orders[symbol] = send(symbol, self.size, price, post_only=True)
