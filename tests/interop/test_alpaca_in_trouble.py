"""Unmodified alpaca-py meets faults, the close and a night, on an exchange of the year 2019."""

import time
from queue import Queue
from threading import Thread

import pytest

from replicated_exchange import Exchange

pytestmark = pytest.mark.interop
pytest.importorskip("alpaca")

import requests  # noqa: E402
from alpaca.common.exceptions import APIError  # noqa: E402
from alpaca.data.live import StockDataStream  # noqa: E402
from alpaca.trading.client import TradingClient  # noqa: E402
from alpaca.trading.requests import LimitOrderRequest, MarketOrderRequest, ReplaceOrderRequest  # noqa: E402
from alpaca.trading.stream import TradingStream  # noqa: E402

PATIENCE_S = 60


def until(condition):
    end_s = time.monotonic() + PATIENCE_S
    while not condition():
        assert time.monotonic() < end_s
        time.sleep(0.05)


class Bot:
    def __init__(self, exchange):
        url, key = exchange.web_url, exchange.credentials("ACC1")[2:]
        self.client = TradingClient(*key, url_override=url)
        self.updates, self.bars = Queue(), Queue()
        orders = TradingStream(*key, url_override=f"ws{url[4:]}/stream")
        orders.subscribe_trade_updates(self._on_update)
        data = StockDataStream(*key, url_override=f"ws{url[4:]}/v2/iex")
        data.subscribe_bars(self._on_bar, "AAPL")
        self.streams = orders, data

    async def _on_update(self, update):
        self.updates.put(update)

    async def _on_bar(self, bar):
        self.bars.put(bar)

    def buy(self, name):
        terms = {"symbol": "AAPL", "qty": 100, "side": "buy", "time_in_force": "day"}
        self.client.submit_order(LimitOrderRequest(**terms, limit_price=100, client_order_id=name))

    def next_update(self):
        update = self.updates.get(timeout=PATIENCE_S)
        return f"{update.timestamp:%F %H} {update.event} {update.order.filled_qty}"

    def sockets(self):
        return {each._ws for each in self.streams if each._running}


@pytest.fixture
def venue():
    schedule = {"trading_day.enabled": True}
    with Exchange(start="2019-03-04T15:00", real_pace=True, settings=schedule) as exchange:
        yield exchange


@pytest.fixture
def bot(venue):
    bot = Bot(venue)
    threads = [Thread(target=each.run, daemon=True) for each in bot.streams]
    for thread in threads:
        thread.start()
    until(lambda: len(bot.sockets()) == 2)
    yield bot
    for stream in bot.streams:
        stream.stop()
    for thread in threads:
        thread.join(PATIENCE_S)


def test_a_bot_meets_faults_and_keeps_both_streams_over_a_night(venue, bot):
    sockets = bot.sockets()
    venue.provoke("reject", "ACC1", status=403, text="insufficient buying power")
    with pytest.raises(APIError, match="insufficient buying power") as refusal:
        bot.buy("a")
    assert (refusal.value.status_code, refusal.value.code) == (403, 40310000)

    venue.provoke("fill", "ACC1", next=True, quantity=40)
    bot.buy("a")
    venue.trader("ACC2").buy("AAPL", 7, "101.00", time_in_force="at_the_close")
    venue.trader("ACC3").sell("AAPL", 7, "101.00", time_in_force="at_the_close")
    venue.jump_to("09:31")
    assert [bot.next_update() for _ in range(3)] == [
        "2019-03-04 20 new 0",
        "2019-03-04 20 partial_fill 40",
        "2019-03-04 21 expired 40",
    ]
    assert [bot.bars.get(timeout=PATIENCE_S).volume for _ in range(2)] == [40, 7]

    venue.provoke("disconnect", "ACC1", after_order=True)
    with pytest.raises(requests.ConnectionError):
        bot.buy("b")
    bot.buy("b")
    assert [each.client_order_id for each in bot.client.get_orders()] == ["b"]
    assert bot.next_update() == "2019-03-05 14 new 0"
    venue.provoke("fill", "ACC1")
    venue.advance(minutes=1)
    assert bot.bars.get(timeout=PATIENCE_S).volume == 100
    assert bot.sockets() == sockets

    assert venue.provoke("disconnect", "ACC1")["result"] == "streams ended: 2"
    until(lambda: len(bot.sockets() - sockets) == 2)


def test_a_bot_orders_in_the_evening():
    settings = {"trading_day.enabled": True, "trading_day.night_orders": True}
    with Exchange(
        start="2019-03-08T18:00",
        real_pace=True,
        settings=settings,
        instruments={"AAPL": 100, "MSFT": 50},
        accounts={"ANN": 10_000, "BOB": {}},
        positions={"ANN": {"MSFT": 20}},
    ) as venue:
        client = TradingClient(*venue.credentials("ANN")[2:], url_override=venue.web_url)
        buy = {"symbol": "AAPL", "side": "buy", "time_in_force": "day"}
        exits = {"take_profit": {"limit_price": 110}, "stop_loss": {"stop_price": 90}}
        assert not client.get_clock().is_open
        limit = client.submit_order(LimitOrderRequest(**buy, qty=5, limit_price=99))
        orders = [
            client.submit_order(MarketOrderRequest(**buy, notional=1_000)),
            client.submit_order(MarketOrderRequest(**buy, qty=3, order_class="bracket", **exits)),
            client.replace_order_by_id(limit.id, ReplaceOrderRequest(limit_price=103)),
            client.close_position("MSFT"),
        ]
        assert {each.status.value for each in orders} == {"new"}
        with pytest.raises(APIError, match="ioc are not accepted"):
            client.submit_order(MarketOrderRequest(**buy | {"time_in_force": "ioc"}, qty=1))

        venue.trader("BOB").sell("AAPL", 100, 102)
        venue.trader("BOB").buy("MSFT", 100, 50)
        venue.jump_to("2019-03-11T09:31")
        filled = [client.get_order_by_id(each.id).filled_qty for each in orders]
        assert filled == ["9", "3", "5", "20"]
