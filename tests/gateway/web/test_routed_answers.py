"""A routable order through the order layer of a web gateway."""

from __future__ import annotations

import asyncio
import json
from types import SimpleNamespace

import msgspec
import pytest
from order_lab import BID, in_lab, over_fix

from replicated_exchange.gateway.web.alpaca import orders as alpaca
from replicated_exchange.gateway.web.alpaca import positions
from replicated_exchange.gateway.web.alpaca.ids import order_uuid
from replicated_exchange.gateway.web.alpaca.models import NewOrder as AlpacaOrder
from replicated_exchange.gateway.web.order_entry import Unanswered
from replicated_exchange.gateway.web.trading import OrderChange
from replicated_exchange.gateway.web.v1.models import NewOrder, answer_of
from replicated_exchange.gateway.web.v1.orders import OrderHandlers, SymbolQuery, request_of
from replicated_exchange.gateway.web.v1.stream import order_update
from replicated_exchange.matching.types import SELL
from replicated_exchange.oms.commands import CommandKind as Kind
from replicated_exchange.oms.events.routing import OF_THE_ROUTER
from replicated_exchange.oms.events.table import decode

BODY = b'{"symbol": "AAPL", "side": "BUY", "quantity": 100, "price": "100.01", "routable": true}'


def test_a_cancel_is_pending_and_a_fill_names_its_venue(tmp_path):
    async def run(lab):
        trading, at_b = (await lab.start()).trading, (OF_THE_ROUTER, "B")
        lab.nodes.apply(
            (Kind.SET_ROUTING, False, 5_000, (("B", 0, 0),)),
            (Kind.REPORT_VENUE, *at_b, True, 0, (("AAPL", 0, 0, 100_0100, 60),)),
        )
        wanted = request_of(msgspec.json.decode(BODY, type=NewOrder))
        order = (await trading.enter("ACC1", wanted, "A1")).order
        assert answer_of(order).routable
        with pytest.raises(Exception, match="60 shares at other venues"):
            await trading.change("ACC1", order.key, OrderChange(quantity=90))
        for _ in range(2):
            with pytest.raises(Unanswered):
                await trading.cancel("ACC1", order.key)
        (fill,) = lab.nodes.apply((Kind.FILL_CHILD, *at_b, 2, "E1", 20, 100_0100))
        update = json.loads(order_update("ACC1", 1, 0, decode(fill)))
        assert (update["event"], update["lastQty"], update["venue"]) == ("EXECUTED", 20, "B")
        lab.nodes.apply((Kind.END_CHILD, *at_b, 2, 20, 0))
        await trading.entry.catch_up("ACC1")
        answer = answer_of(await trading.lookup.known("ACC1", order.key))
        assert (answer.status, answer.filledQty) == ("CANCELLED", 20)

    in_lab(tmp_path, run)


def test_a_mass_cancel_says_which_orders_can_still_fill(tmp_path):
    async def run(lab):
        trading, at_b = (await lab.start()).trading, (OF_THE_ROUTER, "B")
        identity = SimpleNamespace(user=SimpleNamespace(account="ACC1"))

        async def over_v1(**query):
            call = SimpleNamespace(identity=identity, query=SymbolQuery(**query))
            answer = await OrderHandlers(trading, None).cancel_all(call)
            return answer.status, msgspec.to_builtins(answer.value)

        lab.nodes.apply(
            (Kind.SET_ROUTING, False, 5_000, (("B", 0, 0),)),
            (Kind.REPORT_VENUE, *at_b, True, 0, (("AAPL", 0, 0, 100_0100, 100),)),
        )
        wanted = request_of(msgspec.json.decode(BODY, type=NewOrder))
        await trading.enter("ACC1", wanted, "routed")
        await trading.enter("ACC1", wanted._replace(price=BID.price), "rests")
        await trading.enter("ACC1", BID._replace(symbol="MSFT"), "plain")
        assert await over_v1(symbol="MSFT") == (200, {"canceled": 1})
        for _ in range(2):
            pending = {"canceled": 1, "status": "PENDING", "pending": 1}
            assert await over_v1(clientOrderId="all") == (202, pending)
        handlers = alpaca.OrderHandlers(trading, None, None, None)
        (row,) = (await handlers.cancel_all(SimpleNamespace(identity=identity))).value
        assert (row["status"], row["body"]["status"]) == (202, "pending_cancel")
        assert row["body"]["client_order_id"] == "routed"
        lab.nodes.apply((Kind.END_CHILD, *at_b, 2, 0, 0))
        assert await over_v1() == (200, {"canceled": 0})

    in_lab(tmp_path, run)


@pytest.mark.parametrize(("filled", "canceled"), [(100, 1), (40, 2)])
def test_a_copy_of_a_mass_cancel_does_not_count_a_filled_order(tmp_path, filled, canceled):
    async def run(lab):
        trading, at_b = (await lab.start()).trading, (OF_THE_ROUTER, "B")
        identity = SimpleNamespace(user=SimpleNamespace(account="ACC1"))
        call = SimpleNamespace(identity=identity, query=SymbolQuery(clientOrderId="all"))
        lab.nodes.apply(
            (Kind.SET_ROUTING, False, 5_000, (("B", 0, 0),)),
            (Kind.REPORT_VENUE, *at_b, True, 0, (("AAPL", 0, 0, 100_0100, 100),)),
        )
        await trading.enter("ACC1", request_of(msgspec.json.decode(BODY, type=NewOrder)), "routed")
        await trading.enter("ACC1", BID, "rests")
        assert (await OrderHandlers(trading, None).cancel_all(call)).status == 202
        lab.nodes.apply(
            (Kind.FILL_CHILD, *at_b, 2, "E1", filled, 100_0100),
            (Kind.END_CHILD, *at_b, 2, filled, 0),
        )
        for name in ("one", "two"):
            answer = await OrderHandlers((await lab.start(name)).trading, None).cancel_all(call)
            assert answer.status == 200
            assert msgspec.to_builtins(answer.value) == {"canceled": canceled}

    in_lab(tmp_path, run)


def test_an_order_of_v2_and_the_closing_of_its_position_take_protected_prices(tmp_path):
    async def symbol_of(symbol):
        return symbol

    async def run(lab):
        trading, at_b = (await lab.start()).trading, (OF_THE_ROUTER, "B")

        async def filled_at_b(key):
            (child,) = lab.nodes.machine.state.routing.children.values()
            lab.nodes.apply((Kind.FILL_CHILD, *at_b, child.child_id, "E", 6, child.price))
            await trading.entry.catch_up("ACC1")
            order = await trading.lookup.known("ACC1", key)
            return answer_of(order).status, order.cum_value

        lab.nodes.apply(
            (Kind.SET_ROUTING, True, 5_000, (("B", 0, 0),)),
            (Kind.REPORT_VENUE, *at_b, True, 0, (("AAPL", 99_0000, 6, 101_0000, 6),)),
            over_fix(BID, "FIX2"),
            over_fix(BID._replace(side=SELL, price=105_0000), "FIX2"),
        )
        body = b'{"symbol":"AAPL","qty":"10","side":"buy","type":"market","time_in_force":"day"}'
        identity = SimpleNamespace(user=SimpleNamespace(account="ACC1"))
        call = SimpleNamespace(identity=identity, body=msgspec.json.decode(body, type=AlpacaOrder))
        sources, facts = SimpleNamespace(memo=lambda _: b""), SimpleNamespace(symbol_of=symbol_of)
        await alpaca.OrderHandlers(trading, sources, facts, None).enter(call)
        assert await filled_at_b(3) == ("FILLED", 6 * 101_0000 + 4 * 105_0000)
        closing = await trading.close_position("ACC1", "AAPL")
        assert await filled_at_b(closing.order.key) == ("FILLED", 6 * 99_0000 + 4 * 95_0000)

    in_lab(tmp_path, run)


async def sale_with_a_child(lab, trading):
    """ACC1 has 10 shares and offers them; 4 are at B. Return the order and its child's id."""
    lab.nodes.apply(over_fix(BID._replace(side=SELL), "FIX2"))
    await trading.enter("ACC1", BID, "bought")
    lab.nodes.apply(
        over_fix(BID, "FIX2"),
        (Kind.SET_ROUTING, False, 5_000, (("B", 0, 0),)),
        (Kind.REPORT_VENUE, OF_THE_ROUTER, "B", True, 0, (("AAPL", 101_0000, 4, 0, 0),)),
    )
    wanted = request_of(msgspec.json.decode(BODY, type=NewOrder))._replace(side=SELL, quantity=10)
    order = (await trading.enter("ACC1", wanted, "sale")).order
    (child_id,) = lab.nodes.machine.state.routing.children
    return order, child_id


def call_of_acc1(**parts):
    return SimpleNamespace(identity=SimpleNamespace(user=SimpleNamespace(account="ACC1")), **parts)


def test_v2_accepts_a_cancel_and_shows_it_as_pending_until_the_child_ends(tmp_path):
    async def run(lab):
        trading = (await lab.start()).trading
        order, child_id = await sale_with_a_child(lab, trading)
        call = call_of_acc1(path=lambda _: order_uuid(order.version))

        async def status():
            await trading.entry.catch_up("ACC1")
            return (await alpaca.OrderHandlers(trading, None, None, None).show(call))["status"]

        for _ in range(2):
            await alpaca.OrderHandlers(trading, None, None, None).cancel(call)
            assert await status() == "pending_cancel"
        trading = (await lab.start()).trading
        lab.nodes.apply((Kind.FILL_CHILD, OF_THE_ROUTER, "B", child_id, "E", 1, 101_0000))
        assert await status() == "pending_cancel"
        lab.nodes.apply((Kind.END_CHILD, OF_THE_ROUTER, "B", child_id, 1, 0))
        assert await status() == "canceled"

    in_lab(tmp_path, run)


def test_closing_all_positions_waits_for_a_pending_cancel(tmp_path, monkeypatch):
    async def run(lab):
        trading = (await lab.start()).trading
        _, child_id = await sale_with_a_child(lab, trading)
        handlers = positions.PositionHandlers(trading, SimpleNamespace(memo=lambda _: b""), None)
        call = call_of_acc1(query=positions.CloseAllQuery(cancel_orders=True))
        monkeypatch.setattr(positions, "VENUES_WITHIN_S", 0)
        (row,) = (await handlers.close_all(call)).value
        assert row["status"] == 403
        assert "shares at another venue" in row["body"]["message"]

        def filled_during_the_wait(*asked, still_open=trading.still_open):
            fill = Kind.FILL_CHILD, OF_THE_ROUTER, "B", child_id, "E", 4, 101_0000
            asyncio.get_running_loop().call_soon(lab.nodes.apply, fill)
            return still_open(*asked)

        monkeypatch.setattr(positions, "VENUES_WITHIN_S", 600)
        monkeypatch.setattr(trading, "still_open", filled_during_the_wait)
        (row,) = (await handlers.close_all(call)).value
        assert (row["status"], row["body"]["filled_qty"]) == (200, "6")

    in_lab(tmp_path, run)
