"""A client of the feed over SoupBinTCP. It reconnects by itself and yields each message once.

docs/connect/itch.md has an example that starts from a snapshot.
"""

from __future__ import annotations

import asyncio
import ssl
from collections.abc import AsyncGenerator, Callable, Sequence
from contextlib import aclosing
from itertools import cycle

from replicated_exchange.cluster.gaps import Gap
from replicated_exchange.cluster.machine import system
from replicated_exchange.cluster.settings import Address
from replicated_exchange.marketdata.glimpse_client import READ_BYTES, SILENCE_S, send_heartbeats
from replicated_exchange.marketdata.settings import each_of
from replicated_exchange.protocols import soupbintcp
from replicated_exchange.protocols.soupbintcp import (
    Direction,
    Packet,
    PacketReader,
    SoupBinTCPError,
)

RETRY_S = 0.25
RECONNECT_S = 60.0
SILENCE_OF_SEVERAL_S = 5.0
"""With another server to go to, a silent one is left sooner."""


class StreamError(Exception):
    """The login was refused, the server stays unreachable, or it has sent invalid data."""


async def read_stream(
    address: Address | Sequence[Address],
    username: str,
    password: str,
    *,
    start_at: int = soupbintcp.NEXT_MESSAGE,
    session: str = "",
    tls: ssl.SSLContext | None = None,
    server_hostname: str | None = None,
    reconnect_s: float = RECONNECT_S,
    on_gap: Callable[[Gap], None] = lambda _: None,
) -> AsyncGenerator[tuple[int, bytes]]:
    """Yield the number and the bytes of each message from `start_at` on, indefinitely.

    `start_at` 0 is the next message, and `session` "" is the current one. `tls` and
    `server_hostname` are those of fetch_snapshot(). `on_gap` is called where a restore has skipped
    numbers. If the server has answered once, a lost connection is made again for `reconnect_s`.
    Several addresses are used in turn. Raises StreamError.
    """
    number, has_answered, deadline_s = start_at, False, None
    servers = each_of(address)
    silence_s = SILENCE_OF_SEVERAL_S if len(servers) > 1 else SILENCE_S
    for attempt, server in enumerate(cycle(servers), 1):
        is_accepted, reason = False, ""
        try:
            login = soupbintcp.encode_login_request(username, password, session, number)
            async with aclosing(
                _packets(server, login, silence_s, tls, server_hostname)
            ) as packets:
                async for packet_type, payload in packets:
                    has_answered = True
                    if packet_type == soupbintcp.SEQUENCED_DATA:
                        if not is_accepted:
                            raise SoupBinTCPError("data before Login Accepted")
                        yield number, payload
                        number, deadline_s = number + 1, None
                    elif packet_type == soupbintcp.SERVER_HEARTBEAT:
                        deadline_s = None
                    elif packet_type == soupbintcp.DEBUG:
                        reason = soupbintcp.decode_debug(payload)
                    elif packet_type == soupbintcp.LOGIN_ACCEPTED:
                        session, first = soupbintcp.decode_login_accepted(payload)
                        if first < number:
                            raise SoupBinTCPError(f"it offers message {first} instead of {number}")
                        if 0 < number < first:
                            on_gap(Gap(number - 1, first))
                        number, is_accepted = first, True
                    elif packet_type == soupbintcp.LOGIN_REJECTED:
                        code = soupbintcp.decode_login_rejected(payload).name
                        text = reason or code.lower().replace("_", " ")
                        raise StreamError(f"ITCH at {server}: login refused: {text}")
                    elif packet_type == soupbintcp.END_OF_SESSION:
                        break
        except SoupBinTCPError as error:
            raise StreamError(f"ITCH at {server}: {error}") from error
        except OSError as error:
            reason = reason or str(error) or f"no answer for {silence_s:.0f} s"
        deadline_s = deadline_s or system.monotonic() + reconnect_s
        if attempt >= len(servers) and (not has_answered or system.monotonic() >= deadline_s):
            raise StreamError(f"ITCH at {server}: {reason or 'the server closed the connection'}")
        await asyncio.tasks.sleep(RETRY_S)


async def _packets(
    address: Address,
    login: bytes,
    silence_s: float,
    tls: ssl.SSLContext | None,
    server_hostname: str | None,
) -> AsyncGenerator[Packet]:
    """The packets of one connection. Raises OSError and SoupBinTCPError."""
    async with asyncio.timeout(silence_s):
        reader, writer = await asyncio.open_connection(
            *address, ssl=tls, server_hostname=server_hostname
        )
    writer.write(login)
    heartbeats = asyncio.create_task(send_heartbeats(writer))
    decoder = PacketReader(Direction.SERVER_TO_CLIENT)
    try:
        while True:
            async with asyncio.timeout(silence_s):
                data = await reader.read(READ_BYTES)
            if not data:
                return
            for packet in decoder.feed(data):
                yield packet
    finally:
        heartbeats.cancel()
        writer.transport.abort()
