"""The exchange of `exchange dev bench stalls`, and the means to prepare and check a scenario.

Commands go to the leader's client port, as those of a gateway do. The client that sends them
receives no events, so the floods of a scenario do not delay the probes in this process.
"""

from __future__ import annotations

import asyncio
import json
from collections.abc import AsyncIterator, Callable, Iterable, Sequence
from contextlib import asynccontextmanager
from itertools import count, islice
from typing import Any, Final

from replicated_exchange.cluster.client import ClusterClient, EventBatch
from replicated_exchange.cluster.codec import OPERATE
from replicated_exchange.cluster.machine.build import run_module
from replicated_exchange.cluster.tools.admin import tool_name
from replicated_exchange.exchange.config.settings import node_addresses
from replicated_exchange.harness.local import LocalExchange, LocalExchangeError, wait_for
from replicated_exchange.matching.types import OrderType, Side, TimeInForce
from replicated_exchange.oms.commands import Command, CommandKind
from replicated_exchange.oms.events import TradingState
from replicated_exchange.oms.events.table import decode
from replicated_exchange.oms.terms import Terms

BUY, SELL = int(Side.BUY), int(Side.SELL)
DAY, GTC, IOC = int(TimeInForce.DAY), int(TimeInForce.GTC), int(TimeInForce.IOC)
TICK: Final = 100
MIDDLE: Final = 100_0000
PROBED: Final = "AAPL"
"""The instrument of the probes. No scenario has orders in it."""

TIMEOUT_S: Final = 180.0
_POLL_S: Final = 0.05
_COMMANDS_TOGETHER: Final = 5_000
_ROWS_TOGETHER: Final = 200
_BAND_BPS, _MOST_SHARES, _MOST_VALUE = 1_000, 999_999, 10**15


class NotDone(LocalExchangeError):
    """A command of a scenario has not done its work."""


def check(what: str, found: object, expected: object) -> None:
    if found != expected:
        raise NotDone(f"{what}: {found}, not {expected}")


class Market:
    """A running exchange, with a client that acts for an operator and for members."""

    def __init__(self, exchange: LocalExchange, leader_id: int) -> None:
        self.exchange, self.config, self.leader_id = exchange, exchange.config, leader_id
        self.addresses = node_addresses(self.config)
        self.leader_pid = exchange.pid(f"node-{leader_id}")
        self._progress = asyncio.Event()
        self._client = self.new_client(lambda batch: self._progress.set(), ())
        self._numbers = count(1)

    def new_client(
        self, on_batch: Callable[[EventBatch], None], owners: Sequence[str] | None
    ) -> ClusterClient:
        name = tool_name()
        return ClusterClient(
            name, self.addresses, on_batch=on_batch, owners=owners, from_event_seq=0
        )

    async def start(self) -> None:
        await self._client.start()

    async def stop(self) -> None:
        await self._client.close()

    # --- commands ---

    def number(self) -> int:
        """A number that no request has had."""
        return next(self._numbers)

    def order(
        self,
        session: str,
        symbol: str,
        side: int,
        quantity: int,
        price: int,
        *,
        kind: OrderType = OrderType.LIMIT,
        tif: int = DAY,
        terms: Terms | None = None,
    ) -> Command:
        head = int(CommandKind.ENTER_ORDER), session, 1, "", f"N{self.number()}", symbol
        end = () if terms is None else (tuple(terms),)
        return (*head, side, int(kind), tif, quantity, price, *end)

    async def send(self, commands: Iterable[Command]) -> None:
        """Submit commands of members, and wait until the log has applied them."""
        rest = iter(commands)
        while some := list(islice(rest, _COMMANDS_TOGETHER)):
            self._client.submit_all(some)
            await self._pending_at_most(_COMMANDS_TOGETHER)
        await self._pending_at_most(0)

    async def operate(self, *commands: Command) -> None:
        """Submit commands of an operator without waiting in between."""
        for command in commands:
            self._client.submit((OPERATE, "bench", "", command))
            await asyncio.sleep(0)  # each is alone in its frame
        await self._pending_at_most(0)

    async def _pending_at_most(self, most: int) -> None:
        async with asyncio.timeout(TIMEOUT_S):
            while self._client.pending > most:
                self._progress.clear()
                await self._progress.wait()

    async def verb(self, *arguments: str, config: str = "") -> Any:
        """Run a verb of `exchange` as a process, and return its JSON."""
        line = [*arguments, "--json", "--config", config or str(self.config.source)]
        pipe, nothing = asyncio.subprocess.PIPE, asyncio.subprocess.DEVNULL
        child = await asyncio.create_subprocess_exec(
            *run_module("replicated_exchange"), *line, stdin=nothing, stdout=pipe, stderr=pipe
        )
        try:
            printed, said = await child.communicate()
        finally:
            if child.returncode is None:
                child.kill()
        if child.returncode:
            raise NotDone(f"exchange {arguments[0]}: {(said or printed).decode()[-500:]}")
        return json.loads(printed)

    async def add_members(self, *names: str) -> None:
        """Add a firm, a house account and a session of each name."""
        for first in range(0, len(names), _ROWS_TOGETHER):
            some = names[first : first + _ROWS_TOGETHER]
            accounts = [(name, name, _MOST_SHARES, _MOST_VALUE) for name in some]
            sessions = [(name, name) for name in some]
            await self.operate((int(CommandKind.ADD_REFERENCE_DATA), (), accounts, sessions))
        await self.rest()

    async def add_instruments(self, *symbols: str) -> None:
        """List instruments at 100.00 and start their trading."""
        rows = [(symbol, TICK, 1, MIDDLE, _BAND_BPS, _MOST_SHARES) for symbol in symbols]
        await self.operate((int(CommandKind.ADD_REFERENCE_DATA), rows, (), ()))
        await self.set_state(symbols, TradingState.TRADING)

    async def set_state(self, symbols: Iterable[str], state: TradingState) -> None:
        kind = int(CommandKind.SET_TRADING_STATE)
        await self.operate(*((kind, symbol, int(state), "") for symbol in symbols))
        await self.rest()

    # --- facts ---

    async def ask(self, question: str, *values: int | str) -> Any:
        request = (question, *values)
        return await self._client.query(
            "node", request, timeout_s=TIMEOUT_S, node_id=self.leader_id
        )

    async def until(self, fact: Callable[[], Any], what: str) -> None:
        await wait_for(fact, what, TIMEOUT_S, _POLL_S)

    async def rest(self) -> None:
        """Wait until no work continues in later entries."""

        async def is_idle() -> bool:
            metrics = (await self.ask("status"))["service_metrics"]
            return not any(row[-1] for row in metrics if row[0].startswith("waiting_"))

        await self.until(is_idle, "the exchange has finished its long work")

    async def positions(self, account: str) -> dict[str, dict[str, int]]:
        """The first page of an account's positions, by symbol."""
        return {
            row["symbol"]: row for row in (await self.ask("positions", account, 0))["positions"]
        }

    async def shares(self, account: str, figure: str = "quantity") -> int:
        """The sum of a figure of an account's positions, such as open_buys."""
        return sum(row[figure] for row in (await self.positions(account)).values())

    @asynccontextmanager
    async def events(self, owners: Sequence[str] | None, *kinds: int) -> AsyncIterator[list[Any]]:
        """A list that receives the events of these kinds for these sessions (None: all)."""
        found: list[Any] = []

        def on_batch(batch: EventBatch) -> None:
            found.extend(decode(event) for _, event in batch.events if event[0] in kinds)

        client = self.new_client(on_batch, owners)
        try:
            await client.start()
            yield found
        finally:
            await client.close()
