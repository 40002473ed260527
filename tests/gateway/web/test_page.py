"""The trading page in a real browser, on a moving market: it sends what the user chose."""

from __future__ import annotations

import re
from collections.abc import Iterator
from datetime import UTC, datetime, timedelta
from typing import Any
from zoneinfo import ZoneInfo

import pytest
from support.browser_lab import change_password, expect, log_in, market_moves, overflowing, press
from support.embedded import entered
from support.page_lab import Desk, a_desk

from replicated_exchange.harness.local import wait_for
from replicated_exchange.oms.commands import CommandKind

pytestmark = pytest.mark.embedded(start=None)


BUY = {"symbol": "AAPL", "side": "BUY", "type": "LIMIT", "timeInForce": "DAY"}
NUMBERS = {
    "typedPrice": {
        "94.99": 949_900, "94,99": 949_900, " $94.99 ": 949_900, "94,9": 949_000, "95": 950_000,
        "95.": 950_000, ",5": 5_000, "0,125": 1_250, "1.234": 12_340, "1,234.50": 12_345_000,
        "1.234,50": 12_345_000, "1 234,50": 12_345_000, "1\u202f234,5": 12_345_000,
        "1'234.50": 12_345_000, "1234,567": 12_345_670, "1,234,567": 12_345_670_000,
        "\uff19\uff14\uff0e\uff15": 945_000,
        "1,234": "may mean 1234 or 1.234", "94,990": "may mean 94990 or 94.99",
        "1,23,4": "a number", "12,34.5": "a number", "1.2.3": "a number", "94 99": "a number",
        "1e3": "a number", "": "a number", ".": "a number", "0": "above 0", "-5": "above 0",
        "1.00001": "decimals", "9" * 14: "too large", "9" * 400: "too large",
    },
    "typedCount": {
        "1,000": 1_000, "1 000": 1_000, "1.000.000": 1_000_000, "100.0": 100, "007": 7, "0": 0,
        "1.000": "may mean 1000 or 1:", "10.000": "may mean 10000 or 10:", "1,5": "whole",
        "-1": "whole", "10,00,000": "a number", "0x10": "a number",
    },
    "typedAmount": {
        "250,000": 2_500_000_000, "250.000,50": 2_500_005_000, "-$500": -5_000_000,
        "\u2212500,5": -5_005_000, "250,00": 2_500_000,
        "250.000": "may mean 250000 or 250:", "0.125": 1_250, "99.7030": 997_030,
        "99.703": "may mean 99703 or 99.7030:", "0.12345": "decimals",
    },
    "typedOffset": {"-0,05": -500, "+.1": 1_000, "0": 0, "1.005": 10_050, "--1": "a number"},
}  # fmt: skip
"""By function: each text with its value, or with a part of the refusal."""


NEW_YORK, SANTIAGO = "America/New_York", "America/Santiago"
CANDLES = [
    {"time": 1_900_000_000 + hours * 3_600, "close": close, "vwap": close - 1, "volume": volume}
    for hours, close, volume in ((0, 11, 100), (1, 15, 300), (10, 19, 100), (12, 31, 50))
]
"""In New York the last one is of the next day, and in UTC the last two are."""
LEVELS = [{"price": 1_000_000 + 100 * at, "total": 100 * at} for at in range(1, 6)]
FAR = {"price": 1_500_000, "total": 900_500}
RESULTS: list[tuple[str, str, list[Any], Any]] = [
    ("zones", "clockText", ["2030-01-01T03:00:00Z", NEW_YORK], "2029-12-31 22:00:00"),
    ("zones", "clockText", ["2030-07-01T03:00:00Z", "Asia/Kathmandu"], "2030-07-01 08:45:00"),
    ("zones", "offsetText", ["2030-07-01T03:00:00.000125Z", NEW_YORK],
     "2030-06-30T23:00:00.000125-04:00"),
    ("zones", "timesOf", ["2026-03-08T02:30", NEW_YORK], []),
    ("zones", "timesOf", ["2026-11-01T01:30", NEW_YORK], [1_793_511_000_000, 1_793_514_600_000]),
    ("zones", "startOf", ["2024-09-08", SANTIAGO], 1_725_768_000_000),  # at 01:00
    ("zones", "isZone", ["Mars/Olympus"], False),
    ("csv", "csvLine", [["-0.30", -5, None, True, 'a,"b"']], '-0.30,-5,,true,"a,""b"""\r\n'),
    ("csv", "csvLine", [["=1+1", "+1", "-1-1", "@A1", " =1", "\t1", "a;=1"]],
     "'=1+1,'+1,'-1-1,'@A1,' =1,\"'\t1\",\"a;'=1\"\r\n"),
    ("indicators", "movingAverage", [CANDLES, 2], [None, 13, 17, 25]),
    ("indicators", "exponentialAverage", [CANDLES, 3], [None, None, 15, 23]),
    ("indicators", "dayVwap", [CANDLES, NEW_YORK], [10, 13, 14, 30]),
    ("indicators", "dayVwap", [CANDLES, "UTC"], [10, 13, 18, 22]),
]  # fmt: skip
"""Module, function, arguments and result."""


@pytest.fixture(scope="module")
def desk(tmp_path_factory: pytest.TempPathFactory, embedded_loop) -> Iterator[Desk]:
    with entered(embedded_loop, a_desk(tmp_path_factory.mktemp("page"))) as found:
        yield found


def test_numbers_are_read_as_people_type_them(desk: Desk) -> None:
    async def run() -> None:
        read = "async ([name, text]) => (await import('/typed-numbers.js'))[name](text)"
        for name, cases in NUMBERS.items():
            for text, expected in cases.items():
                found = await desk.page.evaluate(read, [name, text])
                if isinstance(expected, int):
                    assert found == {"value": expected, "problem": ""}, (name, text)
                else:
                    assert found["value"] is None, (name, text)
                    assert expected in found["problem"], (name, text)

    desk.run(run)


def test_times_files_and_indicators_are_computed_right(desk: Desk) -> None:
    async def run() -> None:
        call = "async ([file, name, given]) => (await import(`/${file}.js`))[name](...given)"
        for *asked, expected in RESULTS:
            assert await desk.page.evaluate(call, asked) == expected, asked
        near, wide = [
            await desk.page.evaluate(call, ["depth-chart", "nearMarket", [[], asks, 100]])
            for asks in (LEVELS, [*LEVELS, FAR])
        ]
        assert wide == near | {"beyond": [0, 900_000]}

    desk.run(run)


def test_the_request_has_the_numbers_of_the_review(desk: Desk) -> None:
    async def run() -> None:
        await desk.review("b", "1.000", "94,99")
        await expect(desk.problem).to_contain_text("Quantity 1.000 may mean 1000 or 1")
        await desk.review("b", "1,000", "94,99")
        await market_moves(desk.page)
        await desk.confirm("Send: Buy 1,000 AAPL at 94.99")
        await desk.notices("Working: Buy 1,000 AAPL at 94.99")
        assert desk.sent == [("POST", BUY | {"quantity": 1_000, "price": "94.99"})]

    desk.run(run)


def test_a_bracket_is_entered_listed_and_canceled_as_a_whole(desk: Desk) -> None:
    async def run() -> None:
        await desk.page.locator(".exits summary").click()
        await desk.price.fill("80")
        await desk.fill_in({"Take profit": "120", "Stop loss": "81"})
        await desk.price.press("Enter")
        await expect(desk.problem).to_have_text("Stop loss must be below the price of the order.")
        await desk.fill_in({"Stop loss": "75"})
        await desk.price.press("Enter")
        await desk.confirm(
            "Send: Buy 100 AAPL at 80.00, then take profit at 120.00 or stop loss at 75.00"
        )
        await expect(desk.rows).to_have_count(3)
        exits = {"takeProfit": {"price": "120.00"}, "stopLoss": {"stopPrice": "75.00"}}
        assert desk.sent == [("POST", BUY | {"quantity": 100, "price": "80.00"} | exits)]
        await expect(desk.rows.first).to_contain_text(re.compile("stop loss of bracket.*Held"))
        await desk.rows.first.get_by_role("button", name="Cancel").click()
        await expect(desk.rows).to_have_count(0)

    desk.run(run)


def test_a_stop_trails_by_a_percentage_and_takes_a_new_one(desk: Desk) -> None:
    async def run() -> None:
        await desk.fill_in({"Type": "TRAILING_STOP"})
        await desk.page.get_by_role("button", name="In %").click()
        distance = desk.page.locator("#ticket-trail")
        await distance.fill("7,5")
        await distance.press("Enter")
        await desk.confirm("Send: Buy 100 AAPL at market, stop trailing by 7.50 %")
        await expect(desk.rows.first).to_contain_text("trails by 7.50 %")
        await desk.rows.first.get_by_role("button", name="Change").click()
        await distance.fill("8")
        await distance.press("Enter")
        await desk.confirm("Change: Buy AAPL, distance 7.50 → 8.00")
        await expect(desk.rows.first).to_contain_text("trails by 8.00 %")
        assert desk.sent[-1] == ("PATCH", {"trailPercent": "8.00"})

    desk.run(run)


def test_a_price_follows_the_market_only_until_the_review(desk: Desk) -> None:
    async def run() -> None:
        page = desk.page
        await market_moves(page)
        await expect(page.locator("#ticket-price-note")).to_have_text("follows the bid")
        await expect(desk.price).not_to_have_value(await desk.price.input_value())
        await press(page, "Enter")
        await expect(desk.send).to_contain_text("Send:")
        price = await desk.price.input_value()
        await page.keyboard.press("Escape")
        await market_moves(page)
        await page.keyboard.press("Enter")
        await market_moves(page)
        await desk.confirm(f"Send: Buy 100 AAPL at {price}")
        await expect(desk.send).to_contain_text("Review")
        assert desk.sent == [("POST", BUY | {"quantity": 100, "price": price})]

    desk.run(run)


@pytest.mark.parametrize(
    ("terms", "field", "text", "review", "change"),
    [
        ({}, "quantity", "200", "quantity 300 → 200", {"quantity": 200}),
        ({"displayQuantity": 100}, "price", "94,5", "price 94.99 → 94.50", {"price": "94.50"}),
        (
            {"type": "STOP_LIMIT", "stopPrice": "105.00", "timeInForce": "GTC"},
            *("stop", "106", "stop price 105.00 → 106.00", {"stopPrice": "106.00"}),
        ),
    ],
)
def test_a_change_keeps_every_term_that_was_not_edited(
    desk: Desk, terms: dict[str, Any], field: str, text: str, review: str, change: dict[str, Any]
) -> None:
    async def run() -> None:
        page = desk.page
        before = await desk.enter(desk.ann, "BUY", 300, "94.99", **terms)
        await page.get_by_role("button", name="Change Buy 300 AAPL").click()
        await market_moves(page)
        await page.keyboard.press("Enter")
        await expect(desk.problem).to_have_text("Nothing is changed yet.")
        await page.locator(f"#ticket-{field}").fill(text)
        await expect(page.locator(".stepped .note", has_text="was")).to_have_count(1)
        await market_moves(page)
        await page.keyboard.press("Enter")
        await desk.confirm(f"Change: Buy AAPL, {review}")
        await desk.notices("Changed")
        assert desk.sent == [("PATCH", change)]
        after = await desk.get(f"/v1/orders/{before['orderId']}")
        for name in (*BUY, "clientOrderId", "quantity", "price", "stopPrice", "displayQuantity"):
            assert after.get(name) == (before | change).get(name), name

    desk.run(run)


def test_a_lost_answer_is_not_reported_as_a_refusal(desk: Desk) -> None:
    lose_the_answer = """() => {
      const send = WebSocket.prototype.send;
      WebSocket.prototype.send = function (text) {
        send.call(this, text);
        if (!JSON.parse(text).order) return;
        WebSocket.prototype.send = send;
        this.close();
      };
    }"""

    async def run() -> None:
        page, before = desk.page, desk.sent_over_stream
        await page.evaluate(lose_the_answer)
        await desk.review("b", "300", "94.99")
        await desk.confirm("Send: Buy 300 AAPL at 94.99")
        await desk.notices("Working: Buy 300 AAPL at 94.99")
        await expect(page.locator(".connection")).to_contain_text("Live")
        await page.evaluate(lose_the_answer)
        await page.get_by_role("button", name="Change Buy 300 AAPL").click()
        await desk.quantity.fill("200")
        await page.keyboard.press("Enter")
        await desk.confirm("Change: Buy AAPL, quantity 300 → 200")
        await expect(desk.problem).to_contain_text("may have taken effect")
        await expect(page.get_by_role("button", name="Change Buy 200 AAPL")).to_be_visible()
        assert [method for method, _ in desk.sent] == ["POST", "POST", "PATCH"]
        assert desk.sent_over_stream >= before + 2
        assert (await desk.get("/v1/orders?status=OPEN"))["total"] == 1

    desk.run(run)


def test_hidden_conditions_are_not_sent(desk: Desk) -> None:
    async def conditions() -> None:
        await desk.page.get_by_label("Type").select_option("LIMIT")
        await desk.page.get_by_label("post only").check()
        await desk.page.get_by_label("Show only").fill("10")

    async def run() -> None:
        page = desk.page
        await market_moves(page)
        await page.get_by_text("Conditions").click()
        await conditions()
        await page.get_by_label("Type").select_option("MARKET")
        await press(page, "Enter")
        await desk.confirm("Send: Buy 100 AAPL at market")
        await desk.notices("Bought")
        assert desk.sent.pop() == ("POST", BUY | {"type": "MARKET", "quantity": 100})

        await expect(desk.send).to_contain_text("Review")
        await conditions()
        await page.get_by_label("Valid").select_option("AT_THE_CLOSE")
        [holding] = (await desk.get("/v1/portfolio"))["holdings"]
        await page.locator("#tab-positions").click()
        await expect(desk.rows).to_contain_text(f"Long{holding['quantity']}")
        await page.get_by_role("button", name="Close AAPL").click()
        await page.keyboard.press("Enter")
        await desk.confirm(f"Send: Sell {holding['quantity']} AAPL at market, reduce only")
        await expect(page.locator("#list")).to_contain_text("No positions")
        closing = {"side": "SELL", "type": "MARKET", "quantity": holding["quantity"]}
        assert desk.sent == [("POST", BUY | closing | {"reduceOnly": True})]

    desk.run(run)


def test_every_kind_of_order_is_sent_as_reviewed_and_accepted(desk: Desk) -> None:
    year = datetime.now(UTC).year + 1
    kinds: list[tuple[dict[str, str | bool], str, dict[str, Any], str]] = [
        (
            {"Type": "TRAILING_STOP", "Distance": "4,5"},
            "market, stop trailing by 4.50",
            {"type": "TRAILING_STOP", "trailAmount": "4.50"},
            "trails by 4.50",
        ),
        (
            {"Type": "PEGGED", "Offset": "-2", "Limit": "95", "Minimum quantity": "50"},
            "best bid \u2212 2.00, limit 95.00, at least 50 at once",
            {"type": "PEGGED", "peg": "PRIMARY", "pegOffset": "-2.00", "price": "95.00"}
            | {"minQuantity": 50},
            "limit 95.00, at least 50 at once",
        ),
        (
            {"Type": "LIMIT", "Price": "94", "Show only": "20", "Vary it": "5", "post only": True},
            "94.00, post only, showing 20 ± 5",
            {"price": "94.00", "displayQuantity": 20, "displayRange": 5, "postOnly": True},
            "post only, showing 20 ± 5",
        ),
        (
            {"Valid": "GTD", "Expires": f"{year}-07-01T16:00", "Hidden": True, "All or none": True},
            f"94.00, until {year}-07-01 16:00:00 New York time, hidden, all or none",
            {"price": "94.00", "timeInForce": "GTD", "expireTime": f"{year}-07-01T20:00:00Z"}
            | {"hidden": True, "allOrNone": True},
            f"until {year}-07-01 16:00, hidden, all or none",
        ),
        (
            {"Valid": "AT_THE_CLOSE", "Self-trades": "CANCEL_OLDEST", "Group": "7"},
            "94.00, closing auction, on a self-trade in group 7 cancel oldest",
            {"price": "94.00", "timeInForce": "AT_THE_CLOSE"}
            | {"selfTradeAction": "CANCEL_OLDEST", "selfTradeGroup": 7},
            "at the close",
        ),
        (
            {"Type": "STOP_LIMIT", "Stop price": "106", "Price": "107"},
            "107.00, stop 106.00",
            {"type": "STOP_LIMIT", "price": "107.00", "stopPrice": "106.00"},
            "107.00, stop 106.00",
        ),
    ]

    async def run() -> None:
        await desk.page.get_by_text("Conditions").click()
        for fields, review, terms, listed in kinds:
            await desk.fill_in(fields)
            await press(desk.page, "Enter")
            await desk.confirm(f"Send: Buy 100 AAPL at {review}")
            await expect(desk.rows.first).to_contain_text(listed)
            await expect(desk.send).to_contain_text("Review")
            assert desk.sent.pop() == ("POST", BUY | {"quantity": 100} | terms)
        assert (await desk.get("/v1/orders?status=OPEN"))["total"] == len(kinds)
        assert await overflowing(desk.page) == []

        await desk.rows.last.get_by_role("button", name="Change").click()
        await desk.fill_in({"Distance": "5", "Valid": "GTC"})
        await press(desk.page, "Enter")
        await desk.confirm("Change: Buy AAPL, distance 4.50 → 5.00, valid day → until cancelled")
        await expect(desk.rows.last).to_contain_text(re.compile("GTC.*trails by 5.00"))
        assert desk.sent == [("PATCH", {"trailAmount": "5.00", "timeInForce": "GTC"})]
        await desk.page.set_viewport_size({"width": 390, "height": 844})
        await desk.page.locator(".phone-tabs").get_by_text("Orders").click()
        for tab in ("open", "all"):
            await desk.page.locator(f"#tab-{tab}").click()
            await expect(desk.rows.first).to_be_visible()
            assert await overflowing(desk.page) == []

    desk.run(run)


def test_terms_that_the_exchange_would_reject_do_not_pass_the_review(desk: Desk) -> None:
    async def run() -> None:
        await desk.page.get_by_text("Conditions").click()
        for fields, problem in (
            ({"Price": "94", "Show only": "4"}, "must be at least 5"),
            ({"Show only": "10", "Hidden": True}, "both: a shown quantity, and hidden"),
            ({"Show only": "", "Minimum quantity": "101"}, "cannot be above the quantity"),
            ({"Valid": "GTD"}, "Enter the date and time"),
            ({"Expires": "2020-01-02T10:00"}, "in the future"),
            ({"Expires": "2026-03-08T02:30"}, "The clocks skip"),
            ({"Type": "PEGGED", "Offset": "0.005"}, "Offset must be a multiple of 0.01"),
        ):
            await desk.fill_in(fields)
            await press(desk.page, "Enter")
            await expect(desk.problem).to_contain_text(problem)

    desk.run(run)


def test_an_amount_or_a_part_of_the_funds_becomes_whole_shares(desk: Desk) -> None:
    async def run() -> None:
        page = desk.page
        await desk.price.fill("94.00")
        await page.get_by_role("button", name="By amount").click()
        await expect(desk.quantity).to_have_value("9,400.00")
        await desk.quantity.fill("93")
        await page.keyboard.press("Enter")
        await expect(desk.problem).to_have_text("93.00 is less than the price of one share.")
        await desk.quantity.fill("$1,000")
        await expect(page.locator("#ticket-quantity-note")).to_have_text("10 shares")
        await page.keyboard.press("Enter")
        await market_moves(page)
        await desk.confirm("Send: Buy 10 AAPL at 94.00")
        await expect(desk.send).to_contain_text("Review")
        assert desk.sent == [("POST", BUY | {"quantity": 10, "price": "94.00"})]

    async def spend_all(fields: dict[str, str | bool], shares: range) -> None:
        await desk.fill_in(fields)
        await desk.page.get_by_role("button", name="100 %").click()
        await press(desk.page, "Enter")
        await expect(desk.send).to_be_focused()
        await desk.page.keyboard.press("Enter")
        await expect(desk.send).to_contain_text("Review")
        await expect(desk.problem).to_be_empty()
        assert desk.sent.pop()[1]["quantity"] in shares

    async def run_with_little_cash() -> None:
        """A market order counts at the offers, near 100.00, and not at the edge of the band."""
        await desk.lab.verb("accounts", "add", "SMALL", "--firm", "FIRM1", "--type", "cash")
        await desk.lab.act((CommandKind.ADJUST_CASH, "SMALL", 5_000_0000))
        dora = await desk.lab.add_user("dora", "SMALL")
        await desk.page.get_by_role("button", name="Log out").click()
        await desk.log_in(dora)
        await expect(desk.page.locator(".effect")).to_contain_text(re.compile(r"Cash\s*5,000.00"))
        await spend_all({"Price": "94"}, range(53, 54))
        await desk.lab.ask(dora, "DELETE", "/v1/orders")
        await expect(desk.page.locator("#list")).to_contain_text("No open orders")
        await expect(desk.page.locator(".effect")).to_contain_text(re.compile(r"power\s*5,000.00"))
        await spend_all({"Type": "MARKET"}, range(47, 54))
        [held] = (await desk.lab.ask(dora, "GET", "/v1/portfolio")).body["holdings"]
        await expect(desk.page.locator("#tab-positions b")).to_have_text("1")
        await desk.page.locator(".sides .sell").click()
        await spend_all({}, range(held["quantity"], held["quantity"] + 1))

    desk.run(run)
    desk.run(run_with_little_cash)


def test_an_order_that_is_dragged_in_the_chart_is_reviewed_first(desk: Desk) -> None:
    async def run() -> None:
        page, label = desk.page, desk.page.locator(".chart-labels button")
        for price in ("30.00", "34.00", "31.00"):  # the candle's height
            await desk.enter(desk.bob, "SELL", 1, price, symbol="WIDE")
            await desk.enter(desk.bob, "BUY", 1, price, symbol="WIDE")
        order = await desk.enter(desk.ann, "BUY", 300, "31.00", symbol="WIDE", displayQuantity=100)

        async def has_its_candle() -> bool:
            history = str((await desk.lab.ask(desk.ann, "GET", "/v1/history/WIDE")).body)
            return "34.00" in history and "31.00" in history

        await wait_for(has_its_candle, "market data has the trades", 30)
        await desk.rows.get_by_role("button", name="WIDE", exact=True).click()
        await label.hover()
        box = await label.bounding_box()
        for is_given_up in (True, False):
            await label.hover()
            await page.mouse.down()
            await page.mouse.move(box["x"] + 20, box["y"] - 60, steps=3)
            if is_given_up:
                await page.keyboard.press("Escape")
            await page.mouse.up()
            await expect(desk.send).to_contain_text("Review buy" if is_given_up else "Change:")
        price = await desk.price.input_value()
        assert 31.2 < float(price) < 33
        assert desk.sent == []
        await desk.confirm(f"Change: Buy WIDE, price 31.00 → {price}")
        await expect(label).to_have_accessible_name(re.compile(f"Buy 300 at {price}"))

        await label.focus()
        for key in ("Shift+ArrowDown", "ArrowUp"):
            await page.keyboard.press(key)
        lower = f"{float(price) - 0.09:.2f}"
        await expect(label).to_have_accessible_name(re.compile(f"Buy 300 at {lower}"))
        await page.keyboard.press("Enter")
        await desk.confirm(f"Change: Buy WIDE, price {price} → {lower}")
        await desk.notices(f"→ {lower}")
        assert desk.sent == [("PATCH", {"price": price}), ("PATCH", {"price": lower})]
        assert (await desk.get(f"/v1/orders/{order['orderId']}"))["displayQuantity"] == 100

        await page.locator(".candles").get_by_role("button", name="Table").click()
        await expect(page.locator(".candles tbody td").last).not_to_be_empty()
        await expect(page.locator(".candles tbody tr").first).to_contain_text(re.compile("31.67$"))
        await page.get_by_text("Indicators").click()
        await page.get_by_label("EMA 9").check()
        await page.get_by_label("VWAP").uncheck()
        await expect(page.locator(".candles thead")).to_contain_text(re.compile("MA 20EMA 9$"))

    async def list_an_instrument() -> None:
        band = ("--reference-price", "31.00", "--price-band-bps", "5000")
        await desk.lab.verb("instruments", "add", "WIDE", *band)
        await desk.lab.verb("market", "open", "WIDE")
        await expect(desk.page.locator(".markets .count")).to_have_text("9 listed")
        await run()

    desk.run(list_an_instrument)


def test_the_market_s_trades_appear_and_a_busted_one_leaves(desk: Desk) -> None:
    async def run() -> None:
        page, rows = desk.page, desk.page.locator(".trades tbody tr:not(.spacer)")
        await expect(rows.first).to_be_visible()
        await expect(rows.first).not_to_have_text(await rows.first.text_content())
        await press(page, "/")
        await page.keyboard.type("amazon")
        await page.keyboard.press("Enter")
        await expect(page.locator(".trades")).to_contain_text(re.compile(r"AMZN\s*No trades yet"))
        for buyer, quantity, price in ((desk.bob, 7, "100.05"), (desk.ann, 1_200, "100.02")):
            await desk.enter(desk.bob, "SELL", quantity, price, symbol="AMZN")
            await desk.enter(buyer, "BUY", quantity, price, symbol="AMZN")
        await expect(rows).to_have_text([re.compile("your trade100.02▼1,200$"), re.compile("057$")])
        trade = (await desk.get("/v1/portfolio/history"))["trades"][0]
        listed = (await desk.get("/v1/trades/AMZN?limit=1"))["trades"][0]
        at = datetime.fromisoformat(listed["timestamp"])
        assert abs(at - datetime.fromisoformat(trade["timestamp"])) < timedelta(seconds=1)
        for choice, zone in (("exchange", ZoneInfo(NEW_YORK)), ("utc", UTC)):
            await page.get_by_label("Time zone").select_option(choice)
            shown = f"{at.astimezone(zone):%Y-%m-%d %H:%M:%S}"
            await expect(rows.first.locator("time")).to_have_attribute("title", shown)
        await desk.lab.verb("bust", trade["tradeId"])
        await expect(rows).to_have_text([re.compile("100.057$")])

    desk.run(run)


def test_favourites_stand_first_and_belong_to_the_user(desk: Desk) -> None:
    async def run() -> None:
        page, names = desk.page, desk.page.locator(".markets .market")
        await page.get_by_role("checkbox", name="Favourite TSLA").click()
        await expect(names.first).to_contain_text("TSLATesla, Inc.")
        await press(page, "j")
        await press(page, "f")
        await expect(names.nth(1)).to_contain_text("MSFT")
        for user, first in ((desk.bob, "AAPL"), (desk.ann, "TSLA")):
            await page.get_by_role("button", name="Log out").click()
            await desk.log_in(user)
            await expect(names.first).to_contain_text(first)
        await page.get_by_role("checkbox", name="Favourite TSLA").click()
        await expect(names.first).to_contain_text("MSFT")

    desk.run(run)


def test_a_double_click_and_a_held_key_are_one_step(desk: Desk) -> None:
    async def run() -> None:
        page = desk.page
        await desk.price.fill("94.00")
        await desk.send.dblclick()
        await expect(desk.send).to_contain_text("Send: Buy 100 AAPL at 94.00")
        await page.keyboard.press("Escape")
        for _ in range(5):
            await page.keyboard.down("Enter")
        await page.keyboard.up("Enter")
        await market_moves(page)
        await expect(desk.send).to_contain_text("Send: Buy 100 AAPL at 94.00")
        assert desk.sent == []

        for _ in range(3):
            await desk.enter(desk.ann, "BUY", 100, "94.00")
        await expect(desk.rows).to_have_count(3)
        await desk.rows.first.get_by_role("button", name="Cancel").click()
        await expect(desk.rows).to_have_count(2)
        await page.mouse.down(click_count=2)  # the second click, on the row that has moved up
        await page.mouse.up(click_count=2)
        await market_moves(page)
        assert desk.sent == [("DELETE", {})]

    desk.run(run)


def test_cancel_all_asks_first(desk: Desk) -> None:
    async def run() -> None:
        page, dialog = desk.page, desk.page.get_by_role("dialog")
        await desk.enter(desk.ann, "BUY", 100, "94.00")
        await desk.enter(desk.ann, "BUY", 100, "94.00", symbol="MSFT")
        await expect(page.locator("#tab-open b")).to_have_text("2")
        await page.get_by_role("button", name="Cancel all").click()
        await expect(dialog).to_contain_text("2 open orders of account ACC1")
        await page.keyboard.press("Escape")
        await expect(dialog).to_have_count(0)
        assert desk.sent == []
        await press(page, "Shift+X")
        await page.keyboard.press("Enter")
        await desk.notices("2 orders cancelled")
        await expect(page.locator("#list")).to_contain_text("No open orders")
        assert desk.sent == [("DELETE", {})]

    desk.run(run)


def test_keys_do_what_their_list_says(desk: Desk) -> None:
    async def run() -> None:
        page = desk.page
        await market_moves(page)
        await press(page, "b")
        cents = round(100 * float(await desk.price.input_value()))
        for key in ("ArrowUp", "Shift+ArrowDown", "ArrowRight"):
            await page.keyboard.press(key)
        await expect(desk.price).to_have_value(f"{(cents - 9) / 100:.2f}")
        await expect(desk.quantity).to_have_value("200")
        await page.keyboard.type("25")
        for key in ("ArrowLeft", "7", "ArrowDown"):
            await page.keyboard.press(key)
        await press(page, "Enter")
        await expect(desk.send).to_contain_text(f"Send: Buy 275 AAPL at {(cents - 10) / 100:.2f}")

        field = page.locator("#find-symbol")
        await press(page, "/")
        await page.keyboard.type("<img src=x onerror=isSamePage=0>bsX?")
        await expect(page.locator(".markets .empty")).to_contain_text("<IMG SRC=X")
        await expect(page.locator(".markets img, dialog[open]")).to_have_count(0)
        await page.keyboard.press("Escape")
        await expect(field).to_have_value("")
        await page.keyboard.press("?")
        await expect(page.locator("dialog[open]")).to_contain_text("Cancel all orders")
        await page.keyboard.press("Escape")
        await expect(page.locator("dialog[open]")).to_have_count(0)
        assert desk.sent == []

    desk.run(run)


def test_a_rejection_has_one_notice(desk: Desk) -> None:
    async def run() -> None:
        await desk.review("b", "100", "1,234.50")
        await desk.confirm("Send: Buy 100 AAPL at 1234.50")
        await expect(desk.problem).to_contain_text("Not entered")
        elsewhere = {"symbol": "MSFT", "side": "BUY", "quantity": 100, "price": "1234.50"}
        await desk.lab.ask(desk.ann, "POST", "/v1/orders", elsewhere)
        await desk.notices("Rejected: Buy MSFT")
        assert len(await desk.notices("!")) == 2

    desk.run(run)


def test_the_statement_lists_bookings_and_trades_with_the_cash_after_them(desk: Desk) -> None:
    async def run() -> None:
        page = desk.page
        await desk.lab.act((CommandKind.ADJUST_CASH, "ACC1", 1_234_5600))
        await page.locator("#tab-statement").click()
        await expect(desk.rows.first).to_have_text(re.compile(r"Deposit\s*1,234.56"))
        await expect(page.locator("#list")).to_contain_text("The statement reaches back to 20")
        await desk.enter(desk.bob, "SELL", 3, "100.07", symbol="NVDA")
        await desk.enter(desk.ann, "BUY", 3, "100.07", symbol="NVDA")
        await expect(desk.rows.first).to_have_text(re.compile(r"Buy\s*NVDA.*\u2212300.21"))
        cash = (await desk.get("/v1/portfolio"))["cashBalance"]
        assert cash in (await desk.rows.first.inner_text()).replace(",", "").replace("\u2212", "-")
        await page.set_viewport_size({"width": 390, "height": 844})
        assert await overflowing(page) == []
        trade = (await desk.get("/v1/portfolio/history"))["trades"][0]
        await desk.lab.verb("bust", trade["tradeId"])  # later tests count the fills of NVDA

    desk.run(run)


def test_fees_appear_in_the_ticket_the_fills_and_a_list_of_their_own(desk: Desk) -> None:
    async def run() -> None:
        page = desk.page
        await expect(page.locator("#tab-fees")).to_have_count(0)
        tier = ("fees", "set", "--now", "--tier", "gold")
        await desk.lab.verb(*tier, "--add", "0.0010", "--remove", "0.0030", "--account", "ACC1")
        await page.locator("#tab-fills").click()
        await desk.enter(desk.bob, "SELL", 33, "100.07", symbol="NVDA")
        await desk.enter(desk.ann, "BUY", 33, "100.07", symbol="NVDA")
        await desk.notices("Bought 33 NVDA at 100.07, fee 0.099")
        await expect(desk.rows.first).to_contain_text("0.099")
        await page.locator("#tab-fees").click()
        await expect(page.locator("#list")).to_contain_text("0.099 today")
        await expect(desk.rows.first).to_have_text(re.compile(r"Add\s*0.0010 per share"))
        await desk.review("b", "200", "91.00")
        await expect(page.locator(".effect")).to_contain_text(re.compile(r"Fee, about\s*0.20"))
        await page.set_viewport_size({"width": 390, "height": 844})
        assert await overflowing(page) == []
        trade = (await desk.get("/v1/portfolio/history"))["trades"][0]
        await desk.lab.verb("bust", trade["tradeId"])
        await desk.lab.verb("fees", "set", "--now", "--tier", "standard", "--account", "ACC1")

    desk.run(run)


def test_a_busted_trade_is_no_further_fill(desk: Desk) -> None:
    async def run() -> None:
        page, count = desk.page, desk.page.locator("#tab-fills b")
        before = (await desk.get("/v1/portfolio/history"))["total"]
        await page.locator("#tab-fills").click()
        for quantity in (5, 77):
            await desk.enter(desk.bob, "SELL", quantity, "100.07", symbol="NVDA")
            await desk.enter(desk.ann, "BUY", quantity, "100.07", symbol="NVDA")
        await expect(count).to_have_text(str(before + 2))
        trade = (await desk.get("/v1/portfolio/history"))["trades"][0]
        await desk.lab.verb("bust", trade["tradeId"])
        await desk.notices("Trade busted: Buy NVDA, 77 at 100.07")
        await expect(desk.rows.filter(has_text="NVDA")).to_have_count(1)
        await expect(count).to_have_text(str(before + 1))
        assert len(await desk.notices("Bought 77 NVDA")) == 1
        await desk.lab.verb(
            "bust", (await desk.get("/v1/portfolio/history"))["trades"][0]["tradeId"]
        )

    desk.run(run)


@pytest.mark.parametrize(
    ("symbol", "quantities", "average", "gain"),
    [("GOOG", (1, 2), "100.0067", "+0.01"), ("INTC", (600, 100), "100.0014", "+6.00")],
)
def test_an_average_with_many_decimals_is_shown_and_counted(
    desk: Desk, symbol: str, quantities: tuple[int, int], average: str, gain: str
) -> None:
    async def run() -> None:
        for quantity, price in zip(quantities, ("100.00", "100.01"), strict=True):
            await desk.enter(desk.bob, "SELL", quantity, price, symbol=symbol)
        await desk.enter(desk.ann, "BUY", sum(quantities), "100.01", symbol=symbol)
        await desk.lab.verb("risk", "set-mark", symbol, "100.01")
        row = desk.rows.filter(has_text=symbol)
        await desk.page.locator("#tab-positions").click()
        await expect(row).to_contain_text(average)
        await expect(row).to_contain_text(gain)
        await desk.page.locator("#tab-all").click()
        await expect(row).to_contain_text(average)

    desk.run(run)


def test_the_account_counts_at_the_mark_and_not_at_the_last_trade(desk: Desk) -> None:
    async def run() -> None:
        for quantity, price in ((200, "100.00"), (9, "99.00")):
            await desk.enter(desk.bob, "SELL", quantity, price, symbol="AMZN")
            await desk.enter(desk.ann, "BUY", quantity, price, symbol="AMZN")
        await desk.page.locator("#tab-positions").click()
        row = desk.rows.filter(has_text="AMZN")
        await expect(row).to_contain_text("99.00100.0020,900.00+9.00")  # last, mark, value, result
        total = float((await desk.get("/v1/portfolio"))["totalValue"])
        await expect(desk.page.locator(".top .account")).to_contain_text(f"{total:,.2f}")

    desk.run(run)


def test_the_change_of_the_day_counts_from_the_adjusted_close(desk: Desk) -> None:
    async def run() -> None:
        for verb in (("close", "TSLA"), ("split", "TSLA", "2", "1"), ("open", "TSLA")):
            await desk.lab.verb("market", *verb)
        await desk.enter(desk.bob, "BUY", 1, "51.00", symbol="TSLA")
        await desk.enter(desk.bob, "SELL", 1, "51.00", symbol="TSLA")
        await desk.page.get_by_role("button", name="Log out").click()
        await desk.log_in(desk.bob)
        await expect(desk.page.locator(".top .account")).to_contain_text("ACC2")
        await expect(desk.page.locator(".markets li", has_text="TSLA")).to_contain_text("+2.00 %")
        await market_moves(desk.page)

    desk.run(run)


def test_a_user_changes_the_password_and_stays_logged_in(desk: Desk) -> None:
    async def run() -> None:
        page, carl = desk.page, await desk.lab.add_user("carl", "ACC3")
        problem = page.get_by_role("dialog").get_by_role("alert")
        await page.get_by_role("button", name="Log out").click()
        await desk.log_in(carl)
        await page.get_by_role("button", name="change password").click()
        await change_password(page, carl.password, "correct horse", "correct house")
        await expect(problem).to_contain_text("differ")
        await change_password(page, "wrong", "correct horse")
        await expect(problem).to_contain_text(re.compile("password.*wrong", re.IGNORECASE))
        await change_password(page, carl.password, "short")
        await expect(problem).to_contain_text("8")
        await change_password(page, carl.password, "correct horse")
        await desk.notices("Your password is changed")
        await desk.enter(carl, "BUY", 100, "94.00")
        await expect(page.locator("#tab-open b")).to_have_text("1")

        await page.get_by_role("button", name="Log out").click()
        await log_in(page, "carl", carl.password)
        await expect(page.get_by_role("alert")).to_contain_text("password")
        await desk.log_in(carl._replace(password="correct horse"))

    desk.run(run)


def test_small_windows_reach_every_part(desk: Desk) -> None:
    async def run() -> None:
        page = desk.page
        await desk.enter(desk.ann, "BUY", 1_000, "94.00")
        assert await overflowing(page) == []
        await page.set_viewport_size({"width": 900, "height": 700})
        await page.locator("button.symbol").click()
        await page.locator(".markets").get_by_role("button", name="MSFT").click()
        await expect(page.locator(".markets")).to_be_hidden()
        assert await overflowing(page) == []

        await page.set_viewport_size({"width": 390, "height": 664})
        tabs = page.locator(".phone-tabs").get_by_role("button")
        for tab, part in (
            *(("Markets", "markets"), ("Chart", "depth"), ("Book", "ladder")),
            *(("Trade", "ticket"), ("Orders", "blotter")),
        ):
            await tabs.filter(has_text=tab).click()
            await expect(page.locator(f".panel.{part}")).to_be_visible()
            assert await page.evaluate("document.documentElement.scrollWidth") == 390
            assert await overflowing(page) == []
        orders, cancel = await tabs.nth(4).bounding_box(), await tabs.nth(5).bounding_box()
        assert cancel["x"] - orders["x"] - orders["width"] >= 12
        lists = await page.get_by_role("tab").all()
        assert len({(await each.bounding_box())["y"] for each in lists}) == 1
        await tabs.filter(has_text="Trade").click()
        await expect(desk.price).to_be_visible()  # the page is drawn after the click has returned
        price, effect, send = [
            await each.bounding_box() for each in (desk.price, page.locator(".effect"), desk.send)
        ]
        assert price["y"] + price["height"] <= effect["y"] <= send["y"] - effect["height"]
        assert send["y"] + send["height"] <= orders["y"]

    desk.run(run)


def test_a_waiting_stop_shows_its_reason(desk: Desk) -> None:
    async def run() -> None:
        await desk.enter(desk.bob, "SELL", 10, "100.00", symbol="NVDA")
        await desk.enter(desk.ann, "BUY", 10, "100.00", symbol="NVDA")
        stop = {"symbol": "NVDA", "type": "STOP_LIMIT", "stopPrice": "100.00"}
        await desk.enter(desk.ann, "SELL", 10, "70.00", **stop)
        await expect(desk.rows.first).to_contain_text("Triggered: no bid in its band")
        await desk.enter(desk.bob, "BUY", 10, "100.00", symbol="NVDA")
        await expect(desk.rows).to_have_count(0)

    desk.run(run)
