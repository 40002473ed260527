"""A state machine whose events go into a history, beside the live feed's own readers."""

from __future__ import annotations

import csv
import gzip
from datetime import datetime
from zoneinfo import ZoneInfo

from replicated_exchange.cluster.interface import AppliedBatch
from replicated_exchange.cluster.reader import Position, ReadBatch
from replicated_exchange.marketdata.feed import ItchFeed
from replicated_exchange.marketdata.feed_orders import new_orders
from replicated_exchange.oms.commands import CommandKind
from replicated_exchange.oms.state_machine import ExchangeStateMachine
from replicated_exchange.posttrade.history.database import reading
from replicated_exchange.posttrade.history.export import export
from replicated_exchange.posttrade.history.files import FILE_TYPES, Files
from replicated_exchange.posttrade.history.recorder import KINDS, Recorder
from replicated_exchange.posttrade.history.writer import HistoryWriter
from replicated_exchange.protocols.binaryfile import unframe

ZONE = ZoneInfo("America/New_York")
SECOND_NS = 1_000_000_000
INSTRUMENTS = (
    ("AAPL", 1, 100, 1, 100_0000, 1_000, 999_999),
    ("MSFT", 2, 100, 1, 50_0000, 1_000, 999_999),
)
LOAD = (
    CommandKind.LOAD_REFERENCE_DATA,
    INSTRUMENTS,
    (("ACC1", "FIRM1", 999_999, 10**15),),
    (("CLIENT1", "ACC1"),),
)
BUY, SELL, GTC = 1, 2, 1


def at(text):
    """A time at the exchange, in ns since 1970."""
    moment = datetime.fromisoformat(text)
    return int(moment.replace(tzinfo=moment.tzinfo or ZONE).timestamp()) * SECOND_NS


class Market:
    """Collects the batches that a reader of the history gets, and the live feed."""

    def __init__(self):
        self.machine, self.feed = ExchangeStateMachine(), ItchFeed()
        self.batches, self.live = [], []
        self.event_seq = self.now_ns = self._orders = 0

    def apply(self, command, when=None):
        self.now_ns = at(when) if isinstance(when, str) else when or self.now_ns + SECOND_NS
        events = list(self.machine.apply(command, self.now_ns))
        messages = self.feed.messages(AppliedBatch(1, 1, self.now_ns, self.event_seq + 1, events))
        self.live += [(self.now_ns, message) for message in messages]
        numbered = [each for each in enumerate(events, self.event_seq + 1) if each[1][0] in KINDS]
        self.event_seq += len(events)
        if events:
            self.batches.append(
                ReadBatch(1, self.now_ns, numbered, Position(0, 1, self.event_seq), 0)
            )
        return events

    def order(self, side, quantity, price, when=None, tif=0, symbol="AAPL"):
        self._orders += 1
        name = f"order{self._orders}"
        terms = (symbol, side, 2, tif, quantity, round(price * 10_000))
        self.apply((CommandKind.ENTER_ORDER, "CLIENT1", self._orders, "", name, *terms), when)
        return name

    def trade(self, quantity, price, when=None, symbol="AAPL"):
        """Returns the match number."""
        self.order(SELL, quantity, price, when, symbol=symbol)
        self.order(BUY, quantity, price, symbol=symbol)
        return self.machine.state.match_numbers.last

    def state(self, state, when=None, symbol=""):
        self.apply((CommandKind.SET_TRADING_STATE, symbol, int(state), ""), when)


class History:
    """A history in a folder, and its files."""

    def __init__(self, folder, kept_days=400, max_bytes=1 << 30):
        self.folder = folder
        self.writer = HistoryWriter(folder, self._recorder, kept_days, max_bytes)

    @staticmethod
    def _recorder(state):
        return Recorder(ZONE, ItchFeed(), new_orders(), state)

    def follow(self, batches, per_write=50):
        """Start, write the batches behind the position, and stop."""
        position = self.writer.open() or Position()
        rest = [batch for batch in batches if batch.position.number > position.number]
        for start in range(0, len(rest), per_write):
            self.writer.write(rest[start : start + per_write])
        self.writer.close()
        return self

    def days(self):
        with reading(self.folder) as database:
            return {day.date: day for day in database.days()}

    def file(self, date, content, form="csv", is_complete=True):
        [name] = (
            each.name(date)
            for each in FILE_TYPES
            if each.content == content and each.format in (form, "itch")
        )
        export(self.folder, date, [name], is_complete=is_complete)
        return Files(self.folder).of(date)[name][0]

    def messages(self, date, is_complete=True):
        file = self.file(date, "itch", is_complete=is_complete)
        return unframe(gzip.decompress(file.path.read_bytes()))

    def table(self, date, content, *columns):
        with self.file(date, content).path.open() as file:
            return [tuple(row[name] for name in columns) for row in csv.DictReader(file)]

    def checksums(self):
        contents = ("itch", "trades", "quotes", "candles")
        return {(d, each): self.file(d, each).sha256 for d in self.days() for each in contents}
