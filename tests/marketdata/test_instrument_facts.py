"""A market-data process that has run all along answers as one that has just started, and both as
the nodes do, after every kind of operator command."""

from __future__ import annotations

import random

import aiohttp
import pytest
from busy_node import BusyNode
from multicast_lab import a_lab, a_server, run, until
from random_accounts import AccountCommands
from support.seeds import seeds

from replicated_exchange.cluster.interface import AppliedBatch
from replicated_exchange.harness.local import wait_for
from replicated_exchange.marketdata import instrument_facts
from replicated_exchange.marketdata.depth import MarketDepth
from replicated_exchange.marketdata.feed import ItchFeed
from replicated_exchange.marketdata.glimpse import snapshot_messages
from replicated_exchange.marketdata.instrument_facts import awaiting_page, facts_page, take_page
from replicated_exchange.oms import commands as c
from replicated_exchange.oms.commands import CommandKind as Kind
from replicated_exchange.oms.events import EventKind, ExecutionBusted, OperatorActed, TradingState
from replicated_exchange.oms.events.codes import EMERGENCY_REASON
from replicated_exchange.oms.events.table import decode
from replicated_exchange.oms.price import format_price
from replicated_exchange.oms.state_machine import ExchangeStateMachine
from replicated_exchange.oms.version import RULES
from replicated_exchange.protocols import itch50

END_DAY = c.EndDay(Kind.END_DAY)
SPLIT = c.SplitShares(Kind.SPLIT_SHARES, "AAPL", 4, 1)
NEWCO = c.AddReferenceData(
    Kind.ADD_REFERENCE_DATA, (("NEWCO", 100, 5, 25_0000, 1_000, 1_000),), (), ()
)
OTHER_LOT = c.ChangeInstruments(Kind.CHANGE_INSTRUMENTS, (("MSFT", 100, 10, 1_000, 1_000),))


def state(trading_state, symbol="", reason=""):
    return c.SetTradingState(Kind.SET_TRADING_STATE, symbol, int(trading_state), reason)


def convert(into, new_shares, cash, keeps):
    return c.ConvertShares(
        Kind.CONVERT_SHARES, "AAPL", into, new_shares, 4 if into else 1, cash, keeps
    )


def order(name, side, quantity, price):
    head = (Kind.ENTER_ORDER, f"CLIENT{side}", 0, "ACC1", name, "AAPL", side, 2, 0)
    return c.EnterOrder(*head, quantity, price)


def bust_last(machine):
    return c.BustTrade(Kind.BUST_TRADE, machine.state.match_numbers.last, "")


def bust_first(machine):
    return c.BustTrade(Kind.BUST_TRADE, 1, "")


def bust_in_the_auction(machine):
    """The number of the whole auction follows those of its trades."""
    return c.BustTrade(Kind.BUST_TRADE, machine.state.match_numbers.last - 1, "")


OPEN = state(TradingState.TRADING)
LAST_TRADE = [order("sweep", 1, 3, 101_0000)]
AUCTION = [state(TradingState.AUCTION_CALL), order("call", 1, 900, 101_0000), OPEN]
COMMANDS = {
    "split": [END_DAY, SPLIT, OPEN],
    "split within the day": [state(TradingState.CLOSED, "AAPL"), SPLIT],
    "dividend": [END_DAY, convert("", 0, 4_000, True), OPEN],
    "spin-off": [END_DAY, convert("MSFT", 1, 0, True)],
    "merger": [END_DAY, convert("MSFT", 1, 50_0000, False), OPEN],
    "delisting": [c.SetStatus(Kind.SET_STATUS, 0, "", "AAPL", 3), state(1, "AAPL", "T1")],
    "bust of a trade that is no longer kept": [bust_first],
    "busts of all trades that are kept": [*LAST_TRADE, bust_last],
    "bust in an auction": [*AUCTION, bust_in_the_auction],
    "bust after a split": [*LAST_TRADE, END_DAY, SPLIT, bust_last],
    "new instrument": [NEWCO, state(TradingState.TRADING, "NEWCO")],
    "new instrument overnight": [END_DAY, NEWCO, state(TradingState.HALTED, "NEWCO", "T1"), OPEN],
    "other lot size": [state(TradingState.CLOSED, "MSFT"), OTHER_LOT],
    "other lot size overnight": [END_DAY, OTHER_LOT],
    "emergency": [state(TradingState.EMERGENCY_CLOSED, "AAPL", EMERGENCY_REASON), END_DAY, OPEN],
    "day without trading": [END_DAY, state(TradingState.PRE_OPEN), END_DAY],
}
ROUTES = ("/symbols", "/book/AAPL", "/v1/quotes", "/v1/quotes/AAPL", "/v1/book?symbols=AAPL,MSFT")


async def answers(http, server):
    """Each route, the newest tick, and the snapshot without the times of its messages."""
    found = {}
    for path in ROUTES:
        async with http.get(f"http://{server.http.address}{path}") as response:
            found[path] = await response.json()
    for quote in (*found["/v1/quotes"]["quotes"], *found[ROUTES[-1]]["books"], found[ROUTES[3]]):
        quote["timestamp"] = quote["timestamp"].partition("T")[2]  # the lab's clock is not ours
    messages = [each for each in snapshot_messages(server.books.depth) if each[:1] in b"RHA"]
    found["snapshot"] = {itch50.decode(each)._replace(timestamp=0) for each in messages}
    return found


@pytest.mark.parametrize("name", COMMANDS)
def test_an_old_process_answers_as_a_new_one(name, tmp_path, monkeypatch):
    monkeypatch.setattr(instrument_facts, "PAGE_INSTRUMENTS", 2)
    monkeypatch.setattr("replicated_exchange.marketdata.live_books.REVISION_INTERVAL_S", 0.01)

    async def test():
        async with (
            a_lab(tmp_path) as lab,
            a_server(lab, trades_kept=1) as old,
            aiohttp.ClientSession() as http,
        ):
            lab.publish(0)
            await lab.publish_many(10)
            await until(lambda: old.books.sequence == lab.position - 1, "caught up")
            ticks = await http.ws_connect(f"http://{old.http.address}/v1/ticks")
            await ticks.send_json({"action": "subscribe", "symbols": ["AAPL"]})
            machine, price = lab.flow.machine, None
            for step, entry in enumerate(COMMANDS[name]):
                await answers(http, old)  # which fills its cache
                command = entry(machine) if callable(entry) else entry
                batch = lab.flow._batch([command])
                assert not {EventKind.BUST_REFUSED, EventKind.COMMAND_REFUSED} & {
                    event[0] for event in batch.events
                }
                acted = OperatorActed(int(EventKind.OPERATOR_ACTED), "", "ann", "", command)
                for publisher in lab.publishers.values():
                    publisher.on_batch(batch._replace(events=[acted, *batch.events]))
                lab.folder = tmp_path / str(step)
                async with a_server(lab) as new:
                    wanted = await answers(http, new)

                async def agrees(wanted=wanted):
                    return await answers(http, old) == wanted

                try:
                    await wait_for(agrees, "both agree", 5)
                finally:
                    assert await answers(http, old) == wanted, command
                assert [
                    (row["symbol"], row["last_price"], row["round_lot_size"])
                    for row in wanted["/symbols"]["symbols"]
                ] == [
                    (symbol, format_price(one.last_price) if one.last_price else None, one.lot_size)
                    for symbol, one in machine.state.listings.items()
                ]
                while price != wanted["/v1/quotes/AAPL"]["last"]:
                    price = (await ticks.receive_json()).get("price", price)
            await ticks.close()

    run(test)


@pytest.mark.parametrize("is_stored", [False, True])
@pytest.mark.parametrize("name", ["bust in an auction", "bust after a split"])
def test_recent_trades_follow_busts_and_outlast_the_process(name, is_stored, tmp_path, monkeypatch):
    monkeypatch.setattr(
        "replicated_exchange.marketdata.candles.history.INTERVAL_S", 0.01 if is_stored else 60
    )

    async def trades(http, server, limit=1_000):
        async with http.get(f"http://{server.http.address}/trades/AAPL?limit={limit}") as response:
            return [tuple(row.values()) for row in (await response.json())["trades"]]

    async def test():
        async with a_lab(tmp_path) as lab, a_server(lab) as old, aiohttp.ClientSession() as http:

            async def publish(*commands):
                batch = lab.flow._batch(list(commands))
                for publisher in lab.publishers.values():
                    publisher.on_batch(batch)
                await until(lambda: old.books.sequence == lab.position - 1, "caught up")
                return list(map(decode, batch.events))

            lab.publish(0)
            await lab.publish_many(10)
            *commands, bust = COMMANDS[name]
            await publish(*commands)
            prints = old.books.depth.book("AAPL").trades(None)
            before = [(at, format_price(price), *rest) for at, price, *rest in prints]
            assert len(before) > 3
            assert await trades(http, old) == before
            events = await publish(bust(lab.flow.machine))
            busted = next(one for one in events if isinstance(one, ExecutionBusted))
            (at, price, shares, match_number), *wanted = before
            if name == "bust in an auction":
                wanted.insert(0, (at, price, shares - busted.last_qty, match_number))
            assert await trades(http, old) == wanted
            assert await trades(http, old, 2) == wanted[:2]
            monkeypatch.setattr("replicated_exchange.marketdata.candles.history.INTERVAL_S", 0.01)
            lab.folder = tmp_path / "new"
            async with a_server(lab) as new:
                await until(lambda: new.books.history.is_whole, "it has read the old messages")
                assert await trades(http, new) == wanted
                assert await trades(http, new, 2) == wanted[:2]
            assert await trades(http, old) == wanted

    run(test)


@pytest.mark.slow
@pytest.mark.parametrize("seed", seeds(range(1, 9), in_ci=2))
def test_facts_that_arrive_late_meet_the_trades_since(seed):
    node, chance = BusyNode(seed), random.Random(seed)
    node._commands = AccountCommands(seed)
    node.depth = MarketDepth(trades_kept=1)
    for command in node._commands.start:
        node.apply(command)
    taken = with_later_trades = 0
    for turn in range(3_000):
        if turn >= 300 and with_later_trades > 3:
            break
        node.trade(10)
        with awaiting_page(node.depth, 0):
            asked_at = node.position
            node.trade(chance.randrange(4))
            page = facts_page(node.machine.state, 0, node.position)
            prices = node.machine.state.match_numbers.last
            kinds = set()
            for _ in range(chance.randrange(8)):
                node.apply(command := node._commands.next())
                kinds.add(command[0])
            # An operator's command would have changed the revision.
            if not take_page(node.depth, page, asked_at) or max(kinds, default=0) >= Kind.END_DAY:
                continue
        taken += 1
        with_later_trades += node.machine.state.match_numbers.last > prices
        now = facts_page(node.machine.state, 0, node.position).rows
        assert [(book.last_price or 0, book.volume) for book in node.depth.books] == [
            (row.last_price, row.volume) for row in now
        ]
    assert taken > 50
    assert with_later_trades > 3


@pytest.mark.parametrize(("version", "types"), [(4, [b"H"]), (5, [])])
def test_an_instrument_has_no_message_before_its_directory_since_rules_5(version, types):
    machine, feed = ExchangeStateMachine(), ItchFeed()
    machine.state.rules = RULES[version]
    load = (Kind.LOAD_REFERENCE_DATA, (("AAPL", 1, 100, 1, 100_0000, 1_000, 1_000),), (), ())
    for command in (load, OPEN, END_DAY, NEWCO, state(TradingState.HALTED, "NEWCO")):
        batch = AppliedBatch(0, 0, 1, 0, machine.apply(command, 1), rules=version)
        messages = feed.messages(batch)
    assert [message[:1] for message in messages] == types
