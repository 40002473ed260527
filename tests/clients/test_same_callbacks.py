"""One strategy gets the same callbacks in a backtest and on a running exchange."""

import pytest

from replicated_exchange import Strategy, backtest
from replicated_exchange.backtest import Settings

pytestmark = pytest.mark.slow


def bid(s, **options):
    return s.buy("AAPL", 10, 99, **options)


def twice(order, first, second):
    order.replace(*first)
    order.replace(*second)


def taken(s, quantity):
    """A bid of which the strategy's own sale fills a part."""
    order = s.buy("AAPL", 10, 100)
    s.sell("AAPL", quantity, 100)
    return order


STEPS = {
    "off the grid": lambda s: s.buy("AAPL", 10, 99.005),
    "out of the band": lambda s: s.buy("AAPL", 10, 150),
    "post-only trades": lambda s: s.buy("AAPL", 7, 101, post_only=True),
    "post-only market": lambda s: s.buy("AAPL", 7, "market", post_only=True),
    "post-only ioc": lambda s: bid(s, post_only=True, time_in_force="ioc"),
    "hidden iceberg": lambda s: bid(s, hidden=True, display=5),
    "large display": lambda s: bid(s, display=50),
    "small display": lambda s: s.buy("AAPL", 100, 99, display=1),
    "market iceberg": lambda s: s.buy("AAPL", 10, "market", display=5),
    "stop off the grid": lambda s: bid(s, stop_price=105.005),
    "stop ioc": lambda s: bid(s, stop_price=105, time_in_force="ioc"),
    "ioc": lambda s: bid(s, time_in_force="ioc"),
    "fok": lambda s: s.buy("AAPL", 101, 100.10, time_in_force="fok"),
    "empty side": lambda s: s.sell("AAPL", 10, "market"),
    "two cancels": lambda s: [order.cancel() for order in [bid(s)] * 2],
    "replace off the grid": lambda s: bid(s).replace(price=99.005),
    "replace out of the band": lambda s: bid(s).replace(price=150),
    "replace too large": lambda s: bid(s).replace(2_000_000),
    "replace trades": lambda s: bid(s).replace(price=100.10),
    "replace post-only": lambda s: bid(s, post_only=True).replace(price=99.5),
    "replace post-only trades": lambda s: bid(s, post_only=True).replace(price=100.10),
    "replace iceberg": lambda s: bid(s, display=2).replace(100),
    "reduce iceberg": lambda s: bid(s, display=5).replace(3),
    "replace stop": lambda s: s.buy("AAPL", 1, "market", stop_price=105).replace(2),
    "limit for a stop": lambda s: s.buy("AAPL", 1, "market", stop_price=105).replace(price=99),
    "replace stop-limit": lambda s: bid(s, stop_price=105).replace(price=99.5),
    "replace rejected": lambda s: s.buy("AAPL", 10, 99.005).replace(price=99),
    "replace filled": lambda s: s.buy("AAPL", 1, 100.10).replace(5),
    "wrong then right": lambda s: twice(bid(s), (10, 99.005), (20, 99.5)),
    "two wrong": lambda s: twice(bid(s), (10, 99.005), (10, 99.007)),
    "two reductions": lambda s: twice(bid(s), (5,), (8,)),
    "reduce to filled": lambda s: taken(s, 4).replace(4),
    "replace below filled": lambda s: taken(s, 4).replace(3, 99.5),
}


class Prober(Strategy):
    """Takes a step every two seconds, and cancels what is left of it after one."""

    def on_start(self):
        self.told = {}
        for number, name in enumerate(STEPS):
            self.after(2 * number + 1, lambda name=name: self.step(name))
            self.after(2 * number + 2, self.clear)

    def step(self, name):
        self.notes = self.told[name] = []
        STEPS[name](self)

    def clear(self):
        for order in self.orders():
            self.note("left", order)
        self.cancel_all()

    def note(self, what, order, *more):
        self.notes.append((what, order.status, order.price, order.filled, order.remaining, *more))

    def on_fill(self, order, fill):
        self.note("fill", order, fill.side, fill.quantity, fill.price, fill.liquidity)

    def on_cancel(self, order):
        self.note("cancel", order)

    def on_reject(self, order, reason):
        self.note("reject", order, reason)


def test_wrong_and_edge_requests(ann, bob, tmp_path):
    minutes = (2 * len(STEPS) + 2) / 60
    flow = tmp_path / "AAPL_2012-06-21_34200000_37800000_message_50.csv"
    flow.write_text(
        "34200,1,2,1,1000000,1\n34200,4,2,1,1000000,1\n34200,1,1,100,1001000,-1\n"
        "34500,3,1,1,1001000,-1\n"
    )
    bob.sell("AAPL", 100, "100.10")
    offline, online = Prober(), Prober()
    expected = backtest(offline, Settings(flow=flow, minutes=minutes, cash=1_000_000))
    found = ann.run(online, symbols=["AAPL"], minutes=minutes)
    for told in (offline.told, online.told):  # the two markets have different limits
        told["replace too large"][0] = told["replace too large"][0][:-1]
    assert online.told == offline.told
    assert found.rejections == expected.rejections
    assert online.told["post-only trades"] == [("cancel", "canceled", 101, 0, 0)]
    assert online.told["replace post-only trades"] == [("cancel", "canceled", 100.10, 0, 0)]
    stays = "the order is unchanged: price 99.005 must be a multiple of 0.01"
    assert online.told["replace off the grid"][0] == ("reject", "open", 99, 0, 10, stays)
