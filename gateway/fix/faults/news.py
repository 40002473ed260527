"""The News(B) with which `exchange sim certify` gives a client its instructions."""

from __future__ import annotations

from collections.abc import Mapping
from typing import Final

from replicated_exchange.gateway.control import Refused
from replicated_exchange.gateway.fix.order_entry import OrderEntry
from replicated_exchange.gateway.fix.session_layer.session import SessionState

TEXT_MAX: Final = 500


def send_news(gateway: OrderEntry, fields: Mapping[str, object]) -> None:
    """Send `headline` and `text` to `session`. Raises Refused."""
    if gateway.faults is None:
        raise Refused("this is not a test exchange, so it sends no News on command")
    name, headline, text = (str(fields.get(key, "")) for key in ("session", "headline", "text"))
    for line in (headline, text):
        if not (0 < len(line) <= TEXT_MAX and line.isascii() and line.isprintable()):
            raise Refused(f"headline and text take 1 to {TEXT_MAX} printable ASCII characters")
    session = gateway.sessions.get(name)
    if session is None or session.fix.state is not SessionState.ACTIVE:
        raise Refused(f"{name} is not logged on")
    now_ns = gateway.clock_ns()
    gateway.send_news(session, headline, text, now_ns)
    gateway.flush(session, now_ns)
