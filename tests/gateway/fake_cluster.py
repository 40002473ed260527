"""A cluster in one object: the real rules of the exchange, a log that never loses what is in it.

`FakeClusterClient` has the interface of cluster.client.ClusterClient. Commands are applied when the
test says so, or by themselves in the next turn of the event loop (`is_automatic`).
"""

from __future__ import annotations

import asyncio
from collections.abc import Callable, Iterator, Sequence
from typing import Any

import native
from cluster.client import ConnectionState, EventBatch, QueueFull
from cluster.codec import FrameKind, Refusal, array_head, decode_node_frame, pack, unpack_commands
from cluster.errors import ClientRefused
from cluster.gaps import Gaps
from cluster.reader import Extent, Position, ReadBatch
from cluster.settings import Address
from cluster.submissions import reader_of
from cluster.timings import Timings
from cluster.traces import ClientTrace
from exchange.service.replicated import ExchangeService
from gateway.records.trade_history import TradeHistory
from oms.commands import Command, CommandKind, LoadReferenceData, SetTradingState
from oms.events import Event
from oms.state.reference_data import Account, Instrument, SessionDefinition
from oms.state_machine import ExchangeStateMachine

START_NS = 1_704_187_800_000_000_000  # 2024-01-02 09:30:00 UTC


class FakeCluster:
    """The log and the state machine; `events[n - 1]` is event n, `time_ns` that of the last one."""

    currency = "USD"

    def __init__(
        self,
        comp_ids: Sequence[str] = ("CLIENT1", "CLIENT2"),
        *,
        clock_ns: Callable[[], int] = lambda: START_NS,
        is_automatic: bool = False,
    ) -> None:
        self.clock_ns = clock_ns
        self.is_automatic = is_automatic
        self.continues_work = True
        """Whether `run` appends the entries that continue long work, as a leader does."""
        self._earliest_ns = 0
        self.machine = ExchangeStateMachine()
        self.events: list[Event] = []
        self.first_kept = 1
        """Earlier events count as deleted."""
        self.commands: list[Command] = []
        self.submitted_bytes = bytearray()
        self.clients: list[FakeClusterClient] = []
        self.symbols = ("AAPL", "MSFT")
        instruments = [
            Instrument(symbol, number, 100, 1, 1_000_000, 1_000, 1_000_000)
            for number, symbol in enumerate(self.symbols, 1)
        ]
        accounts = [
            Account(f"ACC{number}", f"FIRM{number}", 1_000_000, 10**15)
            for number in range(1, len(comp_ids) + 1)
        ]
        sessions = [
            SessionDefinition(comp_id, f"ACC{number}") for number, comp_id in enumerate(comp_ids, 1)
        ]
        self.apply(
            LoadReferenceData(
                int(CommandKind.LOAD_REFERENCE_DATA),
                tuple(map(tuple, instruments)),
                tuple(map(tuple, accounts)),
                tuple(map(tuple, sessions)),
            )
        )
        self.set_trading_state(2)

    def set_trading_state(self, state: int, symbol: str = "") -> None:
        self.apply(SetTradingState(int(CommandKind.SET_TRADING_STATE), symbol, state, "test"))

    def bust(self, match_number: int) -> None:
        """As `exchange bust` does: what the trade was is read from the events."""
        history = TradeHistory({match_number})
        for event_seq, event in enumerate(self.events, 1):
            history.take(event_seq, event)
        for command in history.commands("test"):
            self.apply(command)

    def apply(self, command: Command) -> None:
        """Put one command through the log."""
        self.commands.append(command)
        self.time_ns = self.entry_time_ns()
        first_event_seq = len(self.events) + 1
        self.events += self.machine.apply(tuple(command), self.time_ns, first_event_seq)

    def delay(self, words: str) -> None:
        """`AAPL 3`: give an instrument a delay of so many milliseconds."""
        symbol, delay_ms = words.split()
        self.apply((int(CommandKind.SET_ACCESS_RULES), ((symbol, int(delay_ms), 0),)))

    def release(self) -> None:
        self.apply((int(CommandKind.RELEASE_ORDERS), b"", False))

    def entry_time_ns(self) -> int:
        return max(self.clock_ns(), self._earliest_ns)

    def finish_work(self) -> None:
        """Each piece needs a time of its own to get a budget, even if the clock stands still."""
        while (command := self.machine.continuation()) is not None:
            self._earliest_ns = self.machine.last_time_ns + 1
            self.apply(command)

    def event_times(self) -> Iterator[tuple[int, Event, int]]:
        """(event number, event, time) of everything so far."""
        return ((number, event, self.time_ns) for number, event in enumerate(self.events, 1))

    def client(
        self,
        client_id: str,
        nodes: dict[int, Address],
        *,
        on_batch: Callable[[EventBatch], None],
        on_state: Callable[[ConnectionState], None] | None = None,
        owners: Sequence[str] | None = (),
        from_event_seq: int = 1,
        keeps_packed: bool = False,
        max_pending: int = 20_000,
    ) -> FakeClusterClient:
        """A factory with the signature of ClusterClient."""
        made = FakeClusterClient(self, on_batch, on_state, owners, from_event_seq, max_pending)
        made.keeps_packed = keeps_packed
        self.clients.append(made)
        return made

    def run(self, limit: int | None = None) -> None:
        """Apply what clients have submitted (at most `limit` commands), then tell all clients."""
        for client in list(self.clients):
            client.apply_submitted(limit)
        if self.continues_work and limit is None:
            self.finish_work()
        for client in list(self.clients):
            client.deliver()


class FakeReader:
    """An EventReader of some kinds of events. It never suspends its caller."""

    def __init__(self, cluster, kinds):
        self._cluster, self._kinds = cluster, kinds

    async def gaps(self):
        return Gaps()

    async def extent(self):
        return Extent(self._cluster.first_kept, Position(number=len(self._cluster.events)))

    async def ask(self, question, *values):
        answer = ExchangeService.queries[question](self._cluster.machine.state, *values)
        return (await self.extent()).end, answer

    async def batches(self, after, until):
        if after.number + 1 < self._cluster.first_kept:
            raise ClientRefused("deleted", Refusal.NOT_KEPT)
        numbered = enumerate(self._cluster.events[after.number : until.number], after.number + 1)
        yield ReadBatch(0, 0, [each for each in numbered if each[1][0] in self._kinds], until, 0)


def at_once(coroutine):
    """Run a coroutine that never suspends, without a loop."""
    try:
        coroutine.send(None)
    except StopIteration as done:
        return done.value
    raise AssertionError("the coroutine waits")


class FakeClusterClient:
    """What a gateway sees of the cluster."""

    refusal = "another process has taken over"
    refusal_code = Refusal.TAKEN_OVER
    query_refusal = ""
    denial = ""
    keeps_packed = False

    def __init__(
        self,
        cluster: FakeCluster,
        on_batch: Callable[[EventBatch], None],
        on_state: Callable[[ConnectionState], None] | None,
        owners: Sequence[str] | None,
        from_event_seq: int,
        max_pending: int,
    ) -> None:
        self._cluster = cluster
        self._on_batch = on_batch
        self._on_state = on_state
        self._owners = owners
        self._next_event_seq = max(from_event_seq, 1)  # all are kept here
        self._max_pending = max_pending
        self._submitted: list[Command] = []  # not in the log yet
        self._next_number = 1
        self._applied = 0
        self._answered = 0
        self._is_scheduled = False
        self.trace = ClientTrace()
        self.round_trips = Timings()
        self.batch_timings = Timings()
        self.from_event_seq = from_event_seq
        self.state = ConnectionState.SEARCHING

    @property
    def is_level(self) -> bool:
        return self.state is ConnectionState.READY

    async def start(self) -> None:
        self.set_ready()

    def begin_at(self, from_event_seq: int) -> None:
        assert not 0 < from_event_seq < self._cluster.first_kept, f"{from_event_seq} is deleted"
        self.from_event_seq = from_event_seq
        self._next_event_seq = from_event_seq or len(self._cluster.events) + 1

    def reader(self, *, categories, kinds, patience_s) -> FakeReader:
        return FakeReader(self._cluster, kinds)

    def set_ready(self) -> None:
        self.state = ConnectionState.READY
        if self._on_state is not None:
            self._on_state(self.state)
        self.deliver()

    async def close(self) -> None:
        self.kill()

    def change_pending(self, change: Callable[[Command], Command]) -> None:
        self._submitted = list(map(change, self._submitted))

    def follow(self, owners: Sequence[str], max_pending: int | None = None) -> None:
        self._owners, self._max_pending = owners, max_pending or self._max_pending

    async def query(self, sink: str, request: Any) -> Any:
        """Only the queries for the currency, and for past events in pieces of five."""
        if request[0] == "currency":
            return self._cluster.currency
        _, owners, first, _ = request
        if self.query_refusal:
            raise ValueError(self.query_refusal)
        await asyncio.sleep(0)
        if first < self._cluster.first_kept:
            raise ValueError(f"event {first} is not stored")
        piece = list(self._cluster.event_times())[first - 1 :][:5]
        found = [(number, at, event) for number, event, at in piece if event[1] in owners]
        return found, first + len(piece), first + len(piece) > len(self._cluster.events)

    def kill(self) -> None:
        """The process is gone: what is not in the log is lost, nothing is delivered any more."""
        self._submitted.clear()
        if self in self._cluster.clients:
            self._cluster.clients.remove(self)

    @property
    def pending(self) -> int:
        return self._next_number - 1 - self._answered

    def submit(self, command: Command) -> int:
        return self.submit_all((command,))

    def submit_all(self, commands: Sequence[Command]) -> int:
        return self.submit_packed(b"".join(map(pack, commands)), len(commands))

    def submit_packed(self, commands: bytes, count: int) -> int:
        if self.pending + count > self._max_pending:
            raise QueueFull(f"{self.pending} commands wait")
        self._next_number += count
        self._cluster.submitted_bytes += commands
        blob = array_head(count) + commands
        reader_of(ExchangeService)(blob)  # a node cuts off a client whose commands do not pass
        self._submitted += unpack_commands(blob)
        if self._cluster.is_automatic and not self._is_scheduled:
            self._is_scheduled = True
            asyncio.get_running_loop().call_soon(self._run_cluster)
        return self._next_number - 1

    def _run_cluster(self) -> None:
        self._is_scheduled = False
        self._cluster.run()

    def apply_submitted(self, limit: int | None) -> None:
        taken = self._submitted[:limit]
        del self._submitted[: len(taken)]
        for command in taken:
            self._cluster.apply(command)
            self._applied += 1

    def deliver(self) -> None:
        """One batch with everything since the last one."""
        events = self._cluster.events
        first = self._next_event_seq
        if first > len(events) and self._answered == self._applied:
            return
        wanted = [
            (number, event)
            for number, event in enumerate(events[first - 1 :], first)
            if self._owners is None or event[1] in self._owners
        ]
        self._next_event_seq = len(events) + 1
        self._answered = self._applied
        batch = as_the_client_has_them(wanted) if self.keeps_packed else wanted
        self._on_batch(EventBatch(self._cluster.time_ns, len(events), self._answered, batch))


def as_the_client_has_them(numbered):
    """Packed where there is a compiled core, as ClusterClient gives them to a gateway."""
    if not native.IS_COMPILED:
        return numbered
    flat = [item for pair in numbered for item in pair]
    return decode_node_frame(pack((FrameKind.EVENTS, 0, 0, 0, flat)), keeps_packed=True)[-1]
