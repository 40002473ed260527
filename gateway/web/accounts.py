"""The accounts that a web gateway follows: their sessions, positions and open orders.

All three come from the state of the nodes, in answers that have their place among the events. A
gateway therefore needs neither exchange.toml nor the events with which they came about.
"""

from __future__ import annotations

import asyncio
from collections.abc import Callable
from typing import Final

from cluster.server.failures import report_failure
from gateway.http.user_directory import UserDirectory
from gateway.web.catch_up import catch_up
from gateway.web.order_entry import PATIENCE_S, NotKnown, NotSent, WebOrderEntry, new_name
from gateway.web.orders import Account
from oms.commands import Command, CommandKind, DescribeAccount, QueryAccountOrders
from oms.events import AccountDescribed, Event, EventKind, OrderListed
from oms.handlers.queries import ORDERS_PER_PAGE
from oms.state.users import User, web_session

_ASKED_TOGETHER: Final = 16
"""Accounts whose queries are under way at a time."""
_PAUSE_S: Final = 0.1


class Accounts:
    """Follows every account that has or had a user."""

    def __init__(self, entry: WebOrderEntry, users: UserDirectory) -> None:
        self._entry = entry
        self._journal = entry.journal
        self._orders = entry.journal.orders
        self._users = users
        self._learning: dict[str, asyncio.Task[None]] = {}
        self._turns = asyncio.Semaphore(_ASKED_TOGETHER)
        entry.on_event[EventKind.ACCOUNT_DESCRIBED] = self._on_description

    async def catch_up(self) -> None:
        """Take the accounts of the users, which are loaded by now, and the events that the journal
        has missed. The client of the cluster is started afterwards. Raises ClientRefused."""
        for name in self._users.accounts:
            self._journal.add_account(name)
        self._users.on_change.append(self._on_users)
        cluster = self._entry.cluster
        cluster.begin_at(await catch_up(self._journal, cluster) + 1)
        self._follow()

    def learn_all(self) -> None:
        """Start to ask the exchange about all accounts."""
        for account in self._orders.accounts.values():
            self._start_learning(account)

    @property
    def is_learning(self) -> bool:
        """Whether answers about any account are missing."""
        return bool(self._learning)

    async def ready(self, account: str) -> None:
        """Return when the gateway has all open orders of an account. Raises NotKnown."""
        learning = self._learning.get(account)
        if learning is not None and not (await asyncio.wait([learning], timeout=PATIENCE_S))[0]:
            raise NotKnown("this gateway is still reading the account's open orders: ask again")

    def close(self) -> None:
        """Stop asking."""
        for learning in self._learning.values():
            learning.cancel()

    def _follow(self) -> None:
        self._entry.cluster.follow([self._users.owner, *self._orders.of_session])

    def _on_users(self, users: list[User]) -> None:
        names = dict.fromkeys(user.account for user in users if user.account)
        new = [name for name in names if name not in self._orders.accounts]
        for name in new:
            self._start_learning(self._journal.add_account(name))
        if new:
            self._follow()

    def _on_description(self, event: Event) -> None:
        described = AccountDescribed(*event)
        account = self._orders.of_session[described.owner]
        self._orders.describe(described)
        if self._orders.add_sessions(account, described.sessions):
            self._journal.set_listed(account.name, False)
            self._follow()
            self._start_learning(account)

    def _start_learning(self, account: Account) -> None:
        if account.name not in self._learning:
            self._learning[account.name] = task = asyncio.create_task(self._learn(account))
            task.add_done_callback(report_failure)

    async def _learn(self, account: Account) -> None:
        """Start again whenever the account turns out to have another session, because its events
        were not followed until then."""
        sessions: list[str] = []
        async with self._turns:
            while sessions != account.sessions:
                sessions, name = account.sessions.copy(), new_name()
                kind = int(CommandKind.DESCRIBE_ACCOUNT)
                await self._ask(DescribeAccount(kind, web_session(account.name), 0, name), name)
                if sessions == account.sessions and not self._journal.is_listed(account.name):
                    for session in sessions:
                        await self._list(account, session)
        if not self._journal.is_listed(account.name):
            self._journal.set_listed(account.name, True)
        del self._learning[account.name]

    async def _list(self, account: Account, session: str) -> None:
        """Compare the open orders of a session with the exchange's. Orders that arrive meanwhile
        have higher numbers, so they are on the last page."""
        keys: set[int] = set()
        last_key, is_done = 0, False

        def take(seq: int, time_ns: int, event: Event) -> None:
            nonlocal last_key, is_done
            listed = OrderListed(*event)
            if listed.order_id:
                keys.add(last_key := listed.order_id)
                self._journal.take_listed(seq, time_ns, session, listed)
            if listed.remaining == 0 and listed.total < ORDERS_PER_PAGE:
                self._journal.end_list(seq, time_ns, session, keys)
                is_done = True

        while not is_done:
            head = int(CommandKind.QUERY_ACCOUNT_ORDERS), web_session(account.name), 0
            name = new_name()
            await self._ask(QueryAccountOrders(*head, name, session, last_key, ()), name, take)

    async def _ask(
        self, command: Command, name: str, on_event: Callable[[int, int, Event], None] | None = None
    ) -> None:
        """Send a query as soon as that is possible, and wait for its answer."""
        while True:
            try:
                request = self._entry.send(command, name)
            except NotSent:
                await asyncio.sleep(_PAUSE_S)
            else:
                request.on_event = on_event
                await self._entry.answer(request, is_patient=True)
                return
