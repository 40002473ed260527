"""MarketDataServer: the market-data process. It serves the live books over HTTP, snapshots of them
and the feed over SoupBinTCP, and re-requests over UDP."""

from __future__ import annotations

import asyncio
import ssl
from contextlib import AsyncExitStack

from replicated_exchange.cluster.client import ClusterClient
from replicated_exchange.cluster.server.failures import handle_failures
from replicated_exchange.cluster.server.http_server import HttpServer
from replicated_exchange.marketdata.depth import MarketDepth
from replicated_exchange.marketdata.glimpse import GlimpseServer
from replicated_exchange.marketdata.http.ticks import TickStream
from replicated_exchange.marketdata.http.web import Pages, error_as_json
from replicated_exchange.marketdata.live_books import LiveBooks
from replicated_exchange.marketdata.rerequest import ReRequestServer
from replicated_exchange.marketdata.settings import MarketDataSettings
from replicated_exchange.marketdata.soup_port import Logins
from replicated_exchange.marketdata.stream import ItchStream


class MarketDataServer:
    """`start`, then `run` until `close` or a failure."""

    def __init__(
        self,
        settings: MarketDataSettings,
        cluster: ClusterClient | None = None,
        *,
        tls: ssl.SSLContext | None = None,
        cluster_id: str = "",
    ) -> None:
        """`cluster` replaces the ClusterClient built from the settings, `tls` and `cluster_id`."""
        self._settings = settings
        self._cluster = cluster or ClusterClient(
            settings.client_id,
            settings.nodes,
            on_batch=lambda _: None,  # without owners a batch carries only the position
            owners=(),
            tls=tls,
            cluster_id=cluster_id,
        )
        self._parts = AsyncExitStack()
        self._stopped = asyncio.get_running_loop().create_future()

    async def start(self) -> None:
        """Open all sockets; the nodes may start later. Raises OSError if an address is in use."""
        settings, session = self._settings, self._settings.lines.session
        handle_failures(asyncio.get_running_loop(), self._stop_with)
        stream_connections = settings.itch_max_connections if settings.itch_bind else 0
        self.logins = Logins(settings, settings.glimpse_max_connections + stream_connections)
        self.glimpse = GlimpseServer(settings, session, self.logins, self._complete_books)
        self.books = books = LiveBooks(settings, self._cluster, self._stop_with)
        self.rerequests = ReRequestServer(
            session,
            books.store,
            settings,
            books.fetch_older,
            books.nodes.gaps,
            books.receiver.read_waiting,
        )
        self.ticks = TickStream(books)
        self.stream = stream = ItchStream(settings, books, self.logins)
        pages = Pages(books, self.ticks, self.rerequests.counters, self.glimpse.counters, stream)
        self.http = HttpServer(
            pages.app(),
            settings.http_names,
            settings.http_max_connections,
            error_page=error_as_json,
        )
        for part in (books, self.http, self.ticks):
            self._parts.push_async_callback(part.close)
        for port in (self.logins, self.glimpse, stream, self.rerequests):
            self._parts.callback(port.close)
        try:
            self.rerequests.start(settings.rerequest_bind)
            await self.glimpse.listener.start(settings.glimpse_bind)
            if settings.itch_bind is not None:
                stream.start()
                await stream.listener.start(settings.itch_bind)
            await self.http.start(settings.http_bind)
            await books.start()
        except OSError:
            await self.close()
            raise

    async def run(self) -> None:
        """Return after `close`. Raises FeedError if the feed is inconsistent."""
        await asyncio.shield(self._stopped)

    async def close(self) -> None:
        """Stop everything. Idempotent."""
        await self._parts.aclose()
        if not self._stopped.done():
            self._stopped.set_result(None)

    def _complete_books(self) -> MarketDepth | None:
        """The books with everything received so far; None while they are unreliable."""
        self.books.receiver.read_waiting()
        return None if self._stopped.done() or self.books.books_not_ready() else self.books.depth

    def _stop_with(self, error: BaseException) -> None:
        """Make `run` raise the error."""
        if not self._stopped.done():
            self._stopped.set_exception(error)
