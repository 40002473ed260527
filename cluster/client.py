"""ClusterClient: finds the leader, resends unanswered commands and follows events.

A client stays connected to every node, so a failover is fast: the new leader announces itself, the
client sends HELLO, learns which of its commands are in the log, and resends the rest under their
original numbers.
"""

from __future__ import annotations

import asyncio
import contextlib
import logging
import ssl
from collections import deque
from collections.abc import Callable, Collection, Iterator, Sequence
from dataclasses import dataclass
from enum import StrEnum
from operator import attrgetter
from typing import Any, Final, NamedTuple

from replicated_exchange import native
from replicated_exchange.cluster.clocks.routine import heartbeat_timers
from replicated_exchange.cluster.clocks.ticks import EARLY_S, until_tick_s
from replicated_exchange.cluster.codec import (
    CLAIMED,
    FROM_OLDEST_EVENT,
    MAX_CLIENT_FRAME_BYTES,
    MAX_FRAME_BYTES,
    OLDER_PROGRAM,
    PING,
    PONG_BODY,
    PROTOCOL_VERSION,
    TEMPORARY,
    Claim,
    CodecError,
    FrameKind,
    FrameReader,
    Refusal,
    array_head,
    decode_node_frame,
    frame,
    pack,
    pack_commands,
    refusal_of,
    split_array,
    unpack,
    unpack_commands,
)
from replicated_exchange.cluster.codec import COMMANDS_PER_FRAME as COMMANDS_PER_FRAME  # noqa: PLC0414
from replicated_exchange.cluster.errors import ClientRefused as ClientRefused  # noqa: PLC0414
from replicated_exchange.cluster.errors import InvalidCommand
from replicated_exchange.cluster.machine import system
from replicated_exchange.cluster.machine.timings import Timings
from replicated_exchange.cluster.machine.waits import wait_at_most
from replicated_exchange.cluster.members.identity import listed
from replicated_exchange.cluster.network.directory import NodeDirectory, note_members, voters_among
from replicated_exchange.cluster.network.resolver import Resolver
from replicated_exchange.cluster.network.tcp import TcpConnection
from replicated_exchange.cluster.reader import EventReader, Position
from replicated_exchange.cluster.replication.traces import ClientTrace
from replicated_exchange.cluster.server import bugs
from replicated_exchange.cluster.server.failures import report_failure, reports_disk_errors
from replicated_exchange.cluster.server.tls import (
    HANDSHAKE_TIMEOUT_S,
    PeerRefused,
    PeerWarnings,
    dial_options,
    reason,
)
from replicated_exchange.cluster.service import Command, Event
from replicated_exchange.cluster.settings import Address
from replicated_exchange.native.events import NumberedEvents

_COMMAND_BYTES_MAX: Final = MAX_CLIENT_FRAME_BYTES - 32
"""Of the commands in one frame, which also has a few bytes of its own."""
_SUBMIT, _EVENTS = int(FrameKind.SUBMIT), int(FrameKind.EVENTS)
"""Plain integers are found and packed faster than members of an enumeration."""
_PING_EVERY_S: Final = 0.5
_PING_FOLLOWER_EVERY_S: Final = 1.25
"""A connection that only stands by. With either interval, a silent one is closed after 2.5 s."""
_SILENCE_S: Final = 2.0
_CONNECT_TIMEOUT_S: Final = 1.0
_REPORT_AFTER_S: Final = 10.0
"""A client that still waits for its first leader logs the reasons at this interval."""
_FIRST_PAUSE_S: Final = 0.02
_LONGEST_PAUSE_S: Final = 0.25
_HURRY_S: Final = 5.0
"""For this long after the loss of a leader, pauses between connection attempts do not grow."""
_VERDICTS: Final = frozenset({
    Refusal.DENIED, Refusal.TAKEN_OVER, Refusal.NOT_KEPT, Refusal.NOT_YET, Refusal.UNREADABLE,
    Refusal.OTHER_HISTORY,
})  # fmt: skip
"""Permanent refusals that only a leader sends. Any other may come from a node that is old or
broken, and counts only when a majority of the nodes has sent one."""

logger = system.logger(__name__)


class ConnectionState(StrEnum):
    """State of a client's connection to the cluster."""

    SEARCHING = "searching"  # no leader known; commands wait
    READY = "ready"  # connected to the leader, which has answered
    REFUSED = "refused"  # permanently; `refusal` has the reason


class EventBatch(NamedTuple):
    """Events of one log entry, or of a part of a large one, that concern this client.

    `events` are (event_seq, event). `last_event_seq` is the stream's position, including events for
    other clients: resume from last_event_seq + 1. `answered` is the client's highest command number
    whose events are all in this or earlier batches.
    """

    time_ns: int
    last_event_seq: int
    answered: int
    events: Sequence[tuple[int, Event]]


class QueueFull(Exception):
    """Too many commands are unanswered: stop reading from clients until some are answered."""


@dataclass(slots=True)
class SubmitFrame:
    """Commands sent in one frame, numbered from first to last inclusive."""

    first_number: int
    last_number: int
    commands: bytes
    sent_s: float = 0.0
    """When it was last sent."""


def _packed(command: Command) -> bytes:
    if len(packed := pack(command)) > _COMMAND_BYTES_MAX:
        raise ValueError(f"it has {len(packed):,} bytes, and {_COMMAND_BYTES_MAX:,} are allowed")
    return packed


def _submissions(first_number: int, commands: bytes) -> Iterator[tuple[int, int, bytes]]:
    """The frames for packed commands. A node closes the connection at a frame that is too long."""
    if len(commands) <= _COMMAND_BYTES_MAX or len(items := split_array(commands)) == 1:
        yield _SUBMIT, first_number, commands
    else:
        half = len(items) // 2
        yield from _submissions(first_number, pack(items[:half]))
        yield from _submissions(first_number + half, pack(items[half:]))


class ClientQueue:
    """Numbers commands from 1, packs them, and keeps the unanswered ones for resending.

    Unanswered commands are kept packed: thousands of tuples would have left the CPU cache by the
    time they are freed.
    """

    __slots__ = ("_frames", "_parts", "_parts_count", "_unsent", "answered", "pending")

    def __init__(self) -> None:
        self.answered = 0
        """Number up to which all commands are answered."""
        self.pending = 0
        """Number of commands without an answer."""
        self._parts: list[bytes] = []
        """The latest commands, which no frame holds yet."""
        self._parts_count = 0
        self._unsent: list[SubmitFrame] = []
        """Frames that `pack` has not returned yet."""
        self._frames: deque[SubmitFrame] = deque()
        """Frames whose last command is unanswered."""

    def add(self, commands: Sequence[Command]) -> int:
        """Append commands and return the number of the last one."""
        packed, start = [*map(_packed, commands)], 0  # all or none
        while start < len(packed):
            room = COMMANDS_PER_FRAME - self._parts_count % COMMANDS_PER_FRAME
            run = packed[start : start + room]
            self.add_packed(b"".join(run), len(run))
            start += room
        return self.answered + self.pending

    def add_packed(self, commands: bytes, count: int) -> int:
        """The same for `count` packed commands, one behind the other. They stay in one frame."""
        if self._parts_count + count > COMMANDS_PER_FRAME:
            self._end_frame()
        self._parts.append(commands)
        self._parts_count += count
        self.pending += count
        return self.answered + self.pending

    def _end_frame(self) -> None:
        if count := self._parts_count:
            last, commands = self.answered + self.pending, array_head(count) + b"".join(self._parts)
            self._unsent.append(SubmitFrame(last - count + 1, last, commands))
            self._parts, self._parts_count = [], 0

    def pack(self) -> list[SubmitFrame]:
        """Pack the commands added since the last call into frames; keep and return these frames."""
        self._end_frame()
        made, self._unsent = self._unsent, []
        self._frames += made
        return made

    def command(self, number: int) -> Command:
        """An unanswered command that has been sent."""
        kept = self.frames_after(number - 1)[0]
        return unpack(split_array(kept.commands)[number - kept.first_number])  # type: ignore[no-any-return]

    def change(self, change: Callable[[Command], Command]) -> None:
        """Substitute each unanswered command, keeping its number. A leader whose log has one
        version drops the other, so only one takes effect."""
        self._end_frame()
        for kept in (*self._frames, *self._unsent):
            commands = [change(command) for command in unpack_commands(kept.commands)]
            kept.commands = pack_commands(commands)

    def frames_after(self, number: int) -> list[SubmitFrame]:
        """Frames to send to a leader whose log has this client's commands up to `number`. The first
        frame may overlap the log; the leader drops the duplicates."""
        return [kept for kept in self._frames if kept.last_number > number]

    def answer(self, number: int) -> list[SubmitFrame]:
        """Mark the commands up to `number` as answered and return the completed frames."""
        last = self.answered + self.pending
        assert number <= last, f"command {number} was answered but never sent"
        if number > self.answered:
            self.answered, self.pending = number, last - number
        frames, completed = self._frames, []
        while frames and frames[0].last_number <= number:
            completed.append(frames.popleft())
        return completed


class NodeLink(TcpConnection):
    """The TCP connection to one node."""

    __slots__ = ("_client", "_last_received_s", "_reader", "_time", "has_answered")

    def __init__(self, client: ClusterClient, node_id: int, time: Callable[[], float]) -> None:
        self.node_id = node_id
        self.closed = asyncio.Event()
        self.lost_by: Exception | None = None
        self.has_answered = False
        self.next_ping: asyncio.TimerHandle | None = None
        self._client = client
        self._reader = FrameReader(MAX_FRAME_BYTES)
        self._time = time
        self._last_received_s = time()

    @property
    def silent_for_s(self) -> float:
        """Seconds since the node last sent anything."""
        return self._time() - self._last_received_s

    def connection_made(self, transport: asyncio.BaseTransport) -> None:
        super().connection_made(transport)
        self._client.connected(self)

    @native.twin
    def data_received(self, data: bytes) -> None:
        self._last_received_s = self._time()
        self.has_answered = True
        self._read(data)

    def _read(self, data: bytes) -> None:
        try:
            for body in self._reader.feed(data):
                if body != PONG_BODY:
                    self._client.received(self, decode_node_frame(body, self._client.keeps_packed))
        except Exception as error:
            self._handle_error(error)

    @reports_disk_errors
    def _handle_error(self, error: Exception) -> None:
        if not isinstance(error, CodecError):
            raise error
        self.fail(PeerRefused(f"it sent an invalid frame ({error}): check its address"))

    @reports_disk_errors
    def connection_lost(self, exc: Exception | None) -> None:
        self.transport = None
        self.lost_by = self.lost_by or exc
        self.closed.set()
        self._client.disconnected(self)

    def fail(self, error: Exception) -> None:
        """Close the connection after an error; the client pauses before the next attempt."""
        self.lost_by = error
        self.has_answered = False
        self.abort()

    def write(self, *values: tuple[Any, ...]) -> None:
        """Send frames in one write."""
        if self.transport is not None:
            self.transport.write(b"".join(map(frame, values)))


class ClusterClient:
    """A connection to the cluster for one gateway (or market-data process, or tool).

    All callbacks run on the event loop. Commands submitted in one turn of the loop share a frame. A
    command is numbered, kept until it is answered, and resent under its number after a failover;
    the replicated state drops the duplicate. A command is therefore pending or answered, never
    failed. On start the client announces a new incarnation through the log; after that, no command
    of an earlier incarnation of the same client_id takes effect.

    A session's command that the leader calls invalid is answered without any event, and reported
    as a bug of this process. Any other invalid command, and each one of a tool, is a refusal.
    """

    __slots__ = (
        "__dict__", "__weakref__", "_call_soon", "_clock_s", "_flush_scheduled", "_leader",
        "_max_pending", "_on_batch", "_queue", "_state", "batch_timings", "keeps_packed",
        "last_event_seq", "round_trips", "trace",
    )  # fmt: skip

    def __init__(
        self,
        client_id: str,
        nodes: dict[int, Address],
        *,
        on_batch: Callable[[EventBatch], None],
        on_state: Callable[[ConnectionState], None] | None = None,
        owners: Sequence[str] | None = (),
        from_event_seq: int = 1,
        max_pending: int = 20_000,
        incarnation: int | None = None,
        tls: ssl.SSLContext | None = None,
        cluster_id: str = "",
        on_cluster_id: Callable[[str], None] | None = None,
        keeps_packed: bool = False,
        fills_gaps: bool = False,
        trace_one_in: int = 0,
        claim: Claim = Claim.AT_ONCE,
    ) -> None:
        """Configure the client; `start` connects it.

        * `owners`: sessions to receive events for. None: all events, market events too. (): none.
        * `from_event_seq`: first event to receive; 0 for those after the first leader's answer, or
          cluster.codec.FROM_OLDEST_EVENT.
        * `incarnation`: for simulations; random otherwise.
        * `tls`: from cluster.tls.client_context; its certificate must carry the name `client_id`.
        * `cluster_id`: the expected exchange; nodes of another one refuse the client. "": any.
        * `on_cluster_id(id)`: reports the exchange when a node first welcomes the client.
        * `keeps_packed`: with the compiled core, the events of a batch may be
          native.events.NumberedEvents instead of a list.
        * `fills_gaps`: events that the leader lacks or cannot read are taken from other nodes. Only
          for a client that needs no secret events, which no reader gets.
        * `trace_one_in`: how many commands there are for each one that `trace` samples; 0: none.
        * `claim`: for a process that shares its name with a spare (cluster/spares.py).
        """
        self.keeps_packed = keeps_packed and native.IS_COMPILED
        self._fills_gaps = fills_gaps
        self._filler: asyncio.Task[None] | None = None
        self._client_id = client_id
        self._incarnation = system.chance().getrandbits(62) if incarnation is None else incarnation
        self._incarnation |= CLAIMED if claim else 0
        self.claim = claim
        self.opened_at = 0, 0
        """The last event and the last log entry at the first welcome of a client that claims its
        name. The pair is greater than that of every earlier holder."""
        self._on_batch = on_batch
        self._on_state = on_state
        self.on_invalid: Callable[[int, str], None] | None = None
        """Gets the number of an invalid command and its problem, once and before its answer."""
        self._last_invalid = 0
        self._owners = None if owners is None else tuple(owners)
        self._owners_at: dict[int, tuple[str, ...] | None] = {}
        """By node, those of the latest HELLO."""
        self._max_pending = max_pending
        self._cluster_id = cluster_id
        self._on_cluster_id = on_cluster_id
        self._welcomed_by = ""
        """Id of the exchange whose nodes welcomed this client."""
        self._state = ConnectionState.SEARCHING
        self._opened = False
        self._queue = ClientQueue()
        self._clock_s = system.current().monotonic
        self.round_trips = Timings()
        """Time from sending a frame to the batch that answers its last command."""
        self.batch_timings = Timings()
        """Time that `on_batch` takes."""
        self.trace = ClientTrace(client_id, self._incarnation, trace_one_in)
        self._flush_scheduled = False
        self._leader: NodeLink | None = None
        self._verdicts: dict[NodeLink, bool] = {}
        """Of the claim. A replaced leader may give one after the new leader, and withdraw it."""
        self._leader_term = 0
        self._leader_lost = asyncio.Event()
        self._hurry_until_s = float("-inf")
        self.refusal = ""
        """Reason for the latest refusal, permanent or temporary."""
        self.refusal_code: Refusal | None = None
        """Its code; None while a leader serves the client, and before the first refusal."""
        self._refusing: set[int] = set()
        """The nodes whose latest answer was a permanent refusal that is no leader's verdict."""
        self.denial = ""
        """The text with which a leader has denied this client's role, until one welcomes it."""
        self._welcomed_at_event = 0
        self.last_event_seq = from_event_seq - 1
        self._queries: dict[int, tuple[NodeLink, asyncio.Future[Any]]] = {}
        self._next_query = 1
        self._links: dict[int, NodeLink] = {}
        self._nodes = nodes
        self._tls = tls
        self._resolver = Resolver()
        self._warnings = PeerWarnings()
        self._failures: dict[int, str] = {}
        """By node, the reason why the latest attempt to connect has failed."""
        self._tasks: list[asyncio.Task[None]] = []
        self._dialled: set[int] = set()
        self._first_leader: asyncio.Future[None] | None = None
        self._call_soon: Callable[[Callable[[], None]], object]

    # --- lifecycle ---

    async def start(self) -> None:
        """Connect in the background; returns when the first leader has answered. Raises
        ClientRefused."""
        if self._first_leader is not None and self._tasks:
            return  # it has claimed its name
        self._loop = asyncio.get_running_loop()
        self._call_soon = self._loop.call_soon
        self._first_leader = self._loop.create_future()
        self._dial_new_nodes()
        if isinstance(self._nodes, NodeDirectory):
            self._nodes.listeners.append(self._dial_new_nodes)
        reporting = self._loop.create_task(self._report_waiting())
        self._tasks.append(reporting)
        try:
            await self._first_leader
        finally:
            reporting.cancel()

    async def _report_waiting(self) -> None:
        while True:
            await asyncio.tasks.sleep(_REPORT_AFTER_S)
            if self.may_follow is not None:
                continue
            if self.denial:
                logger.warning("the leader refuses %s: %s", self._client_id, self.denial)
                continue
            states = (
                f"node {node_id} at {address}: {self._state_of(node_id)}"
                for node_id, address in self._nodes.items()
            )
            logger.info("%s still waits for a leader; %s", self._client_id, "; ".join(states))

    def _state_of(self, node_id: int) -> str:
        link = self._links.get(node_id)
        if link is not None and link.has_answered:
            return f"it answers ({self.refusal})" if self.refusal else "it answers"
        return self._failures.get(node_id, "it does not answer")

    def _dial_new_nodes(self) -> None:
        for node_id, address in self._nodes.items():
            if node_id not in self._dialled:
                self._dialled.add(node_id)
                task = self._loop.create_task(self._dial(node_id, address), name=f"dial {address}")
                task.add_done_callback(report_failure)
                self._tasks.append(task)

    def attach(self, call_soon: Callable[[Callable[[], None]], object]) -> None:
        """Run without an event loop; the simulation creates the NodeLinks."""
        self._call_soon = call_soon

    async def close(self) -> None:
        """Disconnect. The outcome of unanswered commands stays unknown."""
        if isinstance(self._nodes, NodeDirectory) and self._dial_new_nodes in self._nodes.listeners:
            self._nodes.listeners.remove(self._dial_new_nodes)
        self._dialled.clear()
        if self._filler is not None:
            self._tasks.append(self._filler)
        for task in self._tasks:
            task.cancel()
        await asyncio.gather(*self._tasks, return_exceptions=True)
        self._tasks.clear()
        for link in list(self._links.values()):
            link.abort()
        for _, future in self._queries.values():
            future.cancel()
        self._queries.clear()

    async def _dial(self, node_id: int, address: Address) -> None:
        """Maintain one connection to a node until canceled, or until the node is removed."""
        pause_s = _FIRST_PAUSE_S
        while self._state is not ConnectionState.REFUSED:
            link = self._links.get(node_id)
            if node_id not in self._nodes:
                self._dialled.discard(node_id)
                if link is not None:
                    link.abort()
                return
            if link is None:
                link = NodeLink(self, node_id, heartbeat_timers(self._loop).time)
                # At the start, all processes of a machine make their handshakes at once.
                is_first = self._first_leader is not None and not self._first_leader.done()
                is_slow = is_first and self._tls is not None
                timeout_s = _CONNECT_TIMEOUT_S + is_slow * HANDSHAKE_TIMEOUT_S
                try:
                    async with asyncio.timeout(timeout_s):
                        await self._resolver.connect(
                            lambda made=link: made,  # type: ignore[misc]
                            address,
                            **dial_options(self._tls, node_id),
                        )
                except (OSError, TimeoutError) as error:
                    # uvloop drops a connection that completes just at the timeout, without
                    # notifying its protocol.
                    link.connection_lost(None)
                    self._warnings.about(node_id, error)
                    self._failures[node_id] = self._failure(error)
                    pause_s = await self._rest(pause_s)
                    continue
            self._ping(link)
            try:
                await link.closed.wait()
            finally:
                if link.next_ping is not None:
                    link.next_ping.cancel()
            self._note_answer(link)
            if node_id not in self._failures:
                pause_s = _FIRST_PAUSE_S
            if not link.has_answered:
                # Accepted and then closed: the node is full or refuses the certificate.
                self._warnings.about(node_id, link.lost_by)
                self._failures[node_id] = self._failure(link.lost_by or ConnectionResetError())
                pause_s = await self._rest(pause_s)

    def _ping(self, link: NodeLink) -> None:
        if link.transport is not None:
            link.transport.write(PING)
        stands_by = link.has_answered and self._leader not in (None, link)
        every_s = _PING_FOLLOWER_EVERY_S if stands_by else _PING_EVERY_S
        timers = heartbeat_timers(self._loop)
        pause_s = until_tick_s(timers.time(), every_s)
        link.next_ping = timers.call_later(pause_s, self._check_link, link)

    def _check_link(self, link: NodeLink) -> None:
        self._note_answer(link)
        if link.silent_for_s > _SILENCE_S - EARLY_S or link.node_id not in self._nodes:
            link.abort()
        elif self._state is not ConnectionState.REFUSED:
            self._ping(link)

    def _note_answer(self, link: NodeLink) -> None:
        if link.has_answered and link.node_id in self._failures:
            self._warnings.end(link.node_id)
            del self._failures[link.node_id]

    def _failure(self, error: Exception) -> str:
        """Event loops report the time limit of a handshake as ConnectionAbortedError."""
        if isinstance(error, TimeoutError | ConnectionAbortedError):
            what = "connection" if self._tls is None else "connection or its TLS handshake"
            return f"the {what} timed out (is a machine overloaded, or does a firewall block it?)"
        if isinstance(error, ConnectionResetError):
            return "it closed the connection at once, and its log has the reason"
        return reason(error)

    async def _rest(self, pause_s: float) -> float:
        """Wait before the next attempt and return the next pause. The loss of the leader ends the
        wait, because the unreachable node may be the next leader."""
        # A denied client has not lost the leader, and each attempt costs a node a TLS handshake.
        if self._loop.time() < self._hurry_until_s and not self.denial:
            pause_s = _FIRST_PAUSE_S
        await wait_at_most(self._leader_lost, pause_s)
        return min(pause_s * 1.5, _LONGEST_PAUSE_S)

    def _lose_leader(self) -> None:
        """Forget the leader and search for a new one with short pauses."""
        self._leader = None
        if self._tasks:
            self._hurry_until_s = self._loop.time() + _HURRY_S
            self._leader_lost.set()
            self._leader_lost.clear()
        self._set_state(ConnectionState.SEARCHING)

    # --- called by the owner ---

    @property
    def state(self) -> ConnectionState:
        """Whether the client is connected to a leader."""
        return self._state

    @property
    def exchange_id(self) -> str:
        """The id of the exchange whose nodes have welcomed this client; "" before that."""
        return self._welcomed_by

    @property
    def leader_id(self) -> int | None:
        """The last known leader."""
        return None if self._leader is None else self._leader.node_id

    @property
    def incarnation(self) -> int:
        """Tells this client from all others of its name."""
        return self._incarnation

    @property
    def may_follow(self) -> bool | None:
        """While the client claims its name: True if another process holds it, False if the claim
        is not accepted, and None while no leader has said either."""
        return all(self._verdicts.values()) if self._verdicts else None

    @property
    def is_level(self) -> bool:
        """Whether a leader serves this client, and has sent all events from before its welcome."""
        leader = self._leader
        if leader is None or leader.silent_for_s > _SILENCE_S:
            return False
        return self.last_event_seq >= self._welcomed_at_event

    # Reading this property runs no Python code.
    pending: int = property(  # type: ignore[assignment]
        attrgetter("_queue.pending"), doc="Number of commands without an answer."
    )

    @property
    def answered(self) -> int:
        """The number up to which all commands are answered."""
        return self._queue.answered

    def submit(self, command: Command) -> int:
        """Send a command; returns its number, to be compared with EventBatch.answered.

        Raises QueueFull beyond max_pending, ClientRefused after a permanent refusal, and ValueError
        for a command that no frame can hold.
        """
        return self.submit_packed(_packed(command), 1)

    def submit_all(self, commands: Sequence[Command]) -> int:
        """Send commands, at least one, in this order; returns the number of the last one.

        Raises as `submit`; none of the commands is queued then.
        """
        self._admit(len(commands))
        return self._queue.add(commands)

    @native.twin
    def submit_packed(self, commands: bytes, count: int) -> int:
        """As `submit_all`, for at most COMMANDS_PER_FRAME packed commands, one behind the other."""
        assert count <= COMMANDS_PER_FRAME, f"{count} commands do not fit into a frame"
        self._admit(count)
        return self._queue.add_packed(commands, count)

    def _admit(self, count: int) -> None:
        assert count, "there is something to send"
        if self._state is ConnectionState.REFUSED:
            raise ClientRefused(self.refusal, self.refusal_code or Refusal.OTHER)
        if self._queue.pending + count > self._max_pending:
            raise QueueFull(f"{self.pending} commands are waiting for an answer")
        if not self._flush_scheduled:
            self._flush_scheduled = True
            self._call_soon(self._flush)

    def sent_command(self, number: int) -> Command:
        """The command that `on_invalid` names."""
        return self._queue.command(number)

    def change_pending(self, change: Callable[[Command], Command]) -> None:
        """Substitute `change(command)` for each unanswered command; only one of the two versions is
        executed. Used to withdraw commands that wait for a leader."""
        self._queue.change(change)

    def begin_at(self, from_event_seq: int) -> None:
        """Replace the constructor's `from_event_seq`, before `start`."""
        assert not self._links, "the client is connected already"
        self.last_event_seq = from_event_seq - 1

    def reader(
        self,
        *,
        owners: Collection[str] | None = None,
        categories: Collection[str] | None = None,
        kinds: Collection[int] | None = None,
        patience_s: float | None = None,
        gather_s: float = 0.0,
    ) -> EventReader:
        """Return an EventReader with this client's name, certificate and exchange."""
        return EventReader(
            self._client_id,
            self._nodes,
            owners=owners,
            categories=categories,
            kinds=kinds,
            tls=self._tls,
            cluster_id=self._cluster_id,
            patience_s=patience_s,
            gather_s=gather_s,
        )

    def follow(self, owners: Sequence[str], max_pending: int | None = None) -> None:
        """Replace the set of sessions whose events are received, from the next event on."""
        self._owners = tuple(owners)
        self._max_pending = max_pending or self._max_pending  # more sessions need a longer queue
        leader = self._leader
        if leader is not None:
            # Events in transit were filtered for the old sessions: the leader resends them.
            self._lose_leader()
            self._hello(leader)

    def deliver_to(self, on_batch: Callable[[EventBatch], None]) -> None:
        """Replace the constructor's `on_batch`."""
        self._on_batch = on_batch

    def also_deliver_to(self, on_batch: Callable[[EventBatch], None]) -> None:
        """Add a second receiver of the batches."""
        first = self._on_batch

        def to_both(batch: EventBatch) -> None:
            first(batch)
            on_batch(batch)

        self._on_batch = to_both

    def claim_again(self, claim: Claim) -> None:
        """Repeat the claim of the name, in this form."""
        if not self._opened:
            self.claim = claim
            for link in self._links.values():
                self._hello(link)

    def hand_to(
        self,
        *,
        on_batch: Callable[[EventBatch], None],
        on_state: Callable[[ConnectionState], None] | None = None,
        owners: Sequence[str] = (),
        from_event_seq: int = 0,
        max_pending: int | None = None,
        keeps_packed: bool = False,
    ) -> None:
        """Replace these arguments of the constructor, after the name was granted. Raises
        ClientRefused if it is lost already."""
        if self._state is ConnectionState.REFUSED:
            raise ClientRefused(self.refusal, self.refusal_code or Refusal.OTHER)
        self._on_batch, self._on_state = on_batch, on_state
        self.keeps_packed = keeps_packed and native.IS_COMPILED
        self.last_event_seq = from_event_seq - 1
        self.follow(owners, max_pending)

    async def query(
        self, sink: str, request: Any, *, timeout_s: float = 2.0, node_id: int | None = None
    ) -> Any:
        """Query an event sink, or "node", on the leader or on node `node_id`.

        Raises TimeoutError without an answer (at once if the connection is lost), and ValueError
        with the node's text on a refusal.
        """
        deadline_s = self._loop.time() + timeout_s
        link = self._link_to_ask(node_id)
        while link is None:
            if self._loop.time() > deadline_s:
                raise TimeoutError("no node can be reached")
            await asyncio.tasks.sleep(0.01)
            link = self._link_to_ask(node_id)
        query_id = self._next_query
        self._next_query += 1
        future: asyncio.Future[Any] = self._loop.create_future()
        self._queries[query_id] = link, future
        link.write((FrameKind.QUERY, query_id, sink, request))
        try:
            async with asyncio.timeout_at(deadline_s):
                return await future
        finally:
            self._queries.pop(query_id, None)

    def _link_to_ask(self, node_id: int | None) -> NodeLink | None:
        if node_id is not None:
            return self._links.get(node_id)
        return self._leader or next(iter(self._links.values()), None)

    # --- sending ---

    @native.twin
    def _flush(self) -> None:
        """Send the commands submitted in this turn. Without a leader their frame stays open for
        later ones."""
        self._flush_scheduled = False
        if self._leader is not None:
            self._send(self._leader, self._queue.pack())

    def _send(self, leader: NodeLink, frames: list[SubmitFrame]) -> None:
        """Send all frames in one write. Frames that arrive together form one log entry, so after a
        failover no command waits for a second entry."""
        if frames:
            sent_s, values = self._clock_s(), list[tuple[int, int, bytes]]()
            for made in frames:
                made.sent_s = sent_s
                values += _submissions(made.first_number, made.commands)
            leader.write(*values)
            if self.trace.under_way:
                self.trace.sent(frames[0].first_number, sent_s)

    def _set_state(self, state: ConnectionState) -> None:
        if state is not self._state and self._state is not ConnectionState.REFUSED:
            self._state = state
            if self._on_state is not None:
                self._on_state(state)

    # --- called by the links ---

    def connected(self, link: NodeLink) -> None:
        """Send HELLO on a new connection to a node."""
        self._links[link.node_id] = link
        self._hello(link)

    def _hello(self, link: NodeLink) -> None:
        self._owners_at[link.node_id] = self._owners
        # A client omits what it does not need: the leader may run an earlier release, which refuses
        # unknown fields.
        count = 2 if self.claim else bool(self._cluster_id or self._on_cluster_id)
        link.write(
            (
                FrameKind.HELLO,
                PROTOCOL_VERSION,
                self._client_id,
                self._incarnation,
                0 if self._opened else self._queue.answered + 1,
                self._owners,
                self.last_event_seq + 1,
                *(self._cluster_id, int(self.claim))[:count],
            )
        )

    def disconnected(self, link: NodeLink) -> None:
        """A connection ended."""
        if self._links.get(link.node_id) is link:
            del self._links[link.node_id]
        for asked, future in self._queries.values():
            if asked is link and not future.done():
                future.set_exception(
                    TimeoutError(f"the connection to node {link.node_id} was lost")
                )
        self._verdicts.pop(link, None)
        if self._leader is link:
            self._lose_leader()

    def received(self, link: NodeLink, value: tuple[Any, ...]) -> None:
        """Handle a frame from a node."""
        kind = value[0]
        if kind == _EVENTS:
            if link is self._leader:
                self._events(*value[1:])
        elif kind == FrameKind.ANSWER:
            self._answer(*value[1:])
        elif kind == FrameKind.NOT_LEADER:
            self._not_leader(link, value[1])
        elif kind == FrameKind.WELCOME:
            self._welcome(link, *value[1:])
        elif kind == FrameKind.REFUSED:
            self._node_refused(link, refusal_of(value[1], *value[3:]), value[1], value[2])
        elif kind == FrameKind.UNKNOWN:
            self._unknown(link, value[1])
        elif kind == FrameKind.INVALID:
            self._invalid(*value[1:])
        elif kind == FrameKind.MEMBERS:
            note_members(self._nodes, link.node_id, *value[1:])
        elif kind == FrameKind.STANDS_BY:
            self._verdicts[link] = value[1]
            if value[1] and self.claim is Claim.DEFERS:
                self.claim = Claim.IF_FREE  # the next leader must not wait for another claimant

    def _invalid(self, number: int, problem: str) -> None:
        if number > max(self._last_invalid, self._queue.answered):  # each leader reports it
            self._last_invalid = number
            cost = f"command {number} of {self._client_id} has no effect ({problem})"
            bugs.report(InvalidCommand(problem), cost)
            if self.on_invalid is not None:
                self.on_invalid(number, problem)

    def _not_leader(self, link: NodeLink, leader_id: int | None) -> None:
        self._verdicts.pop(link, None)
        self._refusing.discard(link.node_id)
        if self._leader is link:
            self._lose_leader()
        if leader_id == link.node_id:
            self._hello(link)  # the node has just become the leader

    def _welcome(
        self,
        link: NodeLink,
        node_id: int,
        term: int,
        logged: int,
        last: int,
        cluster_id: str = "",
        log_index: int = 0,
    ) -> None:
        is_stale = term < self._leader_term or node_id != link.node_id
        if is_stale or self._state is ConnectionState.REFUSED:
            return
        if self._owners_at.get(node_id, self._owners) is not self._owners:
            self._hello(link)  # `follow` was called while the HELLO was under way
            return
        if cluster_id and cluster_id != self._welcomed_by:
            self._cluster_id = self._welcomed_by = cluster_id
            if self._on_cluster_id is not None:
                self._on_cluster_id(cluster_id)
        self._refusing.discard(node_id)
        self.refusal_code, self.denial, self._welcomed_at_event = None, "", last
        self._leader = link
        is_new_term, self._leader_term = term > self._leader_term, term
        if not self._opened:
            self._opened, self.opened_at = True, (last, log_index)
        if self.last_event_seq == -1:
            self.last_event_seq = last
        again, count = self._queue.frames_after(logged), 0
        if again:
            count = again[-1].last_number - max(logged, again[0].first_number - 1)
            logger.info("node %d is the leader: resending %d commands", node_id, count)
        self._send(link, again + self._queue.pack())
        if count and is_new_term and self._tasks:  # a simulated leader records no elections
            link.write((FrameKind.QUERY, 0, "node", ("resent", count)))  # the answer is ignored
        self._set_state(ConnectionState.READY)
        if self._first_leader is not None and not self._first_leader.done():
            self._first_leader.set_result(None)

    def _unknown(self, link: NodeLink, term: int) -> None:
        """The cluster evicted this client's record after a long idle time: register again. With
        pending commands this is a refusal, because their outcome cannot be determined."""
        if term < self._leader_term:
            return
        if self.claim:  # a spare may have served meanwhile
            self._refused(Refusal.TAKEN_OVER, "the cluster dropped this client's record")
            return
        if self.pending:
            text = "the cluster dropped this client's record while commands were unanswered"
            self._refused(Refusal.OUTCOME_UNKNOWN, text)
            return
        self._opened = False
        self._hello(link)

    def _node_refused(self, link: NodeLink, code: Refusal, text: str, term: int) -> None:
        """Handle a REFUSED frame. One node ends the client only if it is the leader."""
        if code is Refusal.OLD_NODE:
            text = OLDER_PROGRAM
        elif code is Refusal.DENIED and self._leader in (None, link):
            self.denial = text
        if term == TEMPORARY:
            self._try_again(link, code, text)
        elif code in (Refusal.NOT_KEPT, Refusal.UNREADABLE) and self._fills_gaps:
            self._try_again(link, code, text)
            if self._filler is None or self._filler.done():
                self._filler = self._loop.create_task(self._fill_gap(code, text), name="fill gap")
                self._filler.add_done_callback(report_failure)
        elif code in _VERDICTS or link is self._leader:
            if term >= self._leader_term:  # a former leader may not know this client yet
                self._refused(code, text)
        else:
            self._refusing.add(link.node_id)
            voters = voters_among(self._nodes)
            if 2 * len(self._refusing.intersection(voters)) > len(voters):
                self._refused(code, f"nodes {listed(tuple(sorted(self._refusing)))}: {text}")
            self._try_again(link, code, text)

    def _try_again(self, link: NodeLink, code: Refusal, text: str) -> None:
        """Handle a refusal by one node. Other nodes, or this one later, may accept the client."""
        if self._state is not ConnectionState.REFUSED and self._leader in (None, link):
            self.refusal = f"node {link.node_id} temporarily refused this client: {text}"
            self.refusal_code = code
        link.fail(PeerRefused(text))

    async def _fill_gap(self, code: Refusal, text: str) -> None:
        """Read up to the end of the log from any node, or accept the leader's refusal. The leader
        may resume meanwhile; `_events` drops what arrives twice."""
        owners = self._owners
        reader = self.reader(owners=owners)
        try:
            end = (await reader.extent()).end
            batches = reader.batches(Position(number=max(self.last_event_seq, 0)), end)
            async with contextlib.aclosing(batches):
                async for batch in batches:
                    if owners is not self._owners or self._state is ConnectionState.REFUSED:
                        return
                    if batch.position.number > self.last_event_seq:
                        flat = [item for numbered in batch.events for item in numbered]
                        self._events(batch.time_ns, batch.position.number, 0, flat)
        except ClientRefused:
            self._refused(code, text)

    def _refused(self, code: Refusal, text: str) -> None:
        if self._state is ConnectionState.REFUSED:
            return
        self._leader = None
        self.refusal, self.refusal_code = text, code
        self._set_state(ConnectionState.REFUSED)
        level = logging.WARNING if self.claim and code is Refusal.TAKEN_OVER else logging.ERROR
        logger.log(level, "the cluster refused client %s: %s", self._client_id, text)
        if self._first_leader is not None and not self._first_leader.done():
            self._first_leader.set_exception(ClientRefused(text, code))

    def _events(
        self, time_ns: int, last_event_seq: int, answered: int, flat: Sequence[Any]
    ) -> None:
        passed = self.last_event_seq
        if passed < FROM_OLDEST_EVENT and last_event_seq > 0:
            logger.warning(
                "events 1 to %d are no longer stored: this client will not receive them",
                last_event_seq,
            )
        events: Sequence[tuple[int, Event]]
        if type(flat) is NumberedEvents:
            events, first = flat, flat.number(0) if flat else 0
        else:
            events = list(zip(flat[::2], flat[1::2], strict=True))
            first = flat[0] if flat else 0
        if 0 < first <= passed:
            events = [numbered for numbered in events if numbered[0] > passed]
        self.last_event_seq = max(passed, last_event_seq)
        arrived_s = self._clock_s()
        for completed in self._queue.answer(answered):
            self.round_trips.add(arrived_s - completed.sent_s)
        self._on_batch(EventBatch(time_ns, self.last_event_seq, self._queue.answered, events))
        self.batch_timings.add(self._clock_s() - arrived_s)
        if self.trace.under_way:
            self.trace.answered(answered, arrived_s)

    def _answer(self, query_id: int, good: bool, result: Any) -> None:
        _, future = self._queries.get(query_id, (None, None))
        if future is not None and not future.done():
            if good:
                future.set_result(result)
            else:
                future.set_exception(ValueError(str(result)))
