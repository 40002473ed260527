"""A cluster in one object, for stories and for tests that hold commands, events or answers back.

It has the real state machine and a log that loses nothing. `FakeClusterClient` has the interface of
cluster.client.ClusterClient. Commands are applied when the test says so, or by themselves in the
next turn of the event loop (`is_automatic`). Other tests use the embedded exchange.
"""

from __future__ import annotations

import asyncio
from bisect import bisect_right
from collections.abc import Awaitable, Callable, Iterator, Sequence
from typing import Any, NamedTuple

from replicated_exchange import native
from replicated_exchange.cluster.client import ClusterClient, ConnectionState, EventBatch, QueueFull
from replicated_exchange.cluster.client_port.submissions import reader_of
from replicated_exchange.cluster.codec import (
    FrameKind,
    Refusal,
    array_head,
    decode_node_frame,
    pack,
    unpack,
    unpack_commands,
)
from replicated_exchange.cluster.errors import ClientRefused
from replicated_exchange.cluster.gaps import Gaps
from replicated_exchange.cluster.machine.timings import Timings
from replicated_exchange.cluster.reader import Extent, Position, ReadBatch
from replicated_exchange.cluster.replication.traces import ClientTrace
from replicated_exchange.cluster.settings import Address
from replicated_exchange.exchange.service.replicated import ExchangeService
from replicated_exchange.gateway.records.trade_history import TradeHistory
from replicated_exchange.marketdata.publisher import SINK_NAME
from replicated_exchange.oms.commands import (
    Command,
    CommandKind,
    LoadReferenceData,
    SetTradingState,
)
from replicated_exchange.oms.events import Event
from replicated_exchange.oms.events.users import ALL_WEB_SESSIONS
from replicated_exchange.oms.state.reference_data import Account, Instrument, SessionDefinition
from replicated_exchange.oms.state_machine import ExchangeStateMachine
from replicated_exchange.oms.version import RULES_VERSION

START_NS = 1_704_187_800_000_000_000  # 2024-01-02 09:30:00 UTC


class LogEntry(NamedTuple):
    """`answers` has the number of the last command in it, by client."""

    time_ns: int
    last_event_seq: int
    answers: dict[FakeClusterClient, int]


class FakeCluster:
    """The log and the state machine. `events[n - 1]` is event n."""

    currency = "USD"
    active_rules = RULES_VERSION

    def __init__(
        self,
        comp_ids: Sequence[str] = ("CLIENT1", "CLIENT2"),
        *,
        clock_ns: Callable[[], int] = lambda: START_NS,
        is_automatic: bool = False,
        opening: Sequence[Command] | None = None,
    ) -> None:
        """`opening` replaces the commands that open AAPL and MSFT for `comp_ids`."""
        self.clock_ns = clock_ns
        self.is_automatic = self._is_scheduled = False
        self.continues_work = True
        """Whether `run` appends the entries that continue long work, as a leader does."""
        self.commands_per_entry = 0
        """How many commands of a client share an entry. 0 means all that wait."""
        self.machine = ExchangeStateMachine()
        self.entries: list[LogEntry] = []
        self.events: list[Event] = []
        self.first_kept = 1
        """Earlier events count as deleted."""
        self.commands: list[Command] = []
        self.submitted_bytes = bytearray()
        self.clients: list[FakeClusterClient] = []
        self.readers: list[asyncio.Future[None]] = []
        """Those that wait for the next entry."""
        self.sinks: dict[int, Any] = {}
        """The publisher of the feed in each node that answers."""
        self.leader_id = 1
        if opening is None:
            self.apply(_reference_data(comp_ids))
            self.set_trading_state(2)
        elif opening:
            self.apply(*opening)
        self.is_automatic = is_automatic

    def set_trading_state(self, state: int, symbol: str = "") -> None:
        self.apply(SetTradingState(int(CommandKind.SET_TRADING_STATE), symbol, state, "test"))

    def bust(self, match_number: int) -> None:
        """As `exchange market bust` does: what the trade was is read from the events."""
        history = TradeHistory({match_number})
        for event_seq, event in enumerate(self.events, 1):
            history.take(event_seq, event)
        for command in history.commands("test"):
            self.apply(command)

    def apply(self, *commands: Command, joins_last: bool = False) -> list[Event]:
        """Append an entry, or continue the last one. Returns the new events."""
        entry = self.entries.pop() if joins_last else self._new_entry(commands)
        self.commands += commands
        made = self.machine.apply_all(unpack(pack(commands)), entry.time_ns, len(self.events) + 1)
        events = list(unpack(pack(made)))
        self.events += events
        self.entries.append(entry._replace(last_event_seq=len(self.events)))
        while self.readers:
            if not (reader := self.readers.pop()).done():
                reader.set_result(None)
        self.schedule()
        return events

    def _new_entry(self, commands: Sequence[Command]) -> LogEntry:
        """A piece of long work needs a new time for its budget, even if the clock stands still."""
        is_piece = [each[0] for each in commands] == [CommandKind.CONTINUE_WORK]
        return LogEntry(max(self.clock_ns(), self.machine.last_time_ns + is_piece), 0, {})

    def delay(self, words: str) -> None:
        """`AAPL 3`: give an instrument a delay of so many milliseconds."""
        symbol, delay_ms = words.split()
        self.apply((int(CommandKind.SET_ACCESS_RULES), ((symbol, int(delay_ms), 0),)))

    def midpoint(self, words: str) -> None:
        """`AAPL on` or `AAPL off`: add or remove a midpoint book."""
        symbol, switch = words.split()
        self.apply((int(CommandKind.SET_MIDPOINT_BOOKS), ((symbol, switch == "on"),)))

    def release(self) -> None:
        self.apply((int(CommandKind.RELEASE_ORDERS), b"", False))

    def delete_events(self) -> None:
        self.first_kept = len(self.events) + 1

    def numbered(self, after: int, last: int) -> Iterator[tuple[int, Event]]:
        return enumerate(self.events[after:last], after + 1)

    def by_entry(self, after: int, last: int) -> Iterator[tuple[int, list[tuple[int, Event]]]]:
        """The time and the numbered events of each entry that has some of this range."""
        first = bisect_right(self.entries, after, key=lambda entry: entry.last_event_seq)
        for entry in self.entries[first:]:
            if events := list(self.numbered(after, min(last, entry.last_event_seq))):
                yield entry.time_ns, events
                after = events[-1][0]

    def event_times(self) -> Iterator[tuple[int, Event, int]]:
        """(event number, event, time) of everything so far."""
        for time_ns, events in self.by_entry(0, len(self.events)):
            yield from ((number, event, time_ns) for number, event in events)

    def client(
        self,
        client_id: str = "",
        nodes: dict[int, Address] | None = None,
        *,
        on_batch: Callable[[EventBatch], None] = lambda _: None,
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
        while limit is None and self._continue_work():
            pass
        for client in list(self.clients):
            client.deliver()

    def _continue_work(self) -> bool:
        if not self.continues_work or (command := self.machine.continuation()) is None:
            return False
        self.apply(command)
        return True

    def schedule(self) -> None:
        """An automatic cluster takes one step in each turn of the loop while it has work."""
        if self.is_automatic and not self._is_scheduled:
            self._is_scheduled = True
            asyncio.get_running_loop().call_soon(self._step)

    def _step(self) -> None:
        for client in list(self.clients):
            client.apply_submitted(None)
        self._is_scheduled = False
        self.run(0)
        self._continue_work()


def _reference_data(comp_ids: Sequence[str]) -> Command:
    instruments = [
        Instrument(symbol, number, 100, 1, 1_000_000, 1_000, 1_000_000)
        for number, symbol in enumerate(("AAPL", "MSFT"), 1)
    ]
    accounts = [
        Account(f"ACC{number}", f"FIRM{number}", 1_000_000, 10**15)
        for number in range(1, len(comp_ids) + 1)
    ]
    sessions = [
        SessionDefinition(comp_id, f"ACC{number}") for number, comp_id in enumerate(comp_ids, 1)
    ]
    return LoadReferenceData(CommandKind.LOAD_REFERENCE_DATA, instruments, accounts, sessions)


class FakeReader:
    """An EventReader. It suspends its caller only to wait for new events."""

    def __init__(self, cluster, kinds=None, owners=None):
        self._cluster, self._kinds, self._owners = cluster, kinds, owners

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
        cluster = self._cluster
        while True:
            last = len(cluster.events) if until is None else until.number
            for time_ns, events in cluster.by_entry(after.number, last):
                after = Position(number=events[-1][0])
                yield ReadBatch(0, time_ns, _wanted(events, self._owners, self._kinds), after, 0)
            if until is not None:
                return
            if after.number >= len(cluster.events):
                cluster.readers.append(asyncio.get_running_loop().create_future())
                await cluster.readers[-1]


def _wanted(numbered, owners, kinds=None):
    has_web = ALL_WEB_SESSIONS in (owners or ())
    return [
        (number, event)
        for number, event in numbered
        if owners is None or event[1] in owners or (has_web and event[1].startswith("web-"))
        if kinds is None or event[0] in kinds
    ]


def at_once(coroutine):
    """Run a coroutine that never suspends, without a loop."""
    try:
        coroutine.send(None)
    except StopIteration as done:
        return done.value
    raise AssertionError("the coroutine waits")


class FakeClusterClient:
    """What a gateway or a market-data process sees of the cluster: one batch for each entry."""

    refusal = "another process has taken over"
    refusal_code = Refusal.TAKEN_OVER
    query_refusal = ""
    denial = ""
    keeps_packed = False
    is_behind = False
    """It receives nothing."""
    is_cut_off = False
    """It receives nothing, and its commands wait."""
    wrong_answer: Any = None
    """Replaces each answer about the feed."""
    before_answer: Callable[[], Awaitable[None]] | None = None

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
        self._next_entry = 0
        self.asked: list[tuple[int | None, Any]] = []
        """The node and the request of each query about the feed."""
        self.reachable = asyncio.Event()
        """`start` waits for it."""
        self.reachable.set()
        self.trace = ClientTrace()
        self.round_trips = Timings()
        self.batch_timings = Timings()
        self.from_event_seq = from_event_seq
        self.state = ConnectionState.SEARCHING

    @property
    def is_level(self) -> bool:
        return self.state is ConnectionState.READY

    @property
    def last_event_seq(self) -> int:
        return self._next_event_seq - 1

    @property
    def leader_id(self) -> int:
        return self._cluster.leader_id

    async def start(self) -> None:
        await self.reachable.wait()
        self.set_ready()

    def begin_at(self, from_event_seq: int) -> None:
        assert not 0 < from_event_seq < self._cluster.first_kept, f"{from_event_seq} is deleted"
        self.from_event_seq = from_event_seq
        self._next_event_seq = from_event_seq or len(self._cluster.events) + 1

    def reader(self, *, kinds=None, owners=None, categories=None, **pace) -> FakeReader:
        return FakeReader(self._cluster, kinds, owners)

    also_deliver_to = ClusterClient.also_deliver_to

    def set_ready(self) -> None:
        self.state = ConnectionState.READY
        if self._on_state is not None:
            self._on_state(self.state)
        self.deliver()

    def resume(self) -> None:
        """Undo `is_behind` and `is_cut_off`."""
        self.is_behind = self.is_cut_off = False
        self.set_ready()
        self.apply_submitted(None)

    async def close(self) -> None:
        self.kill()

    def change_pending(self, change: Callable[[Command], Command]) -> None:
        self._submitted = list(map(change, self._submitted))

    def follow(self, owners: Sequence[str], max_pending: int | None = None) -> None:
        self._owners, self._max_pending = owners, max_pending or self._max_pending

    async def query(
        self, sink: str, request: Any, *, timeout_s: float = 2.0, node_id: int | None = None
    ) -> Any:
        """Only the queries about the feed, indices, dates, currency, rules, sessions and events."""
        if sink == SINK_NAME:
            return await self._ask_publisher(request, node_id)
        if request[0] in ("indices", "calendar", "shown_sessions", "session_accounts"):
            return ExchangeService.queries[request[0]](self._cluster.machine.state, *request[1:])
        if request[0] == "ungranted":
            return []  # it has no roles
        if request[0] == "status":
            return {"active_rules": self._cluster.active_rules}
        if request[0] == "currency":
            return self._cluster.currency
        return await self._past_events(*request[1:3])

    async def _ask_publisher(self, request: Any, node_id: int | None) -> Any:
        self.asked.append((node_id, request))
        await asyncio.sleep(0)
        if self.before_answer is not None:
            await self.before_answer()
        if self.wrong_answer is not None:
            return self.wrong_answer
        if (publisher := self._cluster.sinks.get(node_id or self.leader_id)) is None:
            raise TimeoutError("no node can be reached")
        answer = publisher.query(tuple(request), self._cluster.machine.state)
        return tuple(answer) if isinstance(answer, list) else answer

    async def _past_events(self, owners: Sequence[str], first: int) -> Any:
        """A piece of five events."""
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

    @property
    def answered(self) -> int:
        return self._answered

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
        self._cluster.schedule()
        return self._next_number - 1

    def apply_submitted(self, limit: int | None, *, joins_last: bool = False) -> None:
        """Put at most `limit` of the waiting commands into the log."""
        taken = [] if self.is_cut_off else self._submitted[:limit]
        del self._submitted[: len(taken)]
        size = self._cluster.commands_per_entry or len(taken) or 1
        for first in range(0, len(taken), size):
            commands = taken[first : first + size]
            self._cluster.apply(*commands, joins_last=joins_last)
            self._applied += len(commands)
            self._cluster.entries[-1].answers[self] = self._applied

    def send_position(self) -> None:
        self._on_batch(EventBatch(0, self.last_event_seq, self._answered, []))

    def deliver(self) -> None:
        """Report the entries that are new."""
        entries = self._cluster.entries
        while self._next_entry < len(entries) and not (self.is_behind or self.is_cut_off):
            time_ns, last_seq, answers = entries[self._next_entry]
            self._next_entry += 1
            if last_seq < self._next_event_seq and self not in answers:
                continue
            events = self._cluster.numbered(self._next_event_seq - 1, last_seq)
            wanted = _wanted(events, self._owners)
            self._next_event_seq = max(self._next_event_seq, last_seq + 1)
            self._answered = answers.get(self, self._answered)
            batch = as_the_client_has_them(wanted) if self.keeps_packed else wanted
            self._on_batch(EventBatch(time_ns, last_seq, self._answered, batch))


def as_the_client_has_them(numbered):
    """Packed where there is a compiled core, as ClusterClient gives them to a gateway."""
    if not native.IS_COMPILED:
        return numbered
    flat = [item for pair in numbered for item in pair]
    return decode_node_frame(pack((FrameKind.EVENTS, 0, 0, 0, flat)), keeps_packed=True)[-1]
