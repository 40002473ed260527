"""A client of a market-data gateway, and the books that it builds, for benchmarks and tests."""

from __future__ import annotations

import asyncio
import ssl
from collections import defaultdict
from collections.abc import Iterable, Sequence
from dataclasses import dataclass, field
from typing import Final, TypeAlias

from replicated_exchange.cluster.machine import system
from replicated_exchange.cluster.settings import Address
from replicated_exchange.harness.deadlines import scaled
from replicated_exchange.harness.local import wait_for
from replicated_exchange.protocols.fix import (
    FixDecoder,
    FixEncoder,
    FixMessage,
    format_utc_timestamp,
)
from replicated_exchange.protocols.fix_dictionary import FIX44
from replicated_exchange.protocols.fix_validation import FixDictionary

_LONGEST_BYTES: Final = 1 << 24
_ANSWER_S: Final = scaled(20.0)

Entry: TypeAlias = dict[int, str]
Level: TypeAlias = tuple[str, int, int]
"""Price, shares, number of orders."""


def subscription(
    name: str,
    symbols: Sequence[str],
    entry_types: str = "012",
    depth: int = 0,
    kind: str = "263=1|265=1",
) -> str:
    """A MarketDataRequest(V) for FixSubscriber.send."""
    types = "".join(f"|269={each}" for each in entry_types)
    listed = "".join(f"|55={each}" for each in symbols)
    head = f"35=V|262={name}|{kind}|264={depth}"
    return f"{head}|267={len(entry_types)}{types}|146={len(symbols)}{listed}"


@dataclass
class Replica:
    """One instrument as a subscriber knows it. It asserts that each entry fits what it has."""

    sides: dict[str, dict[str, tuple[int, int]]] = field(default_factory=lambda: {"0": {}, "1": {}})
    values: dict[str, Entry] = field(default_factory=dict)
    """The statistics, by entry type."""
    last_price: str | None = None
    trades: list[tuple[str, int]] = field(default_factory=list)
    match_numbers: list[int] = field(default_factory=list)
    busts: list[int] = field(default_factory=list)
    most_levels: int = 0
    """That a side has ever had, also in the middle of a message."""

    def levels(self, side: str) -> list[Level]:
        """Of entry type 0 or 1, the best first."""
        rows = [(price, *rest) for price, rest in self.sides[side].items()]
        return sorted(rows, key=lambda row: float(row[0]), reverse=side == "0")

    def clear(self) -> None:
        """Start a full refresh."""
        self.sides, self.values = {"0": {}, "1": {}}, {}

    def take(self, entry: Entry) -> None:
        """Apply an entry of a refresh."""
        kind, action = entry[269], entry.get(279, "0")
        if kind == "2":
            self._take_trade(entry, action)
        elif kind in self.sides:
            side, price = self.sides[kind], entry[270]
            assert (side.pop(price, None) is None) == (action == "0"), f"{entry} does not fit"
            if action != "2":
                side[price] = int(entry[271]), int(entry[346])
            self.most_levels = max(self.most_levels, len(side))
        else:
            assert (self.values.pop(kind, None) is None) == (action == "0"), f"{entry} does not fit"
            if action != "2":
                self.values[kind] = {tag: entry[tag] for tag in (270, 271, 277) if tag in entry}

    def _take_trade(self, entry: Entry, action: str) -> None:
        if action == "2":
            self.busts.append(int(entry[278]))
            return
        self.last_price = entry[270]
        if 271 in entry:
            self.trades.append((entry[270], int(entry[271])))
        if 278 in entry:
            self.match_numbers.append(int(entry[278]))


class Replicas(defaultdict[tuple[str, str], Replica]):
    """By MDReqID and symbol."""

    def __init__(self) -> None:
        super().__init__(Replica)

    def take(self, fields: Iterable[tuple[int, str]]) -> None:
        """Apply a message if it is a refresh."""
        head: Entry = {}
        entries: list[Entry] = []
        for tag, value in fields:
            if tag == (279 if head.get(35) == "X" else 269):
                entries.append({})
            (entries[-1] if entries else head)[tag] = value
        if head[35] not in ("W", "X"):
            return
        assert int(head[268]) == len(entries), f"{head} has {len(entries)} entries"
        if head[35] == "W":
            self[head[262], head[55]].clear()
        for entry in entries:
            key = head[262], entry.get(55) or head[55]
            assert key in self, f"{entry} precedes the first full refresh"
            self[key].take(entry)


class FixSubscriber(asyncio.Protocol):
    """One connection. It checks each message against its dictionary, and notes `problems`."""

    def __init__(self, comp_id: str, dictionary: FixDictionary = FIX44) -> None:
        self.books = Replicas()
        self.heard: list[FixMessage] = []
        self.problems: list[str] = []
        self.is_closed = False
        self.next_out = 1
        self._next_in = 1
        self._dictionary = dictionary
        self._encoder = FixEncoder(dictionary.begin_string, comp_id, "EXCH")
        self._decoder = FixDecoder(_LONGEST_BYTES)

    async def connect(
        self, address: Address, logon: str = "141=Y", tls: ssl.SSLContext | None = None
    ) -> None:
        """Connect and send a Logon with these further fields."""
        loop = asyncio.get_running_loop()
        self.transport, _ = await loop.create_connection(lambda: self, *address, ssl=tls)
        version = self._dictionary.appl_ver_id
        self.send(f"35=A|98=0|108=3600|{logon}" + (f"|1137={version}" if version else ""))

    async def log_on(
        self, address: Address, logon: str = "141=Y", tls: ssl.SSLContext | None = None
    ) -> None:
        """The same, and wait for the answer. Raises LocalExchangeError."""
        await self.connect(address, logon, tls)
        await self.hears("35=A")

    def send(self, text: str) -> None:
        """Send a message such as `35=e|324=a|55=AAPL|263=0`."""
        msg_type, *fields = filter(None, text.removeprefix("35=").split("|"))
        body, now = (
            "".join(f"{each}\x01" for each in fields),
            format_utc_timestamp(system.time_ns()),
        )
        self.transport.write(self._encoder.encode(msg_type, body, self.next_out, now))
        self.next_out += 1

    def matching(self, text: str) -> list[FixMessage]:
        """The messages so far that have all fields of a text such as `35=f|326=2`."""
        pairs = (each.partition("=") for each in text.split("|"))
        wanted = {(int(tag), value) for tag, _, value in pairs}
        return [message for message in self.heard if wanted.issubset(message.fields)]

    async def hears(self, text: str) -> FixMessage:
        """The first such message, once it has arrived. Raises LocalExchangeError."""
        found: list[FixMessage] = await wait_for(
            lambda: self.matching(text), f"{text} arrives", _ANSWER_S, poll_s=0.005
        )
        return found[0]

    def close(self) -> None:
        """Break the connection."""
        self.transport.abort()

    def data_received(self, data: bytes) -> None:
        for message in self._decoder.feed(data):
            self.heard.append(message)
            if reject := self._dictionary.validate(message):
                self.problems.append(f"{reject.text}: {message}")
            if message.get(43) != "Y":
                if message.get(141) != "Y" and message.get(34) != str(self._next_in):
                    self.problems.append(f"expected number {self._next_in}: {message}")
                self._next_in = int(message.get(34) or 0) + 1
            try:
                self.books.take(message.fields)
            except AssertionError as error:
                self.problems.append(str(error))

    def connection_lost(self, exc: Exception | None) -> None:
        self.is_closed = True
