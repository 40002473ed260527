"""What operators do, and what fails. Each round runs its operations one after the other, and its
failures beside them. An action gets the world and its own random numbers."""

from __future__ import annotations

import asyncio
from contextlib import asynccontextmanager, suppress

from support.old_exchange import delete_events
from world import PATIENCE_S, SYMBOLS

from exchange.commands.options import ExitWith
from harness.local import wait_for
from oms.events import OrderReleased

OPERATIONS, FAILURES = [], []
BETWEEN_S = 0.4
"""How long a state lasts that an action ends itself, so that the traders meet it."""


def operation(action):
    OPERATIONS.append(action)
    return action


def failure(action):
    FAILURES.append(action)
    return action


# --- operations -----------------------------------------------------------------------------------


@asynccontextmanager
async def night(world):
    """End the day. The next one starts with an opening auction."""
    await world.catch_up()
    for condition in world.before_night:
        await wait_for(condition, condition.__name__, PATIENCE_S)
    await world.operate("market end-day")
    await world.catch_up()
    await wait_for(lambda: not world.truth.children, "the venues have answered", PATIENCE_S)
    yield
    await asyncio.sleep(BETWEEN_S)
    world.mornings += 1
    await world.operate("market opening-auction")
    world.mornings += 1
    await asyncio.sleep(BETWEEN_S)
    await world.operate("market open")


async def _bust(world, chance, count):
    """Bust the newest trade and some others, of today and of the day before."""
    truth = world.truth

    def candidates():
        numbers = (number for number, trade in truth.trades.items() if trade.day >= truth.day - 1)
        # The verb finds a trade in the events.
        kept = (each for each in numbers if truth.trades[each].seq >= world.first_kept)
        # The candles cannot subtract undisplayed shares from an auction (docs/market-data.md).
        return [each for each in kept if each not in truth.busted and each not in truth.undisplayed]

    await wait_for(lambda: len(candidates()) > count, "there are trades to bust", PATIENCE_S)
    *older, newest = candidates()
    numbers = [*chance.sample(older, count - 1), newest]
    with suppress(ExitWith):  # a verb that was typed again after a failover finds them busted
        await world.operate(f"bust {' '.join(map(str, numbers))}")
    await wait_for(lambda: truth.busted >= set(numbers), f"{numbers} are busted", PATIENCE_S)


async def _follow_price(world, symbol):
    """Tell the traders about an adjusted price."""
    instruments = (await world.ask_nodes("market"))["instruments"]
    if price := next(one["last_price"] for one in instruments if one["symbol"] == symbol):
        world.truth.prices[symbol] = price


@operation
async def bust_trades(world, chance):
    await _bust(world, chance, 8)


@operation
async def split_and_bust(world, chance):
    symbol = chance.choice(SYMBOLS)
    async with night(world):
        ratio = "2 1" if world.truth.prices.get(symbol, 100_0000) > 70_0000 else "1 2"
        await world.operate(f"market split {symbol} {ratio} --force")
        await _bust(world, chance, 3)
        await _follow_price(world, symbol)


@operation
async def pay_a_dividend(world, chance):
    """Nobody trades the instrument afterwards, so no trade hides a price that was not adjusted."""
    symbol = world.symbols.pop(chance.randrange(len(world.symbols)))
    async with night(world):
        await world.operate(f"instruments dividend {symbol} 0.40 --force")
        await _follow_price(world, symbol)
    world.resting.append(symbol)


@operation
async def list_an_instrument_overnight(world, chance):
    symbol = f"NEW{world.truth.day}"
    async with night(world):
        with suppress(ExitWith):  # as for a bust
            await world.operate(f"instruments add {symbol} --reference-price 100.00")
        await world.operate(f"market halt {symbol}")
    await world.operate(f"market resume {symbol}")
    world.symbols.append(symbol)


@operation
async def halt_and_reopen(world, chance):
    symbol = chance.choice(world.symbols)
    for verb in ("halt", "auction", "resume"):
        await world.operate(f"market {verb} {symbol}")
        await asyncio.sleep(BETWEEN_S)


@operation
async def change_fair_access(world, chance):
    """The rules outlast the round. They are long enough for cancels to meet delayed orders."""
    delayed, batched = chance.sample(SYMBOLS, 2)
    await world.operate(f"fair-access set {delayed} --delay-ms 60")
    await world.operate(f"fair-access set {batched} --batch-ms 40")
    await wait_for(lambda: world.truth.records_of(OrderReleased), "a delayed order", PATIENCE_S)


@operation
async def stop_an_account(world, chance):
    account = chance.choice(sorted(world.keys))
    for status in ("halted", "active"):
        await world.operate(f"kill-switch --account {account} --status {status}")
        await asyncio.sleep(BETWEEN_S)


# --- failures -------------------------------------------------------------------------------------


async def _kill(world, name):
    await world.exchange.kill(name)
    await asyncio.sleep(BETWEEN_S)
    await world.restart(name)


@failure
async def kill_the_leader(world, chance):
    await _kill(world, f"node-{await world.exchange.leader()}")


@failure
async def kill_a_web_gateway(world, chance):
    await _kill(world, "gateway-web-2")


@failure
async def kill_the_fix_gateways(world, chance):
    await asyncio.gather(_kill(world, "gateway-fix"), _kill(world, "gateway-drop-copy"))


@failure
async def kill_the_ouch_gateway(world, chance):
    await _kill(world, "gateway-ouch-1")


@failure
async def kill_market_data_and_post_trade(world, chance):
    await asyncio.gather(_kill(world, "marketdata"), _kill(world, "posttrade"))


async def delete_old_events(world):
    """The nodes lose their events and feed messages in the middle of a day. Then a day starts:
    market data could not fill a gap before, because it needs the feed from a day's start."""
    world.first_kept = await delete_events(world.exchange)
    async with night(world):
        pass
    await world.catch_up()
    world.first_whole_day = world.truth.day
