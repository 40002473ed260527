"""A FIX gateway or drop copy that has a spare, while it holds the name."""

from __future__ import annotations

import asyncio
from collections.abc import Callable
from functools import partial
from typing import Any, ClassVar

from replicated_exchange.cluster.client import ClusterClient, ConnectionState
from replicated_exchange.cluster.codec import Refusal
from replicated_exchange.cluster.errors import ClientRefused
from replicated_exchange.cluster.notes import Notes
from replicated_exchange.gateway.fix.application.reports import REPORTED_KINDS, application_message
from replicated_exchange.gateway.fix.drop_copy import COPIED_KINDS, copied_message
from replicated_exchange.gateway.fix.server import DropCopyGateway, FixGateway
from replicated_exchange.gateway.fix.session_layer.settings import FixGatewaySettings
from replicated_exchange.gateway.fix.spare.follower import Inheritance
from replicated_exchange.gateway.fix.spare.holding import HoldingConnection
from replicated_exchange.gateway.fix.spare.recording import RecordingDropCopy, RecordingOrderEntry
from replicated_exchange.gateway.fix.spare.session_copy import Reporting
from replicated_exchange.gateway.outage import OutageMonitor
from replicated_exchange.protocols.fix import format_utc_timestamp


class RecordingGateway(FixGateway):
    """`client` has been granted the name. start() and run() raise ClientRefused with
    Refusal.TAKEN_OVER when the gateway has lost it, or has given it up."""

    reporting: ClassVar[Callable[[str], Reporting]] = partial(
        Reporting, kinds=REPORTED_KINDS, reporter=application_message
    )
    """Takes the gateway's CompID."""
    _recording_class: type[RecordingOrderEntry] = RecordingOrderEntry
    _fix: RecordingOrderEntry

    def __init__(
        self,
        settings: FixGatewaySettings,
        client: ClusterClient,
        inherited: Inheritance,
        reread: Callable[[], FixGatewaySettings] | None = None,
        notes: Callable[[], Notes] | None = None,
    ) -> None:
        super().__init__(settings, reread=reread, notes=notes)
        self._client, self._inherited = client, inherited
        self._order_entry_class = partial(self._recording_class, stores=inherited.stores)
        self._outage = OutageMonitor()
        self._options: dict[str, Any] = {}

    def _open_folder(self) -> bool:
        return False  # the log has all that a power failure takes

    def _new_cluster(self, **options: Any) -> ClusterClient:
        self._options = options
        return self._client

    def _connection(self) -> asyncio.Protocol:
        self._ask_for_currency()
        return HoldingConnection(self._fix)

    async def _prepare(self, cluster: ClusterClient) -> None:
        for name, session in self._fix.sessions.items():
            if began_ns := self._inherited.days_began_ns.get(name):
                session.begin_trading_day(format_utc_timestamp(began_ns))
        await super()._prepare(cluster)
        cluster.hand_to(
            **self._options, on_state=self._on_cluster_state, keeps_packed=self.keeps_packed
        )
        if self._inherited.is_continued:
            self._fix.begin(is_continued=True)

    async def _on_caught_up(self) -> None:
        """A folder that the log does not know yet is recorded once it has the earlier events."""
        await super()._on_caught_up()
        if not self._fix.is_recording:
            self._fix.begin(is_continued=False)
        await self._until_answered(self._client)

    def _has_first_answers(self, cluster: ClusterClient) -> bool:
        return not cluster.pending and super()._has_first_answers(cluster)

    def _needs_every_tick(self) -> bool:
        return True  # the records for the spare count ticks

    def _tick(self) -> None:
        """Without a leader no heartbeat or rejection can be sent, and the spare may have one."""
        if self._outage.tick(self._client.state):
            self._give_up("it has had no leader for a second")
        else:
            super()._tick()

    def _on_cluster_state(self, state: ConnectionState) -> None:
        if state is ConnectionState.REFUSED and self._client.refusal_code is Refusal.TAKEN_OVER:
            self._give_up("the other process has taken over")
        else:
            super()._on_cluster_state(state)

    def _give_up(self, reason: str) -> None:
        self._fail(ClientRefused(reason, Refusal.TAKEN_OVER))

    def _awaits_answers(self, cluster: ClusterClient) -> bool:
        return not self._has_failed and super()._awaits_answers(cluster)


class RecordingDropCopyGateway(RecordingGateway, DropCopyGateway):
    """The same for drop copies."""

    reporting = partial(Reporting, kinds=COPIED_KINDS, reporter=copied_message)
    _recording_class = RecordingDropCopy
