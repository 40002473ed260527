"""The client of the market-data process: requests over HTTP, ticks over one WebSocket.

That process makes quotes, candles and books (docs/connect/market-data.md); the gateway passes
them on. Of several processes it uses one at a time.
"""

from __future__ import annotations

import asyncio
import contextlib
from collections import Counter, defaultdict
from collections.abc import Callable, Mapping, Sequence
from functools import partial
from typing import Any, Final
from urllib.parse import quote

import msgspec

from replicated_exchange.cluster.machine import system
from replicated_exchange.cluster.machine.waits import wait_at_most
from replicated_exchange.cluster.server import bugs
from replicated_exchange.cluster.server.failures import report_failure
from replicated_exchange.cluster.server.http_library import aiohttp, tcp_connector
from replicated_exchange.cluster.server.lasting import LastingWarning
from replicated_exchange.cluster.server.limited_log import LimitedLog
from replicated_exchange.cluster.server.websockets import INTERVAL_MS
from replicated_exchange.cluster.settings import Address
from replicated_exchange.gateway.http.errors import ApiError, Code
from replicated_exchange.gateway.web.market_data_choice import NO_ANSWER, ProcessChoice

_ANSWER_S: Final = 5.0
_FIRST_PAUSE_S: Final = 0.1
_LONGEST_PAUSE_S: Final = 5.0
_MESSAGE_BYTES_MAX: Final = 1 << 20
_CONNECTIONS: Final = 50
_TOPICS_PER_REQUEST: Final = 2_000
"""The market-data process accepts requests of 64 KiB."""
_SUBSCRIBE_AGAIN_S: Final = 1.0
_TICKS_PER_INTERVAL: Final = 4
"""The gateway throttles ticks again for each reader, and the two delays add up. So it asks for a
fraction of the interval of its fastest reader, or of the default: a reader may come at any time,
and starts with the state that the gateway has."""
_PING_S: Final = 6.0
"""Longer than the interval of the heartbeats, so only a silent process is pinged."""
_CATCH_UP_POLL_S: Final = 0.1
_CATCH_UP_POLLS: Final = 50
"""A process that is ready and stays behind for so long has another feed."""

_encode: Final = msgspec.json.encode
_decode: Final = msgspec.json.decode
logger = system.logger(__name__)
_of_ticks = LimitedLog(logger)


class Tick(msgspec.Struct):
    """The fields that the gateway reads of a message of the market-data process."""

    type: str
    symbol: str = ""
    sequence: int = 0


_read_tick: Final = msgspec.json.Decoder(Tick).decode


Topic = tuple[str, str]
"""("TICK" or "BOOK", symbol), or INDICES."""
INDICES: Final[Topic] = ("INDICES", "")


def path_of(folder: str, symbol: str) -> str:
    """The path for an instrument. Raises ApiError for a symbol that would name another path."""
    if not symbol.strip("."):
        raise ApiError(Code.NOT_FOUND, f"unknown symbol {symbol[:40]!r}")
    return f"{folder}/{quote(symbol, safe='')}"


class MarketData:
    """Requests to the market-data process, and the newest tick and book of each instrument that a
    reader wants."""

    def __init__(self, addresses: Sequence[Address]) -> None:
        self._no_ticks = LastingWarning(logger)
        self._choice = ProcessChoice(addresses)
        self._sequence = 0
        """The highest message number that listeners have seen."""
        self._resumed_at = 0
        """That number when the present connection was opened."""
        self.listeners: list[Callable[[Topic, bytes], None]] = []
        """Called with each tick and book."""
        self._session: aiohttp.ClientSession | None = None
        self._wanted: dict[Topic, Counter[int]] = {}
        """Number of readers of each topic, by their interval in ms."""
        self._confirmed: set[Topic] = set()
        """Wanted topics for which a message has arrived over the present connection."""
        self.newest: dict[Topic, bytes] = {}
        self._task: asyncio.Task[None] | None = None
        self._changed = asyncio.Event()
        self.is_interrupted = False
        """Whether the WebSocket for ticks has failed and is not open again."""

    async def start(self) -> None:
        """Prepare for requests. The market-data process may start later."""
        self._session = aiohttp.ClientSession(
            connector=tcp_connector(limit=_CONNECTIONS),
            timeout=aiohttp.ClientTimeout(total=_ANSWER_S),
        )
        self._choice.start()

    async def close(self) -> None:
        """End all connections."""
        if self._task is not None:
            self._task.cancel()
            await asyncio.gather(self._task, return_exceptions=True)
        await self._choice.close()
        if self._session is not None:
            await self._session.close()

    # --- requests ---

    async def get(self, path: str, query: Mapping[str, str]) -> bytes:
        """The JSON of an answer. Raises ApiError without one, and for a refused request."""
        try:
            status, body = await self._choice.ask(partial(self._get, path, query))
        except NO_ANSWER as error:
            raise ApiError(Code.NO_MARKET_DATA, headers={"Retry-After": "1"}) from error
        if status == 200:
            return body
        if status not in (400, 404):
            raise ApiError(Code.NO_MARKET_DATA, headers={"Retry-After": "1"})
        try:
            detail = str(_decode(body)["error"])
        except msgspec.DecodeError:  # aiohttp itself refuses a request line that is too long
            detail = "the request is too long: name fewer symbols"
        raise ApiError(Code.NOT_FOUND if status == 404 else Code.INVALID_FIELD, detail)

    async def _get(self, path: str, query: Mapping[str, str], url: str) -> tuple[int, bytes]:
        assert self._session is not None, "start() comes first"
        async with self._session.get(url + path, params=query, allow_redirects=False) as response:
            return response.status, await response.read()

    async def read(self, path: str, query: Mapping[str, str]) -> Any:
        """An answer as plain values. Raises ApiError."""
        return _decode(await self.get(path, query))

    # --- ticks ---

    def want(self, topic: Topic, interval_ms: int = INTERVAL_MS) -> None:
        """A reader subscribes. Listeners may get the topic more often than at this interval."""
        readers = self._wanted.setdefault(topic, Counter())
        readers[interval_ms] += 1
        if readers[interval_ms] == 1:
            self._changed.set()
            if self._task is None:
                self._task = asyncio.create_task(self._follow())
                self._task.add_done_callback(report_failure)

    def unwant(self, topic: Topic, interval_ms: int = INTERVAL_MS) -> None:
        """A reader has left."""
        readers = self._wanted[topic]
        readers[interval_ms] -= 1
        if not readers[interval_ms]:
            del readers[interval_ms]
            self._changed.set()
        if not readers:
            del self._wanted[topic]
            self.newest.pop(topic, None)
            self._confirmed.discard(topic)

    async def _follow(self) -> None:
        """Keep one WebSocket to the market-data process, for ever."""
        pause_s = _FIRST_PAUSE_S
        while True:
            with contextlib.suppress(TimeoutError):  # another process was chosen
                async with self._choice.while_chosen() as url:
                    try:
                        await self._follow_once(url)
                        pause_s = _FIRST_PAUSE_S
                    except NO_ANSWER as error:
                        self._no_ticks.note(f"no ticks from {url}", f"{error!r}; trying again")
                    self.is_interrupted = True
                    await self._choice.check()
                    await asyncio.tasks.sleep(
                        pause_s * (0.5 + system.chance().randrange(1000) / 1000)
                    )
                    pause_s = min(2 * pause_s, _LONGEST_PAUSE_S)

    async def _wait_until_level(self, url: str) -> None:
        """Wait until a process has the messages that listeners have seen. An older tick would take
        a book back, and the volume that follows it would count as a trade again."""
        polls = 0
        while self._sequence and polls < _CATCH_UP_POLLS:
            code, body = await self._get("/status", {}, url)
            status = _decode(body) if code == 200 else {"sequence": 0, "ready": False}
            if status["sequence"] >= self._sequence:
                return
            polls += status["ready"]
            self.is_interrupted = True
            await asyncio.tasks.sleep(_CATCH_UP_POLL_S)
        self._sequence = 0

    async def _follow_once(self, url: str) -> None:
        assert self._session is not None, "start() comes first"
        await self._wait_until_level(url)
        async with self._session.ws_connect(
            f"{url}/v1/ticks",
            heartbeat=_PING_S,
            max_msg_size=_MESSAGE_BYTES_MAX,
            timeout=aiohttp.ClientWSTimeout(ws_close=1.0),
        ) as socket:
            self._confirmed, self._resumed_at = set(), self._sequence
            self.is_interrupted = False
            self._no_ticks.end()
            subscribing = asyncio.create_task(self._subscribe(socket))
            try:
                async for message in socket:
                    if message.type == aiohttp.WSMsgType.TEXT:
                        self._take(message.data.encode())
            finally:
                subscribing.cancel()
                with contextlib.suppress(asyncio.CancelledError, ConnectionError):
                    await subscribing

    async def _subscribe(self, socket: aiohttp.ClientWebSocketResponse) -> None:
        """Keep the subscriptions equal to the wanted topics. The market-data process refuses an
        instrument until the feed has named it, so refused topics are requested again."""
        sent: dict[Topic, int] = {}
        while True:
            self._changed.clear()
            wanted = {topic: min(*readers, INTERVAL_MS) for topic, readers in self._wanted.items()}
            missing: defaultdict[int, set[Topic]] = defaultdict(set)
            for topic, interval_ms in wanted.items():
                if topic not in self._confirmed or sent.get(topic) != interval_ms:
                    missing[interval_ms // _TICKS_PER_INTERVAL].add(topic)
            await _send(socket, {"action": "unsubscribe"}, sent.keys() - wanted.keys())
            for interval_ms, topics in missing.items():
                await _send(socket, {"action": "subscribe", "intervalMs": interval_ms}, topics)
            sent = wanted
            await wait_at_most(self._changed, _SUBSCRIBE_AGAIN_S)

    def _take(self, data: bytes) -> None:
        tick = _read_tick(data)
        if tick.type in ("TICK", "BOOK", "INDICES"):
            topic = (tick.type, tick.symbol)
            if topic in self._wanted:
                self._confirmed.add(topic)
                if tick.sequence > self._sequence:
                    self._sequence = tick.sequence
                elif 0 < tick.sequence < self._resumed_at:
                    # The state is current, and has the number at which that process published it.
                    data = _encode(_decode(data) | {"sequence": self._resumed_at})
                if data == self.newest.get(topic):  # each subscription repeats the state
                    return
                self.newest[topic] = data
                for listener in self.listeners:
                    try:
                        listener(topic, data)
                    except Exception as error:
                        bugs.report(error, f"a stream lacks one update of {tick.symbol}")
        elif tick.type == "ERROR":
            _of_ticks.warning("ticks of %s: %s", self._choice.url, data[:200])


async def _send(
    socket: aiohttp.ClientWebSocketResponse, head: dict[str, str | int], topics: set[Topic]
) -> None:
    ordered = sorted(topics)
    for start in range(0, len(ordered), _TOPICS_PER_REQUEST):
        part = ordered[start : start + _TOPICS_PER_REQUEST]
        symbols = [symbol for kind, symbol in part if kind == "TICK"]
        books = [symbol for kind, symbol in part if kind == "BOOK"]
        request = {**head, "symbols": symbols, "books": books}
        more = {"indices": True} if INDICES in part else {}
        await socket.send_str(_encode({**request, **more}).decode())
