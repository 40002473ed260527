"""The client of the post-trade process (posttrade/gateway_port.py)."""

from __future__ import annotations

import asyncio
from collections.abc import AsyncIterator, Mapping
from contextlib import asynccontextmanager, suppress
from typing import Any, Final

import msgspec

from replicated_exchange.cluster.machine import system
from replicated_exchange.cluster.server.http_library import aiohttp, tcp_connector
from replicated_exchange.cluster.server.limited_log import LimitedLog
from replicated_exchange.cluster.settings import Address
from replicated_exchange.gateway.http.errors import ApiError, Code
from replicated_exchange.gateway.web.settings import PostTradeSettings

_CONNECTIONS: Final = 50
_CONNECT_S: Final = 5.0
_SILENCE_S: Final = 30.0
_TRUSTED_S: Final = 0.5
"""The process of a pair that has answered so recently gets the next request without a search. A
frozen one accepts connections, and would hold each request until its timeout."""
_SEARCH_S: Final = 5.0
"""A takeover fits into this time."""
_PROBE_EVERY_S: Final = 0.2
_CODES: Final = {
    400: Code.INVALID_FIELD,
    403: Code.NOT_ALLOWED,
    404: Code.NOT_FOUND,
    429: Code.TOO_MANY_REQUESTS,
    503: Code.NO_POST_TRADE,
}

_of_requests = LimitedLog(system.logger(__name__))


class NotServed(ApiError):
    """The exchange has no post-trade process, or that process lacks the part for this path."""

    def __init__(self) -> None:
        detail = "this exchange does not offer this service: ask its operator to switch it on"
        super().__init__(Code.NOT_FOUND, detail)


class PostTrade:
    """Requests to the post-trade process, which may start later or run on another machine."""

    def __init__(self, settings: PostTradeSettings | None, key: str) -> None:
        """`key` admits the gateway where the exchange has no certificates."""
        self._settings = settings
        self._key = key
        self._session: aiohttp.ClientSession | None = None
        self._serving: Address | None = None
        self._answered_s = 0.0
        self._search: asyncio.Task[Address | None] | None = None

    @property
    def is_configured(self) -> bool:
        return self._settings is not None

    async def close(self) -> None:
        if self._search is not None:
            self._search.cancel()
        if self._session is not None:
            await self._session.close()

    async def call(
        self, method: str, path: str, query: Mapping[str, str] | None = None, body: Any = None
    ) -> bytes:
        """The whole answer to a request; `body` is sent as JSON. Raises ApiError."""
        async with self.open(method, path, query, body) as response:
            return await response.read()

    @asynccontextmanager
    async def open(
        self, method: str, path: str, query: Mapping[str, str] | None = None, body: Any = None
    ) -> AsyncIterator[aiohttp.ClientResponse]:
        """A successful answer whose body is still to be read. Raises ApiError, also if the
        connection fails within the block."""
        settings = self._settings
        if settings is None:
            raise NotServed
        address = settings.address
        try:
            address = await self._find(settings)
            try:
                response = await self._request(settings, address, method, path, query, body)
            except aiohttp.ClientConnectorError:  # the request has not been sent
                if settings.spare is None:
                    raise
                self._serving = None
                address = await self._find(settings)
                response = await self._request(settings, address, method, path, query, body)
            async with response:
                if response.status >= 300:
                    raise _refusal(response.status, await response.read())
                yield response
        except (aiohttp.ClientError, TimeoutError) as error:
            _of_requests.warning("the post-trade process at %s: %r", address, error)
            raise ApiError(Code.NO_POST_TRADE, headers={"Retry-After": "1"}) from error

    async def _request(
        self,
        settings: PostTradeSettings,
        address: Address,
        method: str,
        path: str,
        query: Mapping[str, str] | None = None,
        body: Any = None,
    ) -> aiohttp.ClientResponse:
        if self._session is None:
            # The requests that a frozen process holds leave room for those to the other one.
            connector = tcp_connector(
                limit=0, limit_per_host=_CONNECTIONS, ssl=settings.tls or True
            )
            self._session = aiohttp.ClientSession(
                connector=connector,
                timeout=aiohttp.ClientTimeout(connect=_CONNECT_S, sock_read=_SILENCE_S),
                headers={} if settings.tls else {"Authorization": f"Bearer {self._key}"},
                auto_decompress=False,
            )
        host = "127.0.0.1" if address.host == "0.0.0.0" else address.host
        response = await self._session.request(
            method,
            f"{'https' if settings.tls else 'http'}://{host}:{address.port}{path}",
            params=query,
            data=None if body is None else msgspec.json.encode(body),
            allow_redirects=False,
            server_hostname=settings.name_in_certificate if settings.tls else None,
        )
        self._serving, self._answered_s = address, system.monotonic()
        return response

    async def _find(self, settings: PostTradeSettings) -> Address:
        """The address of the process that serves. Raises TimeoutError."""
        if settings.spare is None:
            return settings.address
        if self._serving and system.monotonic() - self._answered_s < _TRUSTED_S:
            return self._serving
        if self._search is None or self._search.done():
            self._search = asyncio.create_task(self._first_to_answer(settings, settings.spare))
        if (found := await asyncio.shield(self._search)) is None:
            raise TimeoutError(f"neither it nor the spare at {settings.spare} answers")
        return found

    async def _first_to_answer(self, settings: PostTradeSettings, spare: Address) -> Address | None:
        """Any answer counts, because only the process that serves listens."""

        async def probe(address: Address) -> Address:
            while True:
                with suppress(aiohttp.ClientError, TimeoutError):
                    async with await self._request(settings, address, "GET", "/") as response:
                        await response.read()
                        return address
                await asyncio.tasks.sleep(_PROBE_EVERY_S)

        probes = [asyncio.create_task(probe(each)) for each in (settings.address, spare)]
        try:
            await asyncio.wait(probes, timeout=_SEARCH_S, return_when=asyncio.FIRST_COMPLETED)
            return next((each.result() for each in probes if each.done()), None)
        finally:
            for each in probes:
                each.cancel()


def _refusal(status: int, body: bytes) -> ApiError:
    try:
        sentence = str(msgspec.json.decode(body)["error"])
    except msgspec.DecodeError:  # the answer is that of the HTTP server, and not of a route
        if status == 404:
            return NotServed()
        if status == 400:
            return ApiError(Code.INVALID_FIELD, "the request is too long: shorten its parameters")
        sentence = ""
    if status not in _CODES:
        _of_requests.warning("the post-trade process answers %d: %.200s", status, body)
        status, sentence = 503, ""
    pause = {429: {"Retry-After": "60"}, 503: {"Retry-After": "1"}}.get(status)
    return ApiError(_CODES[status], sentence, headers=pause)
