"""The leader's queue: turns frames into log entries of a bounded cost, shared among the clients.

Every command waits for the entries before its own, so an entry must be short. The cost of a
command ranges from a microsecond to milliseconds and is known only afterwards. The leader therefore
measures the frames that it applies, and estimates waiting commands by those of the same client that
started alike. Only the leader decides by these measurements; the log holds the result.
"""

from __future__ import annotations

from collections import deque
from collections.abc import Sequence
from dataclasses import dataclass, field
from operator import itemgetter
from typing import Final

from replicated_exchange import native
from replicated_exchange.cluster.codec import (
    TOOL_PREFIX,
    ClientFrame,
    Packed,
    array_head,
    count_service_commands,
    encode_batch,
    split_array,
)

ENTRY_NS: Final = 5_000_000
"""The CPU time that one entry should take on the leader. The fixed cost of an entry is a tenth of
this, and a command waits for at most three entries."""
UNKNOWN_COMMAND_NS: Final = 50_000
"""The estimate without a measurement: that of a slow command."""
JOINED_COMMANDS_MAX: Final = 100
"""Small frames of a gateway are joined up to this size. A frame costs each node as much as several
commands."""
_JOINED_NUMBERS: Final = range((1 << 62) - 1)
"""Those with which the compiled core calculates."""
_CHEAPEST_COMMAND_NS: Final = 200
_FIXED_NS: Final = 300_000
"""The part of storing and publishing an entry that does not depend on its commands."""
_CLIENTS_LEAST_NS: Final = ENTRY_NS // 4
"""Clients get this much of an entry, however long the leader's own commands take."""
_REMEMBERED_NS: Final = 500_000_000
"""The measurements of a client are dropped after such a pause, in which the market may change."""
_WEIGHT_OF_THE_PAST: Final = 0.25
_FRAME_OVERHEAD_BYTES: Final = 64
_QUICK_BYTES: Final = 4 << 10
_LEADER: Final = ""


def _head_of(frame: ClientFrame) -> tuple[int, bytes]:
    """The number of commands in a frame, and the shape of the first: its kind and its number of
    fields. A frame that opens an incarnation counts as one command."""
    blob = frame.commands
    is_opening = frame.client_id and not frame.first_number
    if not is_opening and 0x90 < blob[0] <= 0x9F:
        return blob[0] - 0x90, blob[1:3]
    if not is_opening and blob[0] in (0xDC, 0xDD):
        start = 3 if blob[0] == 0xDC else 5
        return int.from_bytes(blob[1:start]), blob[start : start + 2]
    return 1, b""


def _is_of_gateway(frame: ClientFrame) -> bool:
    return bool(frame.client_id) and not frame.client_id.startswith(TOOL_PREFIX)


def _continues(first: ClientFrame, count: int, frame: ClientFrame) -> bool:
    """Whether a frame can join the run of `count` commands that starts with `first`."""
    return (
        count > 0
        and frame[:3] == (first.client_id, first.incarnation, first.first_number + count)
        and frame.first_number in _JOINED_NUMBERS
        and 0 < count_service_commands(frame.commands) <= JOINED_COMMANDS_MAX - count
    )


def _one_frame(run: list[ClientFrame], count: int) -> ClientFrame:
    items = [blob[3 if blob[0] == 0xDC else 1 :] for *_, blob in run]
    return ClientFrame(*run[0][:3], array_head(count) + b"".join(items))


def _joined(frames: list[ClientFrame]) -> list[ClientFrame]:
    """The same commands in the same order, in fewer frames. A command of the cluster, of a tool or
    of the leader keeps its own frame."""
    fewer, end = [], 0
    while end < len(frames):
        first, start, end = frames[end], end, end + 1
        may_grow = first.first_number and _is_of_gateway(first)
        count = count_service_commands(first.commands) if may_grow else 0
        while end < len(frames) and _continues(first, count, frames[end]):
            count += count_service_commands(frames[end].commands)
            end += 1
        fewer.append(_one_frame(frames[start:end], count) if end - start > 1 else first)
    return fewer


@dataclass(slots=True)
class _Waiting:
    """The commands of a frame that no entry has taken yet."""

    arrival: int
    frame: ClientFrame
    count: int
    shape: bytes
    size: int
    commands: list[Packed] | None = None  # once the frame has been divided

    def take(self, count: int) -> tuple[ClientFrame, int]:
        """Remove the first `count` commands. Return their frame and their share of `size`."""
        frame, size = self.frame, self.size
        if count == self.count and self.commands is None:
            self.count = 0
            return frame, size
        commands = self.commands = self.commands or split_array(frame.commands)
        first = len(commands) - self.count
        blob = array_head(count) + b"".join(commands[first : first + count])
        self.count -= count
        if self.count:
            self.shape = bytes(memoryview(commands[first + count])[:2])
            size = min(size, len(blob))
        self.size -= size
        return frame._replace(first_number=frame.first_number + first, commands=blob), size


@dataclass(slots=True)
class _Client:
    """The waiting frames of one client, and the cost of its recent commands."""

    frames: deque[_Waiting] = field(default_factory=deque)
    costs: dict[bytes, tuple[float, float]] = field(default_factory=dict)
    """Weighted sums of CPU time in ns and of commands, by the shape of a frame's first command."""
    active_ns: int = 0
    passed_over: int = 0  # entries in a row that had no room for it

    def command_ns(self, shape: bytes) -> float:
        cost_ns, count = self.costs.get(shape, (UNKNOWN_COMMAND_NS, 1))
        return max(cost_ns / count, _CHEAPEST_COMMAND_NS)

    def rank(self) -> tuple[int, float]:
        """Clients that were passed over go first, and then those that need least."""
        needed_ns = 0.0
        for waiting in self.frames:
            needed_ns += waiting.count * self.command_ns(waiting.shape)
            if needed_ns >= ENTRY_NS:
                break
        return -self.passed_over, needed_ns


class Sequencer:
    """Turns frames into log entries, with one time stamp per entry. Pure.

    An idle cluster sends each command at once; a busy one sends all that arrived in one round trip,
    in the order of arrival. If they would take more than ENTRY_NS, each client gets an equal share,
    and others may use what one does not need. The commands of one client stay in order, and nothing
    overtakes those of the leader itself.

    When the queue is full the node stops reading from its clients, so no command is dropped.
    """

    __slots__ = native.slots_of("Sequencer")

    def __init__(self, max_batch_bytes: int, max_pending_bytes: int, rules_version: int) -> None:
        self.rules_version = rules_version
        """That of the next entry."""
        self._max_batch_bytes = max_batch_bytes
        self._max_pending_bytes = max_pending_bytes
        self._clients: dict[str, _Client] = {}
        self._waiting: dict[str, _Client] = {}  # those with frames
        self._arrivals = self._forget_at_ns = 0
        self._taken: list[tuple[int, ClientFrame]] = []  # the entry that is being made
        self._taken_bytes = 0
        self.pending_bytes = 0
        self.is_quick = False
        """Whether the last batch has few commands, and all are those of clients."""
        self.batches = 0

    def add(self, frame: ClientFrame) -> None:
        """Queue a frame."""
        client = self._clients.get(frame.client_id)
        if client is None:
            client = self._clients[frame.client_id] = _Client()
        self._waiting[frame.client_id] = client
        self._arrivals += 1
        size = len(frame.commands) + _FRAME_OVERHEAD_BYTES
        client.frames.append(_Waiting(self._arrivals, frame, *_head_of(frame), size))
        self.pending_bytes += size

    def has_frames_of(self, client_id: str) -> bool:
        return client_id in self._waiting

    @property
    def is_full(self) -> bool:
        """Whether the node must stop reading from clients."""
        return self.pending_bytes > self._max_pending_bytes

    @property
    def has_room_again(self) -> bool:
        """Whether reading may resume. The limit is half the bound, to avoid oscillation."""
        return self.pending_bytes <= self._max_pending_bytes // 2

    def take_batch(self, now_ns: int, head: ClientFrame | None = None) -> bytes | None:
        """Return the payload of the next log entry, or None. It holds at most `max_batch_bytes`,
        unless a single frame is larger; the client port limits frames. `head` goes before all."""
        if not self._waiting and head is None:
            return None
        self._forget_idle_clients(now_ns)
        self._taken, self._taken_bytes = [], 0
        left_ns = float(ENTRY_NS)
        if (leader := self._waiting.get(_LEADER)) is not None:
            left_ns = max(left_ns - self._take(leader, float("inf")), _CLIENTS_LEAST_NS)
        if leader is None or not leader.frames:
            self._share([each for each in self._waiting.values() if each.frames], left_ns)
        self._waiting = {name: each for name, each in self._waiting.items() if each.frames}
        frames = [frame for _, frame in sorted(self._taken, key=itemgetter(0))]
        self.pending_bytes -= self._taken_bytes
        self.is_quick = self._taken_bytes <= _QUICK_BYTES and all(map(_is_of_gateway, frames))
        if not self._waiting:  # a backlog needs the cost of each shape
            frames = _joined(frames)
        self.batches += 1
        return encode_batch(now_ns, [head, *frames] if head else frames, self.rules_version)

    def take_own(self, now_ns: int) -> bytes:
        """Return the payload of an entry with only the first waiting frame of the leader."""
        leader = self._waiting[_LEADER]
        waiting = leader.frames.popleft()
        if not leader.frames:
            del self._waiting[_LEADER]
        frame, size = waiting.take(waiting.count)
        self.pending_bytes -= size
        return self.batch_of(frame, now_ns)

    def batch_of(self, frame: ClientFrame, now_ns: int) -> bytes:
        """Return the payload of an entry with only this frame, which overtakes the queue."""
        self.is_quick = False
        self.batches += 1
        return encode_batch(now_ns, [frame], self.rules_version)

    def _share(self, clients: list[_Client], left_ns: float) -> None:
        if len(clients) > 1:
            clients.sort(key=_Client.rank)
        for place, client in enumerate(clients):
            used_ns = self._take(client, left_ns / (len(clients) - place)) if left_ns > 0 else 0
            client.passed_over = 0 if used_ns else client.passed_over + 1
            left_ns -= used_ns

    def _take(self, client: _Client, share_ns: float) -> float:
        """Take commands for `share_ns`, and at least one. Return their estimated cost."""
        frames, used_ns = client.frames, 0.0
        while frames:
            waiting = frames[0]
            command_ns, count = client.command_ns(waiting.shape), waiting.count
            if used_ns + count * command_ns > share_ns:
                count = max(int((share_ns - used_ns) / command_ns), 0 if used_ns else 1)
            size = waiting.size * count // waiting.count
            if not count or (self._taken and self._taken_bytes + size > self._max_batch_bytes):
                break
            frame, size = waiting.take(count)
            self._taken.append((waiting.arrival, frame))
            self._taken_bytes += size
            used_ns += count * command_ns
            if waiting.count:
                break
            frames.popleft()
        return used_ns

    def measured(self, frames: Sequence[tuple[ClientFrame, int]], total_ns: int) -> None:
        """Learn from an applied entry: each frame with its CPU time, and that of the whole entry.
        The frames share the time for storing and publishing."""
        of_frames_ns = sum(cost_ns for _, cost_ns in frames)
        factor = max((total_ns - _FIXED_NS) / max(of_frames_ns, 1), 1.0)
        for frame, cost_ns in frames:
            if (client := self._clients.get(frame.client_id)) is not None:
                count, shape = _head_of(frame)
                past_ns, past_count = client.costs.get(shape, (0.0, 0.0))
                client.costs[shape] = (
                    _WEIGHT_OF_THE_PAST * past_ns + factor * cost_ns,
                    _WEIGHT_OF_THE_PAST * past_count + count,
                )

    def _forget_idle_clients(self, now_ns: int) -> None:
        for client in self._waiting.values():
            if now_ns - client.active_ns > _REMEMBERED_NS:
                client.costs.clear()
            client.active_ns = now_ns
        if now_ns >= self._forget_at_ns:
            self._forget_at_ns, since_ns = now_ns + _REMEMBERED_NS, now_ns - _REMEMBERED_NS
            known = self._clients.items()
            self._clients = {name: each for name, each in known if each.active_ns >= since_ns}

    def clear(self) -> None:
        """Drop all frames. Clients send them again to the next leader."""
        self._clients.clear()
        self._waiting.clear()
        self.pending_bytes = 0
