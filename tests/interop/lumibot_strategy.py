"""A lumibot strategy, run as a program: URL KEY_ID SECRET FILE. It writes what it saw to FILE."""

from __future__ import annotations

import json
import os
import sys
from pathlib import Path
from typing import Any

from alpaca.data.historical import StockHistoricalDataClient
from alpaca.trading.client import TradingClient
from lumibot.brokers import Alpaca
from lumibot.data_sources import AlpacaData
from lumibot.strategies import Strategy
from lumibot.traders import Trader

URL, KEY_ID, SECRET, FILE = sys.argv[1:]
ITERATIONS_MAX = 30


def only_loopback(event: str, arguments: tuple[Any, ...]) -> None:
    """lumibot knows many services; this program may reach the exchange of the test only."""
    if event == "socket.getaddrinfo" and arguments[0] != "127.0.0.1":
        raise OSError(f"{arguments[0]} is not the exchange of the test")


class BuyThenBid(Strategy):
    """Buys at the ask, then enters a bid, raises it and cancels it."""

    def initialize(self) -> None:
        self.sleeptime = "1S"
        self.set_market("24/7")
        self.seen: dict[str, Any] = {}
        self.bid: Any = None
        self.iterations = 0

    def on_trading_iteration(self) -> None:
        seen = self.seen
        self.iterations += 1
        if self.iterations > ITERATIONS_MAX:
            print(f"no progress after {seen}; orders: {self.get_orders()}", flush=True)
            os._exit(1)
        if "cash" not in seen:
            seen["cash"] = self.get_cash()
            seen["ask"] = self.get_quote("AAPL").ask
            self.submit_order(self.create_order("AAPL", 30, "buy", limit_price=seen["ask"]))
        elif "fill" in seen and self.bid is None:
            seen["position"] = float(self.get_position("AAPL").quantity)
            self.bid = self.submit_order(self.create_order("AAPL", 10, "buy", limit_price=95))
        elif self.bid is not None and "open" not in seen:
            seen["open"] = [
                float(each.limit_price) for each in self.get_orders() if each.is_active()
            ]
            self.modify_order(self.bid, limit_price=96)
            self.cancel_order(self.bid)

    def on_filled_order(
        self, position: Any, order: Any, price: float, quantity: float, multiplier: float
    ) -> None:
        self.seen["fill"] = [float(quantity), float(price)]

    def on_canceled_order(self, order: Any) -> None:
        Path(FILE).write_text(json.dumps(self.seen))
        os._exit(0)  # lumibot has threads that never end


sys.addaudithook(only_loopback)
config = {"API_KEY": KEY_ID, "API_SECRET": SECRET, "PAPER": True, "MARKET": "24/7"}
data = AlpacaData(config, stock_client=StockHistoricalDataClient(KEY_ID, SECRET, url_override=URL))
client = TradingClient(KEY_ID, SECRET, url_override=URL)
broker = Alpaca(config, trading_client=client, data_source=data, polling_interval=0.2)
trader = Trader()
trader.add_strategy(BuyThenBid(broker=broker, benchmark_asset=None, risk_free_rate=0.0))
trader.run_all()
