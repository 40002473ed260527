"""Stop-losses that find no shares, and lasting lists that meet a dividend."""

from __future__ import annotations

import asyncio
from random import Random
from typing import Any, Final

from replicated_exchange.harness.whole.client import Rows
from replicated_exchange.harness.whole.days import night
from replicated_exchange.harness.whole.registry import operation, tally, view
from replicated_exchange.harness.whole.truth import BUY
from replicated_exchange.harness.whole.world import BETWEEN_S, PATIENCE_S, World
from replicated_exchange.oms import events as e
from replicated_exchange.oms.linked_orders import Link, LinkRole
from replicated_exchange.oms.terms import Terms

_OF_THE_MARKET: Final = (
    *(e.CancelReason.NO_LIQUIDITY, e.CancelReason.NO_MORE_SHARES, e.CancelReason.AUCTION_OVER),
    *(e.CancelReason.PRICE_OUT_OF_BAND, e.CancelReason.HALTED, e.CancelReason.TRADE_THROUGH),
    *(e.CancelReason.TRADING_STOPPED, e.CancelReason.TOO_MANY_WAITING),
)


async def _enter(
    world: World, account: str, symbol: str, side: str, shares: int, price: int, **more: Any
) -> None:
    """Send an order until the exchange has accepted it."""
    order = {"symbol": symbol, "side": side, "quantity": shares, "price": f"{price}.00"} | more
    since = world.truth.last_seq + 1
    async with asyncio.timeout(PATIENCE_S):
        while not any(
            each.event.symbol == symbol
            for each in world.truth.records_of(e.OrderAccepted, account=account, since=since)
        ):
            await world.ask(world.keys[account], "POST", "/v1/orders", order, gateway=1)
            await asyncio.sleep(BETWEEN_S / 4)
            await world.catch_up()


@operation
async def strand_a_stop_loss(world: World, chance: Random) -> None:
    """In an instrument that nobody else trades, a GTC bracket meets a dividend and its correction.
    A trade of one share then triggers the stop-loss in an empty book. Another member offers it a
    few shares before and within a halt. The rest waits for the traders."""
    symbol, sign = f"THIN{world.truth.day}", chance.choice((1, -1))
    opens, closes = ("BUY", "SELL")[::sign]
    async with night(world):
        await world.operate_once(f"instruments add {symbol} --reference-price 100.00")
    exits = {
        "takeProfit": {"price": f"{100 + 8 * sign}.00"},
        "stopLoss": {"stopPrice": f"{100 - 2 * sign}.00"},
    }
    await _enter(world, "ACC2", symbol, closes, 100, 100)
    await _enter(world, "ACC1", symbol, opens, 100, 100, timeInForce="GTC", **exits)
    await asyncio.sleep(BETWEEN_S)
    async with night(world):
        await world.operate(f"instruments dividend {symbol} 2.50 --force")
        await world.operate_once(f"instruments correct-dividend {symbol} 0.50")
    price = 100 - 4 * sign
    await _enter(world, "ACC2", symbol, opens, 1, price)
    await _enter(world, "ACC1", symbol, closes, 1, price)  # a fail may bar ACC2 from selling short
    await _enter(world, "ACC2", symbol, opens, 30, price)
    await world.operate(f"market halt {symbol}")
    await world.operate(f"market auction {symbol}")
    await _enter(world, "ACC2", symbol, opens, 30, price)
    await world.operate(f"market resume {symbol}")
    world.resting.append(symbol)


@view
async def stop_losses_stay(world: World) -> Rows:
    """No state of the market cancels a stop-loss."""
    canceled = (each.event for each in world.truth.records_of(e.OrderCanceled) if each.event.link)
    of_stops = (each for each in canceled if Link(*each.link).role == LinkRole.STOP_LOSS)
    return [(each.order_id, each.reason) for each in of_stops if each.reason in _OF_THE_MARKET], []


@view
async def dividends_move_the_right_orders(world: World) -> Rows:
    """Only limits to buy and stops to sell follow a dividend."""
    wrong: list[Any] = []
    before: dict[int, int] = {}
    for *_, event in world.truth.records_of(e.OrderAdjusted, e.OrderAccepted, e.OrderReplaced):
        stop_price = Terms(*event.terms).stop_price if event.terms else 0
        price = event.price if event.side == BUY else stop_price
        if getattr(event, "cause", 0) == e.AdjustmentCause.DIVIDEND:
            wrong += [event] * (price in (0, before[event.order_id]))
        before[event.order_id] = price
    return wrong, []


@view
async def splits_keep_the_value_of_orders(world: World) -> Rows:
    """The open shares grow as the limit falls, apart from rounding. All ratios here are whole."""
    wrong: list[Any] = []
    latest: dict[int, Any] = {}
    for *_, event in world.truth.records:
        if isinstance(event, e.OrderAdjusted) and event.cause == e.AdjustmentCause.SPLIT:
            old = latest[event.order_id]
            ratio, rest = divmod(event.leaves_qty, old.leaves_qty)
            has_shares = ratio > 1 and not rest
            has_price = abs(old.price - event.price * ratio) < 300 * ratio
            wrong += [event] * (not (has_shares and has_price and event.cum_qty == old.cum_qty))
        if hasattr(event, "leaves_qty"):
            latest[event.order_id] = event
    return wrong, []


@tally
def adjusted_orders(world: World) -> dict[str, int]:
    causes = [each.event.cause for each in world.truth.records_of(e.OrderAdjusted)]
    return {
        "waits of stop-losses": causes.count(e.AdjustmentCause.WAITS),
        "orders that followed a dividend": causes.count(e.AdjustmentCause.DIVIDEND),
    }
