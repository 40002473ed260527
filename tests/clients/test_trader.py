"""Orders, account and market through a Trader."""

from datetime import timedelta
from decimal import Decimal
from itertools import islice

import pytest

from replicated_exchange import Exchange, ExchangeError, Rejected
from replicated_exchange.clients import async_trader, stream

pytestmark = pytest.mark.slow


def events(updates):
    return [(each.event, each.filled) for each in updates]


@pytest.mark.quick
def test_an_order_has_its_fills_and_stays_up_to_date(ann, bob):
    sale = ann.sell("AAPL", 10, "100.00")
    assert (sale.status, sale.remaining, sale.average_price) == ("open", 10, None)
    ann.sell("AAPL", 10, "100.10")
    purchase = bob.buy("AAPL", 15, 100.07 + 0.03)
    assert (purchase.status, purchase.filled, purchase.price) == ("filled", 15, Decimal("100.10"))
    assert [(x.quantity, x.price, x.liquidity) for x in purchase.fills] == [
        (10, Decimal("100.00"), "removed"),
        (5, Decimal("100.10"), "removed"),
    ]
    assert repr(purchase) == "<Order 3: buy 15 AAPL at 100.10; filled, 15 at 100.033333>"
    assert sale.wait(1) is sale
    assert (sale.filled, sale.fills[0].liquidity) == (10, "added")
    assert [x[1:] for x in bob.fills()] == [x[1:] for x in purchase.fills]
    assert (bob.position("AAPL"), ann.position("AAPL"), bob.position("MSFT")) == (15, -15, 0)
    assert bob.cash() == 1_000_000 - Decimal("1500.50")
    assert bob.positions()["AAPL"].average_price == Decimal("100.033333")
    assert ann.order(sale.id) is ann.order(client_order_id=sale.client_order_id) is sale


def test_get_gives_any_json_and_names_the_cause_of_a_refusal(exchange, ann, bob):
    assert ann.get("/v2/positions") == []
    bob.sell("AAPL", 10, "100.00")
    ann.buy("AAPL", 10, "100.00")
    (fill,) = ann.get("/v2/account/activities", activity_types="FILL")
    assert (fill["symbol"], fill["qty"]) == ("AAPL", "10")
    with pytest.raises(Rejected, match=r"^[^{]*position"):
        ann.get("/v2/positions/MSFT")
    with pytest.raises(ExchangeError, match="the answer of / is not JSON"):
        ann.get("/")


def test_each_type_and_option_reaches_the_exchange(exchange, ann, bob):
    bob.sell("AAPL", 500, "100.10")
    bob.buy("AAPL", 500, "99.90")
    later = exchange.now + timedelta(hours=1)
    cases = [
        ("market", {}, {"type": "MARKET", "status": "FILLED"}),
        ("market_to_limit", {}, {"type": "MARKET_TO_LIMIT", "filledQty": 100}),
        ("market", {"stop_price": 105}, {"type": "STOP", "stopPrice": "105.00"}),
        (106, {"stop_price": 105}, {"type": "STOP_LIMIT", "price": "106.00"}),
        ("market", {"trail_amount": 2}, {"type": "TRAILING_STOP", "trailAmount": "2.00"}),
        ("market", {"trail_percent": 3}, {"type": "TRAILING_STOP", "trailPercent": "3.00"}),
        (99, {"peg": "primary", "peg_offset": "-0.01"}, {"peg": "PRIMARY", "pegOffset": "-0.01"}),
        (99, {"display": 20, "display_range": 5}, {"displayQuantity": 20, "displayRange": 5}),
        (99, {"min_quantity": 50, "time_in_force": "ioc"}, {"minQuantity": 50, "filledQty": 0}),
        (99, {"hidden": True, "all_or_none": True}, {"hidden": True, "allOrNone": True}),
        (99, {"post_only": True, "time_in_force": "GTC"}, {"postOnly": True, "timeInForce": "GTC"}),
        (99, {"expire_time": later}, {"timeInForce": "GTD"}),
    ]
    for price, options, expected in cases:
        found = ann.get(f"/v1/orders/{ann.buy('AAPL', 100, price, **options).id}")
        assert {name: found.get(name) for name in expected} == expected, options
    assert ann.buy("AAPL", None, 94, notional=1000).quantity == 10
    assert ann.sell("AAPL", 10, 101, short=True).side == "sell_short"
    entry = ann.buy("MSFT", 10, 99, take_profit=105, stop_loss=95, stop_loss_limit=94)
    exits = [ann.order(each) for each in entry.linked_ids]
    assert [(x.type, x.price, x.stop_price) for x in exits] == [
        ("limit", 105, None),
        ("stop_limit", 94, 95),
    ]
    assert ann.sell("AAPL", 10, 105, stop_loss=95, oco=True).raw["link"]["orderClass"] == "OCO"
    with pytest.raises(Rejected, match="no position"):
        ann.sell("TSLA", 1, "market", reduce_only=True)
    prevention = {"self_trade_group": 1, "self_trade_action": "cancel_newest"}
    ann.sell("NVDA", 1, 100, **prevention)
    assert ann.buy("NVDA", 1, 100, **prevention).reason == "SELF_TRADE"


def test_replace_cancel_and_cancel_all(ann, bob):
    order, other, third = ann.buy("AAPL", 10, 99), ann.buy("AAPL", 10, 98), ann.buy("MSFT", 1, 99)
    assert order.replace(20, "99.50", client_order_id="second") is order
    assert (order.quantity, order.price, order.client_order_id) == (20, Decimal("99.5"), "second")
    with pytest.raises(TimeoutError, match="still open after 2 s"):
        order.wait(2)
    bob.sell("AAPL", 20, "market")
    assert order.cancel().status == "filled"
    with pytest.raises(Rejected) as closed:
        order.replace(30)
    assert closed.value.code == 42210000
    assert ann.open_orders() == [other, third]
    assert ann.cancel_all("AAPL") == 1
    assert (other.status, other.remaining, third.status) == ("canceled", 0, "open")
    assert ann.cancel(third.id) is third.cancel() is third
    assert ann.orders("canceled") == [other, third]


def test_a_rejection_has_the_sentence_and_the_code_of_the_exchange(ann):
    with pytest.raises(Rejected, match=r"^price 100\.005 must be a multiple of 0\.01$") as error:
        ann.buy("AAPL", 10, "100.005")
    assert (error.value.code, error.value.reason) == (42210003, "PRICE_OFF_GRID")
    assert ann.order(error.value.order_id).status == "rejected"
    with pytest.raises(Rejected, match="price"):
        ann.buy("AAPL", 10, "100.00001")
    with pytest.raises(Rejected, match="no order of today"):
        ann.order(client_order_id="never")


def test_wrong_arguments_name_the_right_ones_and_send_nothing(ann):
    cases = [
        (lambda: ann.buy("AAPL", 1, 99, postonly=True), "Did you mean post_only"),
        (lambda: ann.buy("AAPL", 1, 99, time_in_force="week"), "'day', 'gtc'"),
        (lambda: ann.buy("AAPL", 1, None), 'give a price, or "market"'),
        (lambda: ann.buy("AAPL", 1, "94,99"), "give a number"),
        (lambda: ann.buy("AAPL", 1, float("nan")), "give a number"),
        (lambda: ann.buy("AAPL", 1, True), "give a number"),
        (lambda: ann.buy("AAPL", 1.5, 99), "whole number"),
        (lambda: ann.buy("AAPL", None, 99), "notional"),
        (lambda: ann.buy("AAPL", 1, 99, short=True), "for sell orders only"),
        (lambda: ann.buy("AAPL", 1, 99, hidden="no"), "True or False"),
        (lambda: ann.buy("AAPL", 1, 99, stop_loss_limit=90), "needs stop_loss"),
        (lambda: ann.replace("1"), "changes nothing"),
        (lambda: ann.replace("1", hidden=True), "the options are stop_price"),
        (lambda: ann.cancel(""), "is not an order"),
        (lambda: ann.cancel_all(""), "non-empty"),
        (lambda: ann.orders("live"), "'open'"),
        (lambda: ann.open_orders("aapl"), "the exchange has AAPL"),
        (lambda: ann.orders(symbol="aapl"), "the exchange has AAPL"),
        (lambda: ann.position("APPL"), "the exchange has AAPL"),
        (lambda: next(ann.watch_quotes("APPL")), "the exchange has AAPL"),
    ]
    for call, text in cases:
        with pytest.raises((TypeError, ValueError), match=text):
            call()
    assert ann.orders() == []


def test_a_symbol_is_known_from_its_listing_on_and_after_its_delisting(exchange, ann):
    assert ann.position("AAPL") == 0
    with pytest.raises(Rejected, match="not listed"):
        ann.cancel_all("NEW")
    exchange.run("instruments add NEW --reference-price 4.00")
    assert (ann.position("NEW"), ann.open_orders("NEW")) == (0, [])
    exchange.run("instruments delist NEW")
    exchange.advance(seconds=1)
    assert (ann.position("NEW"), ann.orders(symbol="NEW")) == (0, [])
    assert ann.quote("NEW").state == "halted"


def test_an_auction_has_the_state_that_a_strategy_gets():
    schedule = {"trading_day.enabled": True}
    with Exchange(start="2027-03-01T09:00", seed=1, settings=schedule) as exchange:
        exchange.settle()
        assert exchange.trader().quote("AAPL").state == "auction_call"


def test_the_same_request_twice_has_one_effect(ann):
    order = ann.buy("AAPL", 10, 99, client_order_id="once")
    assert ann.buy("AAPL", 10, 99, client_order_id="once") is order
    with pytest.raises(Rejected, match="used today for another request"):
        ann.buy("AAPL", 11, 99, client_order_id="once")
    assert ann.cancel_all(client_order_id="all") == 1
    later = ann.buy("AAPL", 10, 99)
    assert ann.cancel_all(client_order_id="all") == 1
    assert ann.open_orders() == [later]


def test_lists_are_longer_than_a_page_and_orders_faster_than_the_rate_limit(
    exchange, ann, bob, monkeypatch
):
    monkeypatch.setattr(async_trader, "_PAGE", 50)
    start = exchange.now
    orders = [ann.sell("AAPL", 1, 100) for _ in range(130)]
    assert exchange.now - start > timedelta(seconds=1), "the key has 100 requests at once"
    assert ann.open_orders() == orders
    assert ann.orders(limit=60) == orders[-60:]
    assert len(bob.buy("AAPL", 130, 100).fills) == 130
    assert [each.order_id for each in ann.fills()] == [each.id for each in orders]
    assert ann.fills(end=start) == []


def test_quotes_books_trades_and_candles(exchange, ann, bob):
    quotes, books = ann.watch_quotes("AAPL", timeout=2), ann.watch_books("AAPL", timeout=2)
    assert (next(quotes).bid, next(books).bids) == (None, [])
    ann.buy("AAPL", 30, "99.90")
    ann.sell("AAPL", 20, "100.10")
    ann.sell("AAPL", 1000, "100.20")
    bob.buy("AAPL", 2, "market")
    bob.sell("AAPL", 3, "market")
    exchange.advance(seconds=2)
    quote, book = ann.quote("AAPL"), ann.book("AAPL")
    assert repr(quote) == "<Quote of AAPL: bid 27 at 99.90, ask 18 at 100.10, last 99.90, trading>"
    assert quote.middle == 100
    assert repr(book).splitlines() == [
        "AAPL              bid | ask",
        "        27      99.90 | 100.10     18",
        "                      | 100.20     1,000",
    ]
    assert [each[1:] for each in quotes] == [quote[1:]]
    assert [each[1:] for each in books] == [book[1:]]
    assert [each.quantity for each in ann.trades("AAPL")] == [2, 3]
    (candle,) = ann.candles("AAPL", "1h")
    assert (candle.open, candle.close, candle.volume) == (Decimal("100.1"), Decimal("99.9"), 5)
    assert ann.instruments()["AAPL"].tick_size == Decimal("0.01")


def test_updates_continue_where_they_have_stopped_also_far_behind(ann, bob, monkeypatch):
    monkeypatch.setattr(stream, "UPDATES_KEPT", 3)
    order = ann.sell("AAPL", 10, 100)
    for _ in range(6):
        bob.buy("AAPL", 1, 100)
    order.cancel()
    first = list(islice(ann.updates(), 2))
    rest = list(ann.updates(timeout=1))
    fills = [("executed", n) for n in range(1, 7)]
    assert events(first + rest) == [("accepted", 0), *fills, ("canceled", 6)]
    assert list(ann.updates(timeout=1)) == []
    assert list(ann.updates(first[-1].sequence, timeout=0)) == rest
    assert list(ann.updates(0, timeout=0)) == first + rest
    assert len(order.fills) == 6


def test_a_bust_removes_its_fill(exchange, ann, bob):
    order = ann.sell("AAPL", 10, 100)
    busted, kept = bob.buy("AAPL", 3, 100), bob.buy("AAPL", 2, 100)
    exchange.run("bust", busted.fills[0].trade_id)
    ann.sync()
    bob.sync()
    assert (order.filled, order.remaining, [x.quantity for x in order.fills]) == (2, 5, [2])
    assert (busted.status, busted.filled, busted.fills) == ("canceled", 0, [])
    assert [each.order_id for each in bob.fills()] == [kept.id]
    assert events(ann.updates(timeout=0))[-1] == ("busted", 2)


def test_orders_through_the_end_of_the_day_and_a_split(exchange, ann, bob):
    ann.sell("AAPL", 10, 100)
    bob.buy("AAPL", 10, 100)
    day = bob.buy("MSFT", 1, 99)
    split, kept = (bob.buy(each, 1, 99, time_in_force="gtc") for each in ("AAPL", "MSFT"))
    exchange.run("market close")
    exchange.run("market split AAPL 2 1")
    exchange.run("market end-day")
    exchange.run("market open")
    assert (day.wait(1).status, split.status, kept.status) == ("expired", "open", "open")
    assert (split.quantity, split.price) == (2, 49.5)
    split.cancel()
    assert bob.position("AAPL") == 20
    again = bob.buy("MSFT", 1, 99, time_in_force="gtc", client_order_id=kept.client_order_id)
    assert again is kept
    assert kept.replace(price=98).cancel().price == 98
