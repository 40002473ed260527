"""The process of a gateway whose clients log on to sessions: FIX, OUCH and the drop copy."""

from __future__ import annotations

import asyncio
import dataclasses
from collections.abc import Callable
from typing import Any, Protocol, TypedDict

from replicated_exchange.cluster.client import ClusterClient, EventBatch
from replicated_exchange.cluster.server.failures import report_failure
from replicated_exchange.gateway.control import FILE_NAME as CONTROL_SOCKET
from replicated_exchange.gateway.control import Control, Switch
from replicated_exchange.gateway.grants import lacking_in
from replicated_exchange.gateway.order_entry import BaseOrderEntry
from replicated_exchange.gateway.process import ClusterFactory, GatewayProcess, OrderEntry, Settings
from replicated_exchange.gateway.reload import Reloader


class SessionEntry(OrderEntry, Protocol):
    """All sessions of one gateway, without sockets."""

    @property
    def from_event_seq(self) -> int:
        """The first event that it has not seen."""

    @property
    def queue_capacity(self) -> int:
        """The required size of the command queue."""

    @property
    def owners(self) -> list[str]:
        """The sessions whose events it wants."""

    def attach(self, queue: ClusterClient) -> None:
        """Set the command queue; called once, before anything else."""

    def close_left_open(self) -> None:
        """Close sessions that an earlier process left open; called before clients connect."""

    def on_batch(self, batch: EventBatch) -> None:
        """Take events from the cluster."""

    def log_out_all(self, text: str) -> None:
        """Before the gateway stops: end every session."""

    def disconnect(self, name: str) -> None:
        """Disconnect a session for the operator. Raises Refused."""

    def reset(self, name: str) -> None:
        """Restart the numbers of a session for the operator. Raises Refused."""


class ClientOptions(TypedDict):
    """Keyword arguments of ClusterClient."""

    on_batch: Callable[[EventBatch], None]
    owners: list[str]
    from_event_seq: int
    max_pending: int


def client_options(entry: SessionEntry) -> ClientOptions:
    """The options of the ClusterClient that serves these sessions."""
    return {
        "on_batch": entry.on_batch,
        "owners": entry.owners,
        "from_event_seq": entry.from_event_seq,
        "max_pending": entry.queue_capacity,
    }


class SessionGateway(GatewayProcess[Settings]):
    """A gateway that also closes and logs out sessions, and takes the commands of operators."""

    _sessions_entry: SessionEntry

    def __init__(
        self,
        settings: Settings,
        cluster: ClusterFactory = ClusterClient,
        reread: Callable[[], Settings] | None = None,
    ) -> None:
        """`reread` is for a gateway whose clients are in the file: see gateway/reload.py."""
        super().__init__(settings, cluster)
        self._reread = reread
        self._control: Control | None = None
        self._taking_granted: asyncio.Task[None] | None = None

    @property
    def present_settings(self) -> Any:
        """The settings with the clients that it has taken since the start, and without those that
        it has removed."""
        entry = self._sessions_entry
        assert isinstance(entry, BaseOrderEntry), "only its clients have grants"
        clients = getattr(entry.settings, entry.clients_field)
        present = {name: one for name, one in clients.items() if name not in entry.removed}
        return dataclasses.replace(entry.settings, **{entry.clients_field: present})

    def _connect(self, entry: SessionEntry) -> ClusterClient:
        """Give the sessions a client of the cluster."""
        self._sessions_entry = entry
        entry.attach(cluster := self._new_cluster(**client_options(entry)))
        return cluster

    def send_first_commands(self) -> None:
        self._sessions_entry.close_left_open()

    async def on_listening(self, cluster: ClusterClient) -> None:
        entry, reload = self._sessions_entry, None
        if self._reread is not None and isinstance(entry, BaseOrderEntry):
            named = lacking_in(self.settings, entry.clients_field)
            reloader = Reloader(entry, cluster, self._reread, self._fail, named)
            reload = reloader.reload
            self._taking_granted = asyncio.create_task(reloader.take_granted())
            self._taking_granted.add_done_callback(report_failure)
        orders = {"disconnect": entry.disconnect, "reset": entry.reset}
        path = self.settings.data_dir / CONTROL_SOCKET
        self._control = Control(path, orders, reload, self.switches())
        await self._control.start()

    def switches(self) -> dict[str, Switch]:
        """The protocol's own commands of operators, by route."""
        return {}

    def on_cut_off(self, reason: str) -> None:
        if reason:
            self._sessions_entry.log_out_all("The gateway is cut off from the exchange")

    async def end_clients(self) -> None:
        if self._taking_granted is not None:
            self._taking_granted.cancel()
        if self._control is not None:
            await self._control.close()
        self._sessions_entry.log_out_all("The gateway is shutting down")
