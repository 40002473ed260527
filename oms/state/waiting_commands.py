"""The commands of members that wait, and the choice of the next one.

A command waits while its instrument is busy, or while its session has used up its share of the
current log entry. The later commands of that session wait behind it, because a session's requests
build on each other. oms/dispatch.py decides what waits; see docs/internals/state-machine.md, "Long
work". The compiled core adds and takes the frequent commands in the same fields
(native/src/rules/waiting.c).
"""

from __future__ import annotations

from collections import Counter, deque
from collections.abc import Callable, Container, Hashable, Iterable, Iterator, Sequence
from heapq import heapify, heappop, heappush
from itertools import takewhile
from typing import Any, NamedTuple, TypeAlias

from replicated_exchange.native.events import unpack
from replicated_exchange.oms.commands import Command, as_tuples

WAITING_MAX = 200_000
"""Most commands that wait. The gateways stop reading from a session long before; beyond the limit,
the oldest command is carried out at once, with all the work that it waits for."""


class Waiter(NamedTuple):
    """One waiting command, or with the command () the rest of one that has begun."""

    number: int
    """Counts the commands in the order of the log. One that has begun has 0, and one that gives way
    gets a new number."""
    time_ns: int
    symbol: str
    """The instrument in whose line it stands; "" if it only waits for its session."""
    request: Command | bytes
    """The compiled core leaves the command as msgpack."""

    @property
    def command(self) -> Command:
        request = self.request
        command: Command = unpack(request) if isinstance(request, bytes) else request
        return command


_First: TypeAlias = tuple[int, str]
"""The number of a session's first command, and the session."""


class Waiting:
    """A queue for each session that waits.

    The next command is the oldest of those that are first in their queue and may run. That follows
    from the replicated fields alone. The other fields only spare `take` a second look at a session
    that it has found blocked.
    """

    __slots__ = (
        "_blocked",
        "_gave_way",
        "_last_number",
        "_paused_ns",
        "_ready",
        "_resting",
        "_stopped",
        "canceled_early",
        "count",
        "lines",
        "owed",
        "paused",
        "queues",
        "reserved",
    )

    def __init__(self, rows: Iterable[Sequence[Any]] = ()) -> None:
        """Restore from the result of `rows`. Lists are accepted for tuples."""
        rest = iter(rows)
        self._last_number: int
        self._paused_ns: int
        self._last_number, self._paused_ns, paused, early, *more = next(rest, (0, 0, (), ()))
        gave_way, reserved = as_tuples(more) or ((), ())
        self._gave_way: dict[str, int] = dict(gave_way)
        """By session: the last number when it gave way."""
        self.reserved: dict[str, dict[Hashable, None]] = {
            symbol: dict.fromkeys(lanes) for symbol, lanes in reserved
        }
        """The instruments whose commands wait for mass cancels, with the lanes of these."""
        self.canceled_early: dict[tuple[str, str], int] = {(s, symbol): n for s, symbol, n in early}
        """By session and the request's symbol: the orders that were canceled ahead of a waiting
        mass cancel, for its answer (oms.handlers.early_cancels)."""
        self.paused: dict[str, None] = dict.fromkeys(paused)
        """The sessions that have used up their share of the entry with the time `_paused_ns`."""
        self.queues: dict[str, deque[Waiter]] = {}
        self.lines: Counter[str] = Counter()
        """The number of commands in the line of each instrument that has any."""
        self.count = 0
        self.owed = 0
        """The units of waiting commands that follow the current command. 0 between commands."""
        for session, *fields in rest:
            self._append(session, Waiter(*as_tuples(fields)))
        self._ready: list[_First] = [(each[0].number, name) for name, each in self.queues.items()]
        heapify(self._ready)
        self._blocked: dict[str, list[_First]] = {}
        """By the busy instrument."""
        self._resting: list[_First] = []
        """Paused, or in a line behind a paused session."""
        self._stopped: dict[str, int] = {}
        """By instrument: the number of the paused command that stops its line."""

    def rows(self) -> Iterator[tuple[Any, ...]]:
        if self._last_number or self.paused or self.queues or self.reserved:
            reserved = tuple((symbol, tuple(lanes)) for symbol, lanes in self.reserved.items())
            since_7 = tuple(self._gave_way.items()), reserved
            early = tuple((*key, count) for key, count in self.canceled_early.items())
            yield (
                self._last_number,
                self._paused_ns if self.paused else 0,
                tuple(self.paused),
                early,
                *(since_7 if any(since_7) else ()),
            )
            for session, queue in self.queues.items():
                yield from ((session, *each[:-1], each.command) for each in queue)

    def has(self, session: str) -> bool:
        """Whether a new command of this session must wait, whatever its instrument."""
        return session in self.queues or session in self.paused

    def add(self, session: str, time_ns: int, symbol: str, command: Command) -> None:
        """Queue a command behind those of its session."""
        self._last_number += 1
        if session not in self.queues:
            heappush(self._ready, (self._last_number, session))
        self._append(session, Waiter(self._last_number, time_ns, symbol, command))

    def put_back(self, session: str, time_ns: int, line: str, command: Command) -> None:
        """Let the command that has just run wait ahead of its session's others. `go_on` must
        follow."""
        waiter = Waiter(0, time_ns, line, command)
        self.queues.setdefault(session, deque()).appendleft(waiter)
        self._count(waiter, 1)

    def _append(self, session: str, waiter: Waiter) -> None:
        self.queues.setdefault(session, deque()).append(waiter)
        self._count(waiter, 1)

    def _count(self, waiter: Waiter, change: int) -> None:
        self.count += change
        if waiter.symbol:
            self.lines[waiter.symbol] += change
            if not self.lines[waiter.symbol]:
                del self.lines[waiter.symbol]

    def take(self, busy_symbol: Callable[[str, Waiter], str]) -> tuple[str, Waiter] | None:
        """Remove and return the next command with its session, or None if none may run.
        `busy_symbol` returns a command's instrument if that is busy. `go_on` must follow."""
        while self._ready:
            if (taken := self.take_first(busy_symbol)) is not None:
                return taken
        return None

    def take_first(self, busy_symbol: Callable[[str, Waiter], str]) -> tuple[str, Waiter] | None:
        """One step of `take`: if the oldest command may not run, set its session aside."""
        number, session = first = heappop(self._ready)
        waiter = self.queues[session][0]
        if session in self.paused and waiter.request:
            if waiter.symbol:
                self._stopped[waiter.symbol] = min(number, self._stopped.get(waiter.symbol, number))
            self._resting.append(first)
        elif self._stopped.get(waiter.symbol, number) < number:
            self._resting.append(first)
        elif symbol := busy_symbol(session, waiter):
            # It stays in this line even if its order ends meanwhile.
            self._count(waiter, -1)
            self.queues[session][0] = waiter = waiter._replace(symbol=symbol)
            self._count(waiter, 1)
            self._blocked.setdefault(symbol, []).append(first)
        else:
            self._count(self.queues[session].popleft(), -1)
            return session, waiter
        return None

    @property
    def is_owed_more(self) -> bool:
        """Whether `take_first` is due before the next command of the log."""
        return self.owed > 0 and bool(self._ready)

    def leave_lines(self, session: str, symbols: Container[str]) -> None:
        """Take the commands of a session out of the lines of these instruments, so that they hold
        up nobody else. They keep their order in the session."""
        if self.lines and any(each.symbol for each in self.queues.get(session, ())):
            queue, self.queues[session] = self.queues[session], deque()
            for waiter in queue:
                self._count(waiter, -1)
                leaves = waiter.request and waiter.symbol in symbols
                self._append(session, waiter._replace(symbol="") if leaves else waiter)

    def give_way(self, session: str, passes: Callable[[Command], bool]) -> None:
        """Put a session's next command behind all that wait now, and its commands that pass in
        front of that one. `passes` gets each command only once. `go_on` must follow."""
        queue, seen = self.queues.get(session), self._gave_way.get(session, 0)
        if not queue or not queue[0].number:
            return
        new = [*takewhile(lambda each: each.number > seen, reversed(queue))]
        for _ in new:
            queue.pop()
        ahead: list[Waiter] = []
        for waiter in reversed(new):
            (ahead if passes(waiter.command) else queue).append(waiter)
        self._last_number += 1
        if queue:
            queue[0] = queue[0]._replace(number=self._last_number)
        queue.extendleft(reversed(ahead))
        self._gave_way = {name: n for name, n in self._gave_way.items() if name in self.queues}
        self._gave_way[session] = self._last_number

    def go_on(self, session: str, time_ns: int, unfinished: str) -> None:
        """Note that a session's command has run. If it has left work in the instrument
        `unfinished`, the session waits for that."""
        if unfinished:
            rest = Waiter(0, time_ns, unfinished, ())
            self.queues.setdefault(session, deque()).appendleft(rest)
            self._count(rest, 1)
        if queue := self.queues.get(session):
            heappush(self._ready, (queue[0].number, session))
        else:
            self.queues.pop(session, None)

    def release(self, symbol: str) -> None:
        """Note that an instrument is no longer busy."""
        for first in self._blocked.pop(symbol, ()):
            heappush(self._ready, first)

    def end_reservations(self, lane: Hashable) -> None:
        """Note that the first mass cancel of a lane has ended, or has been replaced."""
        for symbol in [symbol for symbol, lanes in self.reserved.items() if lane in lanes]:
            del self.reserved[symbol][lane]
            if not self.reserved[symbol]:
                del self.reserved[symbol]
                self.release(symbol)

    def pause(self, session: str, now_ns: int) -> None:
        """Let a session wait for the next entry."""
        self.paused[session] = None
        self._paused_ns = now_ns

    def end_pauses(self, now_ns: int, lasts: Callable[[str], bool]) -> Iterable[str]:
        """End the pauses of an entry before this time, except for the sessions whose pause `lasts`.
        Return all sessions that were paused."""
        if now_ns == self._paused_ns:
            return ()
        ended, self.paused = self.paused, dict.fromkeys(filter(lasts, self.paused))
        if self.paused:
            self._paused_ns = now_ns
        for first in self._resting:
            heappush(self._ready, first)
        self._resting, self._stopped = [], {}
        return ended
