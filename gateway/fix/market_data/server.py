"""The process of a market-data gateway."""

from __future__ import annotations

import asyncio
from collections.abc import Callable
from functools import partial

from replicated_exchange.cluster.client import ClusterClient
from replicated_exchange.cluster.machine import system
from replicated_exchange.gateway.fix.market_data.acceptor import Acceptor
from replicated_exchange.gateway.fix.market_data.session import UnstoredConnection
from replicated_exchange.gateway.fix.session_layer.settings import FixGatewaySettings
from replicated_exchange.gateway.metrics import Gauge
from replicated_exchange.gateway.process import ClusterFactory
from replicated_exchange.gateway.session_process import SessionGateway
from replicated_exchange.protocols.fix_application import Application


class MarketDataGateway(SessionGateway[FixGatewaySettings]):
    """Serves the application that `application` builds with the gateway's client of the cluster."""

    protocol = "FIX market data"
    metrics_prefix = "exchange_fix_market_data"
    if_events_are_gone = "Start it again"
    _application: Application | None = None

    def __init__(
        self,
        application: Callable[[ClusterClient], Application],
        settings: FixGatewaySettings,
        cluster: ClusterFactory = ClusterClient,
        reread: Callable[[], FixGatewaySettings] | None = None,
    ) -> None:
        super().__init__(settings, cluster, reread)
        self._make_application = application

    def open(self, loop: asyncio.AbstractEventLoop) -> tuple[Acceptor, ClusterClient]:
        self._acceptor = acceptor = Acceptor(
            self.settings,
            clock_ns=system.client_time_ns,
            call_soon=loop.call_soon,
            run_aside=self._threads.run_aside,
        )
        cluster = self._connect(acceptor)
        self._application = acceptor.application = application = self._make_application(cluster)

        def value(name: str) -> int:
            return application.gauges()[name][1]

        gauges = {
            name: Gauge(text, partial(value, name))
            for name, (text, _) in application.gauges().items()
        }
        active = Gauge("Sessions that are logged on", lambda: len(acceptor.clients))
        self._metrics.register(acceptor.counters, {"sessions_active": active, **gauges})
        return acceptor, cluster

    async def prepare(self, cluster: ClusterClient) -> None:
        await self._acceptor.application.start()

    def has_first_answers(self, cluster: ClusterClient) -> bool:
        return self._acceptor.application.is_open

    def needs_every_tick(self) -> bool:
        return not self._acceptor.is_idle

    def problem(self) -> str:
        return self._acceptor.application.problem

    @property
    def handshake_timeout_s(self) -> float:
        return self.settings.logon_timeout_s

    def new_connection(self) -> asyncio.Protocol:
        return UnstoredConnection(self._acceptor)

    def awaits_clients(self) -> bool:
        return self._listener is not None and self._acceptor.awaits_logouts

    async def close(self) -> None:
        if self._application is not None:
            await self._application.close()
        await super().close()
