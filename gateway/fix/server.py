"""The processes of the FIX gateway and the drop copy."""

from __future__ import annotations

import asyncio
import time
from collections.abc import Callable

from prometheus_client import CollectorRegistry

from cluster.client import ClusterClient
from gateway.fix.connection import Connection
from gateway.fix.counters import HELP
from gateway.fix.drop_copy import DropCopy
from gateway.fix.order_entry import OrderEntry
from gateway.fix.session_layer.session import SessionState
from gateway.fix.session_layer.settings import FixGatewaySettings
from gateway.process import ClusterFactory, GatewayMetrics, GatewayProcess, Gauge

_IF_EVENTS_ARE_GONE = (
    "Its clients have missed reports. Move its folder away and start it again; the clients then "
    "log on with ResetSeqNumFlag(141)=Y and query the status of their orders"
)


class FixGateway(GatewayProcess):
    """One FIX gateway. start() also raises StoreError for a store that cannot be used."""

    protocol = "FIX"
    if_events_are_gone = _IF_EVENTS_ARE_GONE
    _order_entry_class: type[OrderEntry] = OrderEntry

    def __init__(
        self,
        settings: FixGatewaySettings,
        *,
        cluster: ClusterFactory = ClusterClient,
        reread: Callable[[], FixGatewaySettings] | None = None,
    ) -> None:
        super().__init__(settings, cluster, reread)
        self.settings = settings
        self._metrics = GatewayMetrics("exchange_fix")
        self._fix: OrderEntry

    @property
    def _owners(self) -> list[str]:
        return self._fix.owners_of(self.settings.sessions)

    @property
    def _registry(self) -> CollectorRegistry:
        return self._metrics.registry

    def _open_order_entry(self, loop: asyncio.AbstractEventLoop) -> OrderEntry:
        self._fix = self._order_entry_class(
            self.settings,
            clock_ns=time.time_ns,
            call_soon=loop.call_soon,
            run_aside=self._threads.run_aside,
            observe_latency_ns=self._metrics.observe_latency_ns,
        )
        self._metrics.register(self._fix.counters, HELP, self._gauges(self._fix))
        return self._fix

    @staticmethod
    def _gauges(order_entry: OrderEntry) -> dict[str, Gauge]:
        sessions = order_entry.sessions.values()
        return {
            "sessions_active": Gauge(
                "Sessions that are logged on",
                lambda: sum(session.fix.state is SessionState.ACTIVE for session in sessions),
            ),
            "commands_pending": Gauge(
                "Commands that the cluster has not answered",
                lambda: sum(len(session.unanswered) for session in sessions),
            ),
            "event_seq": Gauge(
                "Number of the last event that this gateway has processed",
                lambda: order_entry.last_event_seq,
            ),
        }

    @property
    def _handshake_timeout_s(self) -> float:
        return self.settings.logon_timeout_s

    def _connection(self) -> asyncio.Protocol:
        return Connection(self._fix)


class DropCopyGateway(FixGateway):
    """A FIX gateway for read-only sessions that receive the reports of other sessions."""

    protocol = "FIX drop copy"
    if_events_are_gone = _IF_EVENTS_ARE_GONE
    _order_entry_class = DropCopy
