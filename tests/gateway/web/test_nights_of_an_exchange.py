"""Repeated requests and split orders, through all processes of an embedded exchange."""

from __future__ import annotations

import json
from decimal import Decimal
from urllib.request import Request, urlopen

import pytest

from replicated_exchange import Exchange

pytestmark = pytest.mark.embedded
START = "2027-03-01T23:58"
SYMBOLS = ["AAPL", "ZZZ"]


def ask(exchange, path, body=None):
    user = exchange.credentials("ACC1")
    headers = {"APCA-API-KEY-ID": user.key_id, "APCA-API-SECRET-KEY": user.secret}
    headers["Content-Type"] = "application/json"
    request = Request(exchange.web_url + path, body and json.dumps(body).encode(), headers)
    with urlopen(request, timeout=60) as answer:
        return json.load(answer)


def buy_on_each_interface(exchange, shares):
    own = {"symbol": "ZZZ", "side": "BUY", "quantity": shares, "price": "100.00"}
    alpaca = {"symbol": "ZZZ", "side": "buy", "qty": shares, "type": "market"}
    alpaca |= {"time_in_force": "day", "client_order_id": "a2"}
    return (
        ask(exchange, "/v1/orders", own | {"clientOrderId": "a1"})["orderId"],
        ask(exchange, "/v2/orders", alpaca)["id"],
        exchange.trader("ACC1").buy("ZZZ", shares, 100, client_order_id="a3").id,
    )


@pytest.mark.parametrize("partitions", [1, 2])
def test_a_repeat_after_the_change_of_day_buys_nothing(partitions):
    with Exchange(instruments=SYMBOLS, partitions=partitions) as exchange:
        exchange.trader("ACC2").sell("ZZZ", 100, 100, time_in_force="gtc")
        first = buy_on_each_interface(exchange, 10)
        exchange.run("market end-day")
        exchange.run("market open")
        assert buy_on_each_interface(exchange, 10) == first
        assert exchange.trader("ACC1").position("ZZZ") == 30
        buy_on_each_interface(exchange, 1)
        assert exchange.trader("ACC1").position("ZZZ") == 33


def test_a_repeat_after_midnight_and_with_a_new_leader_buys_nothing():
    with Exchange(instruments=SYMBOLS, start=START, seed=1) as exchange:
        ann = exchange.trader("ACC1")
        exchange.trader("ACC2").sell("ZZZ", 100, 100, time_in_force="gtc")

        def position_after_a1():
            ann.buy("ZZZ", 10, 100, client_order_id="a1")
            return ann.position("ZZZ")

        assert position_after_a1() == 10
        exchange.jump_to("2027-03-02T00:00:30")
        assert position_after_a1() == 10
        exchange.run("market end-day")
        exchange.run("market open")
        exchange.kill_leader()
        assert position_after_a1() == 10
        exchange.jump_to("2027-03-02T00:04")
        assert position_after_a1() == 20


def test_each_view_shows_the_exits_after_a_stock_dividend():
    with Exchange() as exchange:
        ann = exchange.trader("ACC1")
        exchange.trader("ACC2").sell("AAPL", 100, 100)
        entry = ann.buy("AAPL", 100, 100, time_in_force="gtc", take_profit=110, stop_loss=95)
        profit, stop = map(ann.order, entry.linked_ids)
        exchange.run("market end-day")
        assert exchange.run("instruments split AAPL 1.05 1")["canceled"] == 0
        exchange.run("market open")
        exchange.settle()
        ann.sync()
        assert (profit.remaining, profit.price) == (105, Decimal("104.77"))
        assert (stop.quantity, stop.stop_price) == (105, Decimal("90.47"))
        assert (ann.quote("AAPL").ask_size, ann.quote("AAPL").ask) == (105, profit.price)
        listed = {
            (e["qty"], e["limit_price"], e["stop_price"]) for e in ask(exchange, "/v2/orders")
        }
        assert listed == {("105", "104.77", None), ("105", None, "90.47")}
        last = exchange.run(f"orders {stop.id}")["orders"][0]["history"][-1]
        assert (last["step"], last["open"]) == ("adjusted", 105)
