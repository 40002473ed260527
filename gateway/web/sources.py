"""The source of a web order (oms/sources.py), also behind reverse proxies."""

from __future__ import annotations

from typing import Final

from replicated_exchange.cluster.server.http_library import web
from replicated_exchange.gateway.http.endpoint import Call
from replicated_exchange.gateway.http.proxy import Proxy
from replicated_exchange.oms.sources import Source

_MEMO: Final = web.RequestKey[bytes]("source_memo")


class OrderSources:
    """Makes the memos of one gateway's orders."""

    def __init__(self, gateway_id: str, proxy: Proxy) -> None:
        self._gateway_id, self._proxy = gateway_id, proxy

    def memo(self, call: Call) -> bytes:
        """Requests that repeat a head on one connection share the object, and so the memo."""
        request = call.request
        memo = request.get(_MEMO)
        if memo is None:
            source = Source(self._gateway_id, self._proxy.client(request), call.identity.user.name)
            memo = request[_MEMO] = source.memo()
        return memo
