"""Connections to hosts by name that survive a hanging name server.

An event loop resolves names in a small shared thread pool and cannot cancel a look-up: a caller
that gives up after a second leaves a thread busy for ten, and an unretrieved exception. Here each
name has at most one look-up at a time, in its own thread, and the result is kept for the next
attempt. While the name server is silent, the last known addresses are used.
"""

from __future__ import annotations

import asyncio
import contextlib
import ipaddress
import socket
import ssl
from collections.abc import Callable
from typing import Any, Final

from replicated_exchange.cluster.machine import system
from replicated_exchange.cluster.settings import Address

_PATIENCE_S: Final = 0.2
"""How long to wait for a new look-up when earlier addresses are known."""


class Resolver:
    """Looks up hosts for one owner; on the event loop only."""

    def __init__(self) -> None:
        self._known: dict[str, list[str]] = {}
        self._under_way: dict[str, asyncio.Future[list[str] | OSError]] = {}

    async def connect(
        self, make: Callable[[], asyncio.Protocol], address: Address, **options: Any
    ) -> None:
        """As loop.create_connection, with the addresses of a host in turn. May be cancelled at any
        time. Raises OSError."""
        loop = asyncio.get_running_loop()
        failure: OSError | None = None
        for host in await self.addresses(address.host):
            try:
                await loop.create_connection(make, host, address.port, **options)
            except ssl.SSLError:
                raise  # it was the right host
            except OSError as error:
                failure = error
            else:
                return
        assert failure is not None, f"{address.host} has no address"
        raise failure

    async def addresses(self, host: str) -> list[str]:
        """IP addresses of a host, at least one. Raises OSError when there are none."""
        with contextlib.suppress(ValueError):
            ipaddress.ip_address(host)
            return [host]
        known = self._known.get(host)
        look_up = self._under_way.get(host)
        if look_up is None:
            look_up = self._look_up(host)
            await asyncio.wait({look_up}, timeout=None if known is None else _PATIENCE_S)
        elif known is None:
            await asyncio.wait({look_up})
        found = look_up.result() if look_up.done() else known
        if isinstance(found, list):
            return found
        if known is not None:
            return known
        assert found is not None, "the first look-up of a host is always awaited"
        raise found

    def _look_up(self, host: str) -> asyncio.Future[list[str] | OSError]:
        """Start a look-up. An error is returned as its result, so it need not be awaited."""
        loop = asyncio.get_running_loop()
        result: asyncio.Future[list[str] | OSError] = loop.create_future()

        def finish(found: list[str] | OSError) -> None:
            del self._under_way[host]
            if isinstance(found, list):
                self._known[host] = found
            if not result.done():
                result.set_result(found)

        def run() -> None:
            found = _addresses_of(host)
            with contextlib.suppress(RuntimeError):  # the loop is closed
                loop.call_soon_threadsafe(finish, found)

        self._under_way[host] = result
        try:
            # No pool: the interpreter waits for the threads of one before it ends.
            system.start_thread(run, f"look up {host}")
        except RuntimeError as error:  # the system has no thread left
            finish(OSError(f"{host} cannot be looked up: {error}"))
        return result


def _addresses_of(host: str) -> list[str] | OSError:
    """Ask the system; this blocks."""
    try:
        found = socket.getaddrinfo(host, None, type=socket.SOCK_STREAM)
    except OSError as error:
        return error
    except UnicodeError as error:
        return OSError(f"{host!r} is not a valid host name: {error}")
    return [str(address[0]) for *_, address in found]
