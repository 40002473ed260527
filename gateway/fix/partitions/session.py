"""The state of a common session in each partition.

A partition keeps the highest MsgSeqNum that became one of its commands, so it must learn of each
restart of the numbers, even if it is away then. The store therefore has a mark for each partition
that says which of its `resets` the partition knows. While that is an earlier one, OpenSession sets
the reset flag, and no request goes to the partition until the mark is written.
"""

from __future__ import annotations

from collections import deque
from collections.abc import Hashable
from functools import cached_property
from typing import NamedTuple

from replicated_exchange import native
from replicated_exchange.gateway.fix.client_session import ClientSession, TimedEvent, Unanswered
from replicated_exchange.gateway.fix.partitions.joins import Join
from replicated_exchange.gateway.fix.partitions.used_ids import UsedIds
from replicated_exchange.gateway.fix.session_layer.session import Received
from replicated_exchange.gateway.fix.session_layer.store import SessionStore
from replicated_exchange.oms.events import SessionRestored
from replicated_exchange.protocols.fix import Frames


class Request(NamedTuple):
    """A message for one partition, or with `join` that partition's share of one."""

    received: Received
    received_ns: int
    join: Join | None = None
    is_diverted: bool = False
    """Whether it goes to the partition that has its ID, to be rejected there."""


class Leg:
    """One session in one partition.

    `opening` is the number of an OpenSession that is unanswered, and `verdict` the latest answer to
    one. `covered` is the partition's highest MsgSeqNum when it first opened the session for this
    connection. `parked` are the requests that wait for that.
    """

    def __init__(self, number: int) -> None:
        self.number = number
        self.is_down = False
        """Whether new requests are rejected."""
        self.is_open = False
        self.may_be_open = True
        """Whether the partition needs a CloseSession."""
        self.opening: int | None = None
        self.is_reset = False
        """The reset flag of the latest OpenSession."""
        self.verdict: TimedEvent | None = None
        self.refusals = 0
        self.retry_ns = 0
        self.covered: int | None = None
        self.canceling: int | None = None
        """The number of the CloseSession that makes up for a cancel on disconnect."""
        self.waits = self.logon_has_passed = False
        self.unanswered = Unanswered()
        self.parked: deque[Request] = deque()
        self.ids = UsedIds()
        self.unclaimed: dict[Hashable, TimedEvent] = {}
        """Answers to joined requests of an earlier process, by their keys."""

    def leave(self) -> None:
        """The connection or its numbers have ended."""
        self.is_open, self.opening, self.verdict, self.covered = False, None, None, None
        self.refusals = self.retry_ns = 0


def note_numbers(store: SessionStore, partition: int, event_seq: int) -> None:
    """Record that a partition counts with the present numbers from this event on."""
    store.append_mark(f"numbers {partition}", store.resets + 1)
    store.append_mark(f"numbers {partition} since", event_seq)


class PartitionedSession(ClientSession):
    """`unanswered` stays empty, and `opening` None: each leg has its own."""

    logon_seq = 0
    """The MsgSeqNum of the Logon. An earlier message may be in the log of its partition."""
    is_opening = False
    """Whether the Logon waits for the partitions."""
    wanted: tuple[Leg, ...] = ()
    """The legs of the message that is next on the connection."""
    _day_began = ""
    _delayed_from = 0

    @cached_property
    def legs(self) -> list[Leg]:
        count = 1 if self.settings.is_tied else self._gateway.partitions
        return [Leg(number) for number in range(count)]

    @cached_property
    def joins(self) -> list[Join]:
        return []

    @cached_property
    def unchecked(self) -> deque[Request]:
        """A request that may be a duplicate, and those that have arrived behind it."""
        return deque()

    @cached_property
    def _id_sets(self) -> list[list[native.core.IdSet]]:
        return [leg.ids.sets for leg in self.legs]

    @property
    def pending(self) -> int:
        return len(self.unchecked) + sum(
            leg.unanswered.count + len(leg.parked) for leg in self.legs
        )

    @property
    def unprocessed_from(self) -> int:
        """The first message that the client must resend after a crash: a delayed one, or one that
        a partition has yet to answer."""
        first = self._delayed_from or self.fix.next_in
        if self.unchecked:
            first = min(first, self.unchecked[0].received.seq)
        for leg in self.legs:
            if leg.unanswered.count:
                first = min(first, leg.unanswered.first_seq)
            if leg.parked:
                first = min(first, leg.parked[0].received.seq)
        for join in self.joins:
            first = min(first, join.seq or first)
        return first

    @unprocessed_from.setter
    def unprocessed_from(self, seq: int) -> None:
        self._delayed_from = seq

    def receive_routed(
        self,
        frames: Frames,
        placement: dict[str, int],
        rooms: list[int],
        now_ns: int,
        received_ns: int,
    ) -> tuple[int, list[tuple[int, int, bytes]]]:
        """As receive_frequent(), with the commands of native.core.fix_routed_commands."""
        fix = self.fix
        if len(rooms) == 1:  # a tied session has nothing to look up
            first_seq = fix.next_in
            count, commands = self.receive_frequent(frames, rooms[0], now_ns, received_ns)
            return count, [(count, first_seq, commands)]
        allowance = fix.allowance(received_ns)
        if allowance is None or fix.next_in <= self.store.highest_answered or self.unchecked:
            return 0, []
        for leg in self.legs:
            if not (leg.ids.is_read or leg.is_down):
                return 0, []
        frames.start, count, cancels, routed = native.core.fix_routed_commands(
            self.translator, frames.data, frames.start, frames.stop, placement, rooms,
            self._id_sets, allowance,
        )  # fmt: skip
        if count:
            fix.received_allowed(count, cancels, now_ns, received_ns)
        return count, routed

    def needs_reset(self, leg: Leg) -> bool:
        return self.store.marks.get(f"numbers {leg.number}") != self.store.resets + 1

    def doubt_numbers(self, leg: Leg, restored: SessionRestored | None = None) -> None:
        """The partition has other numbers, or a restore may have brought them back."""
        since = self.store.marks.get(f"numbers {leg.number} since", 0)
        if restored is None or restored.last_event_seq < since < restored.next_event_seq:
            self.store.append_mark(f"numbers {leg.number}", 0)

    def owes_cancel(self, leg: Leg) -> bool:
        """Whether a connection with cancel on disconnect has never reached the partition."""
        return bool(self.store.marks.get(f"cancel {leg.number}"))

    def set_owes_cancel(self, leg: Leg, *, owes: bool) -> None:
        if owes != self.owes_cancel(leg):
            self.store.append_mark(f"cancel {leg.number}", owes)

    def begin_trading_day(self, transact_time: str) -> None:
        """Each partition starts the day, and one that was away reports it late."""
        if transact_time > self._day_began:
            self._day_began = transact_time
            super().begin_trading_day(transact_time)

    def reset_numbers(self, event_seq: int, version: str, now_ns: int) -> None:
        super().reset_numbers(event_seq, version, now_ns)
        self._forget_numbers()

    def restart_numbers(self, event_seq: int, period_s: int, sending_time: str) -> None:
        super().restart_numbers(event_seq, period_s, sending_time)
        self._forget_numbers()

    def _forget_numbers(self) -> None:
        for leg in self.legs:
            if leg.waits:
                leg.unanswered.forget_seqs()
            else:
                leg.unanswered = Unanswered()
        for join in self.joins:
            join.seq = 0
