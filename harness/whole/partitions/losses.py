"""A partition loses all nodes, or all disks, while the others trade."""

from __future__ import annotations

import asyncio
import shlex
from collections.abc import Sequence
from random import Random
from typing import Final

from replicated_exchange.cluster.tools import admin
from replicated_exchange.exchange.config.process_table import WEB
from replicated_exchange.exchange.config.settings import node_addresses
from replicated_exchange.harness.whole.broker import Objection
from replicated_exchange.harness.whole.client import Client
from replicated_exchange.harness.whole.partitions.books import Books
from replicated_exchange.harness.whole.partitions.faults import nodes_of, relays_of
from replicated_exchange.harness.whole.partitions.members import FundedMember, RecoveringMember
from replicated_exchange.harness.whole.partitions.operations import (
    deposit,
    draw_cash,
    withdraw_while_trading,
)
from replicated_exchange.harness.whole.partitions.world import (
    FUNDED,
    RETAIL,
    Partition,
    Partitioned,
)
from replicated_exchange.harness.whole.world import BETWEEN_S
from replicated_exchange.oms import events as e
from replicated_exchange.oms.commands import CommandKind
from replicated_exchange.oms.events.codes import LOSS_REASON
from replicated_exchange.oms.events.table import decode
from replicated_exchange.protocols.event_positions import partition_of

_ANSWER_S: Final = 1.0
"""Less than any timeout after which a gateway gives a partition up."""
_NOTICED_S: Final = 1.2
"""After this time, the gateways take a partition for lost, and no longer wait for an election."""
_LISTS: Final = ("/v1/portfolio", "/v1/orders", "/v1/portfolio/history", "/v2/account")
_VERBS: Final = ("accounts show ACC4", "market status", "orders")


class Broken(AssertionError):
    """A promise about a partition that is away."""


async def _funded_orders_are_answered(
    world: Partitioned, away: Partition, member: FundedMember
) -> None:
    """Also behind an order of the same session for the partition that is away."""
    member.send(away.symbols[0])
    for part in (each for each in world.parts if each is not away):
        answer = await member.answer(member.send(part.symbols[0]), _ANSWER_S)
        event = answer and answer.get(17)
        if not (event and event.isdigit() and partition_of(int(event)) == part.number):
            facts = f"partition {part.number} without partition {away.number}: {answer}"
            raise Broken(f"a funded order has no report from {facts}")
        world.counts["funded orders beside a lost partition"] += 1


async def _the_web_names_it(world: Partitioned, away: Partition, path: str) -> None:
    name = f"partition {away.number}"
    reply = await world.ask(world.keys["ACC1"], "GET", path, gateway=1)
    is_marked = name in reply.body.get("incomplete", "") or reply.body.get("stale")
    if not (reply.status == 503 or is_marked):
        raise Broken(f"an answer does not say that it lacks {name}: {path}: {reply}")
    world.counts["answers that lacked a partition: web"] += 1


async def _a_command_names_it(world: Partitioned, away: Partition, line: str) -> None:
    name = f"partition {away.number}"
    code, _, errors = await world.exchange.command(*shlex.split(line))
    world.note(f"  $ exchange {line}: {errors.strip()}")
    if not code or name not in errors:
        raise Broken(f"an answer does not say that it lacks {name}: `{line}`: {code} {errors}")
    world.counts["answers that lacked a partition: commands"] += 1


async def _nothing_is_paid_out(world: Partitioned, why: str) -> None:
    """Home has the cash, but another part might have debts."""
    if not (await world.exchange.command("accounts", "withdraw", FUNDED, "1", "--yes")).returncode:
        raise Objection("free money", f"{FUNDED} was paid while {why}")
    world.note("  a withdrawal is refused")


async def _a_stop_reaches_all(world: Partitioned, away: Partition) -> None:
    """The others obey at once, and the lost partition when it is back."""
    line = f"risk kill-switch --account {FUNDED} --status"

    async def is_stopped(part: Partition) -> bool:
        rows = await part.ask_nodes("statuses")
        return any((each["name"], each["status"]) == (FUNDED, "HALTED") for each in rows)

    await _a_command_names_it(world, away, f"{line} halted")
    for part in world.parts:
        if part is not away and not await is_stopped(part):
            raise Broken(f"partition {part.number} has no stop without partition {away.number}")
    await away.restart(*nodes_of(away))
    await world.until(lambda: is_stopped(away), f"partition {away.number} has the stop")
    await world.operate(f"{line} active")
    world.counts[f"stops without: {'another partition' if away.number else 'home'}"] += 1


async def lose_a_partition(world: Partitioned, chance: Random, member: FundedMember) -> None:
    """All its nodes fail at once."""
    await world.until(lambda: member.client.is_logged_on, "the funded member is logged on")
    away = chance.choice(world.parts)
    await away.kill(*nodes_of(away), power=chance)
    await _funded_orders_are_answered(world, away, member)
    await asyncio.sleep(_NOTICED_S)
    async with asyncio.TaskGroup() as group:
        for path in _LISTS:
            group.create_task(_the_web_names_it(world, away, path))
        if world.draw.pick("a long outage", True, False, False):  # a command waits for seconds
            for line in _VERBS:
                group.create_task(_a_command_names_it(world, away, line))
        if away.number:
            group.create_task(_nothing_is_paid_out(world, f"partition {away.number} was away"))
    await _funded_orders_are_answered(world, away, member)
    if world.draw.pick("a stop during the outage", True, False):
        await _a_stop_reaches_all(world, away)
    else:
        await away.restart(*nodes_of(away))
    world.counts[f"lost partitions: {'another' if away.number else 'home'}"] += 1


async def _type(part: Partition, line: str) -> None:
    """A command for a partition that does not run."""
    words = *shlex.split(line), "--partition", str(part.number)
    part.note(f"  $ exchange {line}")
    outcome = await part.whole.exchange.command(*words)
    assert not outcome.returncode, f"`{line}`: {outcome}"


async def restore_a_partition(
    part: Partition, chance: Random, books: Books, clients: Sequence[Client]
) -> None:
    """Its backup lacks the last seconds of trades, moves and payments."""
    world, backup = part.whole, part.whole.folder / "backup"
    async with world.at_rest():
        await world.until_relayed()
        await part.operate(f"backup {backup}")
        world.is_in_doubt = True
        world.mornings += 1  # the names of lost orders are free again, as on a new day
    await asyncio.sleep(2 * BETWEEN_S)
    await chance.choice((withdraw_while_trading, _deposit_only))(world, chance)
    other = chance.choice([each for each in world.parts if each is not part])
    for taker in chance.sample((part, other), 2):
        await draw_cash(taker, chance.choice(RETAIL))
    await asyncio.sleep(2 * BETWEEN_S)
    await world.catch_up()

    names, webs = [*part.exchange.running], world.config.processes(WEB) if part.number else ()
    gateways = {each.name: world.exchange.running[each.name].service for each in webs}
    await part.kill(*names)
    await part.nodes.close()
    await _type(part, "reset --for-restore --yes")
    await asyncio.sleep(BETWEEN_S)
    await _type(part, f"restore {backup} --yes")
    part.write_back()
    await part.restart(*nodes_of(part))
    leader = await part.exchange.leading_node()
    before, gap = part.events, [*leader.core.replica.gaps][-1]
    part.lost.append(gap)
    part.follow([each for each in before if each[0] <= gap.kept])
    books.go_back(part, before)
    await part.nodes.start()
    lost = [decode(values) for seq, _, values in before if seq > gap.kept]
    world.counts["events that restores have lost"] += len(lost)
    world.doubtful.update(each.cl_ord_id for each in lost if isinstance(each, e.CancelRejected))

    relays = relays_of(part)
    for name in names:
        if name not in (*relays, *nodes_of(part)):
            part.exchange.spawn(name, part.config)
    await _takes_no_orders(part)
    await part.restart(*relays)
    for name in names:
        await part.exchange.until_ready(name)
    for name, service in gateways.items():
        await _until_made_again(world, name, service)
    await asyncio.sleep(2 * BETWEEN_S)
    async with world.at_rest():
        await world.catch_up()
        for each in clients:
            if isinstance(each, RecoveringMember):
                await each.rejoin(part)
        await world.until_relayed()
        await part.operate("recovery confirm-restore --yes --leave-out all")
        await world.until_relayed()
        for halted in [part] if part.number else world.parts:
            await _end_the_call(halted)
        await world.until_relayed()
        world.is_in_doubt = False
        world.mornings += 1
    world.counts[f"restores: {'another partition' if part.number else 'home'}"] += 1


async def _end_the_call(part: Partition) -> None:
    listings = (await part.exchange.leading_node()).state.listings.values()
    assert all(each.trading_state != e.TradingState.TRADING for each in listings), "it has no call"
    if called := [each.symbol for each in listings if each.trading_reason == LOSS_REASON]:
        await part.operate(f"market open {' '.join(called)}")


async def _until_made_again(world: Partitioned, name: str, before: object) -> None:
    """A web gateway's journal of the restored partition has been replaced."""
    running = world.exchange.running[name]
    await world.until(lambda: running.service is not before, f"{name} has started again")
    await world.exchange.until_ready(name)


async def _deposit_only(world: Partitioned, chance: Random) -> None:
    await deposit(world, "ACC4", 30_000)


async def _takes_no_orders(part: Partition) -> None:
    """Its relays are not running yet, so it may still have cash that it has given away."""
    order = (
        CommandKind.ENTER_ORDER,
        "CLIENT1",
        1,
        "ACC1",
        "early",
        part.symbols[0],
        1,
        2,
        3,
        1,
        90_0000,
    )
    events = await admin.submit(node_addresses(part.config), order, owners=("CLIENT1",))
    reasons = [getattr(decode(each), "reason", None) for each in events]
    if reasons != [e.RejectReason.EXCHANGE_WAS_AWAY]:
        facts = f"partition {part.number} has not compared its cash, and answers {events}"
        raise Objection("free money", facts)
