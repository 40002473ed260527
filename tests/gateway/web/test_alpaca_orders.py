"""Orders, fills, positions and the account over `/v2`."""

from __future__ import annotations

import asyncio
import json
import random
import re
import signal
from datetime import datetime, timedelta
from types import SimpleNamespace
from urllib.parse import urlencode

import pytest
from msgspec import structs
from support.alpaca_lab import NEW_YORK, Desk
from support.web_lab import Site

from replicated_exchange.gateway.web.alpaca.day_costs import DayCosts, DayPosition
from replicated_exchange.gateway.web.alpaca.models import order_answer
from replicated_exchange.gateway.web.order_entry import WebOrderEntry
from replicated_exchange.gateway.web.orders import Order
from replicated_exchange.harness.deadlines import scaled
from replicated_exchange.matching.types import Side
from replicated_exchange.oms.accounts.ledger import Ledger, Security
from replicated_exchange.oms.commands import CommandKind


async def pages(desk: Desk, path: str, size: int, following) -> list[dict]:
    """All rows, read as a client does: a page that is not full is the last."""
    rows, more = [], {}
    while True:
        page = await desk.get(f"{path}&{urlencode(more)}")
        rows += page
        assert len(rows) < 1_000, "the pages do not end"
        if len(page) < size:
            return rows
        more = following(page[-1])


def as_a_client_keeps_it(text: str) -> str:
    return datetime.fromisoformat(text).isoformat()


async def test_pages_of_orders_that_arrived_together_have_each_order_once(site: Site) -> None:
    ann, other = Desk(site.lab, site.ann), Desk(site.lab, site.ann, 2)
    entering = (each.order("ZVZZT", "buy", 1, "95.00") for each in [ann, other] * 30)
    ids = {order["id"] for order in await asyncio.gather(*entering)}
    await ann.until("/v2/orders?symbols=ZVZZT&limit=500", lambda rows: len(rows) == 60)
    for status in ("open", "closed"):
        for direction, name, value in (
            ("asc", "after", lambda row: as_a_client_keeps_it(row["submitted_at"])),
            ("desc", "until", lambda row: row["submitted_at"]),
            ("asc", "after_order_id", lambda row: row["id"]),
            ("desc", "before_order_id", lambda row: row["id"]),
        ):
            path = f"/v2/orders?status={status}&symbols=ZVZZT&limit=7&direction={direction}"
            rows = await pages(ann, path, 7, lambda row, n=name, v=value: {n: v(row)})
            times = [row["submitted_at"] for row in rows]
            assert ({row["id"] for row in rows}, len(rows)) == (ids, 60), (status, name)
            assert times == sorted(set(times), reverse=direction == "desc")
        canceled = await ann.ok("DELETE", "/v2/orders")
        assert {each["id"] for each in canceled} == (ids if status == "open" else set())


async def test_pages_of_fills_leave_out_busted_ones_and_follow_direction_and_date(
    site: Site,
) -> None:
    ann, bob = Desk(site.lab, site.ann), Desk(site.lab, site.bob)
    for qty in range(1, 6):
        await bob.order("INTC", "sell", qty, "100.00")
    await ann.order("INTC", "buy", 15, "100.00")
    last = await ann.until("/v2/stocks/INTC/trades/latest", lambda x: x["trade"]["s"] == 5)
    await site.lab.verb("bust", str(last["trade"]["i"]), "--reason", "an error")
    path = "/v2/account/activities/FILL?page_size=2"
    await ann.until(path, lambda rows: rows[0]["qty"] == "4")
    for direction, expected in (("desc", "4321"), ("asc", "1234")):
        rows = await pages(
            ann, f"{path}&direction={direction}", 2, lambda row: {"page_token": row["id"]}
        )
        assert "".join(row["qty"] for row in rows) == expected
    assert {row["order_status"] for row in rows} == {"partially_filled"}
    today = datetime.fromisoformat(rows[0]["transaction_time"]).astimezone(NEW_YORK).date()
    for day, count in ((today, 4), (today - timedelta(1), 0), (today + timedelta(1), 0)):
        assert len(await ann.get(f"/v2/account/activities/FILL?date={day}")) == count
    after = urlencode({"after": rows[1]["transaction_time"], "until": rows[3]["transaction_time"]})
    assert await ann.get(f"/v2/account/activities?{after}") == [rows[2]]


@pytest.mark.parametrize(("path", "symbol"), [("/stream", "NVDA"), ("/stream/", "TSLA")])
async def test_a_replace_ends_the_old_order_and_its_fills_stay_with_it(
    site: Site, path: str, symbol: str
) -> None:
    lab, ann, bob = site.lab, Desk(site.lab, site.ann), Desk(site.lab, site.bob)
    async with asyncio.timeout(scaled(30)), lab.http.ws_connect(lab.url(path)) as socket:
        await socket.send_json(
            {"action": "auth", "key": site.ann.key_id, "secret": site.ann.secret}
        )
        await socket.send_json({"action": "listen", "data": {"streams": ["trade_updates"]}})
        while (await socket.receive_json())["stream"] != "listening":
            pass
        old = (await ann.order(symbol, "buy", 10, "99.00"))["id"]
        await bob.order(symbol, "sell", 4, "99.00")
        change = {"limit_price": "99.50", "time_in_force": "gtc"}
        new = await ann.ok("PATCH", f"/v2/orders/{old}", change)
        assert (new["time_in_force"], new["replaces"]) == ("gtc", old)
        assert "replaced" in await ann.refusal("PATCH", f"/v2/orders/{old}", {"qty": 20})
        await bob.order(symbol, "sell", 6, "99.50")
        updates = [(await socket.receive_json())["data"] for _ in range(5)]
    assert [
        (each["event"], each["order"]["id"], each["order"]["status"], each.get("position_qty"))
        for each in updates
    ] == [
        ("new", old, "new", None),
        ("partial_fill", old, "partially_filled", "4"),
        ("replaced", old, "replaced", None),
        ("new", new["id"], "partially_filled", None),
        ("fill", new["id"], "filled", "10"),
    ]
    closed = await ann.get(f"/v2/orders?status=closed&symbols={symbol}")
    assert closed == [updates[4]["order"], updates[2]["order"]]
    assert closed[1]["replaced_by"] == new["id"]
    fills = await ann.get("/v2/account/activities?page_size=2")
    assert [(each["order_id"], each["id"]) for each in fills] == [
        (new["id"], updates[4]["execution_id"]),
        (old, updates[1]["execution_id"]),
    ]


async def test_a_replace_by_the_filled_quantity_has_a_final_event(site: Site) -> None:
    lab, ann, bob = site.lab, Desk(site.lab, site.ann), Desk(site.lab, site.bob)
    async with asyncio.timeout(scaled(30)), lab.http.ws_connect(lab.url("/stream")) as socket:
        await socket.send_json(
            {"action": "auth", "key": site.ann.key_id, "secret": site.ann.secret}
        )
        await socket.send_json({"action": "listen", "data": {"streams": ["trade_updates"]}})
        while (await socket.receive_json())["stream"] != "listening":
            pass
        for qty in (4, 3):
            old = (await ann.order("TSLA", "buy", 10, "99.00"))["id"]
            await bob.order("TSLA", "sell", 4, "99.00")
            new = await ann.ok("PATCH", f"/v2/orders/{old}", {"qty": qty})
            updates = [(await socket.receive_json())["data"] for _ in range(5)]
            assert [each["event"] for each in updates[2:]] == ["replaced", "new", "fill"]
            last = updates[-1]
            assert (last["order"], last["qty"], last["price"]) == (new, "0", "99.00")


async def test_a_cancel_behind_replaces_ends_the_latest_order(site: Site) -> None:
    ann = Desk(site.lab, site.ann)
    first = last = await ann.order("ZVZZT", "buy", 1, "95.00")
    for qty in (2, 3):
        last = await ann.ok("PATCH", f"/v2/orders/{last['id']}", {"qty": qty})
    await ann.ok("DELETE", f"/v2/orders/{first['id']}")
    assert (await ann.get(f"/v2/orders/{last['id']}"))["status"] == "canceled"
    await ann.refusal("DELETE", f"/v2/orders/{first['id']}")
    for turn in range(10):
        path = f"/v2/orders/{(await ann.order('ZVZZT', 'buy', 1, '95.00'))['id']}"
        replace = asyncio.ensure_future(ann.ask("PATCH", path, {"limit_price": "96"}))
        await asyncio.sleep(turn / 2_000)
        await ann.ok("DELETE", path)
        await replace
    assert await ann.get("/v2/orders?symbols=ZVZZT") == []


async def test_a_request_that_changes_something_refuses_what_it_does_not_define(site: Site) -> None:
    ann = Desk(site.lab, site.ann)
    order = await ann.order("ZVZZT", "buy", 1, "95.00")
    rita = Desk(site.lab, await site.lab.add_user("rita", "", "risk", "FIRM1"))
    checked = 0
    for version in ("v1", "v2"):
        for path, operations in (await ann.get(f"/{version}/openapi.json"))["paths"].items():
            url = re.sub(r"{\w+}", order["id"], path)
            for method in operations.keys() - {"get"} if path != "/oauth2/token" else ():
                user = rita if path.startswith("/v1/firm") else ann
                assert "`sym`" in await user.refusal(method.upper(), f"{url}?sym=MSFT")
                if "requestBody" not in operations[method]:
                    text = await user.refusal(method.upper(), url, {"symbol": "MSFT"})
                    assert "has no body" in text
                checked += 1
    assert checked > 18
    for path in ("orders?symbol=MSFT", "positions/TSLA?qty=1&limit_price=1"):
        assert "unknown parameter" in await ann.refusal("DELETE", f"/v2/{path}")
    assert await ann.get("/v2/orders?symbols=ZVZZT") == [order]
    await ann.ok("DELETE", f"/v2/orders/{order['id']}", {})


async def test_a_trailing_stop_shows_its_best_price_and_takes_a_new_trail(site: Site) -> None:
    ann, bob = Desk(site.lab, site.ann), Desk(site.lab, site.bob)
    await ann.buys_from(bob, "GOOG", 5, "100.00")
    order = {"symbol": "GOOG", "side": "sell", "qty": 5, "type": "trailing_stop"}
    made = await ann.ok("POST", "/v2/orders", order | {"trail_price": 1})
    await ann.buys_from(bob, "GOOG", 1, "103.00")
    moved = await ann.get(f"/v2/orders/{made['id']}")
    assert (moved["hwm"], moved["stop_price"]) == ("103.00", "102.00")
    new = await ann.ok("PATCH", f"/v2/orders/{made['id']}", {"trail": "0.50"})
    assert (new["hwm"], new["stop_price"], new["trail_price"]) == ("103.00", "102.50", "0.50")
    await ann.ok("DELETE", f"/v2/orders/{new['id']}")


async def test_a_part_of_a_position_is_closed(site: Site) -> None:
    ann, bob = Desk(site.lab, site.ann), Desk(site.lab, site.bob)
    await ann.buys_from(bob, "AMZN", 100, "100.00")
    await bob.order("AMZN", "buy", 100, "100.00")
    path = "/v2/positions/AMZN"
    for wrong in (
        "percentage=0",
        "percentage=100.1",
        "percentage=",
        "qty=0",
        "qty=1.5",
        "qty=",
    ):
        assert wrong.partition("=")[0] in await ann.refusal("DELETE", f"{path}?{wrong}")
    assert "exclude" in await ann.refusal("DELETE", f"{path}?qty=1&percentage=1")
    assert "in the URL" in await ann.refusal("DELETE", path, {"percentage": 10})
    await ann.refusal("DELETE", f"{path}?qty=101", status=403)
    for part, left in (("percentage=10", "90"), ("qty=2.0", "88"), ("percentage=12.5", "77")):
        await ann.ok("DELETE", f"{path}?{part}")
        position = await ann.get(path)
        assert position["qty"] == left
    await ann.order("AMZN", "sell", 7, "105.00")
    assert (await ann.get(f"/v2/positions/{position['asset_id']}"))["qty_available"] == "70"
    await ann.refusal("DELETE", path, status=403)
    closed = await ann.ok("DELETE", "/v2/positions?cancel_orders=true")
    (row,) = (each for each in closed if each["symbol"] == "AMZN")
    assert (row["status"], row["body"]["filled_qty"]) == (200, "77")
    await ann.refusal("DELETE", path, status=404)


async def test_the_result_of_the_day_counts_from_the_last_close(site: Site) -> None:
    lab, ann, bob = site.lab, Desk(site.lab, site.ann), Desk(site.lab, site.bob)
    cy = Desk(lab, await lab.add_user("cy", "ACC3"))
    dee = Desk(lab, await lab.add_user("dee", "ACC4"))
    await lab.verb("risk", "marks", "--min-value", "0")
    names = ("lastday_price", "change_today", "unrealized_pl", "unrealized_intraday_pl")

    async def results(price: str, desk: Desk = ann) -> list[str]:
        found = await desk.until("/v2/positions/MSFT", lambda x: x["current_price"] == price)
        return [found[name] for name in names]

    await ann.buys_from(bob, "MSFT", 10, "98.00")
    await cy.buys_from(dee, "MSFT", 1, "99.00")
    assert await results("99.00") == ["100.00", "-0.010000", "10.00", "10.00"]
    await lab.verb("market", "end-day")
    assert await results("99.00") == ["99.00", "0.000000", "10.00", "0.00"]
    await lab.verb("market", "open")
    await ann.buys_from(bob, "MSFT", 10, "101.00")
    await cy.buys_from(dee, "MSFT", 1, "102.00")
    assert await results("102.00") == ["99.00", "0.030303", "50.00", "40.00"]
    await bob.buys_from(ann, "MSFT", 5, "102.00")
    for desk in (ann, Desk(lab, site.ann, 2)):
        assert await results("102.00", desk) == ["99.00", "0.030303", "37.50", "30.00"]
    assert await results("102.00", bob) == ["99.00", "0.030303", "-37.50", "-30.00"]
    by_name = await ann.order("MSFT", "buy", 1, "95.00", client_order_id="yesterday")
    await lab.verb("market", "end-day")
    await lab.verb("market", "open")
    found = await ann.get("/v2/orders:by_client_order_id?client_order_id=yesterday")
    assert (found["id"], found["status"]) == (by_name["id"], "expired")


async def test_the_account_shows_what_its_type_allows(site: Site) -> None:
    lab = site.lab
    await lab.verb(
        "accounts", "add", "SMALL", "--firm", "FIRM1", "--type", "cash", "--cash", "10000"
    )
    cal = Desk(lab, await lab.add_user("cal", "SMALL"))
    order = {"symbol": "AAPL", "type": "limit", "limit_price": 100, "side": "buy"}
    for kind, multiplier, power in (("cash", "1", 10_000), ("margin", "2", 20_000)):
        await lab.verb("accounts", "type", "SMALL", kind)
        account = await cal.get("/v2/account")
        assert (account["multiplier"], account["buying_power"]) == (multiplier, f"{power}.00")
        assert account["shorting_enabled"] is (kind == "margin")
        await cal.refusal("POST", "/v2/orders", order | {"qty": power // 100 + 1}, 403)
        await cal.ok("POST", "/v2/orders", order | {"qty": power // 100})
        assert (await cal.get("/v2/account"))["buying_power"] == "0.00"
        await cal.ok("DELETE", "/v2/orders")
    await lab.verb("accounts", "type", "SMALL", "cash")
    for change, text in (
        ({"symbol": "NOPE"}, "GET /v2/assets"),
        ({"limit_price": None}, "limit_price is required"),
        ({"type": "stop", "limit_price": None}, "stop_price is required"),
        ({"type": "stop_limit", "stop_price": "101.001"}, "stop_price"),
        (
            {"type": "stop_limit", "stop_price": 101, "time_in_force": "opg"},
            "time_in_force opg",
        ),
        ({"type": "market"}, "limit_price is not allowed for market"),
    ):
        message = await cal.refusal("POST", "/v2/orders", order | {"qty": 1} | change)
        assert text in message
    message = await cal.refusal("POST", "/v2/orders", order | {"qty": 1, "side": "sell"}, 403)
    assert "needs a margin account" in message
    assert "SELL_SHORT" not in message


async def test_a_bracket_has_legs_that_are_held_nested_and_streamed(site: Site) -> None:
    ann, bob = Desk(site.lab, site.ann), Desk(site.lab, site.bob)
    await listed_anew(site, "LEGS")
    exits = {"take_profit": {"limit_price": 105}, "stop_loss": {"stop_price": 95}}
    more = {"order_class": "bracket", "client_order_id": "bracket"} | exits
    async with site.lab.http.ws_connect(site.lab.url("/stream")) as socket:
        keys = {"key": site.ann.key_id, "secret": site.ann.secret}
        await socket.send_json({"action": "auth"} | keys)
        await socket.send_json({"action": "listen", "data": {"streams": ["trade_updates"]}})
        for _ in range(2):
            await socket.receive(scaled(20))
        entry = await ann.order("LEGS", "buy", 10, "100.00", **more)
        legs = [(leg["type"], leg["side"], leg["status"]) for leg in entry["legs"]]
        assert legs == [("limit", "sell", "held"), ("stop", "sell", "held")]
        assert await Desk(site.lab, site.ann, 2).order("LEGS", "buy", 10, "100", **more) == entry
        other = {
            "symbol": "LEGS",
            "side": "buy",
            "qty": 10,
            "type": "limit",
            "limit_price": 100,
        }
        other |= more | {"stop_loss": {"stop_price": 96}}
        assert "another request" in await ann.refusal("POST", "/v2/orders", other)
        path = "/v2/orders?symbols=LEGS"
        assert [row["legs"] for row in await ann.get(path)] == [None] * 3
        assert await ann.get(f"{path}&nested=true&limit=1") == [entry]
        await bob.order("LEGS", "sell", 10, "100.00")
        await bob.order("LEGS", "buy", 4, "105.00")
        updates = [json.loads((await socket.receive(scaled(20))).data)["data"] for _ in range(8)]
    events = "new held held fill new new partial_fill restated"
    assert [update["event"] for update in updates] == events.split()
    stop, limit = await ann.get(f"{path}&nested=true")  # their entry is no longer open
    assert (stop["qty"], limit["filled_qty"], stop["order_class"]) == ("6", "4", "bracket")
    moved = await ann.ok("PATCH", f"/v2/orders/{stop['id']}", {"stop_price": 97})
    assert "lower its quantity" in await ann.refusal(
        "PATCH", f"/v2/orders/{moved['id']}", {"qty": 7}
    )
    await ann.ok("DELETE", f"/v2/orders/{limit['id']}")
    (whole,) = await ann.get(f"{path}&nested=true&status=all")
    assert whole == await ann.get(f"/v2/orders/{entry['id']}")
    assert [(leg["id"], leg["status"]) for leg in whole["legs"]] == [
        (limit["id"], "canceled"),
        (moved["id"], "canceled"),
    ]


async def test_both_streams_say_why_exits_are_lowered_and_canceled(site: Site) -> None:
    ann, bob, lab = Desk(site.lab, site.ann), Desk(site.lab, site.bob), site.lab
    await listed_anew(site, "LESS")
    await bob.order("LESS", "buy", 10, "100.00")
    stop = {"order_class": "oto", "stop_loss": {"stop_price": 105}}
    await ann.order("LESS", "sell", 10, "100.00", **stop)
    await bob.order("LESS", "sell", 10, "101.00")

    async def reasons(socket) -> list[tuple[str, str]]:
        found = []
        while len(found) < 2:
            message = json.loads((await socket.receive(scaled(20))).data)
            if (update := message.get("data", message)).get("reason"):
                found.append((update["event"].lower(), update["reason"]))
        return found

    async with (
        lab.http.ws_connect(lab.url("/stream")) as v2,
        lab.http.ws_connect(lab.url("/v1/stream"), headers=site.ann.headers) as v1,
    ):
        await v2.send_json({"action": "auth", "key": site.ann.key_id, "secret": site.ann.secret})
        await v2.send_json({"action": "listen", "data": {"streams": ["trade_updates"]}})
        await v1.send_json({"action": "subscribe", "orders": {}})
        for socket in (v2, v2, v1):
            await socket.receive(scaled(20))
        for quantity in (4, 6):
            await ann.order("LESS", "buy", quantity, "101.00")
        why = "POSITION_REDUCED"
        assert await reasons(v2) == [("restated", why), ("canceled", why)]
        assert await reasons(v1) == [("reduced", why), ("cancelled", why)]


async def test_oco_oto_notional_and_percentages_in_both_interfaces(site: Site) -> None:
    ann, bob = Desk(site.lab, site.ann), Desk(site.lab, site.bob)
    await listed_anew(site, "BOTH")
    await bob.order("BOTH", "sell", 50, "100.00")
    buy = {"symbol": "BOTH", "side": "buy", "notional": "2099.99", "client_order_id": "amount"}
    bought = await ann.ok("POST", "/v2/orders", buy)
    assert (bought["qty"], bought["notional"]) == ("20", "2099.99")
    assert (await ann.ok("POST", "/v2/orders", buy))["id"] == bought["id"]
    assert "another request" in await ann.refusal("POST", "/v2/orders", buy | {"notional": 2050})
    sale = {"symbol": "BOTH", "side": "sell", "qty": 10}
    exits = {"take_profit": {"limit_price": 105}, "stop_loss": {"stop_price": 95}}
    oco = await ann.ok("POST", "/v2/orders", sale | exits | {"type": "limit", "order_class": "oco"})
    assert (oco["limit_price"], oco["legs"][0]["stop_price"]) == ("105.00", "95.00")
    trails = await ann.ok(
        "POST", "/v2/orders", sale | {"type": "trailing_stop", "trail_percent": 3}
    )
    shown = [trails[name] for name in ("trail_percent", "trail_price", "stop_price", "hwm")]
    assert shown == ["3.00", None, "97.00", "100.00"]
    (row, *_) = (await ann.get("/v1/orders?symbol=BOTH"))["orders"]
    path = f"/v1/orders/{row['orderId']}"
    assert (await ann.ok("PATCH", path, {"trailPercent": 4}))["stopPrice"] == "96.00"
    assert (
        "cannot switch between" in (await ann.ask("PATCH", path, {"trailAmount": 4})).body["detail"]
    )
    too_wide = (
        "stop_price at or below 0, because it is subtracted from 100.00: choose a smaller one"
    )
    wide = sale | {"type": "trailing_stop", "trail_price": 100}
    assert too_wide in await ann.refusal("POST", "/v2/orders", wide)

    entry = {"symbol": "BOTH", "side": "BUY", "quantity": 5, "price": 99}
    oto = await ann.ok("POST", "/v1/orders", entry | {"stopLoss": {"stopPrice": 95, "price": 94}})
    assert (oto["link"]["orderClass"], oto["link"]["role"]) == ("OTO", "ENTRY")
    stop = await ann.get(f"/v1/orders/{oto['link']['orderIds'][1]}")
    assert (stop["type"], stop["side"], stop["link"]["held"]) == ("STOP_LIMIT", "SELL", True)
    for wrong, text in (
        ({"stopLoss": {"stopPrice": 99}}, "must be below the entry's limit, 99.00"),
        ({"orderClass": "BRACKET", "takeProfit": {"price": 105}}, "needs takeProfit and"),
        ({"takeProfit": {"price": 0}}, "takeProfit.price is required"),
        ({"notional": 500}, "notional takes no quantity"),
        ({"quantity": None, "notional": "1e3"}, "notional must be an amount"),
        ({"quantity": None, "notional": 98}, "98.00 is less than 99.00"),
    ):
        reply = await ann.ask("POST", "/v1/orders", entry | wrong)
        assert (reply.status // 100, text in reply.body["detail"]) == (4, True), reply.body
    rejected = await ann.get("/v1/orders?symbol=BOTH&status=REJECTED")
    assert [each["reason"] for each in rejected["orders"]] == [
        "NOTIONAL_TOO_SMALL",
        "INVALID_LINK",
        "INVALID_STOP_PRICE",
    ]
    assert (await ann.ok("DELETE", "/v1/orders?symbol=BOTH"))["canceled"] == 5
    await bob.ok("DELETE", "/v1/orders?symbol=BOTH")


async def listed_anew(site: Site, symbol: str) -> None:
    """An instrument at 100.00 that no other test trades."""
    instrument = symbol, 100, 1, 100_0000, 1_000, 10**6
    await site.lab.act((CommandKind.ADD_REFERENCE_DATA, (instrument,), (), ()))
    await site.lab.act((CommandKind.RESUME_TRADING, symbol, ""))
    for gateway in (1, 2):
        await Desk(site.lab, site.ann, gateway).until(f"/v2/assets/{symbol}", bool)


async def test_without_a_majority_the_copy_of_a_sale_is_not_denied(site: Site) -> None:
    """The gateway reads the account before a sale, and cannot do that now."""

    exchange, bob = site.lab.exchange, Desk(site.lab, site.bob)
    first = await bob.order("AAPL", "sell", 1, "105.00", client_order_id="entered")
    sale = {"symbol": "AAPL", "side": "sell", "qty": 1, "type": "limit", "limit_price": 105}
    nodes = [f"node-{each}" for each in exchange.config.node_ids]
    for node in nodes:
        exchange.signal(node, signal.SIGSTOP)
    try:
        copy, unknown = await asyncio.gather(
            *(
                bob.ask("POST", "/v2/orders", sale | {"client_order_id": name})
                for name in ("entered", "in doubt")
            )
        )
    finally:
        for node in nodes:
            exchange.signal(node, signal.SIGCONT)
    await exchange.wait_until_whole()
    await asyncio.sleep(5)  # the gateways, which later tests use, find the leader again
    assert (copy.status, copy.body) == (200, first)
    assert (unknown.status, unknown.body["code"]) == (503, 50310004)


async def test_a_repeated_request_closes_a_part_only_once(site: Site, monkeypatch) -> None:
    ann, bob = Desk(site.lab, site.ann), Desk(site.lab, site.bob)
    for symbol in ("PART", "HALF"):
        await listed_anew(site, symbol)
        await ann.buys_from(bob, symbol, 100, "100.00")
        await bob.order(symbol, "buy", 100, "100.00")
    paths = "/v2/positions/PART?qty=10", "/v2/positions/HALF?percentage=50"

    async def held():
        return [(await ann.get(path.partition("?")[0]))["qty"] for path in paths]

    async def no_answer_in_time(entry, request):
        return False

    with monkeypatch.context() as patch:
        patch.setattr(WebOrderEntry, "answer", no_answer_in_time)
        for _ in range(2):
            unknown = await asyncio.gather(*(ann.ask("DELETE", path) for path in paths))
            assert [each.body["code"] for each in unknown] == [50310004] * 2
    await ann.until("/v2/positions/HALF", lambda position: position["qty"] == "50")
    for left in (["90", "50"], ["80", "25"]):  # the retry, and then a new request
        for path in paths:
            await ann.ok("DELETE", path)
        assert await held() == left

    named, other = f"{paths[0]}&client_order_id=once", Desk(site.lab, site.ann, 2)
    assert (await ann.ok("DELETE", named))["id"] == (await other.ok("DELETE", named))["id"]
    assert await held() == ["70", "25"]


@pytest.mark.parametrize("seed", range(3))
def test_the_cost_of_the_day_is_the_ledger_s_if_old_shares_cost_the_last_close(seed: int) -> None:
    """Over several days, with busts; the journal has the fills of all days."""
    chance, fills, reads = random.Random(seed), [], []

    async def newest(account, span, symbol):
        rows = [each for each in reversed(fills) if span.after_seq < each.seq < span.before_seq]
        reads.extend(rows[:3])
        return SimpleNamespace(rows=rows[:3], has_more=len(rows) > 3)

    def modeled(quantity, close, today):
        ledger = Ledger(0)
        ledger.add_account("A", "F", 3, 0)
        position = ledger.accounts["A"].position_in(Security("X", close))
        position.transfer(quantity, quantity * close)
        for each in today:
            position.trade(each.side == Side.BUY, each.quantity, each.price)
        return position

    async def run() -> None:
        costs, seq, quantity = DayCosts(SimpleNamespace(fills=newest)), 0, 0
        for _ in range(5):
            close, today = chance.choice((100, 101)), []
            for _ in range(40):
                seq += 2
                if today and chance.random() < 0.1:
                    fills.remove(today.pop(chance.randrange(len(today))))
                else:
                    side, shares = chance.choice((Side.BUY, Side.SELL)), chance.randint(1, 9)
                    price = chance.randint(90, 110)
                    fill = {"side": side, "quantity": shares, "price": price}
                    today.append(SimpleNamespace(seq=seq, match_number=seq, **fill))
                    fills.append(today[-1])
                model = modeled(quantity, close, today)
                position = DayPosition(seq + 1, model.quantity, model.traded_qty, close)
                if chance.random() < 0.5:
                    assert await costs.of("A", "X", position) == model.cost
                    reads.clear()
                    assert (await costs.of("A", "X", position), reads) == (model.cost, [])
            quantity = model.quantity
        for through, cost in ((today[0].seq - 1, model.cost), (today[0].seq, None)):
            assert await costs.of("A", "X", position._replace(adjusted_through=through)) == cost
        assert await costs.of("A", "X", position._replace(traded=10**6)) is None

    asyncio.run(run())


def test_an_order_of_rules_5_with_a_stop_price_below_0_is_shown_without_one() -> None:
    fields = {each.name: 0 for each in structs.fields(Order) if each.required}
    fields |= {"symbol": "INTC", "side": 2, "order_type": 3}
    shown = order_answer(Order(**fields | {"terms": (-26_0000, 50_0000)}))
    assert (shown["stop_price"], shown["trail_price"], shown["hwm"]) == (None, "50.00", "24.00")
