"""Which URLs, IP addresses and mail addresses notifications may go to. Pure.

A URL must match a narrow grammar as a whole, so no two parsers can disagree about its host.
"""

from __future__ import annotations

import re
from collections.abc import Sequence
from ipaddress import IPv4Address, IPv4Network, IPv6Address, IPv6Network, ip_address
from typing import Final, NamedTuple, TypeAlias

from replicated_exchange.protocols.mail_addresses import ONE_ADDRESS, bare_address

URL_LENGTH_MAX: Final = 1_000
Networks: TypeAlias = Sequence[IPv4Network | IPv6Network]

_LABEL: Final = r"[a-z0-9](?:[a-z0-9-]{0,61}[a-z0-9])?"
# Resolvers read a name that ends in a number, such as 0x7f.1, as an address.
_NAME: Final = rf"(?:{_LABEL}\.)*(?=[a-z]){_LABEL}"
_BYTE: Final = r"(?:25[0-5]|2[0-4][0-9]|1[0-9][0-9]|[1-9]?[0-9])"
_IPV4: Final = rf"{_BYTE}(?:\.{_BYTE}){{3}}"
_PORT: Final = r"(?::([1-9][0-9]{0,4}))?"
_FLAGS: Final = re.ASCII | re.IGNORECASE
_PATH: Final = r"(?:[/?](?:[\w.~!$&'()*+,;=:@/?-]|%[0-9a-f]{2})*)?"
_URL: Final = re.compile(rf"(https?)://({_NAME}|{_IPV4}){_PORT}({_PATH})", _FLAGS)
_HOST: Final = re.compile(rf"{_NAME}|{_IPV4}", _FLAGS)
_ANY_HOST: Final = re.compile(
    r"https?://([\w.-]{1,253}|\[[0-9a-f:.]{2,45}\])(?::[0-9]+)?(?:[/?]|\Z)", _FLAGS
)
_RULE: Final = re.compile(rf"(?:(https?)://)?((?:\*\.)?{_NAME}|{_IPV4}){_PORT}", _FLAGS)
_PUBLIC_IPV6: Final = IPv6Network("2000::/3")
_NOT_PUBLIC: Final = (
    IPv4Network("192.0.0.0/24"),  # protocol assignments
    IPv4Network("168.63.129.16/32"),  # the host's own services on Azure
    IPv6Network("2001::/23"),  # protocol assignments, with Teredo
    IPv6Network("2002::/16"),  # 6to4 can wrap any IPv4 address
)


class Forbidden(ValueError):
    """The text says why, and what is allowed."""


class Origin(NamedTuple):
    """Where a webhook goes. In a rule, `*.` at the start of the host stands for any subdomain."""

    scheme: str
    host: str
    port: int

    def covers(self, other: Origin) -> bool:
        is_wild = self.host.startswith("*.")
        fits = other.host.endswith(self.host[1:]) if is_wild else other.host == self.host
        return fits and (self.scheme, self.port) == (other.scheme, other.port)


def _origin(scheme: str | None, host: str, port: str | None) -> Origin:
    scheme = (scheme or "https").lower()
    return Origin(scheme, host.lower(), int(port or (443 if scheme == "https" else 80)))


def rule_of(text: str) -> Origin:
    """Read an entry of notifications.webhook_hosts. Raises ValueError."""
    found = _RULE.fullmatch(text)
    if found is None or int(found[3] or 0) > 65_535:
        raise ValueError(text)
    return _origin(found[1], found[2], found[3])


def checked_url(url: str, rules: Sequence[str], networks: Networks) -> str:
    """Return the URL in the form in which it is stored and requested. Raises Forbidden."""
    found = _URL.fullmatch(url) if len(url) <= URL_LENGTH_MAX else None
    if found is None and (plain := _ANY_HOST.match(url)) and not _HOST.fullmatch(plain[1]):
        raise Forbidden(
            f"the host {plain[1]!r} is neither a name such as hooks.example.com nor an IPv4 "
            "address of four decimal numbers"
        )
    if found is None:
        raise Forbidden(
            f"a webhook's URL has the form https://HOST/PATH and at most {URL_LENGTH_MAX:,} ASCII "
            "characters, without a user name, a password, blanks or a fragment"
        )
    origin = _origin(found[1], found[2], found[3])
    if origin.port > 65_535:
        raise Forbidden(f"the port {origin.port} does not exist: a port is from 1 to 65535")
    start = f"{origin.scheme}://{origin.host}{f':{origin.port}' if found[3] else ''}"
    if not any(rule_of(each).covers(origin) for each in rules):
        raise Forbidden(f"the exchange sends no webhooks to {start}: ask its operator to allow it")
    if re.fullmatch(_IPV4, origin.host) and not may_reach(origin.host, networks):
        raise Forbidden(not_public(origin.host))
    return start + (found[4] if found[4].startswith("/") else f"/{found[4]}")


def may_reach(text: str, networks: Networks) -> bool:
    """Whether an IP address is public, or in one of the networks."""
    address: IPv4Address | IPv6Address = ip_address(text)
    if isinstance(address, IPv6Address):
        address = address.ipv4_mapped or address
    if any(address in each for each in networks):
        return True
    if address.is_multicast or any(address in each for each in _NOT_PUBLIC):
        return False
    return address.is_global and (address.version == 4 or address in _PUBLIC_IPV6)


def not_public(host: str) -> str:
    """The sentence does not have the resolved address, which would map the operator's network."""
    return (
        f"{host} resolves to an address that is not public: ask the operator to allow its network"
    )


def checked_mail_address(text: str) -> str:
    """Return one bare address, which is safe in a header and in SMTP. Raises Forbidden."""
    if (address := bare_address(text)) is None:
        raise Forbidden(ONE_ADDRESS)
    return address
