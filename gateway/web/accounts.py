"""The accounts that a web gateway follows: their sessions, positions and open orders.

All three come from the state of the nodes, in answers that have their place among the events. A
gateway therefore needs neither exchange.toml nor the events with which they came about.

It follows all web sessions under one name, and asks about an account when a user of it first sends
a request. An idle customer therefore costs nothing. Under rules 5 a node may not know that name, so
the gateway names each web session until the upgrade is finished.
"""

from __future__ import annotations

import asyncio
import contextlib
from collections.abc import Callable
from typing import Final

from replicated_exchange.cluster.machine import system
from replicated_exchange.cluster.reader import Position
from replicated_exchange.cluster.server.failures import report_failure
from replicated_exchange.gateway.http.user_directory import UserDirectory
from replicated_exchange.gateway.web.catch_up import catch_up, wait_for_upgrade
from replicated_exchange.gateway.web.order_entry import (
    PATIENCE_S,
    NotKnown,
    NotSent,
    WebOrderEntry,
    new_name,
)
from replicated_exchange.oms import wire
from replicated_exchange.oms.commands import (
    Command,
    CommandKind,
    DescribeAccount,
    QueryAccountOrders,
)
from replicated_exchange.oms.events import AccountDescribed, Event, EventKind, OrderListed
from replicated_exchange.oms.events.users import ALL_WEB_SESSIONS
from replicated_exchange.oms.queries import catalog
from replicated_exchange.oms.state.replicated_configuration import ReplicatedConfiguration
from replicated_exchange.oms.state.users import User, web_session
from replicated_exchange.oms.state.work import ORDERS_PER_PAGE
from replicated_exchange.oms.wire import EventRecord

_ASKED_TOGETHER: Final = 64
"""Accounts whose queries are under way at a time."""
_PAUSE_S: Final = 0.1


class Accounts:
    """Follows every account that has or had a user."""

    def __init__(self, entry: WebOrderEntry, users: UserDirectory) -> None:
        self._entry = entry
        self._journal = entry.journal
        self._orders = entry.journal.orders
        self._owner = users.owner
        self._web_sessions = {ALL_WEB_SESSIONS: None}
        self._learning: dict[str, asyncio.Task[None]] = {}
        self._upgrading: asyncio.Task[None] | None = None
        self._marking: asyncio.Task[None] | None = None
        self._turns = asyncio.Semaphore(_ASKED_TOGETHER)
        entry.on_kind[EventKind.ACCOUNT_DESCRIBED] = self._on_description
        users.on_change.append(self._on_users)

    async def catch_up(self) -> None:
        """Take the events that the journal has missed. The client of the cluster is started
        afterwards. Raises ClientRefused."""
        end, cluster = await self._read_sessions(), self._entry.cluster
        cluster.begin_at(await catch_up(self._journal, cluster, self._sessions(), end) + 1)
        self._follow()
        if self._journal.awaits_upgrade and self._marking is None:
            self._marking = asyncio.create_task(wait_for_upgrade(self._journal, cluster))
            self._marking.add_done_callback(report_failure)

    def use(self, name: str) -> None:
        """A user of this account has sent a request: ask for whatever the gateway lacks of it."""
        if not name:
            return
        account = self._orders.accounts[name]
        account.is_used = True
        if not (account.described_for and account.listed_seq):
            self._start_learning(name)

    async def ready(self, account: str) -> bool:
        """Return True when the gateway has all open orders of an account, and False if it cannot
        ask the exchange for them. Raises NotKnown."""
        self.use(account)
        until_s = system.monotonic() + PATIENCE_S
        while not self._orders.accounts[account].listed_seq:
            if not self._entry.is_current:
                return False
            if system.monotonic() > until_s:
                raise NotKnown("this gateway is still reading the account's open orders: ask again")
            await asyncio.wait([self._start_learning(account)], timeout=_PAUSE_S)
        return True

    def close(self) -> None:
        """Stop asking."""
        for task in filter(None, (*self._learning.values(), self._upgrading, self._marking)):
            task.cancel()

    # --- the sessions that are followed ---

    async def _read_sessions(self) -> Position:
        """Return the position from which on events report new sessions."""
        reader = self._entry.cluster.reader(owners=())
        try:
            position, rows = await catalog.SHOWN_SESSIONS.read(reader.ask, self._owner)
        except ValueError:
            position, values = await catalog.CONFIGURATION.read(reader.ask)
            rows = ReplicatedConfiguration.of_values(values).sessions if values else ()
            self._web_sessions = {name: None for name, of in rows if name == web_session(of)}
            rows = [row for row in rows if web_session(row[1]) in self._web_sessions]
        for session, account in rows:
            self._orders.add_sessions(account, [session])
        return position

    def _sessions(self) -> list[str]:
        return [*self._web_sessions, *self._orders.client_sessions]

    def _follow(self) -> None:
        self._entry.cluster.follow([self._owner, *self._sessions()])

    def _on_users(self, users: list[User]) -> None:
        for name in self._name_sessions([user.account for user in users if user.account]):
            self._start_learning(name)

    def _name_sessions(self, accounts: list[str]) -> list[str]:
        """Under rules 5: follow those of these accounts that are new, and return them."""
        if ALL_WEB_SESSIONS in self._web_sessions:
            return []
        if new := [name for name in accounts if web_session(name) not in self._web_sessions]:
            self._web_sessions |= dict.fromkeys(map(web_session, new))
            self._follow()
            if self._upgrading is None or self._upgrading.done():
                self._upgrading = asyncio.create_task(self._follow_all_if_upgraded())
                self._upgrading.add_done_callback(report_failure)
        return new

    async def _follow_all_if_upgraded(self) -> None:
        with contextlib.suppress(TimeoutError, ValueError):
            await catalog.SHOWN_SESSIONS.query(self._entry.cluster.query, self._owner)
            self._web_sessions = {ALL_WEB_SESSIONS: None}
            self._follow()

    def _on_description(self, event: Event) -> None:
        described = wire.read(AccountDescribed, event)
        name = self._orders.describe(described)
        if self._orders.add_sessions(name, described.sessions):
            self._journal.set_listed(name, False)
            self._follow()
            self._start_learning(name)

    # --- one account ---

    def _start_learning(self, name: str) -> asyncio.Task[None]:
        if name not in self._learning:
            self._learning[name] = task = asyncio.create_task(self._learn(name))
            task.add_done_callback(report_failure)
        return self._learning[name]

    async def _learn(self, name: str) -> None:
        """Start again whenever the account turns out to have another session, because its events
        were not followed until then."""
        self._name_sessions([name])  # the nodes may have deleted the event of its first user
        accounts, sessions = self._orders.accounts, list[str]()
        async with self._turns:
            while sessions != self._orders.sessions_of(name):
                sessions, request = self._orders.sessions_of(name), new_name()
                kind = int(CommandKind.DESCRIBE_ACCOUNT)
                await self._ask(DescribeAccount(kind, web_session(name), 0, request), request)
                if sessions == self._orders.sessions_of(name) and not accounts[name].listed_seq:
                    for session in sessions:
                        await self._list(name, session)
        if not accounts[name].listed_seq:
            self._journal.set_listed(name, True)
        del self._learning[name]

    async def _list(self, account: str, session: str) -> None:
        """Compare the open orders of a session with the exchange's. Orders that arrive meanwhile
        have higher numbers, so they are on the last page."""
        keys: set[int] = set()
        last_key, is_done = 0, False

        def take(seq: int, time_ns: int, listed: EventRecord) -> None:
            nonlocal last_key, is_done
            assert isinstance(listed, OrderListed), f"{listed} answers a list of orders"
            if listed.order_id:
                keys.add(last_key := listed.order_id)
                self._journal.take_listed(seq, time_ns, session, listed)
            if listed.remaining == 0 and listed.total < ORDERS_PER_PAGE:
                self._journal.end_list(seq, time_ns, account, session, keys)
                is_done = True

        while not is_done:
            query = QueryAccountOrders(
                int(CommandKind.QUERY_ACCOUNT_ORDERS),
                web_session(account),
                msg_seq_num=0,
                request_id=new_name(),
                of_session=session,
                after_order_id=last_key,
                order_ids=(),
            )
            before = last_key
            await self._ask(query, query.request_id, take)
            if not is_done and last_key == before:  # a partition has yet to learn of the account
                await asyncio.tasks.sleep(_PAUSE_S)

    async def _ask(
        self,
        command: Command,
        name: str,
        on_event: Callable[[int, int, EventRecord], None] | None = None,
    ) -> None:
        """Send a query as soon as that is possible, and wait for its answer."""
        while True:
            try:
                request = self._entry.send(command, name)
            except NotSent:
                await asyncio.tasks.sleep(_PAUSE_S)
            else:
                request.on_event = on_event
                await self._entry.answer(request, is_patient=True)
                return
