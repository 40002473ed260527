"""An exchange with partitions. Each partition is a World of its own, with its own truth, so the
traders, faults and views of one partition apply to it as they are."""

from __future__ import annotations

import asyncio
import re
from collections.abc import AsyncIterator, Iterable, Sequence
from contextlib import AbstractAsyncContextManager, AsyncExitStack, asynccontextmanager
from pathlib import Path
from typing import Any, Final

from replicated_exchange.cluster.client import ClusterClient, EventBatch
from replicated_exchange.cluster.codec import TOOL_PREFIX
from replicated_exchange.cluster.gaps import Gap
from replicated_exchange.cluster.tools import admin
from replicated_exchange.embedded.host import Host
from replicated_exchange.exchange.config.file import Config
from replicated_exchange.exchange.config.settings import node_addresses
from replicated_exchange.harness.local import wait_for
from replicated_exchange.harness.whole.disks import Disks
from replicated_exchange.harness.whole.draw import Draw
from replicated_exchange.harness.whole.truth import Order, Record, Truth
from replicated_exchange.harness.whole.world import (
    BETWEEN_S,
    PATIENCE_S,
    Refused,
    WholeExchange,
    World,
)
from replicated_exchange.oms.accounts.figures import Figures, whole
from replicated_exchange.oms.commands import Command
from replicated_exchange.protocols.event_positions import partition_of

ACCOUNTS: Final = {
    "ACC1": {"firm": "FIRM1", "type": "margin", "cash": 40_000},
    "ACC2": {"firm": "FIRM2", "type": "house", "cash": 1_000_000},
    "ACC3": {"firm": "FIRM4", "type": "house", "cash": 1_000_000},
    "ACC4": {"firm": "FIRM3", "type": "cash", "cash": 60_000},
    "ACC5": {"firm": "FIRM3", "type": "margin", "cash": 30_000},
    "ACC6": {"firm": "FIRM5", "type": "cash", "cash": 9_000},
}
RETAIL: Final = ("ACC1", "ACC4", "ACC5")
"""Their orders need more cash than one part has."""
FUNDED: Final = "ACC6"
"""Each of its parts keeps the cash for its few small orders."""
SYMBOLS: Final = ("AAPL", "MSFT", "NVDA")
"""With two partitions, the second has two of them."""
NAMES_A_PARTITION: Final = re.compile(r"(lacks|not reached) partition")


class Partition(World):
    """It shares the users, the network, the counts and the log with the whole exchange."""

    def __init__(self, whole: Partitioned, config: Config, folder: Path) -> None:
        vars(self).update(vars(whole))
        self.whole, self.config, self.number = whole, config, config.partition
        self.symbols = [each.symbol for each in config.instruments]
        self.disks = Disks(config, folder / f"synced-{self.number}")
        if self.number:
            self.exchange = WholeExchange(config, self._on_host)
        self.after_catch_up = []
        self.lost: list[Gap] = []
        """The events that restores have undone."""
        self.follow(())

    def follow(self, events: Sequence[tuple[int, int, Any]]) -> None:
        """Make a truth of these events, and a client for the later ones."""
        self.truth, self.events = Truth(), list(events)
        for each in events:
            self.truth.take(*each)
        self.nodes = ClusterClient(
            f"{TOOL_PREFIX}views",
            node_addresses(self.config),
            on_batch=self.take,
            owners=None,
            from_event_seq=self.truth.last_seq + 1,
        )

    def note(self, text: str) -> None:
        self.whole.note(f"{text} in partition {self.number}")

    def check_services(self) -> None:
        self.exchange.check()

    def step(self) -> AbstractAsyncContextManager[None]:  # type: ignore[override]
        return self.whole.step()

    def url(self, path: str, gateway: int = 1) -> str:
        return self.whole.url(path, gateway)

    async def operate(self, line: str) -> str:
        return await self.whole.operate(f"{line} --partition {self.number}")

    async def submit(self, command: Command) -> None:
        """An operator's command that costs less than a typed one."""
        addresses = node_addresses(self.config)
        await admin.submit_operator_command(addresses, command, operator="operator")


class PartitionedTruth(Truth):
    """The orders of all partitions, in the order of their times."""

    def __init__(self, parts: Sequence[Partition]) -> None:
        self._parts = parts

    def __getattr__(self, name: str) -> Any:
        truths = [each.truth for each in self._parts]
        match name:
            case "records":
                return sorted((one for each in truths for one in each.records), key=_place)
            case "orders":
                orders: Iterable[Order] = (one for each in truths for one in each.orders.values())
                return {
                    one.now.order_id: one
                    for one in sorted(orders, key=lambda one: _place(one.versions[0]))
                }
            case "prices" | "trades" | "children":
                return {key: one for each in truths for key, one in getattr(each, name).items()}
            case "busted" | "busted_executions":
                return {one for each in truths for one in getattr(each, name)}
            case "last_seq" | "day" | "midnights":
                return getattr(truths[0], name)
        raise AttributeError(f"only the truth of one partition has {name}")


def _place(record: Record) -> tuple[int, int]:
    return record.time_ns // 1_000, record.seq


class Partitioned(World):
    """`exchange` and `config` are those of home, which also reach the other partitions."""

    def __init__(self, draw: Draw, config: Config, folder: Path) -> None:
        super().__init__(draw, config, folder)
        self.folder, self.symbols = folder, list(SYMBOLS)
        self.parts = [Partition(self, each, folder) for each in config.all_partitions()]
        self.exchange.partitions[1:] = [each.exchange for each in self.parts[1:]]
        self.truth = PartitionedTruth(self.parts)
        self.is_in_doubt = False
        """Whether a restore may undo the requests that are sent now."""
        self.doubtful: set[str] = set()
        """The names of those requests."""

    def _on_host(self, host: Host) -> None:
        self.parts[0]._on_host(host)

    @asynccontextmanager
    async def opened(self) -> AsyncIterator[None]:
        async with AsyncExitStack() as stack:
            stack.push_async_callback(self.exchange.stop)
            await stack.enter_async_context(self.http)
            await self.exchange.start()
            stack.push_async_callback(self._close_clients)
            for part in self.parts:
                await part.nodes.start()
            await self.add_users()
            for part in self.parts:
                part.began_at = part.truth.last_seq
            yield
        self.check_services()

    async def _close_clients(self) -> None:
        for part in self.parts:
            await part.nodes.close()

    def part_of(self, symbol: str) -> Partition:
        return self.parts[self.config.partition_of(symbol)]

    def is_lost(self, seq: int) -> bool:
        """Whether a restore has undone an event."""
        return any(kept < seq < resumed for kept, resumed in self.parts[partition_of(seq)].lost)

    def take(self, batch: EventBatch) -> None:
        raise AssertionError("each partition takes its own events")

    def is_level(self) -> bool:
        return all(each.is_level() for each in self.parts)

    async def ask_nodes(self, *question: Any) -> Any:
        """The answers of all leaders as one. An account counts its cash in transit too."""
        answers = [await each.ask_nodes(*question) for each in self.parts]
        match question[0]:
            case "account":
                sums = {k: sum(x[k] - x["moved"] for x in answers) for k in ("cash", "equity")}
                figures = whole(Figures.of_numbers(each["figures"]) for each in answers)
                return sums | {"withdrawable": figures.withdrawable}
            case "market":
                return {"is_over": all(each["is_over"] for each in answers)}
            case "positions" | "instruments" as name:
                rows = [row for each in answers for row in each[name]]
                return {name: sorted(rows, key=lambda row: row["symbol"])}
        raise ValueError(f"ask one partition for {question}")

    async def operate(self, line: str) -> str:
        """A command that names a missing partition is typed again. If the second attempt is
        refused, the relays have brought the first."""
        async with asyncio.timeout(2 * PATIENCE_S):
            is_again = False
            while True:
                try:
                    return await super().operate(line)
                except Refused as refusal:
                    if not NAMES_A_PARTITION.search(str(refusal)):
                        refusal.was_repeated |= is_again
                        raise
                self.counts["commands that missed a partition"] += 1
                is_again = True
                await asyncio.sleep(BETWEEN_S)

    async def until_relayed(self) -> None:
        """Wait until all messages have arrived and no order waits, while the traders rest."""
        await self.exchange.catch_up()
        await self.catch_up()

    async def until(self, fact: Any, what: str) -> Any:
        return await wait_for(fact, what, PATIENCE_S)
