"""The blocking trader and a strategy of the public `Exchange`, in two partitions."""

import pytest

from replicated_exchange import Exchange, Strategy

SYMBOLS = ["NVDA", "AAPL"]


class Buyer(Strategy):
    """Buys each instrument twice, so that the fills of the partitions alternate."""

    def __init__(self):
        self.waiting, self.filled = SYMBOLS * 2, []

    def on_start(self):
        self.every(0.2, lambda: self.waiting and self.buy(self.waiting.pop(0), 5, "market"))

    def on_fill(self, order, fill):
        self.filled.append((fill.symbol, self.position(fill.symbol)))


@pytest.mark.slow
def test_a_strategy_gets_the_fills_of_both_partitions():
    positions = {"ACC2": dict.fromkeys(SYMBOLS, 10)}
    with Exchange(start="2027-03-01T10:00", partitions=2, positions=positions) as exchange:
        seller, buyer, strategy = exchange.trader("ACC2"), exchange.trader("ACC1"), Buyer()
        listed = seller.instruments()
        offers = [seller.sell(each, 10, listed[each].reference_price) for each in SYMBOLS]
        buyer.run(strategy, symbols=SYMBOLS, minutes=2 / 60)
        assert strategy.filled == [("NVDA", 5), ("AAPL", 5), ("NVDA", 10), ("AAPL", 10)]
        assert [seller.wait(each, 5).status for each in offers] == ["filled"] * 2
        assert [buyer.position(each) for each in SYMBOLS] == [10, 10]
