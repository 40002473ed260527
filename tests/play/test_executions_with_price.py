"""Nasdaq's Order Executed with Price: a bid that displays 49.99 trades 100 shares at 50.00."""

import pytest
from support.recorded_flow import MBO_HEADER, directory, itch_file, mbo_line

from replicated_exchange.backtest import Settings, Strategy, backtest
from replicated_exchange.protocols import itch50_messages as itch

START_NS, TRADE_NS, END_NS = ((36_000 + each) * 10**9 for each in (0, 5, 10))


def as_itch(is_printable):
    return itch_file(
        [
            directory(1, "ABC", START_NS),
            itch.AddOrder(1, 0, START_NS, 1, "B", 100, "ABC", 49_9900),
            itch.AddOrder(1, 0, START_NS, 2, "S", 100, "ABC", 50_0500),
            itch.OrderExecutedWithPrice(1, 0, TRADE_NS, 1, 100, 1, "NY"[is_printable], 50_0000),
            itch.OrderDelete(1, 0, END_NS, 2),
        ]
    )


def as_databento(is_printable):
    records = [
        (START_NS, "ABC", "A", "B", 49_9900, 100, 1),
        (START_NS, "ABC", "A", "A", 50_0500, 100, 2),
        *[(TRADE_NS, "ABC", "T", "A", 50_0000, 100, 0)] * is_printable,
        (TRADE_NS, "ABC", "F", "B", 50_0000, 100, 1),
        (TRADE_NS, "ABC", "C", "B", 49_9900, 100, 1),
        (END_NS, "ABC", "C", "A", 50_0500, 100, 2),
    ]
    return "\n".join([MBO_HEADER, *(mbo_line(*each) for each in records)]).encode()


class Bidder(Strategy):
    def __init__(self, price):
        self.price, self.volume, self.bid_size = price, 0, 0

    def on_start(self):
        self.buy("ABC", 300, self.price)

    def on_quote(self, quote):
        self.bid_size = quote.bid_size

    def on_trade(self, trade):
        self.volume += trade.quantity


@pytest.mark.parametrize("write", [as_itch, as_databento])
@pytest.mark.parametrize(
    ("is_printable", "price", "filled"), [(True, 50.02, 100), (True, 49.99, 0), (False, 50.02, 0)]
)
def test_only_a_printable_one_trades_with_a_better_order(
    tmp_path, write, is_printable, price, filled
):
    (path := tmp_path / "day").write_bytes(write(is_printable))
    result = backtest(bidder := Bidder(price), Settings(flow=path))
    assert sum(each.quantity for each in result.fills) == filled
    assert (bidder.volume, bidder.bid_size) == (100 * is_printable, 300 - filled)
    assert ("cross" in result.flow["skipped"]) is not is_printable
    assert not (is_printable and result.flow["warnings"])
