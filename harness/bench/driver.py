"""Drives the sessions of a load in a closed loop (a window) or an open loop (a rate).

It uses select(), whose timeout is exact to a microsecond; an event loop's is a millisecond.
"""

from __future__ import annotations

import select
import time
from array import array
from collections.abc import Callable, Sequence
from dataclasses import dataclass
from typing import Any, Final

from replicated_exchange.harness.bench.figures import NS_PER_S
from replicated_exchange.harness.bench.flow import SWEEP_EVERY_NS, Sweeps
from replicated_exchange.harness.bench.market_load import Members
from replicated_exchange.harness.bench.session import Connection, LoadError, LoadSession
from replicated_exchange.harness.deadlines import scaled

Sender = LoadSession | Members
TICK_NS: Final = 500_000
"""At a rate, requests are due in groups, one group per tick."""
_LONGEST_WAIT_NS: Final = 50_000_000
_IDLE_NS: Final = NS_PER_S
_QUESTION_TIMEOUT_S: Final = scaled(20.0)


@dataclass(frozen=True, slots=True)
class Schedule:
    """When requests are due at a rate. Request n of session i of N is number n * N + i of all."""

    per_s: int
    sessions: int
    start_ns: int

    def due(self, now_ns: int) -> int:
        """How many requests of all sessions are due by now."""
        ticks = (now_ns - self.start_ns) // TICK_NS
        return ticks * TICK_NS * self.per_s // NS_PER_S + 1 if ticks >= 0 else 0

    def due_of(self, session: int, due: int) -> int:
        """How many of the first `due` requests are this session's (from 0)."""
        return (due - session + self.sessions - 1) // self.sessions

    def due_ns(self, number: int) -> int:
        """When request `number` of all (from 0) is due: the first tick that is late enough."""
        ticks = -(-number * NS_PER_S // (self.per_s * TICK_NS))
        return self.start_ns + ticks * TICK_NS

    def times_ns(self, session: int, count: int) -> array[int]:
        """When the first `count` requests of a session were due."""
        return array("q", [self.due_ns(n * self.sessions + session) for n in range(count)])


class Driver:
    """Sends and receives for several sessions in the calling thread."""

    def __init__(
        self,
        sessions: Sequence[Sender],
        readers: Sequence[Connection] = (),
        sweepers: Sequence[Sender] = (),
    ) -> None:
        """`readers` only receive. `sweepers` send their rounds by the clock, in either loop."""
        self.sessions = sessions
        self._sweepers = sweepers
        self._senders = [*sessions, *sweepers]
        self.sweep_clock_ns: Callable[[], int] = time.perf_counter_ns
        self._sweep_ns = 0
        self._readers = readers
        self._by_descriptor: dict[int, Any] = {
            each.fileno(): each for each in (*self._senders, *readers)
        }
        self._descriptors = list(self._by_descriptor)
        self._keep_alive_ns = 0
        self.lags_ns = array("q")
        """At a rate: how late the first request of each group left. Large values mean that this
        process got no CPU, or that the exchange did not read."""
        self._schedule: Schedule | None = None
        self.is_stopped = False
        """Another thread sets this to end a load early."""

    @property
    def recorded_bytes(self) -> int:
        return sum(each.recording.size for each in (*self._senders, *self._readers))

    def closed(self, window: int, until: Callable[[], bool]) -> None:
        """Keep `window` requests of each session unanswered until `until()`. Raises LoadError."""
        for session in self.sessions:
            self._send_now(session, window)
        while not (self.is_stopped or until()):
            for session, answered in self._exchange(self._sweep()):
                if session not in self._sweepers:
                    self._send_now(session, answered)

    def bursts(self, size: int, every_ns: int, first_ns: int, until_ns: int) -> None:
        """Let each session send `size` requests at fixed times. Raises LoadError."""
        for due_ns in range(first_ns, until_ns, every_ns):
            while (wait_ns := due_ns - time.perf_counter_ns()) > 0:
                self._exchange(wait_ns)
            for session in self.sessions:
                self._send_now(session, size)

    def _sweep(self) -> int:
        """Send the sweepers' round if it is due; returns the time until the next one. A round that
        this process has missed altogether is left out."""
        if not self._sweepers:
            return _LONGEST_WAIT_NS
        now_ns = self.sweep_clock_ns()
        if now_ns >= self._sweep_ns:
            self._sweep_ns = (now_ns // SWEEP_EVERY_NS + 1) * SWEEP_EVERY_NS
            for session in self._sweepers:
                self._send_now(session, Sweeps.round_at(session.sent))
        return self._sweep_ns - now_ns

    @staticmethod
    def _send_now(session: Sender, count: int) -> None:
        now_ns = time.perf_counter_ns()
        session.sent_ns.extend([now_ns] * session.send(count))

    def opened(self, per_s: int, until_ns: int) -> None:
        """Send `per_s` requests a second until `until_ns`, regardless of answers. Raises LoadError.

        `sent_ns` holds the due times, so a request that left late counts as having waited. It is
        filled when settle() ends or this call fails.
        """
        schedule = Schedule(per_s, len(self.sessions), time.perf_counter_ns() + TICK_NS)
        self._schedule = schedule
        try:
            while (now_ns := time.perf_counter_ns()) < until_ns and not self.is_stopped:
                due = schedule.due(now_ns)
                self._send_due(schedule, due, now_ns)
                wait_ns = min(self._sweep(), schedule.due_ns(due) - time.perf_counter_ns())
                self._exchange(min(wait_ns, until_ns - now_ns))
        except LoadError:
            self._fill_in_due_times()
            raise

    def _send_due(self, schedule: Schedule, due: int, now_ns: int) -> None:
        """Send the first `due` requests of all, as far as they have not been sent."""
        first_unsent, sessions = due, len(self.sessions)
        for number, session in enumerate(self.sessions):
            oldest = session.sent * sessions + number
            if oldest < due:
                first_unsent = min(first_unsent, oldest)
                if session.may_send:
                    session.send(schedule.due_of(number, due) - session.sent)
        if first_unsent < due:
            self.lags_ns.append(now_ns - schedule.due_ns(first_unsent))

    def _fill_in_due_times(self) -> None:
        """Call it after the last answer: it takes 0.1 s per million requests, which would delay
        answers."""
        if self._schedule is not None:
            for number, session in enumerate(self.sessions):
                session.sent_ns = self._schedule.times_ns(number, session.sent)

    def drain(self, timeout_s: float) -> bool:
        """Wait until every request is answered; False on a timeout. Raises LoadError."""
        return self._wait(lambda session: session.answered >= session.sent, timeout_s)

    def settle(self, timeout_s: float) -> bool:
        """Stop sending and wait until every session has all its messages; False on a timeout.
        Raises LoadError."""
        try:
            if not self.drain(timeout_s):
                return False
            # Twice, because one session's last request may cause a report to another session.
            return self._ask_all() and self._ask_all()
        finally:
            self._fill_in_due_times()

    def settle_readers(self, timeout_s: float) -> bool:
        """Wait until the scanner of each reader is settled; False on a timeout. Raises
        LoadError."""
        return self._wait(lambda _: all(one.scanner.settled for one in self._readers), timeout_s)

    def _ask_all(self) -> bool:
        for session in self._senders:
            session.ask_whether_that_is_all()
        return self._wait(lambda session: session.is_settled, _QUESTION_TIMEOUT_S)

    def _wait(self, is_done: Callable[[Sender], bool], timeout_s: float) -> bool:
        deadline_ns = time.perf_counter_ns() + int(timeout_s * NS_PER_S)
        while not all(map(is_done, self._senders)):
            self._exchange(_LONGEST_WAIT_NS)
            if time.perf_counter_ns() > deadline_ns:
                return False
        return True

    def _exchange(self, wait_ns: int) -> list[tuple[Sender, int]]:
        """Wait at most `wait_ns` for sockets; returns the number of new answers of each session."""
        full = [session for session in self._senders if session.unsent]
        wait_s = max(0, min(wait_ns, _LONGEST_WAIT_NS)) / NS_PER_S
        readable, writable, _ = select.select(self._descriptors, full, (), wait_s)
        for session in writable:
            session.flush()
        answers = []
        for descriptor in readable:
            session = self._by_descriptor[descriptor]
            if count := session.receive():
                answers.append((session, count))
        if not readable and (now_ns := time.perf_counter_ns()) > self._keep_alive_ns:
            self._keep_alive_ns = now_ns + _LONGEST_WAIT_NS
            for session in self._senders:
                session.stay_alive(now_ns, _IDLE_NS)
        return answers
