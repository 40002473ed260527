"""A stranger's defaults, and the check that everybody else's trades settle in spite of them."""

from __future__ import annotations

from collections.abc import Iterator
from datetime import date, timedelta
from decimal import Decimal
from typing import Any, Final

from replicated_exchange.clients.errors import Rejected
from replicated_exchange.harness.honest.market import Market
from replicated_exchange.harness.honest.payouts import Payouts
from replicated_exchange.harness.honest.world import (
    BUSY,
    CENT,
    LUCKY,
    STRANGER,
    Promise,
    World,
    cents,
)

_FAR: Final = Decimal("0.12")
"""A trade is far from the true price if it differs by more than this part of it, and a tick."""


def defaults(market: Market, payouts: Payouts) -> Iterator[None]:
    """One step for each trading day. The stranger's money or shares come about a week late. It
    chooses the busy instrument that has done best today, and buys partly from a member."""
    world, stranger = market.world, market.world.trader(STRANGER)
    yield from [None] * world.chance.randint(4, 14)
    buys = world.chance.random() < 0.5
    while True:
        buys = not buys
        symbol = max(BUSY, key=lambda each: market.bids[each] / market.past[each][0])
        now = stranger.portfolio()
        shares = 300 + int(max(now.equity, now.cash) // market.bids[symbol])
        if buys and not world.trader(LUCKY).position(symbol):
            world.bring_shares(LUCKY, symbol, 300, cents(market.bids[symbol] / 2))
            world.place(Promise.ORDINARY, LUCKY, symbol, -300, market.bids[symbol] + CENT)
            payouts.note_trade_with_the_stranger(LUCKY)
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
        world.exchange.run("accounts deposit --yes", STRANGER, -cents(cash))


def check_settlement(market: Market, account: str, since: date) -> None:
    """Call this when the last trade has been due for some days."""
    world = market.world
    for trade in _confirmations(world, account, since):
        _check_price(market, account, trade)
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


def _check_price(market: Market, account: str, trade: Any) -> None:
    true_prices = market.history[date.fromisoformat(trade["tradeDate"]), trade["symbol"]]
    is_near = any(abs(Decimal(trade["price"]) - each) <= each * _FAR + CENT for each in true_prices)
    what = "{side} {quantity} {symbol} at {price} on {tradeDate}".format(**trade)
    market.world.expect(Promise.FAIR_PRICE, is_near, f"{account}: {what}, worth {true_prices[-1]}")


def _confirmations(world: World, account: str, since: date) -> Iterator[Any]:
    query: dict[str, Any] = {"from": str(since), "limit": 500}
    while True:
        page = world.trader(account).get("/v1/confirmations", **query)
        yield from page["confirmations"]
        if not page["nextCursor"]:
            return
        query["cursor"] = page["nextCursor"]
