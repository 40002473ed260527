"""The OUCH gateway process: a SessionGateway with OUCH order entry and connections."""

from __future__ import annotations

import asyncio

from replicated_exchange.cluster.client import ClusterClient
from replicated_exchange.cluster.machine import system
from replicated_exchange.gateway.metrics import Gauge
from replicated_exchange.gateway.ouch.connection import Connection
from replicated_exchange.gateway.ouch.order_entry import OuchOrderEntry
from replicated_exchange.gateway.ouch.settings import OuchGatewaySettings
from replicated_exchange.gateway.session_process import SessionGateway


class OuchGateway(SessionGateway[OuchGatewaySettings]):
    """One OUCH gateway. start() also raises OSError for a folder that cannot be used."""

    protocol = "OUCH"
    metrics_prefix = "exchange_ouch"
    keeps_packed = True
    if_events_are_gone = (
        "Start it again: it then continues with the events that the nodes still have"
    )

    def open(self, loop: asyncio.AbstractEventLoop) -> tuple[OuchOrderEntry, ClusterClient]:
        self._ouch = order_entry = OuchOrderEntry(
            self.settings,
            clock_ns=system.current().monotonic_ns,  # messages carry the time of their events
            call_soon=loop.call_soon,
            run_aside=self._threads.run_aside,
            observe_latency_s=self._metrics.observe_latency_s,
        )
        sessions = order_entry.sessions.values()
        gauges = {
            "sessions_active": Gauge(
                "Users that are logged in",
                lambda: sum(session.connection is not None for session in sessions),
            ),
            "event_seq": Gauge(
                "Number of the last event that this gateway has processed",
                lambda: order_entry.last_event_seq,
            ),
        }
        self._metrics.register(order_entry.counters, gauges)
        return order_entry, self._connect(order_entry)

    def needs_every_tick(self) -> bool:
        return not self._ouch.is_idle

    async def prepare(self, cluster: ClusterClient) -> None:
        await self._ouch.find_start()
        cluster.begin_at(self._ouch.from_event_seq)

    @property
    def handshake_timeout_s(self) -> float:
        return self.settings.login_timeout_ms / 1_000

    def new_connection(self) -> asyncio.Protocol:
        return Connection(self._ouch)
