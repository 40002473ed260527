"""The order layer of web gateways on a real state machine and real files, without sockets."""

from __future__ import annotations

import asyncio
import time
from functools import partial

from cluster.client import ConnectionState, EventBatch
from cluster.codec import Position, pack, unpack
from cluster.gaps import Gaps
from cluster.reader import Extent, ReadBatch
from cluster.traces import ClientTrace
from gateway.http.user_directory import UserDirectory
from gateway.web.accounts import Accounts
from gateway.web.journal import Journal
from gateway.web.lookup import Lookup
from gateway.web.order_entry import WebOrderEntry, new_name
from gateway.web.trading import OrderRequest, Trading
from matching.types import BUY, DAY, LIMIT
from oms.commands import AddUser, CommandKind, EnterOrder
from oms.events import TradingState
from oms.events.users import TO_WEB_GATEWAYS, UserRole
from oms.state.replicated_configuration import replicated_configuration
from oms.state.users import Users
from oms.state_machine import ExchangeStateMachine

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


class Nodes:
    """A cluster, and the EventReader of it. Events before `first_seq` count as deleted."""

    def __init__(self):
        self.machine = ExchangeStateMachine()
        self.now_ns = time.time_ns()
        self.entries = []
        self.last_seq = 0
        self.first_seq = 1
        self.clients = []
        self.apply(*_START)

    def apply(self, *commands):
        """One log entry. Returns its events."""
        self.now_ns += 2_345
        made = self.machine.apply_all(unpack(pack(commands)), self.now_ns, self.last_seq + 1)
        events = list(enumerate(unpack(pack(made)), self.last_seq + 1))
        self.last_seq += len(events)
        self.entries.append((self.now_ns, self.last_seq, events))
        loop = asyncio.get_running_loop()
        for client in self.clients:
            loop.call_soon(client.deliver)
        if more := self.machine.continuation():
            loop.call_soon(self.apply, more)
        return [event for _, event in events]

    def next_day(self):
        self.apply((CommandKind.END_DAY,))
        self.apply(OPEN_ALL)

    def delete_events(self):
        self.first_seq = self.last_seq + 1

    async def ask(self, question):
        assert question == "configuration"
        return Position(number=self.last_seq), replicated_configuration(self.machine.state)

    async def gaps(self):
        return Gaps()

    async def extent(self):
        return Extent(self.first_seq, Position(number=self.last_seq))

    async def batches(self, after, until):
        assert after.number + 1 >= self.first_seq
        for time_ns, last_seq, events in self.entries.copy():
            if after.number < last_seq <= until.number:
                wanted = [each for each in events if each[0] > after.number]
                yield ReadBatch(0, time_ns, wanted, Position(number=last_seq), 0)


class Client:
    """A ClusterClient. While `is_behind` it receives nothing, and while `is_cut_off` its commands
    wait as well."""

    def __init__(self, nodes, on_batch):
        self._nodes, self._on_batch = nodes, on_batch
        self.state = ConnectionState.READY
        self.is_behind = self.is_cut_off = False
        self.next_entry = 0
        self.trace = ClientTrace()
        self._owners, self._waiting, self._count, self._answers = set(), [], 0, {}
        self._answered = 0

    def reader(self, **_):
        return self._nodes

    def begin_at(self, event_seq):
        assert event_seq == self._nodes.last_seq + 1
        self.next_entry = len(self._nodes.entries)

    def follow(self, owners):
        self._owners = set(owners)

    def submit(self, command):
        self._waiting.append(command)
        self._count += 1
        asyncio.get_running_loop().call_soon(self.flush)
        return self._count

    def change_pending(self, change):
        self._waiting = [*map(change, self._waiting)]

    def flush(self):
        if self._waiting and not self.is_cut_off:
            self._answers[len(self._nodes.entries)] = self._count
            commands, self._waiting = self._waiting, []
            self._nodes.apply(*commands)

    def deliver(self):
        entries = self._nodes.entries
        while self.next_entry < len(entries) and not (self.is_behind or self.is_cut_off):
            time_ns, last_seq, events = entries[self.next_entry]
            self._answered = self._answers.pop(self.next_entry, self._answered)
            self.next_entry += 1
            ours = [each for each in events if each[1][1] in self._owners]
            self._on_batch(EventBatch(time_ns, last_seq, self._answered, ours))

    def resume(self):
        self.is_behind = self.is_cut_off = False
        self.state = ConnectionState.READY
        self.deliver()
        self.flush()


class Gateway:
    """The parts that gateway/web/server.py puts together."""

    def __init__(self, nodes, path, kept_days):
        self.nodes, self.path = nodes, path
        self.journal = Journal(path, kept_days)
        self.entry = WebOrderEntry(self.journal, partial(Client, nodes))
        self.client = self.entry.cluster
        users = UserDirectory(TO_WEB_GATEWAYS, Users(nodes.machine.state.users.rows()))
        self.entry.on_batches.append(users.on_batch)
        self.accounts = Accounts(self.entry, users)
        self.lookup = Lookup(self.entry, self.accounts)
        self.trading = Trading(self.entry, self.lookup)

    async def start(self):
        await self.accounts.catch_up()
        self.nodes.clients.append(self.client)
        self.accounts.learn_all()
        for account in self.journal.orders.accounts:
            await self.accounts.ready(account)

    def stop(self, *, is_killed=False):
        if is_killed:
            self.entry.abandon()
        self.client.is_cut_off = True
        self.nodes.clients.remove(self.client)
        self.accounts.close()
        self.journal.close()


class Lab:
    """Nodes, and gateways by the names of their files."""

    def __init__(self, folder):
        self.nodes, self._folder, self._running = Nodes(), folder, {}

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
