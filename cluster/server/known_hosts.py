"""The host names under which the HTTP servers answer.

A foreign web page can make its own name resolve to an internal address, and its scripts then read
whatever answers there (DNS rebinding). Their requests carry that name in the Host header, so a
server that answers only to its own names reveals nothing.
"""

from __future__ import annotations

from collections.abc import Iterable
from contextlib import suppress
from functools import lru_cache
from ipaddress import ip_address
from urllib.parse import urlsplit

_SHOWN_MAX = 100


class KnownHosts:
    """IP addresses and names without a dot, such as localhost, which no foreign web page has; and
    the names that the configuration adds to them."""

    def __init__(self, names: Iterable[str] = ()) -> None:
        self._names = {name.lower() for name in names}

    def refusal(self, header: str) -> str | None:
        """Return the reason to refuse a request with this Host header, or None."""
        host = _domain_in(header)
        if not host or host in self._names:
            return None
        return (
            f"This server does not answer to the name {host[:_SHOWN_MAX]!a}. Behind a proxy, set "
            "web.public_url or operations.public_url in exchange.toml to the public address. "
            "For other uses, add the name to addresses.monitoring_hosts. Then restart the process."
        )


def is_same_origin(origin: str, host: str) -> bool:
    """Whether the Origin header of a request names the server in its Host header."""
    _, has_scheme, server = origin.partition("://")
    return bool(has_scheme and server) and server.lower() == host.lower()


def is_protected(url: str) -> bool:
    """Whether nobody in the network can read or change a request to this URL."""
    try:
        parts = urlsplit(url)
        is_loopback = parts.hostname in ("localhost", "127.0.0.1", "::1")
        is_whole = bool(parts.hostname) and parts.port != 0 and "@" not in parts.netloc
    except ValueError:
        return False
    return is_whole and (parts.scheme == "https" or (parts.scheme == "http" and is_loopback))


@lru_cache(maxsize=64)
def _domain_in(header: str) -> str:
    """The host of a Host header if it is a name with a dot, otherwise ""."""
    host = _host_of(header)
    with suppress(ValueError):
        ip_address(host.removeprefix("[").removesuffix("]"))
        return ""
    return host if "." in host else ""


def _host_of(header: str) -> str:
    """The host of `host:port`, `host` or `[address]:port`, as names are compared."""
    host, colon, port = header.strip().lower().rpartition(":")
    if not colon or not (port.isdigit() or port == ""):
        host = header.strip().lower()
    return host.removesuffix(".")
