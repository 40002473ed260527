"""The order layer of web gateways on the fake cluster and real files, without sockets."""

from __future__ import annotations

import asyncio
import time

from support.fake_cluster import FakeCluster

from replicated_exchange.gateway.http.user_directory import UserDirectory
from replicated_exchange.gateway.web.accounts import Accounts
from replicated_exchange.gateway.web.journal import Journal
from replicated_exchange.gateway.web.lookup import Lookup
from replicated_exchange.gateway.web.old_lists import OldLists
from replicated_exchange.gateway.web.order_entry import WebOrderEntry, new_name
from replicated_exchange.gateway.web.post_trade import PostTrade
from replicated_exchange.gateway.web.trading import OrderRequest, Trading
from replicated_exchange.matching.types import BUY, DAY, LIMIT
from replicated_exchange.oms.commands import AddUser, CommandKind, EnterOrder
from replicated_exchange.oms.events import TradingState
from replicated_exchange.oms.events.users import TO_WEB_GATEWAYS, UserRole

SYMBOLS = ("AAPL", "MSFT", "NVDA")
BID = OrderRequest("AAPL", BUY, LIMIT, DAY, 10, 95_0000)
OPEN_ALL = (CommandKind.SET_TRADING_STATE, "", int(TradingState.TRADING), "")
_START = (
    (
        CommandKind.LOAD_REFERENCE_DATA,
        [(name, place, 100, 1, 100_0000, 1_000, 10**6) for place, name in enumerate(SYMBOLS, 1)],
        [(name, "FIRM", 10**6, 10**15) for name in ("ACC1", "ACC2")],
        [("FIX1", "ACC1"), ("FIX2", "ACC2")],
    ),
    (CommandKind.START_LEDGER, 0, ()),
    AddUser(CommandKind.ADD_USER, "ann", "ACC1", UserRole.TRADER, ("", "", b"")),
    OPEN_ALL,
)


def over_fix(wanted=BID, session="FIX1", name=None):
    """The command for an order of a session that is not the web's."""
    head = CommandKind.ENTER_ORDER, session, 0, "", name or new_name()
    return (*EnterOrder(*head, *wanted[:6]), *([tuple(wanted.terms)] * any(wanted.terms)))


class Gateway:
    """The parts that gateway/web/server.py puts together."""

    def __init__(self, nodes, path, kept_days):
        self.nodes, self.path = nodes, path
        self.journal = Journal(path, kept_days)
        self.entry = WebOrderEntry(self.journal, lambda on_batch: nodes.client(on_batch=on_batch))
        self.client = self.entry.cluster
        self.client.is_behind = True  # until it has caught up
        self.client.set_ready()
        self.users = users = UserDirectory(TO_WEB_GATEWAYS)
        users.attach(self.client)
        self.entry.on_batches.append(users.on_batch)
        self.accounts = Accounts(self.entry, users)
        self.lookup = Lookup(
            self.entry, self.accounts, OldLists(self.entry.journal, PostTrade(None, ""))
        )
        self.trading = Trading(self.entry, self.lookup)

    async def start(self):
        await self.accounts.catch_up()
        self.client.resume()
        await self.users.load()
        await self.accounts.ready("ACC1")
        await self.entry.catch_up("ACC1")  # behind the description of the account

    def stop(self, *, is_killed=False):
        if is_killed:
            self.entry.abandon()
        self.client.is_cut_off = True
        self.client.kill()
        self.accounts.close()
        self.journal.close()


class Lab:
    """Nodes, and gateways by the names of their files."""

    def __init__(self, folder):
        self.now_ns, self._folder, self._running = time.time_ns(), folder, {}
        self.nodes = FakeCluster(clock_ns=self._tick, is_automatic=True, opening=_START)

    def _tick(self):
        self.now_ns += 2_345
        return self.now_ns

    def next_day(self, night_s=0):
        self.nodes.apply((CommandKind.END_DAY,))
        self.now_ns += night_s * 10**9
        self.nodes.apply(OPEN_ALL)
        self.nodes.run()

    async def start(self, name="one", *, kept_days=400, is_killed=False):
        """Start a gateway, after the end of the one that has this name."""
        self.stop(name, is_killed=is_killed)
        gateway = self._running[name] = Gateway(self.nodes, self._folder / name, kept_days)
        await gateway.start()
        return gateway

    def stop(self, name="one", *, is_killed=False):
        if name in self._running:
            self._running.pop(name).stop(is_killed=is_killed)

    def close(self):
        for name in list(self._running):
            self.stop(name)


def in_lab(folder, test):
    """Run `test(lab)`. An exception in a callback or a task fails it."""

    async def run():
        failures, lab = [], Lab(folder)
        asyncio.get_running_loop().set_exception_handler(lambda _, found: failures.append(found))
        try:
            async with asyncio.timeout(120):
                await test(lab)
        finally:
            lab.close()
            assert not failures

    asyncio.run(run())
