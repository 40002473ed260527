"""Imports aiohttp so that a process starts up to 0.3 s sooner.

At import, aiohttp builds a client TLS context with every authority that the machine trusts. The
exchange never uses that context (its TLS code names its own authorities), so the import skips them
and a killed node returns sooner. A user's own code in the same process does need them.
"""

from __future__ import annotations

import asyncio
import os
import sys
from typing import Any, Final

from replicated_exchange.cluster.machine import system

__all__ = ["CLIENT_ERRORS", "AppRunner", "aiohttp", "forget_servers", "tcp_connector", "web"]

_AUTHORITIES: Final = "SSL_CERT_FILE"
"""Where OpenSSL looks for the file of the machine's authorities, if it is set."""

_main = getattr(getattr(sys.modules.get("__main__"), "__spec__", None), "name", "")
_before = os.environ.get(_AUTHORITIES)
_is_ours = (
    "replicated_exchange.exchange.cli" in sys.modules
    or _main == "replicated_exchange.cluster.node.pages"
)
_runs_code_of_users = any(
    f"replicated_exchange.{name}" in sys.modules for name in ("commands", "embedded")
)
if _is_ours and not _runs_code_of_users:
    os.environ[_AUTHORITIES] = os.devnull
try:
    import aiohttp
    from aiohttp import web
finally:
    if _before is None:
        os.environ.pop(_AUTHORITIES, None)
    else:
        os.environ[_AUTHORITIES] = _before

CLIENT_ERRORS: Final = (aiohttp.ClientError, OSError)

# The age of an idle connection is all that aiohttp's client does not take from the loop's clock. In
# virtual time, the speed of the machine would decide whether it is used again.
vars(aiohttp.connector)["monotonic"] = system.monotonic


class AppRunner(web.AppRunner):
    """Ends with the steps of aiohttp's own, but without `asyncio.sleep`, which a user may patch."""

    async def cleanup(self) -> None:
        for site in list(self._sites):
            await site.stop()
        if server := self._server:
            await asyncio.tasks.sleep(0)  # requests that have arrived start first
            server.pre_shutdown()
            await self.shutdown()
            await server.shutdown(self._shutdown_timeout)
            self._server = None
        await super().cleanup()


def tcp_connector(**options: Any) -> aiohttp.TCPConnector:
    """The connector of a ClientSession. Where aiodns is installed, aiohttp's default resolver
    starts a thread that never ends."""
    return aiohttp.TCPConnector(resolver=aiohttp.ThreadedResolver(), **options)


def forget_servers() -> None:
    """Empty aiohttp's cache of handlers, which would keep closed services in memory."""
    sys.modules["aiohttp.web_app"]._cached_build_middleware.cache_clear()
