"""The processes of the FIX gateway and the drop copy."""

from __future__ import annotations

import asyncio
from datetime import UTC
from functools import partial

from cluster import system
from cluster.client import ClusterClient
from gateway.currency import Currency
from gateway.fix.connection import Connection
from gateway.fix.drop_copy import DropCopy
from gateway.fix.faults.order_entry import FaultyConnection, FaultyOrderEntry
from gateway.fix.order_entry import OrderEntry
from gateway.fix.session_layer.session import SessionState
from gateway.fix.session_layer.settings import FixGatewaySettings
from gateway.metrics import Gauge
from gateway.session_process import SessionGateway


class FixGateway(SessionGateway[FixGatewaySettings]):
    """One FIX gateway. start() also raises StoreError for a store that cannot be used."""

    protocol = "FIX"
    metrics_prefix = "exchange_fix"
    keeps_packed = True
    if_events_are_gone = (
        "Its clients have missed reports. Move its folder away and start it again; the clients "
        "then log on with ResetSeqNumFlag(141)=Y and query the status of their orders"
    )
    _order_entry_class: type[OrderEntry] = OrderEntry
    _currency_query: asyncio.Task[None] | None = None

    def _open_order_entry(self, loop: asyncio.AbstractEventLoop) -> OrderEntry:
        self._fix = order_entry = self._order_entry_class(
            self.settings,
            clock_ns=system.time_ns,
            call_soon=loop.call_soon,
            run_aside=self._threads.run_aside,
            observe_latency_s=self._metrics.observe_latency_s,
        )
        sessions = order_entry.sessions.values()
        gauges = {
            "sessions_active": Gauge(
                "Sessions that are logged on",
                lambda: sum(session.fix.state is SessionState.ACTIVE for session in sessions),
            ),
            "commands_pending": Gauge(
                "Commands that the cluster has not answered",
                lambda: sum(session.unanswered.count for session in sessions),
            ),
            "event_seq": Gauge(
                "Number of the last event that this gateway has processed",
                lambda: order_entry.last_event_seq,
            ),
        }
        self._metrics.register(order_entry.counters, gauges)
        return order_entry

    @property
    def _handshake_timeout_s(self) -> float:
        return self.settings.logon_timeout_s

    def _connection(self) -> asyncio.Protocol:
        self._ask_for_currency()
        return Connection(self._fix)

    async def _prepare(self, cluster: ClusterClient) -> None:
        await super()._prepare(cluster)
        self._currency = Currency(partial(cluster.query, "node"), self.settings.market_zone or UTC)

    def _ask_for_currency(self) -> None:
        """The answer takes one round trip, and so precedes that to the client's Logon."""
        if self._currency_query is None or self._currency_query.done():
            self._currency_query = asyncio.create_task(self._follow_currency())

    async def _follow_currency(self) -> None:
        code = await self._currency.read()
        for session in self._fix.sessions.values():
            session.set_currency(code)

    async def _end_clients(self) -> None:
        if self._currency_query is not None:
            self._currency_query.cancel()
        await super()._end_clients()

    def _awaits_clients(self) -> bool:
        return self._listener is not None and self._fix.awaits_logouts


class FaultyFixGateway(FixGateway):
    """The FIX gateway of a test exchange."""

    _order_entry_class = FaultyOrderEntry
    _fix: FaultyOrderEntry

    def _connection(self) -> asyncio.Protocol:
        self._ask_for_currency()
        return FaultyConnection(self._fix)

    async def _on_listening(self, cluster: ClusterClient) -> None:
        self._fix.takes_faults = True
        await super()._on_listening(cluster)


class DropCopyGateway(FixGateway):
    """A FIX gateway for read-only sessions that receive the reports of other sessions."""

    protocol = "FIX drop copy"
    _order_entry_class = DropCopy

    def _has_first_answers(self, cluster: ClusterClient) -> bool:
        """It submits nothing, but must know of a restore before it answers a Logon."""
        return cluster.is_level
