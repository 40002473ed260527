"""The HTTP port of a process that waits: as a spare, or at the site that takes no orders."""

from __future__ import annotations

from collections.abc import AsyncIterator, Callable
from contextlib import asynccontextmanager
from typing import Any

from replicated_exchange.cluster.monitoring import process_metrics
from replicated_exchange.cluster.server.admission.tls import client_listener
from replicated_exchange.cluster.server.http_library import web
from replicated_exchange.cluster.server.http_server import HttpServer
from replicated_exchange.cluster.server.tls import HANDSHAKE_TIMEOUT_S
from replicated_exchange.exchange.config import settings
from replicated_exchange.exchange.config.file import Config
from replicated_exchange.exchange.config.process_table import Process


@asynccontextmanager
async def waiting_pages(
    config: Config,
    process: Process,
    sentence: Callable[[], str],
    metrics: Callable[[], bytes],
    facts: Callable[[str], Any] = lambda path: None,
) -> AsyncIterator[None]:
    """Serve /healthz, /metrics, and as JSON each path that has `facts`. All other pages have status
    503 and the sentence, so a load balancer sends no client here. Raises OSError."""

    async def page(request: web.Request) -> web.Response:
        if request.path == "/metrics":
            return web.Response(body=metrics() + process_metrics.page(), content_type="text/plain")
        if (found := facts(request.path)) is not None:
            return web.json_response(found)
        status = 200 if request.path == "/healthz" else 503
        return web.Response(status=status, text=f"{sentence()}\n")

    pages = web.Application()
    pages.router.add_route("*", "/{path:.*}", page)
    http = HttpServer(pages, settings.http_names(config))
    await http.set_up()
    has_https = settings.has_https(config, process)
    tls = settings.listener_tls(config, process.kind) if has_https else None
    listener = client_listener("HTTP port", lambda _: http.connection(), tls, HANDSHAKE_TIMEOUT_S)
    try:
        await listener.start(config.bind_of(process, process.kind.http))
        yield
    finally:
        listener.close()
        await http.close()
