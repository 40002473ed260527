"""A bug in one request or event costs the web gateway that request, or one account's streams."""

import asyncio

import pytest
from support.web_lab import close_code, web_lab

from replicated_exchange.cluster.server import bugs
from replicated_exchange.embedded.services import EmbeddedError
from replicated_exchange.gateway.web import journal_tables, order_entry
from replicated_exchange.gateway.web.alpaca import streams
from replicated_exchange.gateway.web.journal import Journal
from replicated_exchange.gateway.web.orders import Orders
from replicated_exchange.gateway.web.v1 import stream
from replicated_exchange.oms.events import EventKind

pytestmark = pytest.mark.embedded


async def order(lab, user, side, price="100.00"):
    body = {"symbol": "AAPL", "side": side, "quantity": 10, "price": price}
    return await lab.ask(user, "POST", "/v1/orders", body)


async def subscribed(lab, user, after):
    socket = await lab.http.ws_connect(lab.url("/v1/stream"), headers=user.headers)
    await socket.send_json({"action": "subscribe", "orders": {"after": after}})
    return socket


def is_anns_fill(event):
    return event[:1] == (EventKind.ORDER_EXECUTED,) and event[4] == "ACC1"


PLACES = {
    "orders": (Orders, "apply", lambda *given: is_anns_fill(given[-1])),
    "statement": (Journal, "_post", lambda *given: is_anns_fill(given[-1])),
    "update": (stream, "order_update", lambda *given: is_anns_fill(given[-1])),
    "file": (
        journal_tables,
        "_event_rows",
        lambda rows, _: any(is_anns_fill(e.event) for e in rows),
    ),
}


@pytest.mark.parametrize("place", PLACES)
async def test_an_event_that_fails_ends_the_streams_of_its_account(tmp_path, bug, place):
    bug.into(*PLACES[place])
    async with web_lab(tmp_path) as lab:
        ann, bob = await lab.add_user("ann"), await lab.add_user("bob", "ACC2")
        socket, of_bob = await subscribed(lab, ann, 0), await lab.follow_orders(bob)
        filled = (await order(lab, ann, "BUY")).body["orderId"]
        assert (await order(lab, bob, "SELL")).body["status"] == "FILLED"
        assert await close_code(socket) == stream.NOT_KEPT
        assert "account ACC1" in bug.reported[0]
        await of_bob.next_with(status="FILLED")
        await of_bob.close()
        for _ in ("it has run all along", "it has started again"):
            assert await close_code(await subscribed(lab, ann, 0)) == stream.NOT_KEPT
            found = await lab.ask(ann, "GET", f"/v1/orders/{filled}")
            assert found.body["status"] == "FILLED"
            socket = await subscribed(lab, ann, int(found.headers["Exchange-Sequence"]))
            new = (await order(lab, ann, "BUY", "99.00")).body["orderId"]
            while (await socket.receive_json()).get("orderId") != new:
                pass
            await lab.exchange.kill("gateway-web-1")
            await lab.exchange.start_only("gateway-web-1")


async def test_a_request_whose_event_has_failed_gets_no_wrong_answer(tmp_path, bug):
    bug.into(*PLACES["orders"])
    async with web_lab(tmp_path) as lab:
        ann, bob = await lab.add_user("ann"), await lab.add_user("bob", "ACC2")
        await order(lab, bob, "SELL")
        assert "may still carry it out" in (await order(lab, ann, "BUY")).body["detail"]


async def test_an_update_that_fails_ends_alpacas_stream(tmp_path, bug):
    bug.into(streams, "_updates")
    async with web_lab(tmp_path) as lab:
        ann, socket = await lab.add_user("ann"), await lab.http.ws_connect(lab.url("/stream"))
        await socket.send_json({"action": "auth", "key": ann.key_id, "secret": ann.secret})
        await socket.send_json({"action": "listen", "data": {"streams": ["trade_updates"]}})
        await socket.receive(), await socket.receive()
        assert (await order(lab, ann, "BUY")).status == 201
        assert await close_code(socket) == 1011


async def test_a_request_that_fails_is_counted_and_the_gateway_stays_ready(tmp_path, bug):
    async with web_lab(tmp_path) as lab:
        ann = await lab.add_user("ann")
        await asyncio.sleep(1)
        assert (await lab.verb("status"))["internal_errors"] == []
        bug.into(order_entry.WebOrderEntry, "send", lambda _, command, *more: 99_0000 in command)
        assert (await order(lab, ann, "BUY", "99.00")).status == 503
        assert (await order(lab, ann, "BUY")).status == 201
        (row,) = (await lab.verb("status"))["internal_errors"]
        assert (row["process"], row["count"]) == ("gateway-web-1", 1)
        await lab.exchange.until_ready("gateway-web-1")


async def test_a_bug_that_no_test_has_injected_fails_the_embedded_exchange(tmp_path, monkeypatch):
    async with web_lab(tmp_path) as lab:
        ann = await lab.add_user("ann")
        socket = await subscribed(lab, ann, 0)
        monkeypatch.setattr(stream, "order_update", None)
        await order(lab, ann, "BUY")
        await close_code(socket)
        with pytest.raises(EmbeddedError, match=r"gateway-web-1 has had an internal error \(TypeE"):
            lab.exchange.check()
        bugs.caught.clear()
