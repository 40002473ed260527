"""The client of the post-trade process (posttrade/gateway_port.py)."""

from __future__ import annotations

import logging
from collections.abc import AsyncIterator, Mapping
from contextlib import asynccontextmanager
from typing import Any, Final

import msgspec

from cluster.server.http_library import aiohttp
from cluster.server.limited_log import LimitedLog
from gateway.http.errors import ApiError, Code
from gateway.web.settings import PostTradeSettings

_CONNECTIONS: Final = 50
_CONNECT_S: Final = 5.0
_SILENCE_S: Final = 30.0
_CODES: Final = {
    400: Code.INVALID_FIELD,
    403: Code.NOT_ALLOWED,
    404: Code.NOT_FOUND,
    429: Code.TOO_MANY_REQUESTS,
    503: Code.NO_POST_TRADE,
}

_of_requests = LimitedLog(logging.getLogger(__name__))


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

    @property
    def is_configured(self) -> bool:
        return self._settings is not None

    async def close(self) -> None:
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
        if self._session is None:
            self._session = aiohttp.ClientSession(
                connector=aiohttp.TCPConnector(limit=_CONNECTIONS, ssl=settings.tls or True),
                timeout=aiohttp.ClientTimeout(connect=_CONNECT_S, sock_read=_SILENCE_S),
                headers={} if settings.tls else {"Authorization": f"Bearer {self._key}"},
                auto_decompress=False,
            )
        host, port = settings.address
        host = "127.0.0.1" if host == "0.0.0.0" else host
        try:
            async with self._session.request(
                method,
                f"{'https' if settings.tls else 'http'}://{host}:{port}{path}",
                params=query,
                data=None if body is None else msgspec.json.encode(body),
                allow_redirects=False,
                server_hostname=settings.name_in_certificate if settings.tls else None,
            ) as response:
                if response.status >= 300:
                    raise _refusal(response.status, await response.read())
                yield response
        except (aiohttp.ClientError, TimeoutError) as error:
            _of_requests.warning("the post-trade process at %s: %r", settings.address, error)
            raise ApiError(Code.NO_POST_TRADE, headers={"Retry-After": "1"}) from error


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
