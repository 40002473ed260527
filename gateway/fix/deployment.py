"""How a FIX gateway reaches the cluster: alone, with a spare (spare/), or at all partitions
(partitions/)."""

from __future__ import annotations

from collections.abc import Awaitable, Callable
from functools import partial
from typing import NamedTuple, Protocol

from replicated_exchange.cluster.client import ClusterClient, ConnectionState
from replicated_exchange.gateway.fix.drop_copy import DropCopy
from replicated_exchange.gateway.fix.order_entry import OrderEntry
from replicated_exchange.gateway.fix.parts import Backend, Recorder
from replicated_exchange.gateway.fix.trading import Trading
from replicated_exchange.gateway.metrics import Gauge
from replicated_exchange.gateway.session_process import client_options
from replicated_exchange.oms.queries.catalog import ValuesOfInstruments
from replicated_exchange.oms.queries.instrument_names import InstrumentNames


class OpenEntry(Protocol):
    def __call__(
        self,
        backend: Callable[[OrderEntry], Backend],
        recorder: Callable[[OrderEntry], Recorder] | None = None,
    ) -> OrderEntry: ...


class Process(NamedTuple):
    """The services of the gateway's process for its deployment."""

    is_drop_copy: bool
    open_entry: OpenEntry
    connect: Callable[..., ClusterClient]
    """Makes a client with the gateway's name from the options of ClusterClient."""
    on_state: Callable[[ConnectionState], None]
    until_answered: Callable[[ClusterClient], Awaitable[None]]
    fail: Callable[[BaseException], None]


class Deployment:
    """An order entry with its client of the cluster. FixGateway calls these methods at the steps of
    its life. As they stand here, they serve one log without a spare."""

    counts_ticks = False
    """Whether an idle gateway needs every tick too."""
    drains_after_failure = True
    """Whether a gateway that has failed still waits for the answers to its commands."""

    def __init__(self, process: Process, entry: OrderEntry, cluster: ClusterClient) -> None:
        self.process, self.entry, self.cluster = process, entry, cluster
        entry.attach(cluster)

    def gauges(self, usual: dict[str, Gauge]) -> dict[str, Gauge]:
        return usual

    def instrument_values(self, query: ValuesOfInstruments) -> InstrumentNames:
        return InstrumentNames(partial(self.cluster.query, "node"), {}, query)

    def before_events(self) -> None:
        """The sessions are prepared, and the client starts next."""

    def has_first_answers(self) -> bool:
        return self.is_caught_up(self.cluster)

    def is_caught_up(self, client: ClusterClient) -> bool:
        """The answers to the first commands follow all earlier events. A drop copy submits nothing,
        but must also know of a restore before it answers a Logon."""
        return client.is_level if self.process.is_drop_copy else not client.pending

    async def after_events(self) -> None:
        """The sessions have the earlier events."""

    async def before_clients(self) -> None:
        """The sessions have their receipts too, and the port opens next."""

    def tick(self) -> bool:
        """Returns False if the gateway must not serve any more."""
        return True


def alone(process: Process) -> Deployment:
    """One log, and no spare."""
    entry = process.open_entry(DropCopy if process.is_drop_copy else Trading)
    cluster = process.connect(**client_options(entry), on_state=process.on_state, keeps_packed=True)
    return Deployment(process, entry, cluster)
