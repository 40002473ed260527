"""Requests at gateways that are behind, restarted, new, or without a majority."""

from __future__ import annotations

import asyncio
import json
import shutil

import pytest
from order_lab import BID, OPEN_ALL, in_lab, over_fix

from replicated_exchange.cluster.client import ConnectionState
from replicated_exchange.cluster.machine import system
from replicated_exchange.gateway.http.errors import ApiError, Code
from replicated_exchange.gateway.web import order_entry
from replicated_exchange.gateway.web.alpaca.models import order_answer
from replicated_exchange.gateway.web.journal_queries import OPEN, OrderFilter, Span
from replicated_exchange.gateway.web.linked_orders import Exits
from replicated_exchange.gateway.web.order_entry import NotKnown, NotSent, Unanswered
from replicated_exchange.gateway.web.orders import END_NOT_KEPT, FILL_BUSTED, PENDING
from replicated_exchange.gateway.web.trading import Closed, OrderChange
from replicated_exchange.gateway.web.v1.models import answer_of
from replicated_exchange.gateway.web.v1.stream import order_update
from replicated_exchange.matching.types import BUY, MARKET, SELL, OrderType, TimeInForce
from replicated_exchange.oms.commands import (
    WHOLE_POSITION,
    AddReferenceData,
    AddUser,
    ChangeOrder,
    CommandKind,
    ExecutedSide,
)
from replicated_exchange.oms.events import EventKind, OrdStatus, TradingState
from replicated_exchange.oms.events.table import decode
from replicated_exchange.oms.linked_orders import OrderClass
from replicated_exchange.oms.state import cancels
from replicated_exchange.oms.terms import NO_TERMS, Instruction, Terms, as_terms

ASK = BID._replace(side=SELL, price=101_0000)
GTC = BID._replace(time_in_force=TimeInForce.GTC)
TRAILING = ASK._replace(
    order_type=OrderType.STOP, price=0, terms=NO_TERMS._replace(trail_amount=1_0000)
)


async def refusal(work):
    with pytest.raises(ApiError) as caught:
        await work
    return caught.value


def trade_at(nodes, price):
    bid = BID._replace(price=price)
    nodes.apply(over_fix(bid, "FIX2"), over_fix(bid._replace(side=SELL), "FIX2"))


async def open_keys(gateway, account="ACC1"):
    page = await gateway.lookup.orders(account, OrderFilter(OPEN), Span(limit=10_000))
    assert page.total == len(page.rows)
    return sorted(order.key for order in page.rows)


async def after_some_turns(gateway, work):
    """The result of a request that starts while its gateway is behind."""
    task = asyncio.ensure_future(work)
    await asyncio.sleep(0.02)
    gateway.client.resume()
    return await task


def test_a_gateway_that_is_behind_cancels_changes_and_finds_an_order_it_has_not_seen(tmp_path):
    async def test(lab):
        one, two = await lab.start("one"), await lab.start("two")
        for request, expected in (
            (lambda key: two.trading.cancel("ACC1", key), (OrdStatus.CANCELED, 10)),
            (lambda key: two.trading.change("ACC1", key, OrderChange(7)), (OrdStatus.NEW, 7)),
            (lambda key: two.lookup.order("ACC1", key), (OrdStatus.NEW, 10)),
        ):
            two.client.is_behind = True
            key = (await one.trading.enter("ACC1", BID, None)).order.key
            await one.trading.change("ACC1", key, OrderChange(price=95_0100), f"renamed {key}")
            order = await after_some_turns(two, request(key))
            assert (order.status, order.quantity, order.price) == (*expected, 95_0100)
            assert order.client_id == f"renamed {key}"
        two.client.is_behind = True
        last = (await one.trading.enter("ACC1", BID, None)).order.key
        canceled = await after_some_turns(two, two.trading.cancel_all("ACC1"))
        assert (canceled.total, canceled.orders[-1].key) == (3, last)

    in_lab(tmp_path, test)


@pytest.mark.parametrize("where", ["same", "other", "restarted", "killed", "new"])
def test_every_copy_gets_the_first_result(tmp_path, where):
    async def test(lab):
        one, other = await lab.start("one"), await lab.start("two")
        lab.nodes.apply(over_fix(ASK._replace(quantity=1_000), "FIX2"))
        to_limit = BID._replace(order_type=OrderType.MARKET_TO_LIMIT, price=0)

        async def requests(trading):
            key = (await trading.enter("ACC1", BID, "first")).order.key
            await trading.enter("ACC1", to_limit, "to limit")
            await trading.close_position("ACC1", "AAPL", percent=WHOLE_POSITION // 2, name="half")
            await trading.change("ACC1", key, OrderChange(price=95_0100), "second")
            await trading.change("ACC1", key, OrderChange(20), "third")
            errors = [
                await refusal(trading.enter("ACC1", BID._replace(price=1), "off")),
                await refusal(trading.change("ACC1", key, OrderChange(price=1), "change off")),
                await refusal(trading.cancel_all("ACC1", "NOPE", "nope")),
            ]
            await trading.enter("ACC1", BID._replace(symbol="MSFT"), "in MSFT")
            count = (await trading.cancel_all("ACC1", "MSFT", "all")).total
            return key, count, [error.problem for error in errors]

        first = await requests(one.trading)
        await one.trading.enter("ACC1", BID._replace(symbol="MSFT"), "later")
        before = await one.lookup.versions("ACC1", OrderFilter(), Span())
        gateway = {"same": one, "other": other}.get(where) or await lab.start(
            "new" if where == "new" else "one", is_killed=where == "killed"
        )
        assert await requests(gateway.trading) == first
        assert await gateway.lookup.versions("ACC1", OrderFilter(), Span()) == before
        assert not (await gateway.trading.enter("ACC1", BID, "first")).is_new
        for other_request in (
            gateway.trading.enter("ACC1", BID._replace(quantity=11), "first"),
            gateway.trading.enter("ACC1", BID, "second"),
            gateway.trading.enter("ACC1", BID, "all"),
            gateway.trading.enter("ACC1", BID, "off"),
            gateway.trading.change("ACC1", first[0], OrderChange(21), "third"),
            gateway.trading.change("ACC1", first[0], OrderChange(price=95_0200), "change off"),
            gateway.trading.change("ACC1", first[0], OrderChange(20), "first"),
            gateway.trading.cancel_all("ACC1", "", "all"),
        ):
            assert (await refusal(other_request)).code == Code.NAME_USED

    in_lab(tmp_path, test)


def test_a_copy_of_a_cancel_of_many_waits_for_the_first_one(tmp_path, monkeypatch):
    monkeypatch.setattr(cancels, "CANCELED_TOGETHER", 2)

    async def test(lab):
        gateways = await lab.start("one"), await lab.start("two")
        lab.nodes.apply(*(over_fix(session="web-ACC1") for _ in range(30)))
        both = await asyncio.gather(
            *(each.trading.cancel_all("ACC1", "", "x") for each in gateways)
        )
        assert [each.total for each in both] == [30, 30]

    in_lab(tmp_path, test)


def test_names_are_free_on_the_next_day_unless_their_order_is_open(tmp_path):
    async def test(lab):
        gateway = await lab.start()
        day = (await gateway.trading.enter("ACC1", BID, "day")).order
        lasting = (await gateway.trading.enter("ACC1", GTC, "gtc")).order
        lab.next_day(night_s=300)
        gateway = await lab.start()
        assert await gateway.lookup.named_today("ACC1", "day") is None
        assert (await gateway.lookup.named("ACC1", "day")).key == day.key
        assert (await gateway.trading.enter("ACC1", BID, "day")).is_new
        await gateway.trading.cancel("ACC1", lasting.key)
        copy = await gateway.trading.enter("ACC1", GTC, "gtc")
        assert (copy.is_new, copy.order.key) == (False, lasting.key)

    in_lab(tmp_path, test)


@pytest.mark.parametrize("is_behind", [False, True])
def test_a_copy_that_states_its_time_enters_no_second_order_on_a_later_day(
    tmp_path, monkeypatch, is_behind
):
    async def test(lab):
        monkeypatch.setattr(system, "time_ns", lambda: lab.now_ns)
        one, two = await lab.start(), await lab.start("two")
        two.client.is_behind = is_behind
        await one.trading.enter("ACC1", ASK, "2")
        dated = BID._replace(first_sent_ns=lab.now_ns + 10**9)  # the client's clock is ahead
        first = await one.trading.enter("ACC1", dated, "1")
        lab.next_day(night_s=3_600)
        copy = await after_some_turns(two, two.trading.enter("ACC1", dated, "1"))
        assert (copy.is_new, copy.order.key) == (False, first.order.key)
        assert (await two.trading.enter("ACC1", dated, "2")).is_new, "it had never arrived"
        today = BID._replace(first_sent_ns=lab.now_ns - 120 * 10**9)
        assert (await two.trading.enter("ACC1", today, "1")).is_new

    in_lab(tmp_path, test)


def test_a_gateway_with_a_gap_enters_no_copy_from_that_time(tmp_path, monkeypatch):
    async def test(lab):
        monkeypatch.setattr(system, "time_ns", lambda: lab.now_ns)
        dated = BID._replace(first_sent_ns=lab.now_ns)
        await (await lab.start()).trading.enter("ACC1", dated, "1")
        lab.next_day(night_s=3_600)
        lab.nodes.delete_events()
        new = await lab.start("new")
        with pytest.raises(NotKnown, match="lacks events"):
            await new.trading.enter("ACC1", dated, "1")
        lab.now_ns += 600 * 10**9
        later = BID._replace(first_sent_ns=lab.now_ns - 120 * 10**9)
        assert (await new.trading.enter("ACC1", later, "1")).is_new

    in_lab(tmp_path, test)


@pytest.mark.parametrize("where", ["same", "restarted", "killed", "new"])
def test_a_renamed_order_keeps_the_name_of_its_entry_while_it_is_open(tmp_path, where):
    async def test(lab):
        gateway = await lab.start()
        key = (await gateway.trading.enter("ACC1", GTC, "first")).order.key
        for quantity, name in ((9, "second"), (8, "third")):
            await gateway.trading.change("ACC1", key, OrderChange(quantity), name)
        for is_canceled in (False, False, True):
            lab.next_day()
            await gateway.entry.catch_up("ACC1")
            if is_canceled:
                await gateway.trading.cancel("ACC1", key)
            if where != "same":
                name = "new" if where == "new" else "one"
                gateway = await lab.start(name, is_killed=where == "killed")
            copy = await gateway.trading.enter("ACC1", GTC, "first")
            assert (copy.is_new, copy.order.key, copy.order.quantity) == (False, key, 8)
            assert (await gateway.lookup.named_today("ACC1", "first")).key == key
            other = await refusal(gateway.trading.enter("ACC1", BID, "first"))
            assert other.code == Code.NAME_USED
        lab.next_day(night_s=300)
        gateway = await lab.start()
        assert (await gateway.trading.enter("ACC1", GTC, "first")).is_new

    in_lab(tmp_path, test)


def test_a_gateway_that_has_missed_the_start_of_the_day_knows_a_renamed_order(tmp_path):
    async def test(lab):
        gateway = await lab.start()
        key = (await gateway.trading.enter("ACC1", GTC, "first")).order.key
        await gateway.trading.change("ACC1", key, OrderChange(9), "second")
        lab.nodes.apply((CommandKind.END_DAY,))
        await gateway.entry.catch_up("ACC1")
        gateway.client.is_behind = True
        lab.nodes.apply(OPEN_ALL)
        copy = await after_some_turns(gateway, gateway.trading.enter("ACC1", GTC, "first"))
        assert (copy.is_new, copy.order.key) == (False, key)

    in_lab(tmp_path, test)


@pytest.mark.parametrize(("side", "sign"), [(SELL, -1), (BUY, 1)])
def test_a_change_gives_a_stop_no_other_type_and_no_stop_price_that_is_reached(
    tmp_path, side, sign
):
    async def test(lab):
        gateway, stop_price = await lab.start(), 100_0000 + sign * 5_0000

        async def entered(wanted, **terms):
            wanted = wanted._replace(side=side, terms=NO_TERMS._replace(**terms))
            return (await gateway.trading.enter("ACC1", wanted, None)).order

        trailing = await entered(TRAILING, trail_amount=5_0000)
        stop = await entered(TRAILING, stop_price=stop_price)
        limit = await entered(BID._replace(price=100_0000 - sign * 5_0000))
        trade_at(lab.nodes, 100_0000 + sign * 2_0000)
        for order, change, text in (
            (trailing, OrderChange(trail_amount=0), "trail amount must be above 0"),
            (trailing, OrderChange(stop_price=0), "stop price must be above 0"),
            (trailing, OrderChange(trail_amount=1_0000), "would trigger the order at once"),
            (trailing, OrderChange(trail_amount=2_0000), "would trigger the order at once"),
            (stop, OrderChange(trail_amount=1_0000), "only a trailing stop order takes"),
            (stop, OrderChange(price=100_0000), "takes no limit price"),
            (limit, OrderChange(stop_price=0), "stop price must be above 0"),
            (limit, OrderChange(stop_price=stop_price), "only a stop order takes"),
            (limit, OrderChange(trail_amount=1_0000), "only a trailing stop order takes"),
        ):
            error = await refusal(gateway.trading.change("ACC1", order.key, change))
            assert (error.status, text in error.detail) == (422, True), error.detail
            assert await gateway.lookup.order("ACC1", order.key) == order
        head = CommandKind.CHANGE_ORDER, "web-ACC1", 0, "raw", trailing.key, 0
        (refused,) = lab.nodes.apply(ChangeOrder(*head, None, None, None, (None, 0), b"", 0))
        assert refused[0] == EventKind.CANCEL_REJECTED
        near = await gateway.trading.change("ACC1", trailing.key, OrderChange(trail_amount=2_0100))
        assert (near.is_open, near.terms[0]) == (True, 100_0000 + sign * 2_0100)

    in_lab(tmp_path, test)


def test_a_change_without_a_name_keeps_the_name_and_a_replaced_version_is_refused(tmp_path):
    async def test(lab):
        trading = (await lab.start()).trading
        first = (await trading.enter("ACC1", BID, "mine")).order
        change = trading.change
        changed = await change("ACC1", first.key, OrderChange(time_in_force=TimeInForce.GTC))
        assert (changed.client_id, changed.replaces) == ("mine", first.version)
        stale = await refusal(change("ACC1", first.key, OrderChange(5), "b", first.version))
        assert stale.code == Code.NOT_CANCELABLE
        for _ in range(2):  # the copy names a version that the first request has replaced
            last = await change("ACC1", first.key, OrderChange(5), "c", changed.version)
            assert (last.quantity, last.replaces) == (5, changed.version)

    in_lab(tmp_path, test)


def test_a_trailing_stop_is_reported_and_kept_where_it_has_moved(tmp_path):
    async def test(lab):
        gateway = await lab.start()
        key = (await gateway.trading.enter("ACC1", TRAILING, "web")).order.key
        lab.nodes.apply(over_fix(TRAILING))
        trade_at(lab.nodes, 103_0000)
        await asyncio.sleep(0)
        shown = [
            await gateway.lookup.order("ACC1", key),
            await gateway.lookup.named("ACC1", "web"),
            (await gateway.trading.enter("ACC1", TRAILING, "web")).order,
            *(await gateway.lookup.orders("ACC1", OrderFilter(), Span())).rows,
            await gateway.trading.change("ACC1", key, OrderChange(4)),
        ]
        assert [as_terms(order.terms).stop_price for order in shown] == [102_0000] * 6
        trade_at(lab.nodes, 101_9000)
        await asyncio.sleep(0)
        assert await open_keys(gateway) == []

    in_lab(tmp_path, test)


def test_two_gateways_close_a_position_once(tmp_path):
    async def test(lab):
        gateways = await lab.start("one"), await lab.start("two")
        lab.nodes.apply(
            (CommandKind.ADJUST_POSITIONS, (("ACC1", "AAPL", -100, 0),)),
            (CommandKind.SET_TRADING_STATE, "AAPL", int(TradingState.AUCTION_CALL), ""),
        )
        closings = (each.trading.close_position("ACC1", "AAPL") for each in gateways)
        first, second = await asyncio.gather(*closings, return_exceptions=True)
        assert (first.order.side, first.order.order_type, first.order.quantity) == (
            BUY,
            MARKET,
            100,
        )
        assert second.status == 403
        assert "100 held, 100 in open orders, 100 more): 0 shares are available" in second.detail
        assert (await refusal(gateways[0].trading.close_position("ACC1", "MSFT"))).status == 404

    in_lab(tmp_path, test)


def test_without_a_majority_every_request_ends_and_none_denies_what_may_happen(
    tmp_path, monkeypatch
):
    async def test(lab):
        gateway = await lab.start()
        trading, lookup = gateway.trading, gateway.lookup
        key = (await trading.enter("ACC1", BID, "known")).order.key
        gone = (await trading.enter("ACC1", BID, "gone")).order.key
        await trading.cancel("ACC1", gone)
        lab.nodes.apply((CommandKind.ADJUST_POSITIONS, (("ACC1", "AAPL", -30, 0),)))
        await gateway.entry.catch_up("ACC1")
        gateway.client.is_cut_off = True
        sent = asyncio.gather(
            trading.enter("ACC1", BID, "pending"),
            trading.enter("ACC1", BID, "pending"),
            trading.change("ACC1", key, OrderChange(5), "change"),
            trading.cancel("ACC1", key),
            trading.cancel_all("ACC1", "MSFT"),
            trading.close_position("ACC1", "AAPL"),
            return_exceptions=True,
        )
        await asyncio.sleep(0.01)
        monkeypatch.setattr(order_entry, "PATIENCE_S", 0.0)
        gateway.client.state = ConnectionState.SEARCHING
        for _ in range(20):
            gateway.entry.on_time()
        monkeypatch.undo()
        assert [type(each) for each in await sent] == [Unanswered] * 6
        closing = lookup.pending("ACC1")[0]
        assert (closing.side, closing.quantity) == (BUY, 30)
        assert [each.detail.partition(": ")[2] for each in (await sent)[1:]] == [
            "send it again with the client order ID pending",
            "send it again with the client order ID change",
            "send it again, which does no harm",
            "send it again, which also cancels the orders entered since",
            f"send it again with the client order ID {closing.client_id}",
        ]
        assert [(o.client_id, o.status) for o in lookup.pending("ACC1")][1:] == [
            ("pending", PENDING)
        ]
        for work, error in (
            (trading.enter("ACC1", BID, "pending"), Unanswered),
            (trading.enter("ACC1", BID, "sent to another gateway"), NotKnown),
            (trading.enter("ACC1", BID, None), NotSent),
            (trading.cancel("ACC1", key), NotSent),
            (trading.cancel("ACC1", gone), Closed),
            (lookup.named("ACC1", "pending"), NotKnown),
            (lookup.order("ACC1", 999), NotKnown),
            (lookup.orders("ACC1", OrderFilter(symbols=["MSFT"]), Span()), NotKnown),
            (lookup.fills("ACC1", Span()), NotKnown),
        ):
            assert type(await refusal(work)) is error
        assert (await trading.enter("ACC1", BID, "known")).order.key == key
        assert (await lookup.orders("ACC1", OrderFilter(), Span())).is_stale
        gateway.client.resume()
        gateway.entry.on_time()
        assert (await trading.enter("ACC1", BID, "pending")).order.is_open
        assert lookup.pending("ACC1") == []
        assert (await lookup.order("ACC1", key)).quantity == 5

    in_lab(tmp_path, test)


def test_an_order_that_is_rejected_just_before_a_new_day_gets_its_rejection(tmp_path):
    async def test(lab):
        gateway = await lab.start()
        lab.nodes.apply((CommandKind.END_DAY,))
        gateway.client.is_behind = True
        entering = asyncio.create_task(refusal(gateway.trading.enter("ACC1", BID, "late")))
        while not gateway.client.pending:  # noqa: ASYNC110
            await asyncio.sleep(0)
        lab.nodes.run()
        lab.nodes.apply(OPEN_ALL)
        gateway.client.resume()
        assert "closed" in str(await entering)

    in_lab(tmp_path, test)


def test_a_new_gateway_on_an_old_exchange_takes_the_open_orders_from_the_nodes(tmp_path):
    async def test(lab):
        old = await lab.start("old")
        lab.nodes.apply(*(over_fix(GTC) for _ in range(1_000)))  # two full pages
        lasting = (await old.trading.enter("ACC1", GTC, "lasting")).order
        lab.next_day()
        await old.trading.cancel("ACC1", (await old.trading.enter("ACC1", BID, "gone")).order.key)
        lab.nodes.delete_events()
        lab.nodes.apply(over_fix(GTC._replace(side=SELL, quantity=4), "FIX2"))
        for _ in range(2):
            new = await lab.start("new")
            assert await open_keys(new) == await open_keys(old) == [*range(1, 1_002)]
        assert (await new.lookup.order("ACC1", 1)).cum_qty == 4
        adopted = (await new.trading.enter("ACC1", GTC, "lasting")).order
        assert (adopted.key, adopted.is_adopted) == (lasting.key, True)
        assert (await old.lookup.version("ACC1", adopted.version)) == lasting
        copy = await new.trading.enter("ACC1", BID, "gone")
        assert (copy.is_new, copy.order.status) == (False, OrdStatus.CANCELED)
        assert (await refusal(new.trading.cancel("ACC1", 1))).code == Code.NOT_ALLOWED
        assert (await new.trading.cancel("ACC1", lasting.key)).status == OrdStatus.CANCELED

    in_lab(tmp_path, test)


@pytest.mark.parametrize(
    "wanted",
    [
        BID._replace(order_type=OrderType.STOP, price=0, terms=Terms(stop_price=105_0000)),
        BID._replace(exits=Exits(OrderClass.BRACKET, take_profit=110_0000, stop_price=90_0000)),
    ],
    ids=["stop", "bracket"],
)
def test_a_copy_whose_first_events_are_deleted_gets_its_order_with_all_terms(tmp_path, wanted):
    async def test(lab):
        old = await lab.start("old")
        first = (await old.trading.enter("ACC1", wanted, "gone")).order
        await old.trading.cancel("ACC1", first.key)
        lab.nodes.delete_events()
        new = await lab.start("new")
        copy = await new.trading.enter("ACC1", wanted, "gone")
        assert (copy.is_new, copy.order.status) == (False, OrdStatus.CANCELED)
        assert (copy.order.key, copy.order.terms) == (first.key, first.terms)
        other = BID._replace(side=SELL)
        assert (await refusal(new.trading.enter("ACC1", other, "gone"))).code == Code.NAME_USED

    in_lab(tmp_path, test)


def test_a_new_gateway_has_the_whole_history_from_the_file_of_a_stopped_one(tmp_path):
    async def test(lab):
        old = await lab.start("old")
        await old.trading.enter("ACC1", BID._replace(quantity=15), "half")
        lab.nodes.apply(over_fix(BID._replace(side=SELL)))
        await old.entry.catch_up("ACC1")
        lab.stop("old")
        lab.nodes.delete_events()
        shutil.copy(old.path, tmp_path / "new")
        old, new = await lab.start("old"), await lab.start("new")
        orders = await new.lookup.orders("ACC1", OrderFilter(), Span())
        assert [(o.cum_qty, o.is_adopted) for o in orders.rows] == [(10, False)] * 2
        assert orders == await old.lookup.orders("ACC1", OrderFilter(), Span())
        assert (await new.lookup.fills("ACC1", Span())).total == 2

    in_lab(tmp_path, test)


def test_a_gateway_whose_next_events_are_deleted_keeps_its_rows_and_corrects_open_orders(tmp_path):
    async def test(lab):
        gateway = await lab.start()
        lab.nodes.apply(*(over_fix() for _ in range(3)))
        await gateway.entry.catch_up("ACC1")
        lab.stop()
        lab.nodes.apply(over_fix(BID._replace(side=SELL, quantity=13), "FIX2"), over_fix())
        lab.nodes.delete_events()
        gateway = await lab.start()
        orders = (await gateway.lookup.orders("ACC1", OrderFilter(), Span(is_ascending=True))).rows
        assert [(o.key, o.is_open, o.cum_qty, o.reason, o.is_adopted) for o in orders] == [
            (1, False, 0, END_NOT_KEPT, False),
            (2, True, 3, 0, False),
            (3, True, 0, 0, False),
            (5, True, 0, 0, True),
        ]
        assert [answer_of(o).status for o in orders[:3]] == ["UNKNOWN", "PARTIALLY_FILLED", "OPEN"]
        own = (await gateway.trading.enter("ACC1", BID, None)).order
        canceled = await gateway.trading.cancel("ACC1", own.key)
        assert answer_of(canceled).status == "CANCELLED"
        assert [order_answer(o)["status"] for o in (orders[0], canceled)] == [
            "calculated",
            "canceled",
        ]

    in_lab(tmp_path, test)


def all_events(lab):
    return dict(enumerate(lab.nodes.events, 1))


def test_the_bust_of_an_order_that_the_nodes_have_forgotten_has_its_last_name(tmp_path):
    async def test(lab):
        gateway, changes = await lab.start(), []
        gateway.entry.on_changes.append(changes.extend)
        await gateway.trading.enter("ACC1", BID._replace(quantity=30), "first")
        lab.nodes.apply(over_fix(BID._replace(side=SELL), "FIX2"))
        await gateway.trading.change("ACC1", 1, OrderChange(40, None), "second")
        lab.next_day()
        executions = (
            decode(event)._asdict() | {"event_seq": seq, "last_match_number": 1}
            for seq, event in all_events(lab).items()
            if event[0] == EventKind.ORDER_EXECUTED
        )
        sides = tuple(tuple(map(each.get, ExecutedSide._fields)) for each in executions)
        lab.nodes.apply((CommandKind.BUST_TRADES, sides, (), ""))
        await gateway.entry.catch_up("ACC1")
        bust = changes[-1]
        of_nodes = all_events(lab)[bust.seq]
        assert (of_nodes[0], of_nodes[2]) == (EventKind.EXECUTION_BUSTED, "first")
        update = json.loads(order_update("ACC1", bust.seq, bust.time_ns, bust.report))
        assert update["clientOrderId"] == bust.order.client_id == "second"

    in_lab(tmp_path, test)


def test_a_filled_order_that_loses_its_fill_has_a_reason(tmp_path):
    async def test(lab):
        gateway, changes = await lab.start(), []
        gateway.entry.on_changes.append(changes.extend)
        await gateway.trading.enter("ACC1", BID, "first")
        lab.nodes.apply(over_fix(BID._replace(side=SELL), "FIX2"))
        lab.nodes.apply((CommandKind.BUST_TRADE, 1, ""))
        await gateway.entry.catch_up("ACC1")
        reasons = [each.order.reason for each in changes if each.order.account == "ACC1"]
        assert reasons == [0, 0, FILL_BUSTED]

    in_lab(tmp_path, test)


def test_accounts_and_sessions_that_are_added_later_are_followed_with_their_positions(tmp_path):
    async def test(lab):
        gateway, positions = await lab.start(), []
        gateway.entry.on_changes.append(
            lambda changes: positions.extend(
                (each.order.account, each.position) for each in changes if each.fill_ns
            )
        )
        lab.nodes.apply(over_fix(BID._replace(quantity=100), "FIX2"))
        lab.nodes.apply((CommandKind.ADJUST_POSITIONS, (("ACC2", "AAPL", 7, 0),)))
        lab.nodes.apply(
            AddUser(CommandKind.ADD_USER, "bob", "ACC2", 2, ("", "", b"")),
            AddReferenceData(CommandKind.ADD_REFERENCE_DATA, (), (), (("NEW1", "ACC1"),)),
            over_fix(ASK, "NEW1"),
        )
        await asyncio.sleep(0)
        assert (await open_keys(gateway, "ACC2"), await open_keys(gateway)) == ([1], [2])
        sale = over_fix(BID._replace(side=SELL), "NEW1")
        lab.nodes.apply(sale)
        lab.nodes.apply((CommandKind.BUST_TRADE, 1, ""))
        lab.nodes.apply((CommandKind.ADJUST_POSITIONS, (("ACC1", "AAPL", 100, 0),)))
        await gateway.trading.enter("ACC1", BID._replace(side=SELL, quantity=3), None)
        assert positions == [("ACC2", 17), ("ACC1", -10), ("ACC2", 10), ("ACC1", 97)]

    in_lab(tmp_path, test)


@pytest.mark.parametrize(
    ("fields", "terms", "text"),
    [
        ({"price": 0}, {}, "this type of order needs a limit price above 0"),
        ({"order_type": MARKET}, {}, "takes no limit price, and the request has 95.00"),
        ({"order_type": OrderType.STOP, "price": 0}, {}, "a stop order needs a stop price above 0"),
        ({}, {"stop_price": 99_0000}, "only a stop order takes a stop price"),
        ({}, {"trail_amount": 1}, "trail amount 0.0001 must be above 0 and a multiple of 0.01"),
        ({}, {"trail_amount": 2 * 10**9}, "must be at most 199999.99"),
        ({"time_in_force": TimeInForce.AT_THE_OPEN}, {}, "time in force AT_THE_OPEN are not"),
        ({"time_in_force": TimeInForce.IOC}, {"instructions": 1}, "hidden with time in force IOC"),
        ({"order_type": MARKET, "price": 0}, {"instructions": 2}, "postOnly with type MARKET is"),
        ({"symbol": "MSFT"}, {"instructions": Instruction.POST_ONLY}, "with postOnly are not"),
        ({}, {"self_trade_group": 1}, "selfTradeGroup and selfTradeAction must be sent together"),
        ({"price": 200_0000}, {}, "price 200.00 is outside of the band 90.00 to 110.00"),
    ],
)
def test_a_refusal_names_what_is_wrong_without_internal_numbers(tmp_path, fields, terms, text):
    async def test(lab):
        lab.nodes.apply((CommandKind.SET_TRADING_STATE, "MSFT", int(TradingState.AUCTION_CALL), ""))
        wanted = BID._replace(**fields, terms=NO_TERMS._replace(**terms))
        assert (
            text in (await refusal((await lab.start()).trading.enter("ACC1", wanted, "a"))).detail
        )

    in_lab(tmp_path, test)
