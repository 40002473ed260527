"""Carries the messages of one other partition. It does not read them, and keeps no position."""

from __future__ import annotations

import asyncio
from collections.abc import Awaitable, Callable
from dataclasses import dataclass
from typing import Annotated, Any, Final

from replicated_exchange.cluster.client import ClusterClient, ConnectionState, EventBatch
from replicated_exchange.cluster.errors import ClientRefused
from replicated_exchange.cluster.machine import system
from replicated_exchange.cluster.machine.waits import wait_at_most
from replicated_exchange.oms.commands import Command, CommandKind, TakeMessages
from replicated_exchange.oms.events import OF_THE_RELAY
from replicated_exchange.oms.queries import catalog
from replicated_exchange.oms.queries.query import Answer, Query, Values

_LOOK_S: Final = 2.0
"""A restore wakes no relay, so it also looks by itself."""
_NEW_CLIENT_S: Final = 5.0
"""A client ignores the leaders of a new log, because their terms are lower than one it has seen."""
_AGAIN_S: Final = 0.02
_LONGEST_PAUSE_S: Final = 0.5

logger = system.logger(__name__)


@dataclass(slots=True)
class RelayCounters:
    pages: Annotated[int, "Commands that the relay has submitted"] = 0
    messages: Annotated[int, "Messages in these commands"] = 0


class Carrier:
    """`connect` makes a client of the source. `own` is that of the relay's partition, and `submit`
    returns when that partition has applied a command."""

    def __init__(
        self,
        numbers: tuple[int, int],
        connect: Callable[..., ClusterClient],
        own: ClusterClient,
        submit: Callable[[Command], Awaitable[None]],
        counters: RelayCounters,
    ) -> None:
        self.source, self._target = numbers
        self._connect, self._own, self._submit, self._counters = connect, own, submit, counters
        self._news = asyncio.Event()
        self._has_reconnected = False
        self.is_level = False
        """Whether the source has answered, and its last message has been taken."""
        self._level_s = system.monotonic()
        self.problem = "no leader has answered yet"

    @property
    def behind_s(self) -> float:
        """The time since the partition last had all messages of the source."""
        return 0.0 if self.is_level else system.monotonic() - self._level_s

    async def run(self) -> None:
        """Carry until canceled. A restored source refuses its client, and gets a new one."""
        while True:
            client = self._connect(
                on_batch=self._on_batch,
                on_state=lambda state: self._news.set(),
                owners=(OF_THE_RELAY,),
                from_event_seq=0,
            )
            pause_s = _AGAIN_S
            try:
                await client.start()
                await self._follow(client)
            except ClientRefused:
                pause_s = _LOOK_S
                self._note(f"it refuses this relay: {client.refusal}")
            finally:
                self.is_level = False
                await client.close()
            await asyncio.tasks.sleep(pause_s)

    def _on_batch(self, batch: EventBatch) -> None:
        if batch.events:
            self._news.set()

    def _note(self, problem: str) -> None:
        if problem != self.problem:
            log = logger.warning if problem else logger.info
            log("partition %d: %s", self.source, problem or "its messages arrive")
        self.problem = problem

    async def _follow(self, client: ClusterClient) -> None:
        position: tuple[int, ...] | None = None
        submitted: Any = None  # the last page that had nothing but its head
        pause_s, ready_s = _AGAIN_S, system.monotonic()
        while client.state is not ConnectionState.REFUSED:
            self._news.clear()
            if self._has_reconnected:  # the cursor after the next page shows whether it was away
                self._has_reconnected, submitted = False, None
            asked_s = system.monotonic()
            if client.state is ConnectionState.READY:
                ready_s = asked_s
            elif asked_s - ready_s > _NEW_CLIENT_S:
                return
            self._level_s = asked_s if self.is_level else self._level_s
            try:
                position = position or await self._ask(
                    self._own, catalog.MESSAGES_READ, self.source
                )
                since_ns, taken, *returned = position
                page = await self._ask(
                    client, catalog.MESSAGES, self._target, since_ns, taken, *returned
                )
                if page[-1] or page != submitted:
                    before, position, self.is_level = position, None, False
                    await self._deliver(page)
                    submitted = None if page[-1] else page
                    position = await self._ask(self._own, catalog.MESSAGES_READ, self.source)
                    if position != before or not page[-1]:
                        pause_s = _AGAIN_S
                        if TakeMessages(0, "", *page).is_last:  # under load it is never level
                            self._level_s = asked_s
                    else:  # long work keeps the partition from taking them
                        await asyncio.tasks.sleep(pause_s)
                        pause_s = min(2 * pause_s, _LONGEST_PAUSE_S)
                    continue
            except (TimeoutError, ValueError) as error:
                self.is_level, position, wait_s = False, None, _LONGEST_PAUSE_S
                self._note(str(error) or "a leader does not answer")
            else:
                self.is_level = TakeMessages(0, "", *page).is_last
                wait_s = _LOOK_S if self.is_level else _AGAIN_S
                self._note("")
            if not await wait_at_most(self._news, wait_s):
                position = None
        raise ClientRefused(client.refusal)

    async def _ask(
        self, client: ClusterClient, query: Query[Answer | None, str, *Values], *values: *Values
    ) -> Answer:
        if client.state is not ConnectionState.READY:
            raise TimeoutError(f"{'this partition' if client is self._own else 'it'} has no leader")
        answer = await query.query(client.query, OF_THE_RELAY, *values)
        if answer is None:
            raise ValueError(
                f"partitions {self._target} and {self.source} do not know each other yet: restart "
                "the nodes of both with the present exchange.toml"
            )
        return answer

    async def _deliver(self, page: Any) -> None:
        command = TakeMessages(int(CommandKind.TAKE_MESSAGES), OF_THE_RELAY, *page)
        if command.source != self.source:
            raise ValueError(f"its addresses are those of partition {command.source}: correct them")
        self._counters.pages += 1
        self._counters.messages += len(command.messages)
        await self._submit(tuple(command))

    def wake(self) -> None:
        """The connection to the relay's own partition has changed."""
        self._has_reconnected = True
        self._news.set()
