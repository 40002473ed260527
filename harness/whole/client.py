"""The base of all that trades or reads during a run."""

from __future__ import annotations

import asyncio
import contextlib
from collections.abc import AsyncIterator, Sequence
from contextlib import asynccontextmanager
from typing import Any, TypeAlias

from replicated_exchange.harness.whole.world import World

Rows: TypeAlias = tuple[Sequence[Any], Sequence[Any]]
"""The rows that a view has, and those that it should have."""


class Client:
    """`step` is called again and again, and an error in it fails the seed. A client that `trades`
    takes steps only during the rounds, and each of its steps is completed."""

    trades = False

    def __init__(self, world: World, name: str) -> None:
        self.world, self.name = world, name
        self.chance = world.draw.chance(name)

    async def start(self) -> None:
        """Connect."""

    async def stop(self) -> None:
        """Disconnect."""

    async def step(self) -> None:
        await asyncio.Event().wait()

    async def told(self) -> Rows:
        """The rows that it has received, and those that it should have received."""
        raise NotImplementedError


@asynccontextmanager
async def running(parts: Sequence[Client]) -> AsyncIterator[None]:
    """Repeat the steps of these clients meanwhile."""
    is_over = False

    async def repeat(part: Client) -> None:
        while not is_over:
            async with part.world.step() if part.trades else contextlib.nullcontext():
                await part.step()

    async with asyncio.TaskGroup() as group:
        tasks = {group.create_task(repeat(part)): part for part in parts}
        yield
        is_over = True
        for task, part in tasks.items():
            if not part.trades:
                task.cancel()
