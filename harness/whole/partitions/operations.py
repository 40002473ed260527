"""What operators do in a seed with partitions."""

from __future__ import annotations

import asyncio
from collections.abc import Awaitable, Callable
from contextlib import suppress
from random import Random
from typing import Final, TypeAlias

from replicated_exchange.harness.whole.broker import UNIT, Objection
from replicated_exchange.harness.whole.days import night
from replicated_exchange.harness.whole.features.busts import bust
from replicated_exchange.harness.whole.partitions.world import (
    RETAIL,
    SYMBOLS,
    Partition,
    Partitioned,
)
from replicated_exchange.harness.whole.world import BETWEEN_S, Refused
from replicated_exchange.oms.commands import CommandKind, KeepCash
from replicated_exchange.oms.events import OrderAccepted
from replicated_exchange.oms.price import format_exactly
from replicated_exchange.oms.state.order_state import LIQUIDATION_PREFIX

Action: TypeAlias = Callable[[Partitioned, Random], Awaitable[None]]

_CENT: Final = UNIT // 100
_MOVE_S: Final = 0.1
_CALL_S: Final = 3.0


def _reference(world: Partitioned) -> str:
    """With it, a command can be typed twice."""
    world.counts["payments"] += 1
    return f"--reference payment-{world.counts['payments']}"


async def deposit(world: Partitioned, account: str, amount: int) -> None:
    await world.operate(f"accounts deposit {account} {amount} {_reference(world)}")


async def pays_out(world: Partitioned, account: str, units: int) -> bool:
    amount = format_exactly(units).replace(",", "")
    try:
        await world.operate(f"accounts withdraw {account} {amount} {_reference(world)}")
    except Refused:
        world.counts["payouts: refused"] += 1
        return False
    return True


async def _withdrawable(world: Partitioned, account: str) -> int:
    return max(int((await world.ask_nodes("account", account))["withdrawable"]), 0)


async def _shares_value(world: Partitioned, account: str) -> list[int]:
    parts = [await each.ask_nodes("account", account) for each in world.parts]
    return [each["equity"] - each["cash"] for each in parts]


async def withdraw_while_trading(world: Partitioned, chance: Random) -> None:
    """The accounts take out all that they can, while orders ask for the same cash."""
    for account in chance.sample(RETAIL, 2):
        await deposit(world, account, chance.randint(5, 20) * 1_000)
        if most := await _withdrawable(world, account) // _CENT * _CENT:
            await pays_out(world, account, chance.choice((most, most // UNIT // 2 * UNIT + UNIT)))
        await deposit(world, account, 20_000)


async def draw_cash(part: Partition, account: str) -> None:
    """All spare cash of the account moves to this part."""
    for amount in (1_000_000 * UNIT, 0):
        await part.submit(KeepCash(CommandKind.KEEP_CASH, account, amount))
        await asyncio.sleep(_MOVE_S)


async def search_for_free_money(world: Partitioned, chance: Random) -> None:
    """Each account draws its spare cash into one part, and asks for more than all parts could pay
    before. That sum counts what each part lacks for margin and for unsettled proceeds."""
    async with world.at_rest():
        await world.exchange.settle()
        for account in RETAIL:
            shares_value = await _shares_value(world, account)
            before = await _withdrawable(world, account)
            await draw_cash(chance.choice((world.parts[0], *world.parts)), account)
            await world.until_relayed()
            after = await _withdrawable(world, account)
            if shares_value != await _shares_value(world, account):
                world.counts["moves: not compared, because a mark has followed the quotes"] += 1
            elif after > before:
                facts = f"{account} could withdraw {before}, and after a move {after}"
                raise Objection("free money", facts)
            parts = [await each.ask_nodes("account", account) for each in world.parts]
            if parts[0]["withdrawable"] > after:
                world.counts["payouts: beside a part that lacks cash"] += 1
            most = after // _CENT * _CENT
            if await pays_out(world, account, most + _CENT):
                raise Objection("free money", f"{account} has withdrawn more than its {after}")
            if most and await pays_out(world, account, most):
                world.counts["payouts: to the last cent"] += 1
                await deposit(world, account, most // UNIT + 1)


async def transfer_cash(world: Partitioned, chance: Random) -> None:
    giver, taker = chance.sample(("ACC4", "ACC5"), 2)
    await deposit(world, giver, 5_000)
    amount = await _withdrawable(world, giver) // UNIT + 1
    for each in (amount, amount // 2 + 1):
        with suppress(Refused):
            await world.operate(
                f"accounts transfer {giver} {taker} --cash {each} --yes {_reference(world)}"
            )


async def stop_an_account(world: Partitioned, chance: Random) -> None:
    """Once the command has succeeded, no partition accepts an order of its traders."""
    account = chance.choice(RETAIL)

    def accepted() -> set[int]:
        records = world.truth.records_of(OrderAccepted, account=account)
        return {
            each.seq for each in records if not each.event.cl_ord_id.startswith(LIQUIDATION_PREFIX)
        }

    await world.operate(f"risk kill-switch --account {account} --status halted")
    before = accepted()
    await asyncio.sleep(3 * BETWEEN_S)
    assert accepted() == before, f"{account} is halted, and has the orders {accepted() - before}"
    await world.operate(f"risk kill-switch --account {account} --status active")


async def halt_the_market(world: Partitioned, chance: Random) -> None:
    for verb in ("halt", "resume"):
        await world.operate(f"market {verb}")
        await asyncio.sleep(BETWEEN_S)


async def change_common_data(world: Partitioned, chance: Random) -> None:
    await world.operate(f"risk set {chance.choice(RETAIL)} --max-long {chance.randint(9, 20)}00")
    await world.operate(f"risk set FIRM3 --firm --max-orders {chance.randint(9, 20)}000")


async def cause_margin_calls(world: Partitioned, chance: Random) -> None:
    """One mark moves until a margin account has hardly any equity. Of all positions that can lose
    so much, it is the one that needs the smallest move."""
    moves = []
    for account in ("ACC1", "ACC5"):
        loss = (await world.ask_nodes("account", account))["equity"] * 98 // 100
        for each in (await world.ask_nodes("positions", account, 0))["positions"]:
            if each["quantity"] and (move := loss // each["quantity"]) < each["mark"] - UNIT:
                moves.append((abs(move), each["symbol"], each["mark"] - move, each["mark"]))
    if not moves:
        return
    _, symbol, *prices = min(moves)
    await world.operate(f"market halt {symbol}")
    for price in prices:
        await world.operate(f"risk set-mark {symbol} {price // UNIT} --force")
        await asyncio.sleep(_CALL_S)
    await world.operate(f"market resume {symbol}")


async def bust_trades(world: Partitioned, chance: Random) -> None:
    part = chance.choice(world.parts)
    await bust(part, chance, 2)


async def pass_a_night(world: Partitioned, chance: Random) -> None:
    """In two of three nights, an instrument has a dividend or a split."""
    symbol = chance.choice(SYMBOLS)
    async with night(world):
        if line := chance.choice(("", "instruments dividend {} 0.40", "market split {} 2 1")):
            await world.operate(f"{line.format(symbol)} --force")
            world.counts["corporate actions"] += 1
            part = world.part_of(symbol)
            for one in (await part.ask_nodes("market"))["instruments"]:
                if one["symbol"] == symbol and one["last_price"]:
                    part.truth.prices[symbol] = one["last_price"]
                elif one["symbol"] == symbol and "split" in line:  # it has never traded
                    part.truth.prices[symbol] = part.truth.prices.get(symbol, 100 * UNIT) // 2


IN_EACH_SEED: Final[tuple[Action, ...]] = (pass_a_night, search_for_free_money)
DIVIDED: Final[tuple[Action, ...]] = (
    *(withdraw_while_trading, transfer_cash, stop_an_account, halt_the_market),
    *(change_common_data, cause_margin_calls, bust_trades),
)
"""Among the seeds of a group."""
