"""The source of a web order (oms/sources.py), also behind reverse proxies."""

from __future__ import annotations

from collections.abc import Sequence
from ipaddress import ip_address
from typing import Final

from cluster.server.admission.addresses import Network, may_come_from
from cluster.server.http_library import web
from gateway.http.endpoint import Call
from oms.sources import Source

_MEMO: Final = web.RequestKey[bytes]("source_memo")
_PROXIES_MAX: Final = 16


class OrderSources:
    """Makes the memos of one gateway's orders."""

    def __init__(self, gateway_id: str, trusted_proxies: tuple[Network, ...]) -> None:
        self._gateway_id, self._trusted_proxies = gateway_id, trusted_proxies

    def memo(self, call: Call) -> bytes:
        """Requests that repeat a head on one connection share the object, and so the memo."""
        request = call.request
        memo = request.get(_MEMO)
        if memo is None:
            # The protocol remembers the address of a client that has left at once.
            peer = ":".join(map(str, (request.protocol.peername or ())[:2]))
            forwarded = request.headers.getall("X-Forwarded-For", ())
            address = client_address(peer, forwarded, self._trusted_proxies)
            source = Source(self._gateway_id, address, call.identity.user.name)
            memo = request[_MEMO] = source.memo()
        return memo


def client_address(peer: str, forwarded: Sequence[str], trusted: tuple[Network, ...]) -> str:
    """Return the nearest address that is not a trusted proxy's. Each proxy appends its own peer to
    X-Forwarded-For, and a client can write anything before that, so the list is read from its end.
    An entry that is no address ends the search at the proxy that has passed it on."""
    if not (trusted and may_come_from(trusted, peer)):
        return peer
    address = peer
    for entry in reversed(",".join(forwarded).split(",")[-_PROXIES_MAX:]):
        try:
            address = str(ip_address(_host_in(entry.strip())))
        except ValueError:
            break
        if not may_come_from(trusted, f"{address}:0"):
            break
    return address


def _host_in(entry: str) -> str:
    """Some proxies add the port. The zone of an IPv6 address is free text, and is dropped."""
    if entry.startswith("["):
        entry = entry[1:].partition("]")[0]
    elif entry.count(":") == 1:
        entry = entry.partition(":")[0]
    return entry.partition("%")[0]
