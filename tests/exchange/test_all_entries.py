"""FIX, OUCH and REST trade with each other while the leader is killed."""

from __future__ import annotations

import asyncio
import signal
from contextlib import AsyncExitStack
from pathlib import Path

import pytest
from support.web_lab import Key, WebLab, web_lab

from replicated_exchange.harness.drill.story import SEED, Drill
from replicated_exchange.harness.local import wait_for
from replicated_exchange.harness.report import check_stopped, settle
from replicated_exchange.harness.trading.ledger import Ledger, Report
from replicated_exchange.harness.trading.reconcile import (
    check_executions_on_feed,
    check_sessions,
    check_trades,
    fills,
)
from replicated_exchange.harness.trading.traders import OuchTrader, Trader
from replicated_exchange.oms.price import parse_price

SYMBOL = "AAPL"
UNLIMITED = {"web.requests_per_minute": "60000", "web.burst": "10000"}
PAGE = 500


class RestTrader:
    """Takes from the book in turns on both sides, and repeats a request until it is answered."""

    def __init__(self, lab: WebLab, key: Key) -> None:
        self._lab, self._key = lab, key
        self.names: list[str] = []
        self.is_trading = True

    async def trade(self) -> None:
        while self.is_trading:
            name = f"rest-{len(self.names)}"
            side, price = (("BUY", "100.20"), ("SELL", "99.80"))[len(self.names) % 2]
            order = {"symbol": SYMBOL, "side": side, "quantity": 10, "price": price}
            order |= {"timeInForce": "IOC", "clientOrderId": name}
            await wait_for(lambda order=order: self._is_answered(order), f"{name} is answered", 30)
            self.names.append(name)
            await asyncio.sleep(0.05)

    async def _is_answered(self, order: dict) -> bool:
        reply = await self._lab.ask(self._key, "POST", "/v1/orders", order)
        assert reply.status in (200, 201, 202, 503), reply.body
        return reply.status in (200, 201)

    async def listed(self, path: str, key: str) -> list[dict]:
        """All rows of a list, which must fit on one page."""
        rows = (await self._lab.ask(self._key, "GET", f"{path}?limit={PAGE}")).body[key]
        assert len(rows) < PAGE
        return rows

    async def ledger(self) -> Ledger:
        """The fills that the gateway reports."""
        ledger = Ledger(self._key.name)
        for trade in await self.listed("/v1/portfolio/history", "trades"):
            side = {"BUY": "1", "SELL": "2"}[trade["side"]]
            report = Report("8", exec_type="F", cl_ord_id=trade["clientOrderId"], side=side)
            ledger.record(
                report._replace(
                    symbol=trade["symbol"],
                    last_qty=trade["quantity"],
                    last_price=parse_price(trade["price"]),
                    match_number=int(trade["tradeId"]),
                )
            )
        return ledger


async def each_trades_with_each(drill: Drill, rest: RestTrader) -> None:
    """Wait for a new trade between each two of the three entries."""
    before = set(fills([*drill.ledgers, await rest.ledger()]))

    async def have_traded() -> bool:
        ledgers = (*drill.ledgers, await rest.ledger())
        fix, ouch, web = (set(fills([ledger])) - before for ledger in ledgers)
        return bool(fix & ouch and ouch & web and web & fix)

    await wait_for(have_traded, "each entry has traded with each other one", 30, poll_s=0.1)


async def reconcile(lab: WebLab, drill: Drill, rest: RestTrader) -> None:
    """Each request is answered once, and both sides and the feed agree on each trade."""
    for trader in drill.traders:
        await trader.stop_trading()
    await settle(drill.ledgers)
    hashes = set((await lab.exchange.state_hashes()).values())
    assert len(hashes) == 1
    assert None not in hashes
    assert check_sessions(drill.ledgers) == []
    orders = await rest.listed("/v1/orders", "orders")
    assert sorted(order["clientOrderId"] for order in orders) == sorted(rest.names)
    ledgers = [*drill.ledgers, await rest.ledger()]
    assert check_trades(ledgers) == []
    feed, trades = drill.capture, len(fills(ledgers))
    await wait_for(lambda: len(feed.executions()) >= trades, "the feed has all trades", 30)
    assert check_executions_on_feed(ledgers, feed.executions()) == []
    assert feed.findings() == []


@pytest.mark.quick
@pytest.mark.processes
def test_fix_ouch_and_rest_trade_with_each_other_through_a_leader_kill(tmp_path: Path) -> None:
    async def run() -> Drill:
        async with web_lab(tmp_path, UNLIMITED) as lab, AsyncExitStack() as stack:
            exchange, addresses = lab.exchange, lab.exchange.config.addresses
            fix = Trader("CLIENT1", addresses.fix[0], SEED, [SYMBOL])
            ouch = OuchTrader("OUCH2", addresses.ouch[0], SEED, [SYMBOL])
            drill = Drill(exchange, [fix, ouch])
            rest = RestTrader(lab, await lab.add_user("ann", "ACC3"))
            await drill.start_trading(stack)
            async with asyncio.TaskGroup() as tasks:
                tasks.create_task(rest.trade())
                await each_trades_with_each(drill, rest)
                killed, term = await exchange.leader(), await exchange.term()
                await drill.strike(lambda: exchange.signal(f"node-{killed}", signal.SIGKILL))
                assert await exchange.leader() != killed
                assert await exchange.term() > term
                await each_trades_with_each(drill, rest)
                await exchange.gone(f"node-{killed}")
                await exchange.restart(f"node-{killed}")
                await exchange.wait_until_whole()
                rest.is_trading = False
            await reconcile(lab, drill, rest)
        return drill

    drill = asyncio.run(run())
    assert check_stopped(drill.exchange, drill.ledgers) == {"journals": []}
