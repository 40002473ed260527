"""Restores an exchange, and ends the wait after that. `exchange` has a coroutine `verb`."""

import asyncio
import shutil

CONFIRM = "recovery", "confirm-restore"
UNIT, OPENING = 10_000, 1_000_000


async def run(exchange, *lines):
    return [await exchange.verb(*line.split()) for line in lines][-1]


async def restore(exchange, backup, *options, move_to=None):
    """All processes are killed first."""
    await asyncio.gather(*(each.kill() for each in exchange.all_running().values() if each.runs))
    await exchange.verb("reset", "--for-restore", "--yes")
    await exchange.verb("restore", backup, "--yes", *options)
    if move_to is not None:
        shutil.move(exchange.config.data_dir / "aside", move_to)
    places = exchange.partitions or [exchange]
    for each in places:  # a destination that waits keeps the post-trade process from being ready
        for process in each.config.processes():
            each.spawn(process.name)
    for each in places:
        await each.leading_node()
    await asyncio.sleep(1)


def gained(exchange, name="ACC1"):
    states = (each.leader_now().state for each in exchange.partitions or [exchange])
    return sum(each.ledger.accounts[name].cash for each in states) // UNIT - OPENING


def standings(facts):
    return [each["standing"] for each in facts["lost"]]


async def reopened(exchange):
    """Confirm the loss, and end the auction call."""
    await exchange.verb("recovery", "confirm-restore", "--yes")
    await exchange.verb("market", "open")


async def resumed(exchange):
    """Only open the market. The loss stays unconfirmed."""
    for _ in ("starts the call", "ends it"):
        await exchange.verb("market", "open")
