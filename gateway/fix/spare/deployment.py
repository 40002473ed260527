"""A FIX gateway or drop copy that has a spare, while it holds the name."""

from __future__ import annotations

from functools import partial
from typing import final

from replicated_exchange.cluster.client import ClusterClient, ConnectionState
from replicated_exchange.cluster.codec import Refusal
from replicated_exchange.cluster.errors import ClientRefused
from replicated_exchange.gateway.fix.application.reports import REPORTED_KINDS, application_message
from replicated_exchange.gateway.fix.deployment import Deployment, Process
from replicated_exchange.gateway.fix.drop_copy import COPIED_KINDS, DropCopy, copied_message
from replicated_exchange.gateway.fix.spare.follower import Inheritance
from replicated_exchange.gateway.fix.spare.recording import (
    LogRecorder,
)
from replicated_exchange.gateway.fix.spare.session_copy import Reporting
from replicated_exchange.gateway.fix.trading import Trading
from replicated_exchange.gateway.outage import OutageMonitor
from replicated_exchange.gateway.session_process import client_options
from replicated_exchange.protocols.fix import format_utc_timestamp


def reporting(comp_id: str, *, is_drop_copy: bool) -> Reporting:
    """How the spare of the gateway with this CompID makes its reports."""
    if is_drop_copy:
        return Reporting(comp_id, kinds=COPIED_KINDS, reporter=copied_message)
    return Reporting(comp_id, kinds=REPORTED_KINDS, reporter=application_message)


@final
class WithSpare(Deployment):
    """`client` has been granted the name. The gateway's start() and run() raise ClientRefused with
    Refusal.TAKEN_OVER when it has lost the name, or has given it up."""

    counts_ticks = True  # for the records of progress
    drains_after_failure = False

    def __init__(self, process: Process, client: ClusterClient, inherited: Inheritance) -> None:
        backend = DropCopy if process.is_drop_copy else Trading
        recorder = partial(LogRecorder, stores=inherited.stores, logins=inherited.logins)
        entry = process.open_entry(backend, recorder)
        super().__init__(process, entry, client)
        assert isinstance(entry.recorder, LogRecorder), entry.recorder
        self._recorder, self._is_continued = entry.recorder, inherited.is_continued
        self._outage = OutageMonitor()
        for name, session in entry.sessions.items():
            if began_ns := inherited.days_began_ns.get(name):
                entry.begin_trading_day(session, format_utc_timestamp(began_ns))

    def before_events(self) -> None:
        options = client_options(self.entry)
        self.cluster.hand_to(**options, on_state=self._on_state, keeps_packed=True)
        if self._is_continued:
            self._recorder.begin(is_continued=True)

    def has_first_answers(self) -> bool:
        """Here a drop copy has commands too: its records."""
        return not self.cluster.pending and self.is_caught_up(self.cluster)

    async def before_clients(self) -> None:
        """A folder that the log does not know yet is recorded once it has the earlier events."""
        if not self._recorder.is_recording:
            self._recorder.begin(is_continued=False)
        await self.process.until_answered(self.cluster)

    def tick(self) -> bool:
        """Without a leader no heartbeat or rejection can be sent, and the spare may have one."""
        if self._outage.tick(self.cluster.state):
            self._give_up("it has had no leader for a second")
            return False
        return True

    def _on_state(self, state: ConnectionState) -> None:
        if state is ConnectionState.REFUSED and self.cluster.refusal_code is Refusal.TAKEN_OVER:
            self._give_up("the other process has taken over")
        else:
            self.process.on_state(state)

    def _give_up(self, reason: str) -> None:
        self.process.fail(ClientRefused(reason, Refusal.TAKEN_OVER))
