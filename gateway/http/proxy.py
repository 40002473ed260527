"""The address at which browsers open a page, and the reverse proxies in front of it."""

from __future__ import annotations

from collections.abc import Sequence
from dataclasses import dataclass
from ipaddress import ip_address
from typing import TYPE_CHECKING, Final

from replicated_exchange.cluster.server.admission.addresses import Network, may_come_from
from replicated_exchange.cluster.server.known_hosts import is_protected, is_same_origin
from replicated_exchange.gateway.http.errors import ApiError, Code

if TYPE_CHECKING:  # every command reads the settings, and aiohttp takes long to load
    from replicated_exchange.cluster.server.http_library import web

_PROXIES_MAX: Final = 16
_SHOWN_MAX: Final = 100


@dataclass(frozen=True)
class Proxy:
    """The keys `public_url` and `trusted_proxies` of one table of exchange.toml."""

    table: str = "web"
    public_url: str = ""
    """Written as browsers write the header Origin; "": there is none."""
    trusted: tuple[Network, ...] = ()

    @property
    def has_https(self) -> bool:
        """Whether the public URL needs TLS, whatever the process itself speaks."""
        return self.public_url.startswith("https:")

    def check_origin(self, request: web.Request) -> None:
        """Raise ApiError unless the page that a browser sends this for was loaded from here."""
        origin, host = request.headers.get("Origin", ""), request.headers.get("Host", "")
        if origin and origin.lower() == self.public_url:
            return
        key, page = f"{self.table}.public_url", repr(origin[:_SHOWN_MAX])
        if is_same_origin(origin, host):
            if not self.has_https or is_protected(origin):
                return
            problem = (
                f"The page at {page} does not use HTTPS, so the browser would not keep the login"
            )
        elif "://" not in origin:
            raise ApiError(
                Code.FOREIGN_PAGE,
                "The request does not name its page in the header Origin. Programs use an API key "
                "instead of the login of a page, or send the page's address in that header.",
            )
        else:
            problem = (
                f"The page was opened at {page} (header Origin), but its request arrived for "
                f"{host[:_SHOWN_MAX]!r} (header Host)"
            )
        remedy = (
            f"Open {self.public_url}, or correct {key} in exchange.toml"
            if self.public_url
            else f"If a proxy serves this page, set {key} in exchange.toml to the page's address"
        )
        raise ApiError(Code.FOREIGN_PAGE, f"{problem}. {remedy} and restart the process.")

    def client(self, request: web.Request) -> str:
        """The address of the client as host:port, or as a host if a proxy has reported it."""
        forwarded = request.headers.getall("X-Forwarded-For", ())
        return client_address(connected(request), forwarded, self.trusted)

    def peer(self, request: web.Request) -> str:
        """The same, always as host:port. The port is 0 if a proxy has reported the address."""
        client = self.client(request)
        return client if client == connected(request) else f"{client}:0"


def connected(request: web.Request) -> str:
    """The protocol remembers the address of a client that has left at once."""
    return peer_text(request.protocol.peername)


def peer_text(peername: Sequence[object] | None) -> str:
    """The address of a socket's peer as host:port."""
    return ":".join(map(str, (peername or ())[:2]))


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
