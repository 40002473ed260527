"""The source of a web order (oms/sources.py), also behind reverse proxies."""

from __future__ import annotations

from functools import lru_cache
from typing import Any, Final

from replicated_exchange.gateway.http.endpoint import Call
from replicated_exchange.gateway.http.proxy import Proxy, client_address, peer_text
from replicated_exchange.oms.sources import Source

_REMEMBERED_MAX: Final = 4_096


class OrderSources:
    """Makes the memos of one gateway's orders."""

    def __init__(self, gateway_id: str, proxy: Proxy) -> None:
        self._gateway_id = gateway_id
        self._trusted = proxy.trusted
        self._memo = lru_cache(_REMEMBERED_MAX)(self._new_memo)

    def memo(self, call: Call) -> bytes:
        """The memo of an order that this request enters."""
        request = call.request
        forwarded = request.headers.getall("X-Forwarded-For", ()) if self._trusted else ()
        return self._memo(call.identity.user.name, request.protocol.peername, *forwarded)

    def _new_memo(self, user: str, peername: Any, *forwarded: str) -> bytes:
        address = client_address(peer_text(peername), forwarded, self._trusted)
        return Source(self._gateway_id, address, user).memo()
