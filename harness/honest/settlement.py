"""A stranger's defaults, and the check that everybody else's trades settle in spite of them."""

from __future__ import annotations

from collections.abc import Iterator
from datetime import date, timedelta
from typing import Any

from replicated_exchange.clients.errors import Rejected
from replicated_exchange.harness.honest.market import Market
from replicated_exchange.harness.honest.world import BUSY, STRANGER, Promise, World, cents


def defaults(market: Market) -> Iterator[None]:
    """One step for each trading day. The stranger's money or shares come about a week late."""
    world, stranger = market.world, market.world.trader(STRANGER)
    yield from [None] * world.chance.randint(8, 20)
    buys = world.chance.random() < 0.5
    while True:
        symbol, buys = world.chance.choice([*BUSY]), not buys
        now = stranger.portfolio()
        shares = 300 + int(max(now.equity, now.cash) // market.bids[symbol])
        try:
            order = (stranger.buy if buys else stranger.sell)(symbol, shares, "market")
        except Rejected as error:
            world.expect(Promise.ORDINARY, False, f"{STRANGER} has made good, but {error}")
            return
        world.note("defaults", str(order))
        for _ in range(6):
            yield
            _check_reasons(world)
        _make_good(market)
        yield from [None] * world.chance.randint(6, 12)


def _check_reasons(world: World) -> None:
    run, stranger = world.exchange.run, world.trader(STRANGER)
    if any(each["account"] == STRANGER for each in run("clearing debts")["debts"]):
        world.expect(Promise.REASON, stranger.portfolio().call, "a debtor sees no call")
        world.expect(Promise.REASON, "debt" in world.warnings(), "the status names no debt")
    for fail in run("clearing fails")["fails"]:
        if fail["account"] == STRANGER and fail["quantity"] < 0 and fail["age"] > 1:
            close_outs = stranger.get("/v1/trading-status")["closeOuts"]
            world.expect(Promise.REASON, close_outs, "a seller does not see its fail")
            is_named, now = "fail" in world.warnings(), stranger.portfolio()
            is_secured = now.equity >= abs(now.positions[fail["symbol"]].value)
            world.expect(Promise.REASON, is_named or is_secured, "the status names no fail")


def _make_good(market: Market) -> None:
    world, stranger = market.world, market.world.trader(STRANGER)
    for symbol, held in stranger.positions().items():
        (stranger.sell if held.quantity > 0 else stranger.buy)(symbol, abs(held.quantity), "market")
    if (cash := stranger.cash()) < 0:
        world.exchange.run("accounts deposit", STRANGER, -cents(cash))


def check_settlement(world: World, account: str, since: date) -> None:
    """Call this when the last trade has been due for some days."""
    for trade in _confirmations(world, account, since):
        due = date.fromisoformat(trade["tradeDate"]) + timedelta(1)
        while due.weekday() > 4:
            due += timedelta(1)
        is_kept = (trade["status"], trade["settledOn"]) == ("SETTLED", str(due))
        what = "{side} {quantity} {symbol} of {tradeDate} is {status} on {settledOn}"
        world.expect(Promise.SETTLES, is_kept, f"{account}: {what.format(**trade)}, not on {due}")
        world.counts["trades"] += trade["side"] == "BUY"
    now = world.trader(account).portfolio()
    text = f"{account} has {now.settled_cash} of settled cash: {now}"
    world.expect(Promise.SETTLES, now.settled_cash == now.cash, text)


def _confirmations(world: World, account: str, since: date) -> Iterator[Any]:
    query: dict[str, Any] = {"from": str(since), "limit": 500}
    while True:
        page = world.trader(account).get("/v1/confirmations", **query)
        yield from page["confirmations"]
        if not page["nextCursor"]:
            return
        query["cursor"] = page["nextCursor"]
