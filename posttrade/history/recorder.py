"""Events to the ITCH messages, trades and quotes of each date. Pure.

The feed has one sequence for all days, and without a schedule a single endless day. A file must
stand alone, so the recorder frames each date as Nasdaq does:

* It opens a date with O, S, the directory, the trading states and all resting orders. It drops the
  messages with which the feed repeats these.
* Between two trading days, a date opens with the next day. Until then cancels change only the
  books, and Broken Trade messages wait.
* It drops the feed's C, because corrections may follow. `closing_messages` ends a date.
* Timestamps are the time of day at the exchange.
"""

from __future__ import annotations

import json
from array import array
from collections import defaultdict
from collections.abc import Callable, Iterable, Mapping, Sequence
from dataclasses import astuple, dataclass, field
from datetime import datetime, tzinfo
from typing import Any, Final, NamedTuple, NotRequired, Protocol, TypedDict

from replicated_exchange import native
from replicated_exchange.cluster.interface import AppliedBatch
from replicated_exchange.cluster.reader import ReadBatch
from replicated_exchange.native.events import NumberedEvents, of_kinds
from replicated_exchange.oms import wire
from replicated_exchange.oms.calendar import Calendar
from replicated_exchange.oms.events import (
    Event,
    EventKind,
    OrderExecuted,
    SystemEventCode,
    TradeBusted,
)
from replicated_exchange.oms.events.market import SystemEvent as SystemEventOfLog
from replicated_exchange.oms.events.table import Category, kinds_of
from replicated_exchange.oms.settlement_dates import as_number, date_text
from replicated_exchange.posttrade.dates import ZoneChanges, with_changes
from replicated_exchange.posttrade.history.rows import Bust, Day
from replicated_exchange.protocols import itch50
from replicated_exchange.protocols.binaryfile import frame, unframe
from replicated_exchange.protocols.itch50_messages import OrderDelete, SystemEvent

KINDS: Final = kinds_of([Category.MARKET]) | {int(EventKind.ORDER_EXECUTED)}
"""The events that the feed is made of."""

_NS_PER_S: Final = 1_000_000_000
_A, _B, _C, _D, _E, _H, _P, _Q, _R, _S, _U, _V, _X, _Y = b"ABCDEHPQRSUVXY"
_STANDING: Final = (_R, _H, _Y, _V)
"""Messages that hold until the next one of their type and instrument, in the opening's order."""
_OF_THE_NIGHT: Final = (_D, _U, _X, _B, _S, *_STANDING)
_BUSTS: Final = frozenset({int(EventKind.TRADE_BUSTED)})
_MESSAGES_PER_RUN: Final = 10_000
_QUOTE_FIELDS: Final = 5
"""Of a row, behind its time and its message."""
_STATE_AT: Final = 19
_FIELDS_AT: Final = 11
_add, _executed, _executed_with_price, _cancel, _delete, _replace, _trade, _cross = map(
    itch50.body_decoder, "AECXDUPQ"
)


class _Saved(TypedDict):
    """The JSON at the start of a snapshot. Those of earlier releases have no `zones`."""

    day: tuple[Any, ...] | None
    date: str
    time_ns: int
    zones: NotRequired[ZoneChanges]
    phase: str
    feed: Mapping[str, object]
    breaks: list[str]
    quoted: list[tuple[int, tuple[int, ...]]]


class Feed(Protocol):
    """marketdata.feed.ItchFeed, which this package may not import."""

    next_sequence_number: int

    @property
    def names(self) -> tuple[dict[int, bytes], dict[str, int]]: ...
    def messages(self, batch: AppliedBatch) -> Sequence[bytes]: ...
    def snapshot(self) -> Mapping[str, object]: ...
    def restore(self, state: Any) -> None: ...


class Orders(Protocol):
    """marketdata.feed_orders.FeedOrders. A side is twice the stock locate, plus 1 for a sell."""

    def add_side(self, side: int, stock: bytes, trades: bytearray, /) -> None: ...
    def enter(self, side: int, reference: int, shares: int, price: int, /) -> None: ...
    def remove(self, locate: int, reference: int, /) -> int: ...
    def take_off(self, locate: int, reference: int, shares: int, /) -> int: ...
    def find(self, reference: int, /) -> object | None: ...
    def in_sequence(self) -> Iterable[tuple[int, int, int, int]]: ...
    def quote(self, locate: int, /) -> tuple[int, int, int, int]: ...
    def apply_quoted(self, messages: Sequence[bytes], place: int, changed: set[int], /) -> int: ...


def _by_symbol() -> dict[str, array[int]]:
    return defaultdict(lambda: array("q"))


@dataclass(slots=True)
class Recorded:
    """New rows. Messages are in runs, and each has its length before it. Trades and quotes are by
    symbol, with the fields of all rows in one array."""

    runs: list[bytes] = field(default_factory=list)
    trades: dict[str, array[int]] = field(default_factory=_by_symbol)
    quotes: dict[str, array[int]] = field(default_factory=_by_symbol)
    busts: list[Bust] = field(default_factory=list)

    def add_messages(self, messages: Sequence[bytes]) -> None:
        for at in range(0, len(messages), _MESSAGES_PER_RUN):
            self.runs.append(frame(messages[at : at + _MESSAGES_PER_RUN]))


class _Run(NamedTuple):
    """The core has taken the batches before `stop`, up to `time_ns`. `last` is the place of the
    last one with messages, or -1. It has applied `messages`, up to `number`, but not the `rest` of
    that batch. `rows` has each stock locate among them, with its trades and quotes."""

    stop: int
    time_ns: int
    last: int
    last_ns: int
    number: int
    messages: bytes
    rest: bytes
    rows: list[tuple[int, bytes, bytes]]


class Recorder:
    """Takes batches in order. Events before the first start of a day are ignored, because the books
    are unknown. The caller must `drain` before it passes a batch for which `changes_date` holds."""

    def __init__(self, zone: tzinfo, feed: Feed, orders: Orders, state: bytes = b"") -> None:
        """`feed` and `orders` are new. `state` is a result of `snapshot`. `zone` counts until the
        exchange has a zone."""
        self.day: Day | None = None
        """The newest date with messages."""
        self.date = ""
        """The date of the last batch."""
        self.calendar = Calendar(zone)
        self._feed, self._orders = feed, orders
        self._new = Recorded()
        self._time_ns = 0
        self._second, self._local = -1, ("", 0)
        self._phase = ""
        """The code of the feed's last System Event; "" before the first start of a day."""
        self._standing: dict[int, dict[int, bytes]] = {kind: {} for kind in _STANDING}
        self._symbols: dict[int, str] = {}
        self._states = bytearray()
        """The trading state of each stock locate."""
        self._waiting_breaks: list[bytes] = []
        self._quoted: dict[int, tuple[int, ...]] = {}
        self._changed: set[int] = set()
        self._arrived = bytearray()
        """The core appends trades here, as it does to marketdata.trades.BookTrades.arrived."""
        if state:
            self._restore(state)

    @property
    def time_ns(self) -> int:
        """The time of the last batch."""
        return self._time_ns

    @property
    def knows_books(self) -> bool:
        return bool(self._phase)

    def follow_gap(self, before: Recorder, event_seq: int) -> None:
        """Let this new recorder continue the days of another one, behind missing events. The file
        of that day deletes all its resting orders, and the next start of a day adds them again."""
        self.day, self.date, self._time_ns = before.day, before.date, before._time_ns
        self.follow(before.calendar.changes)
        if before.day and before.day.date == before.date and before._phase not in ("", "E", "C"):
            stamp = before.day.timestamp
            resting = before._orders.in_sequence()
            ends = [OrderDelete(side >> 1, 0, stamp, order) for side, order, _, _ in resting]
            before._write(before.day, [*map(itch50.encode, ends)])
            before.day.last_ns, before.day.revision = self._time_ns, event_seq
            self._new = before.drain()

    def follow(self, zone_changes: ZoneChanges | None) -> None:
        """Take the changes of the zone, before the batch that states them."""
        self.calendar, self._second = with_changes(self.calendar, zone_changes), -1

    def changes_date(self, batch: ReadBatch) -> bool:
        return self._date_and_time(batch.time_ns)[0] > self.date

    def take(self, batch: ReadBatch) -> None:
        """Record a batch. Raises ValueError if its events contradict the books."""
        self._time_ns = max(self._time_ns, batch.time_ns)
        date, timestamp = self._date_and_time(self._time_ns)
        self.date = date = max(self.date, date)
        first_event_seq, events = _without_numbers(batch)
        if not self._phase:
            events = _from_start_of_day(events)
        if not events:
            return
        day = self.day if self.day and self.day.date == date else None
        if day:  # the clock goes back when daylight saving time ends
            timestamp = max(timestamp, day.timestamp)
        applied = AppliedBatch(batch.log_index, 0, timestamp, first_event_seq, events)
        if not (messages := self._feed.messages(applied)):
            return
        if (busts := of_kinds(batch.events, _BUSTS)) and any(each[0] == _B for each in messages):
            self._note_busts(busts)
        if day is None:
            messages = self._pass_the_night(messages)
            if not messages:
                return
            day = self._open(date, timestamp, is_new_day=_starts_day(messages[0]))
        self._write(day, messages)
        day.last_ns, day.timestamp, day.revision = self._time_ns, timestamp, batch.position.number
        if not day.first_match:
            executions = (each for each in events if each[0] == EventKind.ORDER_EXECUTED)
            day.first_match = next(
                (wire.read(OrderExecuted, each).match_number for each in executions), 0
            )

    def take_usual(self, batches: list[ReadBatch], place: int) -> int:
        """Let the core `take` batches from `place` on, while they have only frequent events of one
        second of the open date. Return the place of the next batch."""
        day, orders = self.day, self._orders
        if not (native.IS_COMPILED and isinstance(orders, native.core.FeedOrders)):
            return place
        if not (day and day.first_match and self._phase):
            return place
        time_ns = max(self._time_ns, batches[place].time_ns)
        date, timestamp = self._date_and_time(time_ns)
        if self._second < 0 or not date == self.date == day.date:
            return place
        midnight_ns, end_ns = time_ns - timestamp, (self._second + 1) * _NS_PER_S
        times = self._time_ns, end_ns, midnight_ns, day.timestamp
        books = orders, self._feed.names, bytes(self._states)
        run = _Run(*native.core.record_history(*books, batches, place, times, day.messages))
        self._time_ns = run.time_ns
        if run.last >= 0:
            self._keep_run(day, run)
            day.last_ns, day.revision = run.last_ns, batches[run.last].position.number
            day.timestamp = max(day.timestamp, run.last_ns - midnight_ns)
        return run.stop

    def _keep_run(self, day: Day, run: _Run) -> None:
        new, symbols, rest = self._new, self._symbols, unframe(run.rest)
        self._arrived.clear()
        self._feed.next_sequence_number += run.number - day.messages + len(rest)
        day.messages = run.number
        if run.messages:
            new.runs.append(run.messages)
        for locate, trades, quotes in run.rows:
            if trades:
                new.trades[symbols[locate]].frombytes(trades)
            if quotes:
                (values := new.quotes[symbols[locate]]).frombytes(quotes)
                self._quoted[locate] = tuple(values[-_QUOTE_FIELDS:])
        if rest:
            self._changed.update(locate for locate, _, _ in run.rows)
            self._write(day, rest)

    def drain(self) -> Recorded:
        """Return the rows since the last call. All belong to `day`, except for busts."""
        new, self._new = self._new, Recorded()
        return new

    def snapshot(self) -> bytes:
        """The state after `drain`. O(resting orders)."""
        facts: _Saved = {
            "day": astuple(self.day) if self.day else None,
            "date": self.date,
            "time_ns": self._time_ns,
            "zones": self.calendar.changes,
            "phase": self._phase,
            "feed": {**self._feed.snapshot(), "dates": []},
            "breaks": [each.hex() for each in self._waiting_breaks],
            "quoted": list(self._quoted.items()),
        }
        return b"%b\n%b" % (json.dumps(facts).encode(), frame(self._books(bytes(6))))

    def _restore(self, state: bytes) -> None:
        head, _, books = state.partition(b"\n")
        facts: _Saved = json.loads(head)
        self._apply(unframe(books), Recorded(), 0)
        self._changed.clear()
        self.day = Day(*facts["day"]) if facts["day"] else None
        self.date = facts["date"]
        self._time_ns = facts["time_ns"]
        self._phase = facts["phase"]
        self.follow(facts.get("zones"))
        self._feed.restore(facts["feed"])
        self._waiting_breaks = [bytes.fromhex(each) for each in facts["breaks"]]
        self._quoted = {locate: tuple(quote) for locate, quote in facts["quoted"]}

    def _date_and_time(self, time_ns: int) -> tuple[str, int]:
        second, rest_ns = divmod(time_ns, _NS_PER_S)
        if second != self._second:
            date = self.calendar.date_of(time_ns)
            local = datetime.fromtimestamp(second, self.calendar.zone_at(time_ns))
            of_day_s = local.hour * 3_600 + local.minute * 60 + local.second
            if as_number(local) < date:  # a change of the zone has begun it before its midnight
                of_day_s = 0
            self._local = date_text(date), of_day_s * _NS_PER_S
            # The date may start within the second of such a change.
            is_whole = all(each.since_ns // _NS_PER_S != second for each in self.calendar.changes)
            self._second = second if is_whole else -1
        return self._local[0], self._local[1] + rest_ns

    def _note_busts(self, busts: Iterable[tuple[int, Event]]) -> None:
        for event_seq, event in busts:
            bust = wire.read(TradeBusted, event)
            self._new.busts.append(
                Bust(event_seq, bust.symbol, bust.match_number, bust.quantity, bust.price)
            )

    # --- the frame of a date ---

    def _pass_the_night(self, messages: Sequence[bytes]) -> Sequence[bytes]:
        """Apply the messages that precede the next trading day, and return the others."""
        if self._phase not in ("E", "C"):
            return messages
        start = next(
            (
                place
                for place, message in enumerate(messages)
                if message[0] not in _OF_THE_NIGHT or _starts_day(message)
            ),
            len(messages),
        )
        self._waiting_breaks += [each for each in messages[:start] if each[0] == _B]
        self._apply(messages[:start], Recorded(), 0)
        return messages[start:]

    def _open(self, date: str, timestamp: int, *, is_new_day: bool) -> Day:
        if is_new_day:
            self._on_system_event("O")
        stamp, in_market_hours = itch50.timestamp_field(timestamp), self._phase == "Q"
        opening = [
            *_system_events("OS", timestamp),
            *self._books(stamp),
            *(_stamped(each, stamp) for each in self._waiting_breaks),
            *_system_events("Q" * in_market_hours, timestamp),
        ]
        self._new.add_messages(opening)
        self._waiting_breaks, self._quoted, self._changed = [], {}, set(self._symbols)
        last_code = "Q" if in_market_hours else "S"
        self.day = Day(date, self._time_ns, self._time_ns, timestamp, last_code, len(opening))
        self._quote(self.day.messages)
        return self.day

    def _books(self, stamp: bytes) -> list[bytes]:
        """The messages that build the present books."""
        stocks = {locate: itch50.stock_field(symbol) for locate, symbol in self._symbols.items()}
        pack, codes = itch50.pack_add_order, (b"B", b"S")
        return [
            _stamped(each, stamp) for kind in _STANDING for each in self._standing[kind].values()
        ] + [
            pack(b"A", side >> 1, stamp, order, codes[side & 1], shares, stocks[side >> 1], price)
            for side, order, price, shares in self._orders.in_sequence()
        ]

    def _write(self, day: Day, messages: Sequence[bytes]) -> None:
        def is_written(code: str) -> bool:
            if code in ("O", "C", day.system_event):
                return False
            day.system_event = code
            return True

        day.messages = self._apply(messages, self._new, day.messages, is_written)
        self._quote(day.messages)

    # --- messages ---

    def _apply(
        self,
        messages: Sequence[bytes],
        new: Recorded,
        number: int,
        is_written: Callable[[str], bool] = lambda _: False,
    ) -> int:
        """Update the books, and add the messages and their trades to `new`, after message `number`.
        Returns the number of the last one. `is_written` selects System Events."""
        orders, symbols, changed = self._orders, self._symbols, self._changed.add
        time_ns, kept, trades = self._time_ns, list[bytes](), new.trades
        place, count = 0, len(messages)
        while place < count:
            if (stop := orders.apply_quoted(messages, place, self._changed)) > place:
                kept += messages[place:stop]
                self._keep_trades(messages, place, new, number)
                place, number = stop, number + stop - place
                if place == count:
                    break
            message, place = messages[place], place + 1
            kind = message[0]
            if kind == _A:
                locate, order, side, shares, _, price = _add(message)
                if orders.find(order) is not None:  # carried over, and part of the opening
                    continue
                orders.enter(locate << 1 | (side == b"S"), order, shares, price)
                changed(locate)
            elif kind == _D:
                locate, order = _delete(message)
                orders.remove(locate, order)
                changed(locate)
            elif kind == _E:
                locate, order, shares, match = _executed(message)
                price = orders.take_off(locate, order, shares)
                trades[symbols[locate]].extend((time_ns, number + 1, price, shares, match, _E))
                changed(locate)
            elif kind == _U:
                locate, order, new_order, shares, price = _replace(message)
                orders.enter(orders.remove(locate, order), new_order, shares, price)
                changed(locate)
            elif kind in (_X, _C):  # the trade of C is part of the auction's Q
                locate, order, shares, *_ = (_cancel if kind == _X else _executed_with_price)(
                    message
                )
                orders.take_off(locate, order, shares)
                changed(locate)
            elif kind == _P:
                locate, _, _, shares, _, price, match = _trade(message)
                trades[symbols[locate]].extend((time_ns, number + 1, price, shares, match, _P))
            elif kind == _Q:
                locate, shares, _, price, match, cross = _cross(message)
                if shares:
                    trades[symbols[locate]].extend(
                        (time_ns, number + 1, price, shares, match, cross[0])
                    )
            elif kind == _S:
                self._on_system_event(code := chr(message[-1]))
                if not is_written(code):
                    continue
            elif kind in _STANDING and not self._is_news(message):
                continue
            number += 1
            kept.append(message)
        new.add_messages(kept)
        return number

    def _keep_trades(
        self, messages: Sequence[bytes], start: int, new: Recorded, number: int
    ) -> None:
        """Add the trades of the messages that the core has applied, after message `number`."""
        if not self._arrived:
            return
        values = iter(array("Q", self._arrived))
        for place, _, price, shares, match, _ in zip(*[values] * 6, strict=True):
            message = messages[place]
            trade = self._time_ns, number + 1 + place - start, price, shares, match, message[0]
            new.trades[self._symbols[message[1] << 8 | message[2]]].extend(trade)
        self._arrived.clear()

    def _on_system_event(self, code: str) -> None:
        self._phase = code
        if code == "O":  # the feed publishes these again
            self._standing[_Y].clear()
            self._standing[_V].clear()

    def _is_news(self, message: bytes) -> bool:
        """Note a standing message; False if it repeats the last one."""
        kind, locate = message[0], itch50.stock_locate_of(message)
        if locate and locate not in self._symbols:
            stock = message[_FIELDS_AT : _FIELDS_AT + 8]
            self._symbols[locate] = stock.decode().rstrip(" ")
            for side in (locate << 1, locate << 1 | 1):
                self._orders.add_side(side, stock, self._arrived)
        last, self._standing[kind][locate] = self._standing[kind].get(locate, b""), message
        self._states += b"H" * (locate + 1 - len(self._states))
        if kind == _H:
            self._states[locate] = message[_STATE_AT]
            self._changed.add(locate)
        return last[_FIELDS_AT:] != message[_FIELDS_AT:]

    def _quote(self, number: int) -> None:
        """Add a quote for each instrument whose best prices or state have changed. An instrument's
        first quote of a date has an order."""
        if not self._changed:
            return
        best_of, states, quoted = self._orders.quote, self._states, self._quoted
        quotes, symbols, at = self._new.quotes, self._symbols, (self._time_ns, number)
        for locate in self._changed:
            best, last = best_of(locate), quoted.get(locate)
            quote = best + (states[locate],)  # noqa: RUF005
            if quote != last and (last or any(best)):
                quoted[locate] = quote
                quotes[symbols[locate]].extend(at + quote)
        self._changed.clear()


def closing_messages(day: Day) -> list[bytes]:
    """The System Events that end the file of a date that is over."""
    return _system_events({"Q": "MEC", "E": "C"}.get(day.system_event, "EC"), day.timestamp)


def _system_events(codes: str, timestamp: int) -> list[bytes]:
    return [itch50.encode(SystemEvent(0, 0, timestamp, code)) for code in codes]


def _stamped(message: bytes, stamp: bytes) -> bytes:
    return message[:5] + stamp + message[_FIELDS_AT:]


def _starts_day(message: bytes) -> bool:
    return message[0] == _S and message[-1:] == b"O"


def _without_numbers(batch: ReadBatch) -> tuple[int, Sequence[Event]]:
    """The number of the first event, and the events. Packed ones stay so."""
    events = batch.events
    if not events:
        return 0, ()
    if type(events) is NumberedEvents:
        return events.number(0), events.without_numbers()
    return events[0][0], [event for _, event in events]


def _from_start_of_day(events: Sequence[Event]) -> Sequence[Event]:
    for place, event in enumerate(events):
        is_system_event = event[0] == EventKind.SYSTEM_EVENT
        if (
            is_system_event
            and wire.read(SystemEventOfLog, event).code == SystemEventCode.START_OF_MESSAGES
        ):
            return events[place:]
    return []
