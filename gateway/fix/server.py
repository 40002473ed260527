"""The process of a FIX gateway or a drop copy."""

from __future__ import annotations

import asyncio
from collections.abc import Callable
from contextlib import suppress
from datetime import UTC, tzinfo
from enum import Enum, auto
from functools import partial
from math import inf
from typing import Final, final

from replicated_exchange.cluster.client import ClusterClient
from replicated_exchange.cluster.client_port.notes import Notes, pack_note
from replicated_exchange.cluster.clocks.routine import poll_pause
from replicated_exchange.cluster.codec import FROM_OLDEST_EVENT
from replicated_exchange.cluster.machine import system
from replicated_exchange.cluster.server.failures import report_failure
from replicated_exchange.gateway.control import ENABLE_FAULTS, NEWS, Refused, Switch
from replicated_exchange.gateway.currency import Currency
from replicated_exchange.gateway.dates import Dates
from replicated_exchange.gateway.fix.deployment import Deployment, Process, alone
from replicated_exchange.gateway.fix.faults.enabling import HAS_SPARE, members_problem
from replicated_exchange.gateway.fix.faults.injector import FaultInjector
from replicated_exchange.gateway.fix.faults.news import send_news
from replicated_exchange.gateway.fix.order_entry import OrderEntry
from replicated_exchange.gateway.fix.own_accounts import read_own_accounts
from replicated_exchange.gateway.fix.parts import Backend, Recorder
from replicated_exchange.gateway.fix.power_failures import close_folder, open_folder
from replicated_exchange.gateway.fix.receipts import decoded, encoded
from replicated_exchange.gateway.fix.session_layer.session import SessionState
from replicated_exchange.gateway.fix.session_layer.settings import FixGatewaySettings
from replicated_exchange.gateway.fix.session_layer.store import store_path
from replicated_exchange.gateway.metrics import Gauge
from replicated_exchange.gateway.process import ClusterFactory
from replicated_exchange.gateway.session_process import SessionGateway
from replicated_exchange.oms.queries import catalog
from replicated_exchange.protocols.fix import NS_PER_SECOND

_RECEIPTS: Final = "receipts"
_RECEIPT_S: Final = 60
_RECEIPT_WITH_SITES_S: Final = 5
"""How often a client is asked for a receipt. A disaster repeats the reports of about this time."""
_NAMES_S: Final = 2.0
"""A new name of an instrument appears in security lists after this time."""
_KEEP_S: Final = 1.0
_WHILE_CLOSING_S: Final = 0.05
_AFTER_START_S: Final = (0.1,) * 20 + (1.0,) * 10
"""The gateway of the old site leaves its last receipts while that of the new site starts."""


class Purpose(Enum):
    TRADING = auto()
    TEST_EXCHANGE = auto()
    """Trading, with faults on command."""
    DROP_COPY = auto()


@final
class FixGateway(SessionGateway[FixGatewaySettings]):
    """One FIX gateway. start() also raises StoreError for a store that cannot be used."""

    metrics_prefix = "exchange_fix"
    if_events_are_gone = (
        "Its clients have missed reports. Keep its folder with `exchange recovery set-aside`, "
        "and start it again; the clients then log on with ResetSeqNumFlag(141)=Y, get the "
        "reports that the nodes still have, and query the status of their orders"
    )
    _currency_query: asyncio.Task[None] | None = None
    _names_query: asyncio.Task[None] | None = None
    _market: tuple[str, tzinfo | None, int] | None = None
    """The currency and the zone that so many sessions have. Each connection asks for them."""

    def __init__(
        self,
        settings: FixGatewaySettings,
        cluster: ClusterFactory = ClusterClient,
        reread: Callable[[], FixGatewaySettings] | None = None,
        notes: Callable[[], Notes] | None = None,
        *,
        purpose: Purpose = Purpose.TRADING,
        deploy: Callable[[Process], Deployment] = alone,
    ) -> None:
        """With `notes` the gateway asks its clients for receipts, and leaves these at the nodes."""
        super().__init__(settings, cluster, reread)
        self.protocol = "FIX drop copy" if purpose is Purpose.DROP_COPY else "FIX"
        self._purpose, self._deploy = purpose, deploy
        self._notes = notes and notes()
        self._receipt_tasks: list[asyncio.Task[None]] = []
        self._taken: dict[str, int] = {}
        """The stamp of the latest note that was read of each site."""

    def open(self, loop: asyncio.AbstractEventLoop) -> tuple[OrderEntry, ClusterClient]:
        process = Process(
            is_drop_copy=self._purpose is Purpose.DROP_COPY,
            open_entry=self._open_entry,
            connect=partial(self._make_cluster, self.settings.gateway_id, self.settings.nodes),
            on_state=self._on_cluster_state,
            until_answered=self._until_answered,
            fail=self._fail,
        )
        self._deployment = deployment = self._deploy(process)
        self._sessions_entry = self._fix = deployment.entry
        self._metrics.register(self._fix.counters, deployment.gauges(self._gauges()))
        return self._fix, deployment.cluster

    def _open_entry(
        self,
        backend: Callable[[OrderEntry], Backend],
        recorder: Callable[[OrderEntry], Recorder] | None = None,
    ) -> OrderEntry:
        # With a recorder, the log has all that a power failure takes.
        has_lost_power = recorder is None and self._open_folder()
        order_entry = OrderEntry(
            self.settings,
            backend,
            FaultInjector if self._purpose is Purpose.TEST_EXCHANGE else None,
            recorder,
            clock_ns=system.current().client_time_ns or system.current().time_ns,
            call_soon=asyncio.get_running_loop().call_soon,
            run_aside=self._threads.run_aside,
            observe_latency_s=self._metrics.observe_latency_s,
        )
        order_entry.has_lost_power = has_lost_power
        order_entry.is_rebuilding = order_entry.from_event_seq == FROM_OLDEST_EVENT
        if self._notes is not None:
            every_s = _RECEIPT_WITH_SITES_S if self._notes.site else _RECEIPT_S
            order_entry.receipt_ns = every_s * NS_PER_SECOND
        return order_entry

    def _open_folder(self) -> bool:
        folder = self.settings.data_dir
        stores = [store_path(folder, name) for name in self.settings.sessions]
        return open_folder(folder, stores, syncs=self.settings.store_sync)

    def _gauges(self) -> dict[str, Gauge]:
        order_entry = self._fix
        sessions = order_entry.sessions.values()
        return {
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

    @property
    def handshake_timeout_s(self) -> float:
        return self.settings.logon_timeout_s

    def new_connection(self) -> asyncio.Protocol:
        self._ask_for_currency()
        return self._fix.new_connection()

    async def prepare(self, cluster: ClusterClient) -> None:
        await super().prepare(cluster)
        ask = self._ask = partial(cluster.query, "node")
        self._dates = Dates(ask, self.settings.market_zone or UTC)
        self._currency = Currency(ask, self._dates)
        self._names = self._deployment.instrument_values(catalog.INSTRUMENT_NAMES)
        self._isins = self._deployment.instrument_values(catalog.INSTRUMENT_ISINS)
        await self._take_receipts()  # they name the FIX versions for the reports that come next
        self._deployment.before_events()

    def has_first_answers(self, cluster: ClusterClient) -> bool:
        return self._deployment.has_first_answers()

    async def on_listening(self, cluster: ClusterClient) -> None:
        if self._fix.faults is not None:
            self._fix.faults.takes_faults = True
        await super().on_listening(cluster)

    def switches(self) -> dict[str, Switch]:
        if self._purpose is Purpose.DROP_COPY:
            return {}
        return {ENABLE_FAULTS: lambda _: self._enable_faults(), NEWS: partial(send_news, self._fix)}

    def _enable_faults(self) -> None:
        """Produce faults on command until this gateway stops. Raises Refused."""
        if self._fix.faults is not None:
            return
        if self._fix.recorder is not None:
            raise Refused(HAS_SPARE)
        if problem := members_problem(self.present_settings):
            raise Refused(problem)
        self._fix.add_faults(FaultInjector(self._fix))

    def tick(self) -> None:
        if self._deployment.tick():
            super().tick()

    def awaits_answers(self, cluster: ClusterClient) -> bool:
        may_wait = self._deployment.drains_after_failure or not self._has_failed
        return may_wait and super().awaits_answers(cluster)

    # ---- receipts ----

    async def on_caught_up(self) -> None:
        await self._deployment.after_events()
        await self._dates.refresh()
        await self._take_own_accounts()
        await self._take_isins()
        await self._take_receipts()
        self._fix.finish_rebuilding()
        self._receipt_tasks = [asyncio.create_task(self._keep_receipts(_KEEP_S))]
        self._names_query = asyncio.create_task(self._follow_names())
        if self._notes is not None and self._notes.site:
            self._receipt_tasks.append(asyncio.create_task(self._take_late_receipts()))
        for task in self._receipt_tasks:
            task.add_done_callback(report_failure)
        await self._deployment.before_clients()

    async def _take_receipts(self) -> None:
        fix, notes = self._fix, self._notes
        is_needed = fix.is_rebuilding or any(s.receipt.is_owed for s in fix.sessions.values())
        if notes is None or not is_needed:
            return
        for site, found in (await notes.find(_RECEIPTS)).items():
            if self._taken.get(site) != found.heading.stamp and (note := await notes.read(found)):
                with suppress(ValueError):  # of a later release
                    fix.take_receipts(decoded(note))
                if self._listener is not None:  # until then, an event may make a session owed
                    self._taken[site] = found.heading.stamp

    def needs_every_tick(self) -> bool:
        return self._deployment.counts_ticks or not self._fix.is_idle

    async def _take_late_receipts(self) -> None:
        for pause_s in _AFTER_START_S:
            await asyncio.tasks.sleep(pause_s)
            await self._take_receipts()

    async def _keep_receipts(self, every_s: float) -> None:
        while not self._fix.is_abandoned:
            self._write_receipts()
            if self._notes is not None:
                self._notes.send()
            await poll_pause(every_s, lambda: inf if self._fix.is_idle else 0.0)

    def _write_receipts(self) -> None:
        receipts = self._fix.receipts
        with suppress(OSError):  # the stores report a full disk
            receipts.write()
        if self._notes is not None and any(each.version for each in receipts.receipts.values()):
            self._notes.write(_RECEIPTS, (), pack_note(encoded(receipts.receipts)))

    async def close(self) -> None:
        tasks, self._receipt_tasks = self._receipt_tasks, []
        for task in tasks:
            task.cancel()
        # Clients that have confirmed their Logout log on at the other site before this one closes.
        last = asyncio.create_task(self._keep_receipts(_WHILE_CLOSING_S)) if tasks else None
        try:
            await super().close()
            if last and not self._fix.is_abandoned:
                self._write_receipts()
                if self._notes is not None:
                    await self._notes.flush(_KEEP_S)
                with suppress(OSError):  # the mark stays
                    close_folder(self.settings.data_dir)
        finally:
            if last is not None:
                last.cancel()
            if self._notes is not None:
                self._notes.close()

    # ---- own accounts, the currency, the zone and the names of instruments ----

    async def _take_own_accounts(self) -> None:
        sessions = {} if self._purpose is Purpose.DROP_COPY else dict(self._fix.sessions)
        for name, account in (await read_own_accounts(self._ask, [*sessions])).items():
            sessions[name].set_account(account)

    def _ask_for_currency(self) -> None:
        """The answer takes one round trip, and so precedes that to the client's Logon."""
        if self._currency_query is None or self._currency_query.done():
            self._currency_query = asyncio.create_task(self._follow_currency())

    async def _follow_currency(self) -> None:
        _, code = await asyncio.gather(self._dates.refresh(), self._currency.read())
        calendar = self._dates.calendar
        zone, sessions = calendar.zone if calendar.changes else None, self._fix.sessions.values()
        if self._market != (code, zone, len(sessions)):
            self._market = code, zone, len(sessions)
            for session in sessions:
                session.set_market(code, zone)
                session.notes.names = self._names.by_symbol

    async def _follow_names(self) -> None:
        while True:
            await self._names.read()
            await poll_pause(_NAMES_S)
            await self._take_isins()

    async def _take_isins(self) -> None:
        await self._isins.read()
        self._fix.isins.set(self._isins.by_symbol)

    async def end_clients(self) -> None:
        for query in filter(None, (self._currency_query, self._names_query)):
            query.cancel()
        await super().end_clients()

    def awaits_clients(self) -> bool:
        return self._listener is not None and self._fix.awaits_logouts
