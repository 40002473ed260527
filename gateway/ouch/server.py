"""The OUCH gateway process: a GatewayProcess with OUCH order entry and connections."""

from __future__ import annotations

import asyncio
import functools
import time
from collections.abc import Callable

from prometheus_client import CollectorRegistry

from cluster.client import ClusterClient
from gateway.ouch.connection import Connection
from gateway.ouch.metrics import new_metrics, show
from gateway.ouch.order_entry import OuchOrderEntry
from gateway.ouch.settings import OuchGatewaySettings
from gateway.process import ClusterFactory, GatewayProcess


class OuchGateway(GatewayProcess):
    """One OUCH gateway. start() also raises OSError for a folder that cannot be used."""

    protocol = "OUCH"
    if_events_are_gone = (
        "It needs the events since the start of the previous trading day to number its messages: "
        "copy the file `day` from another OUCH gateway's folder into its folder, and restart it"
    )

    def __init__(
        self,
        settings: OuchGatewaySettings,
        *,
        cluster: ClusterFactory = ClusterClient,
        reread: Callable[[], OuchGatewaySettings] | None = None,
    ) -> None:
        super().__init__(settings, functools.partial(cluster, keeps_packed=True), reread)
        self.settings = settings
        self._ouch: OuchOrderEntry
        self._metrics = new_metrics()

    @property
    def _owners(self) -> list[str]:
        return list(self.settings.users)

    @property
    def _registry(self) -> CollectorRegistry:
        return self._metrics.registry

    def _open_order_entry(self, loop: asyncio.AbstractEventLoop) -> OuchOrderEntry:
        self._ouch = OuchOrderEntry(
            self.settings,
            clock_ns=time.monotonic_ns,  # messages carry the time of their events
            call_soon=loop.call_soon,
            run_aside=self._threads.run_aside,
            observe_latency_ns=self._metrics.observe_latency_ns,
        )
        show(self._metrics, self._ouch)
        return self._ouch

    @property
    def _handshake_timeout_s(self) -> float:
        return self.settings.login_timeout_ms / 1_000

    def _connection(self) -> asyncio.Protocol:
        return Connection(self._ouch)
