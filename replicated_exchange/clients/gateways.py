"""Requests to the web gateways of one exchange. A request is repeated until it has a result."""

from __future__ import annotations

import asyncio
import itertools
import json
import ssl
from collections.abc import Awaitable, Callable, Iterator, Mapping, Sequence
from pathlib import Path
from typing import TYPE_CHECKING, Any, Final, NamedTuple
from urllib.parse import urlsplit

from replicated_exchange.clients.errors import ExchangeError, OutcomeUnknown, Rejected, Unavailable
from replicated_exchange.clients.values import Json
from replicated_exchange.cluster.machine import system
from replicated_exchange.protocols.event_positions import Position, later, reaches

if TYPE_CHECKING:
    import aiohttp

ANSWER_S: Final = 15.0
"""A gateway answers within about 10 s, also without a majority."""
CONNECT_S: Final = 5.0
_FIRST_PAUSE_S: Final = 0.05
_LONGEST_PAUSE_S: Final = 1.0
_SEQUENCE: Final = "Exchange-Sequence"
_CHANGED_NOTHING: Final = (50310000, 50310001, 50310002, 50310003)
_INVALID: Final = 40010001
_NOT_ADMITTED: Final = 40110000


def pauses() -> Iterator[float]:
    """Growing pauses between attempts, with jitter so that clients do not return together."""
    pause_s = _FIRST_PAUSE_S
    while True:
        yield system.uniform(pause_s / 2, pause_s)
        pause_s = min(2 * pause_s, _LONGEST_PAUSE_S)


class _NoObject(ExchangeError):
    """A successful answer that is no JSON object. Only `read` expects one."""

    def __init__(self, problem: str, data: bytes) -> None:
        super().__init__(problem)
        self.data = data


class _Again(Exception):
    """An attempt has no result. `is_in_doubt` if it may have changed something."""

    def __init__(self, text: str, *, is_in_doubt: bool = False, wait_s: float = 0) -> None:
        super().__init__(text)
        self.is_in_doubt, self.wait_s = is_in_doubt, wait_s


class _Reply(NamedTuple):
    status: int
    found: Json
    data: bytes = b""
    retry_after: str = ""


class OrderSocket:
    """A connection to `/v1/stream` that takes orders. Its reader passes the answers to `take`."""

    def __init__(self, url: str, socket: aiohttp.ClientWebSocketResponse) -> None:
        self.url, self._socket = url, socket
        self._ids = itertools.count()
        self._waiting: dict[int, asyncio.Future[Json | None]] = {}

    async def ask(self, request: Json) -> Json:
        """Return the ANSWER. Raises ConnectionError if the connection ends before it."""
        number = next(self._ids)
        self._waiting[number] = asyncio.get_running_loop().create_future()
        try:
            await self._socket.send_json(request | {"id": number})
            if (answer := await self._waiting[number]) is None:
                raise ConnectionError("the stream has ended before the answer")
            return answer
        finally:
            del self._waiting[number]

    def take(self, answer: Json) -> None:
        answered = self._waiting.get(answer["id"])
        if answered is not None and not answered.done():
            answered.set_result(answer)

    def end(self) -> None:
        """No further answer will come."""
        for answered in self._waiting.values():
            if not answered.done():
                answered.set_result(None)


class Gateways:
    """Uses one gateway until it fails, and then the next one. Orders go over the stream while
    that is open at this gateway, and otherwise over REST."""

    def __init__(
        self,
        url: str | Sequence[str],
        key_id: str,
        secret: str,
        timeout_s: float,
        tls: ssl.SSLContext | str | Path | None,
    ) -> None:
        self.urls = [_checked_url(each) for each in ([url] if isinstance(url, str) else url)]
        if not self.urls:
            raise ValueError('url is empty: give one, such as "http://127.0.0.1:8080"')
        key_id, secret = _checked_key("key_id", key_id), _checked_key("secret", secret)
        if not isinstance(timeout_s, int | float) or not timeout_s > 0:
            raise ValueError(f"timeout is {timeout_s!r}: give a number of seconds above 0")
        self.url = self.urls[0]
        self.timeout_s = timeout_s
        self.sequence: Position = 0
        """The last event that any gateway is known to have seen. No read falls behind it."""
        self.socket: OrderSocket | None = None
        self._seen: dict[str, Position] = dict.fromkeys(self.urls, 0)
        self._headers = {"APCA-API-KEY-ID": key_id, "APCA-API-SECRET-KEY": secret}
        self._tls = _tls_context(self.urls, tls)
        self._session: aiohttp.ClientSession | None = None

    @property
    def session(self) -> aiohttp.ClientSession:
        if self._session is None or self._session.closed:
            raise ExchangeError("the trader is not connected: connect again")
        return self._session

    async def open(self) -> Json:
        """Return the answer of /v1/me. Raises Unavailable at once if no gateway listens, and
        within the timeout if all are silent."""
        import aiohttp

        # Where aiodns is installed, the default resolver leaves a thread behind after close().
        resolver = aiohttp.ThreadedResolver()
        self._session = aiohttp.ClientSession(
            connector=aiohttp.TCPConnector(ssl=self._tls or True, resolver=resolver),
            headers=self._headers,
            timeout=aiohttp.ClientTimeout(sock_connect=CONNECT_S),
            cookie_jar=aiohttp.DummyCookieJar(),
        )
        problems, share_s = [], min(ANSWER_S, self.timeout_s / len(self.urls))
        for url in self.urls:
            try:
                return await self._attempt(url, "GET", "/v1/me", {}, None, share_s)
            except _Again as again:
                if again.__cause__ is not None:
                    problems.append(f"{url}: {again}")
                self.leave(url)
        if len(problems) < len(self.urls):
            return await self.ask("GET", "/v1/me")
        raise Unavailable(
            f"no web gateway answers ({'; '.join(problems)}). Check the URL, and that the exchange "
            "runs. For a private certificate authority, pass its file as `tls`"
        )

    async def close(self) -> None:
        if self._session is not None:
            await self._session.close()

    def leave(self, url: str) -> None:
        """This gateway has failed, so the next one takes over."""
        if url == self.url:
            self.url = self.urls[(self.urls.index(url) + 1) % len(self.urls)]

    def note(self, url: str, sequence: Position) -> None:
        """This gateway has seen this event."""
        self._seen[url] = sequence
        self.sequence = later(self.sequence, sequence)

    async def ask(
        self,
        method: str,
        path: str,
        query: Mapping[str, str | int | None] | None = None,
        body: Json | None = None,
        find_result: Callable[[], Awaitable[Json | None]] | None = None,
        *,
        first_sent: str = "",
        is_in_doubt: bool = False,
    ) -> Json:
        """The answer to a request that may be sent twice. After an attempt that may have taken
        effect, `find_result` is asked first, and the copy states `first_sent`. `is_in_doubt`: an
        earlier call has made such an attempt. Raises Rejected, Unavailable and OutcomeUnknown."""
        given = {name: value for name, value in (query or {}).items() if value is not None}
        problem, waits = "the gateway has not answered", pauses()
        url = self.url
        try:
            async with asyncio.timeout(self.timeout_s):
                while True:
                    if is_in_doubt and find_result and (found := await find_result()):
                        return found
                    url, was_in_doubt, is_in_doubt = self.url, is_in_doubt, method != "GET"
                    is_dated = was_in_doubt and first_sent
                    sent = {**(body or {}), "firstSent": first_sent} if is_dated else body
                    try:
                        return await self._attempt(url, method, path, given, sent)
                    except Rejected as refusal:
                        if is_dated and refusal.code == _INVALID and "firstSent" in str(refusal):
                            first_sent = ""  # a gateway of release 0.4 does not know the field
                            continue
                        is_in_doubt = was_in_doubt and refusal.code == _NOT_ADMITTED
                        raise
                    except _Again as again:
                        problem = f"{url}: {again}"
                        is_in_doubt = was_in_doubt or (is_in_doubt and again.is_in_doubt)
                        if not again.wait_s:
                            self.leave(url)
                        await asyncio.tasks.sleep(again.wait_s or next(waits))
        except TimeoutError:
            self.leave(url)  # a short timeout must not keep the trader at a silent gateway
            problem = f"no result within {self.timeout_s:g} s; {problem}"
        except ExchangeError as error:
            if not is_in_doubt:
                raise
            problem = str(error)
        if not is_in_doubt:
            raise Unavailable(f"the request has changed nothing, so try again later ({problem})")
        name = str((body or given).get("clientOrderId", ""))
        advice = f"repeat it with client_order_id={name!r}" if name else "repeat it"
        raise OutcomeUnknown(f"the request may still take effect: {advice} ({problem})", name)

    async def read(self, path: str, query: Mapping[str, str | int]) -> Any:
        """The JSON of any GET. It may be a list."""
        try:
            return await self.ask("GET", path, query)
        except _NoObject as answer:
            try:
                return json.loads(answer.data)
            except ValueError:
                advice = "download it with an HTTP client"
                raise ExchangeError(f"the answer of {path} is not JSON: {advice}") from None

    async def _attempt(
        self,
        url: str,
        method: str,
        path: str,
        query: Mapping[str, str | int],
        body: Json | None,
        answer_s: float = ANSWER_S,
    ) -> Json:
        import aiohttp

        socket, request = self.socket, _as_message(method, path, body)
        try:
            async with asyncio.timeout(answer_s):
                if request is not None and socket is not None and socket.url == url:
                    status, found, data, wait = await self._over_stream(socket, request)
                else:
                    status, found, data, wait = await self._over_rest(
                        url, method, path, query, body
                    )
        except (aiohttp.ClientError, OSError) as error:
            is_sent = not isinstance(
                error, aiohttp.ClientConnectorError | aiohttp.ConnectionTimeoutError
            )
            raise _Again(str(error) or "no answer in time", is_in_doubt=is_sent) from error
        text = found.get("detail") or found.get("message")  # of /v1, and of /v2
        text = text or f"status {status}, {data[:100].decode(errors='replace')!r}"
        if status == 202 or found.get("stale"):
            raise _Again("the exchange has not answered the gateway", is_in_doubt=True)
        if status in (200, 201) and found:
            return found
        if status == 429:
            raise _Again(text, wait_s=max(int(wait), 1) if wait.isdigit() else 1)
        if status >= 500:
            raise _Again(text, is_in_doubt=found.get("code") not in _CHANGED_NOTHING)
        if "code" not in found:
            problem = f"{url} does not answer as a web gateway ({text}): check the URL"
            raise _NoObject(problem, data) if status == 200 else ExchangeError(problem)
        raise Rejected(text, found["code"], found.get("reason", ""), found.get("orderId", ""))

    async def _over_stream(self, socket: OrderSocket, request: Json) -> _Reply:
        answer = await socket.ask(request)
        self.note(socket.url, answer["sequence"])
        return _Reply(answer["status"], answer["body"], b"", str(answer.get("retryAfter", "")))

    async def _over_rest(
        self, url: str, method: str, path: str, query: Mapping[str, str | int], body: Json | None
    ) -> _Reply:
        is_behind = method == "GET" and not reaches(self._seen[url], self.sequence)
        async with self.session.request(
            *(method, url + path),
            params=query,
            json=body,
            headers={_SEQUENCE: str(self.sequence)} if is_behind else None,
            allow_redirects=False,  # a redirect would take the secret elsewhere
        ) as response:
            data, headers = await response.read(), response.headers
        if _SEQUENCE in headers:
            text = headers[_SEQUENCE]
            self.note(url, int(text) if text.isdigit() else text)
        return _Reply(response.status, _json_object(data), data, headers.get("Retry-After", ""))


def _as_message(method: str, path: str, body: Json | None) -> Json | None:
    """The message of the stream that stands for a request, if there is one."""
    folder, _, order_id = path.rpartition("/")
    if (method, path) == ("POST", "/v1/orders"):
        return {"action": "enter", "order": body}
    if (method, folder) == ("PATCH", "/v1/orders"):
        return {"action": "replace", "orderId": order_id, "order": body}
    if (method, folder) == ("DELETE", "/v1/orders"):
        return {"action": "cancel", "orderId": order_id}
    return None


def _json_object(data: bytes) -> Json:
    try:
        found = json.loads(data)
    except ValueError:
        return {}
    return found if isinstance(found, dict) else {}


def _checked_key(name: str, value: str) -> str:
    """A key from a file often ends with a newline. No message shows the value."""
    if not isinstance(value, str) or not (text := value.strip()):
        raise ValueError(f"{name} is empty or not a string: `exchange users add` prints it")
    if not (text.isascii() and text.isprintable()):
        raise ValueError(
            f"{name} contains a line break or another invalid character: give it exactly as "
            "`exchange users add` printed it"
        )
    return text


def _checked_url(url: str) -> str:
    parts = urlsplit(str(url))
    if parts.scheme not in ("http", "https") or not parts.hostname or parts.query:
        raise ValueError(
            f'url is {url!r}: give the URL of a web gateway, such as "http://127.0.0.1:8080"'
        )
    return str(url).rstrip("/").removesuffix("/v1")


def _tls_context(urls: list[str], tls: ssl.SSLContext | str | Path | None) -> ssl.SSLContext | None:
    """aiohttp's own context lacks the machine's authorities; see http_library."""
    plain = [url for url in urls if urlsplit(url).scheme == "http"]
    if tls is None:
        return None if plain == urls else ssl.create_default_context()
    if plain:
        raise ValueError(f"tls is given, but {plain[0]} is not encrypted: use https://")
    if isinstance(tls, ssl.SSLContext):
        return tls
    try:
        return ssl.create_default_context(cafile=Path(tls))
    except (OSError, TypeError) as error:
        raise ValueError(
            f"tls is {tls!r} ({error}): give the PEM file of a certificate authority, or an "
            "ssl.SSLContext"
        ) from None
