"""Turns events into the records of the topics. Pure.

An event that has no form in its topic, or whose record is too large, becomes a dead letter.
"""

from __future__ import annotations

from base64 import b64encode
from collections.abc import Callable, Iterable, Mapping
from typing import Any, Final, NamedTuple, TypeAlias

import msgspec

from replicated_exchange.cluster.codec import pack
from replicated_exchange.cluster.reader import ReadBatch
from replicated_exchange.matching.types import Side
from replicated_exchange.oms import events
from replicated_exchange.oms.attribution import attribution_of, further_fields
from replicated_exchange.oms.events import Event, EventKind, Liquidity
from replicated_exchange.oms.events.codes import ADDING
from replicated_exchange.oms.events.table import EVENT_TYPES
from replicated_exchange.oms.local_time import time_text
from replicated_exchange.posttrade.bus.formats import (
    ATTRIBUTED,
    RECORDS,
    TRADE_SIDE,
    Fields,
    Topic,
    link_record,
    rejection_prices,
)
from replicated_exchange.posttrade.event_fields import Copier, getter, optional_getter, read_known

Value: TypeAlias = dict[str, Any]

OVERHEAD_BYTES: Final = 300
"""At most this much of a topic's limit goes to the headers and to Kafka's framing."""
SMALLEST_LIMIT_BYTES: Final = 4_096
"""Of the topics for dead letters and for the cursor, which must admit every record."""
_REASON_LENGTH: Final = 200
_UNFIT: Final = (ValueError, TypeError, LookupError, AttributeError, OverflowError, OSError)
_EXECUTED: Final = int(EventKind.ORDER_EXECUTED)
_INSTRUMENT_ADDED: Final = int(EventKind.INSTRUMENT_ADDED)
_RESTORED: Final = int(EventKind.EXCHANGE_RESTORED)
_liquidity_of: Final[Callable[[Event], int]] = getter(events.OrderExecuted, "liquidity")
_locate_of: Final[Callable[[Event], int]] = getter(events.BookAdded, "stock_locate")
"""All events of the book start with the same field."""
_encode: Final = msgspec.json.Encoder().encode


class Record(NamedTuple):
    """A record without a key is for every partition of its topic."""

    topic: Topic
    key: bytes | None
    value: bytes
    type: str
    event_seq: int


class FirstSide(NamedTuple):
    """An OrderExecuted whose counterpart has not been read yet."""

    event_seq: int
    event: Event


def _copier(event_class: Any, fields: Fields, **renamed: str) -> Copier:
    """It copies those of the `fields` that the class has. `renamed` has their names there."""
    names: tuple[str, ...] = event_class._fields
    if "session" not in names:
        renamed["session"] = "owner"
    sources = {key: name for key in fields if (name := renamed.get(key, key)) in names}
    converters = {key: form.convert for key, form in fields.items() if form.convert}
    return Copier(event_class, sources, converters)


_Step: TypeAlias = Callable[[Value, Event], str | None]
"""Fills a value and returns the record's key, "" for all partitions, or None for no record."""

_ROWS: Final = {row.name: row for row in EVENT_TYPES.values()}
KINDS: Final = frozenset(
    int(_ROWS[name].kind) for types in RECORDS.values() for name in types if name in _ROWS
)
"""The events that have records."""
_AS_TRADE: Final = {"quantity": "last_qty", "price": "last_price"}
_TRADE: Final = _copier(events.OrderExecuted, RECORDS[Topic.TRADES]["Trade"], **_AS_TRADE)
_SIDE: Final = _copier(events.OrderExecuted, TRADE_SIDE)
_PRINT: Final = _copier(events.OrderExecuted, RECORDS[Topic.TICKS]["TradePrinted"], **_AS_TRADE)


class Recorder:
    """Makes the records of consecutive batches.

    `limits` has the bytes that each topic admits in a record. `load_symbols` returns the symbol of
    every stock locate; it is called only if the batches lack an instrument's InstrumentAdded.
    `load_account` returns the account of a session, or ""; it is called for rejections, and so
    is `has_mandate`, which says whether a session has ever traded for a further account.
    """

    def __init__(
        self,
        limits: Mapping[Topic, int],
        load_symbols: Callable[[], Mapping[int, str]],
        first_side: FirstSide | None = None,
        load_account: Callable[[str], str] = lambda session: "",
        has_mandate: Callable[[str, str], bool] = lambda session, account: False,
    ) -> None:
        self.first_side = first_side
        self._room = {topic: limit - OVERHEAD_BYTES for topic, limit in limits.items()}
        self._load_symbols = load_symbols
        self._symbols: dict[int, str] = {}
        self._has_loaded = False
        self._load_account = load_account
        self._accounts: dict[str, str] = {}
        self._has_mandate = has_mandate
        self._mandates: set[tuple[str, str]] = set()
        self._records: list[Record] = []
        self._steps: dict[int, list[tuple[Topic, str, _Step]]] = {kind: [] for kind in KINDS}
        for topic, types in RECORDS.items():
            for name in filter(_ROWS.__contains__, types):
                self._steps[_ROWS[name].kind].append((topic, name, self._step(topic, name)))
        self._steps[_EXECUTED].append((Topic.TRADES, "Trade", self._trade))
        self._steps[_EXECUTED].append((Topic.TICKS, "TradePrinted", _print))

    def records(self, batches: Iterable[ReadBatch]) -> list[Record]:
        """The records of the events that have one of KINDS, in their order."""
        records = self._records = []
        for batch in batches:
            time = time_text(batch.time_ns)
            for event_seq, event in batch.events:
                for topic, name, step in self._steps.get(event[0], ()):
                    value = {"type": name, "event_seq": event_seq, "time": time}
                    try:
                        if (key := step(value, event)) is not None:
                            records.append(self._record(topic, key, value))
                    except _UNFIT as error:
                        records.append(self._dead_letter(topic, event_seq, time, event, error))
        return records

    def _record(self, topic: Topic, key: str, value: Value) -> Record:
        key_bytes, data = key.encode(), _encode(value)
        if (size := len(key_bytes) + len(data)) > self._room[topic]:
            raise ValueError(
                f"the record needs {size + OVERHEAD_BYTES} bytes, and max.message.bytes of the "
                f"topic is {self._room[topic] + OVERHEAD_BYTES}"
            )
        return Record(topic, key_bytes or None, data, value["type"], value["event_seq"])

    def _dead_letter(
        self, topic: Topic, event_seq: int, time: str, event: Event, error: Exception
    ) -> Record:
        text = str(error) if type(error) is ValueError else f"the event is malformed: {error!r}"
        reason = text.encode("ascii", "replace").decode()[:_REASON_LENGTH]
        value: Value = {"type": "DeadLetter", "event_seq": event_seq, "time": time}
        value |= {"topic": topic.value, "reason": reason}
        try:
            whole = value | {"event": b64encode(pack(event)).decode()}
            return self._record(Topic.DEAD_LETTERS, topic, whole)
        except _UNFIT:
            return self._record(Topic.DEAD_LETTERS, topic, value | {"event": None})

    def _step(self, topic: Topic, name: str) -> _Step:
        fields, row = RECORDS[topic][name], _ROWS[name]
        event_class = row.tuple_class
        names = event_class._fields
        fill = _copier(event_class, fields).fill
        memo_of = optional_getter(event_class, "memo") if name in ATTRIBUTED else None
        link_of = optional_getter(event_class, "link") if "link" in names else None
        is_rejection = "found" in fields

        def by_account(value: Value, event: Event) -> str:
            fill(value, event)
            if memo_of and (memo := memo_of(event)):
                value |= _attribution(memo)
            if link_of and (link := link_of(event)):
                value["link"] = link_record(link)
            if is_rejection:
                self._complete_rejection(value)
            return value["account"] or value["session"] or "?"

        def by_symbol(value: Value, event: Event) -> str:
            symbol: str = fill(value, event)["symbol"]
            if row.kind == _INSTRUMENT_ADDED:
                self._symbols[read_known(events.InstrumentAdded, event).stock_locate] = symbol
            return symbol

        def by_locate(value: Value, event: Event) -> str:
            symbol = value["symbol"] = self._symbol(_locate_of(event))
            fill(value, event)
            return symbol

        def for_all(value: Value, event: Event) -> str:
            fill(value, event)
            if row.kind == _RESTORED:  # the stock locates of lost listings are used again
                self._symbols, self._has_loaded = {}, False
                self._accounts.clear()
                self._mandates.clear()
            return ""

        if "account" in fields:
            return by_account
        if "symbol" in fields:
            return by_symbol if "symbol" in names else by_locate
        return for_all

    def _complete_rejection(self, value: Value) -> None:
        """The event has the account that the client has stated, which may be none or another's."""
        value |= rejection_prices(value["reason"], value["found"], value["limit"])
        session = value["session"]
        if value["reason"] == "unknown_session" or (value["order_id"] and value["account"]):
            return
        if account := self._accounts.get(session) or self._load_account(session):
            self._accounts[session] = account
            is_further = (
                value["account"] not in ("", account) and value["reason"] != "unknown_account"
            )
            if not (is_further and self._may_use(session, value["account"])):
                value["account"] = account

    def _may_use(self, session: str, account: str) -> bool:
        if (session, account) not in self._mandates and self._has_mandate(session, account):
            self._mandates.add((session, account))
        return (session, account) in self._mandates

    def _symbol(self, locate: int) -> str:
        if locate not in self._symbols and not self._has_loaded:
            self._symbols |= self._load_symbols()
            self._has_loaded = True
        if (symbol := self._symbols.get(locate)) is None:
            raise ValueError(f"no instrument has the stock locate {locate}")
        return symbol

    def _trade(self, value: Value, event: Event) -> str | None:
        """The second execution of a match number completes the trade."""
        symbol: str = _TRADE.fill(value, event)["symbol"]
        this, first = FirstSide(value["event_seq"], event), self.first_side
        if first and _TRADE.fill({}, first.event)["match_number"] != value["match_number"]:
            error = ValueError("the other side of this trade precedes the bridge's first event")
            self._records.append(
                self._dead_letter(Topic.TRADES, first.event_seq, value["time"], first.event, error)
            )
            first = None
        self.first_side = None if first else this
        if first is None:
            return None
        for event_seq, execution in (first, this):
            side = _SIDE.fill({"event_seq": event_seq}, execution)
            value["buy" if side["side"] == Side.BUY.name.lower() else "sell"] = side
        return symbol


def _print(value: Value, event: Event) -> str | None:
    """As the feed does, print the resting side of a trade, and the number of its order only if the
    shares were displayed. AuctionExecuted prints a whole auction."""
    liquidity = _liquidity_of(event)
    if liquidity not in ADDING:
        return None
    symbol: str = _PRINT.fill(value, event)["symbol"]
    if liquidity != Liquidity.ADDED:
        value["order_reference_number"] = 0
    return symbol


def _attribution(memo: bytes) -> Value:
    found = attribution_of(memo)
    stated = found._asdict() | {"parties": [party._asdict() for party in found.parties]}
    stated["fix_fields"] = further_fields(memo)
    return {name: value for name, value in stated.items() if value}


def skipped(first_event_seq: int, last_event_seq: int, time_ns: int) -> Record:
    """The dead letter for events that an operator has given up."""
    name = "EventsSkipped"
    value = {"type": name, "event_seq": last_event_seq, "time": time_text(time_ns)}
    data = _encode(value | {"first_event_seq": first_event_seq})
    return Record(Topic.DEAD_LETTERS, b"skipped", data, name, last_event_seq)
