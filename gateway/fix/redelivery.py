"""After a reset that the exchange has demanded, the client gets the reports that it may lack.

The Logon waits while the gateway writes the next file of the session's store: the answer to the
Logon, News(B), and the stored reports that have no receipt (receipts.py), with PossResend(97)=Y.
That file then replaces the store atomically, so a kill leaves the reports in the old file or in the
new one. A client that resets again before it has answered a TestRequest gets them again.

The reports are copied in pieces, one piece for all sessions in each turn of the loop. A report that
was stored in another FIX version than that of the Logon is made again from its event.
"""

from __future__ import annotations

import asyncio
from bisect import bisect_left
from collections.abc import Awaitable, Callable
from typing import Any, Final, TypeAlias

from replicated_exchange.cluster.machine import system
from replicated_exchange.cluster.server.failures import report_failure
from replicated_exchange.gateway.fix.application.dialects import Dialect
from replicated_exchange.gateway.fix.application.failed_reports import report_or_news
from replicated_exchange.gateway.fix.application.open_requests import Notes
from replicated_exchange.gateway.fix.application.report_templates import Reporter
from replicated_exchange.gateway.fix.application.texts import Message, news
from replicated_exchange.gateway.fix.receipts import Receipt
from replicated_exchange.gateway.fix.session_layer.store import (
    NextFile,
    SessionStore,
    StoredMessage,
)
from replicated_exchange.protocols.fix import (
    FixEncoder,
    format_utc_timestamp,
    parse_message,
    possible_resend,
)
from replicated_exchange.protocols.fix_dictionary import FIX50, FIX50SP1

_PIECE: Final = 500
_SAMPLE: Final = 32
"""Messages that the search for the first missing report reads at one place."""
_INCOMPLETE: Final = news(
    "Some reports from before the reset cannot be sent again",
    "Request the status of your orders, and compare your trades with your statement",
)

AskForEvents: TypeAlias = Callable[[int], Awaitable[Any]]
"""Returns the nodes' answer to the query for a session's events from this number on."""

logger = system.logger(__name__)


def first_missing(store: SessionStore, receipt: Receipt, most: int) -> tuple[int, bool]:
    """A MsgSeqNum among the last `most` before which the client lacks no report, and True; or the
    first of these numbers and False, if it may lack earlier ones."""

    def may_be_behind(seq: int) -> bool:
        sample = store.read_sent(seq, min(seq + _SAMPLE, store.next_out) - 1)
        first = next((each.event_seq for each in sample if each.event_seq), None)
        return first is None or not receipt.is_proven(first)

    if all(map(receipt.is_proven, (store.last_event_seq, *store.further.values()))):
        return store.next_out, True
    oldest = max(store.oldest_seq, store.next_out - most)
    passed = bisect_left(range(oldest, store.next_out), True, key=may_be_behind)
    # A store that was built again has the reports of several partitions in another order.
    return oldest + (0 if store.further else passed), passed > 0 or oldest == store.oldest_seq


class Redelivery:
    """The next file of one session. The store must not be reset until `finish` or `discard`."""

    def __init__(
        self,
        store: SessionStore,
        receipt: Receipt,
        dialect: Dialect,
        encoder: FixEncoder,
        reporter: Reporter,
        most: int,
    ) -> None:
        self._dialect = dialect
        self._store, self._receipt = store, receipt
        self._encoder, self._reporter = encoder, reporter
        self._dictionary = dialect.dictionary
        self._begin = f"8={self._dictionary.begin_string}\x01".encode()
        self._first_new_seq = store.next_out
        self._next_seq, self._is_complete = first_missing(store, receipt, most)
        self._file = NextFile(store)
        self._events: dict[int, tuple[int, Any]] = {}
        self._known = range(0)
        """The events of the session with these numbers are in `_events`, if the nodes have them."""
        self.report_count = 0

    @property
    def left(self) -> int:
        """The number of stored messages that are still to be read."""
        return self._store.next_out - self._next_seq

    def add(self, message: Message, now_ns: int, *, is_admin: bool = False) -> None:
        """Add a message that reports no event."""
        frame = self._encoder.encode(*message, self._file.next_out, format_utc_timestamp(now_ns))
        self._file.append(frame, 0, is_admin=is_admin)

    def copy_piece(self, now_ns: int) -> int:
        """Copy some reports. Returns an event that `take_events` must supply first, or 0."""
        sending_time, wanted = format_utc_timestamp(now_ns), 0
        first, last = self._next_seq, self._next_seq + min(self.left, _PIECE) - 1
        for message in self._store.read_sent(first, last) if first <= last else ():
            if self._receipt.is_missing(message.event_seq):
                if not (self._has_version(message) or message.event_seq in self._known):
                    wanted = message.event_seq
                    break
                self._copy(message, sending_time)
            self._next_seq = message.seq + 1
        return wanted

    def _has_version(self, message: StoredMessage) -> bool:
        """Whether the client can take a stored report. Three versions share FIXT.1.1, and the
        latest of them has all fields of the others."""
        if not message.frame.startswith(self._begin):
            return False
        if self._dictionary not in (FIX50, FIX50SP1) or message.seq >= self._first_new_seq:
            return True
        return self._dictionary.validate(parse_message(message.frame)) is None

    def take_events(self, first: int, answer: Any) -> None:
        """Take the nodes' answer to a query for the events from number `first` on."""
        found, end, _ = answer
        self._events = {event_seq: (time_ns, event) for event_seq, time_ns, event in found}
        self._known = range(first, end)

    def _copy(self, message: StoredMessage, sending_time: str) -> None:
        event_seq, seq = message.event_seq, self._file.next_out
        if is_copy := self._has_version(message):
            frame = possible_resend(message.frame, seq, sending_time)
        elif event_seq in self._events:
            time_ns, event = self._events[event_seq]
            at, dialect = format_utc_timestamp(time_ns), self._dialect
            msg_type, body = report_or_news(self._reporter, event, event_seq, at, dialect, Notes())
            frame = self._encoder.encode(msg_type, f"97=Y\x01{body}", seq, sending_time)
        else:
            self._is_complete = False
            return
        self._file.append(frame, event_seq, is_copy=is_copy)
        self.report_count += 1

    def finish(self, now_ns: int) -> NextFile:
        """Copy the reports that were stored since the last piece. They have the Logon's version."""
        while self.left:
            wanted = self.copy_piece(now_ns)
            assert not wanted, f"{self._store.path}: event {wanted} has another version"
        if not self._is_complete:
            text = "%s: some unconfirmed reports cannot be resent; a News message warns the client"
            logger.warning(text, self._store.path.stem)
            self.add(_INCOMPLETE, now_ns)
        return self._file

    def discard(self) -> None:
        self._file.discard()


class Redeliveries:
    """Copies for all sessions that wait. The shortest goes first, so that each Logon is answered as
    early as possible. A session that waits for the nodes holds up no other."""

    def __init__(self, clock_ns: Callable[[], int]) -> None:
        self._clock_ns = clock_ns
        self._tasks: dict[Redelivery, asyncio.Task[None]] = {}
        self._ready: dict[Redelivery, asyncio.Event] = {}

    def start(
        self, one: Redelivery, ask: AskForEvents, done: Callable[[bool], None], wanted: int
    ) -> None:
        """Continue a redelivery whose last piece has returned `wanted`. `done(False)` means that
        the nodes have not answered."""
        self._tasks[one] = task = asyncio.create_task(self._run(one, ask, done, wanted))
        task.add_done_callback(report_failure)

    def cancel(self, one: Redelivery) -> None:
        if (task := self._tasks.pop(one, None)) is not None:
            task.cancel()

    async def _run(
        self, one: Redelivery, ask: AskForEvents, done: Callable[[bool], None], wanted: int
    ) -> None:
        while one.left:
            if wanted:
                try:
                    one.take_events(wanted, await ask(wanted))
                except (TimeoutError, ValueError) as error:
                    logger.warning("event %d cannot be read again: %r", wanted, error)
                    break
            await self._turn(one)
            wanted = one.copy_piece(self._clock_ns())
        del self._tasks[one]
        done(not one.left)

    async def _turn(self, one: Redelivery) -> None:
        self._ready[one] = turn = asyncio.Event()
        if len(self._ready) == 1:
            asyncio.get_running_loop().call_soon(self._give_turn)
        try:
            await turn.wait()
        finally:
            self._ready.pop(one, None)

    def _give_turn(self) -> None:
        if self._ready:
            self._ready.pop(min(self._ready, key=lambda each: each.left)).set()
        if self._ready:
            asyncio.get_running_loop().call_soon(self._give_turn)
