"""TLS for the clients of a gateway. They belong to other firms, trust a public or agreed authority,
and may have certificates of their own.

TLS between nodes (cluster/server/tls.py) is stricter, because the exchange controls both ends.
"""

from __future__ import annotations

import asyncio
import ssl
from collections.abc import Callable
from dataclasses import dataclass
from pathlib import Path
from typing import Final

from replicated_exchange.cluster.members.access import Names
from replicated_exchange.cluster.server.tls import (
    BACKLOG,
    Listener,
    check_private,
    load_authority,
    load_pair,
)

HANDSHAKES_MAX: Final = 256
_TLS_1_2_CIPHERS: Final = "ECDHE+AESGCM:ECDHE+CHACHA20"  # forward secrecy, authenticated


@dataclass(frozen=True, slots=True)
class ListenerTls:
    """Files of a port, PEM. `client_authority` signs the certificates that clients must show; None:
    they need none."""

    certificate: Path
    """Includes the intermediate certificates up to the authority that clients trust."""
    private_key: Path
    client_authority: Path | None = None


def listener_context(tls: ListenerTls) -> ssl.SSLContext:
    """TLS 1.2 and 1.3, for both old and current FIX engines. Raises TlsError."""
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    context.minimum_version = ssl.TLSVersion.TLSv1_2
    context.set_ciphers(_TLS_1_2_CIPHERS)
    context.options |= ssl.OP_NO_RENEGOTIATION | ssl.OP_NO_TICKET
    # Without tickets no session is resumed: each connection shows its certificate.
    context.num_tickets = 0
    check_private(tls.private_key)
    load_pair(context, tls.certificate, tls.private_key)
    if tls.client_authority is not None:
        context.verify_mode = ssl.CERT_REQUIRED
        load_authority(context, tls.client_authority)
    return context


def client_listener(
    port_name: str,
    make: Callable[[Names | None], asyncio.Protocol],
    tls: ListenerTls | None,
    handshake_timeout_s: float,
    further_handshakes: int = 0,
) -> Listener:
    """A port of clients, with TLS or without. Raises TlsError."""
    return Listener(
        port_name,
        make,
        None if tls is None else listener_context(tls),
        handshakes_max=HANDSHAKES_MAX + further_handshakes,
        handshake_timeout_s=handshake_timeout_s,
        backlog=BACKLOG + further_handshakes,
    )
