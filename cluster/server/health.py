"""The answers to /healthz and /readyz that the processes share."""

from __future__ import annotations

from replicated_exchange.cluster.server.http_library import web


async def healthz(request: web.Request) -> web.Response:
    """The process is alive if its loop answers."""
    return web.Response(text="ok\n")


def readiness(obstacle: str) -> web.Response:
    """`obstacle` is the reason why the process is not ready; "" if it is."""
    return web.Response(text=f"{obstacle or 'ready'}\n", status=503 if obstacle else 200)
