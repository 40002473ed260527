"""Checks of a connection that precede the password: its address and its certificate."""

from __future__ import annotations

import ipaddress
from ipaddress import IPv4Address, IPv4Network, IPv6Address, IPv6Network
from typing import Final

from replicated_exchange.cluster.members.access import Names

Network = IPv4Network | IPv6Network

_IPV6_CUSTOMER_BITS: Final = 64
"""The smallest network that a provider gives to one customer."""


def _address(peer: str) -> IPv4Address | IPv6Address | None:
    """Return the address in `peer` (host:port); None if the client had already disconnected."""
    try:
        address = ipaddress.ip_address(peer.rpartition(":")[0])
    except ValueError:
        return None
    # A socket for both families shows IPv4 peers as ::ffff:10.0.0.1.
    return getattr(address, "ipv4_mapped", None) or address


def may_come_from(allowed: tuple[Network, ...], peer: str) -> bool:
    """Whether a client may connect from `peer` (host:port); no network allows every address."""
    if not allowed:
        return True
    address = _address(peer)
    return address is not None and any(address in network for network in allowed)


def objection(allowed: tuple[Network, ...], certificate_name: str, peer: str, names: Names) -> str:
    """Return the reason to reject a client before its password is checked, or "". `names` are those
    in its certificate; without a `certificate_name` any or none are accepted."""
    if not may_come_from(allowed, peer):
        return "it does not come from one of its allowed_addresses"
    if certificate_name and certificate_name.lower() not in map(str.lower, names):
        return f"its certificate does not name {certificate_name}"
    return ""


def origin(peer: str) -> str:
    """Return the host in `peer` (host:port), for limits per address. For IPv6 it is the network,
    because one host can use any number of addresses in it."""
    address = _address(peer)
    if isinstance(address, IPv6Address):
        return str(ipaddress.ip_network((address, _IPV6_CUSTOMER_BITS), strict=False))
    return str(address)
