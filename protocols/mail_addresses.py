"""The mail addresses that the exchange accepts: a narrow part of RFC 5321."""

from __future__ import annotations

import hmac
import re
from typing import Final

_LABEL: Final = r"[a-z0-9](?:[a-z0-9-]{0,61}[a-z0-9])?"
_ATOM: Final = r"[\w#$&'*+/^`{}~-]+"
"""Without %, ! and |, which mail servers read as routes, and without the = of encoded words."""
_ADDRESS: Final = re.compile(
    rf"((?!-){_ATOM}(?:\.{_ATOM})*)@((?:{_LABEL}\.)+(?=[a-z]){_LABEL})", re.ASCII | re.IGNORECASE
)
_GMAIL: Final = ("gmail.com", "googlemail.com")

ONE_ADDRESS: Final = (
    "give one email address in ASCII, without a display name, such as ann@example.com"
)
"""The sentence for a text that is none."""


def bare_address(text: str) -> str | None:
    """The address with its domain in small letters, if it is safe in a header and in SMTP. An
    international domain is converted to Punycode, as browsers convert it (UTS 46)."""
    local, at, domain = text.partition("@")
    if len(text) <= 254 and not domain.isascii():
        import idna  # noqa: PLC0415

        try:
            text = local + at + idna.encode(domain, uts46=True).decode()
        except ValueError:
            return None
    found = _ADDRESS.fullmatch(text) if len(text) <= 254 else None
    return None if found is None or len(found[1]) > 64 else f"{found[1]}@{found[2].lower()}"


def mailbox_of(address: str) -> str:
    """A form that is equal for the addresses which usually reach one person: without case, without
    a tag after `+`, and at Gmail without dots."""
    local, _, domain = address.lower().partition("@")
    local = local.partition("+")[0]
    return f"{local.replace('.', '')}@{_GMAIL[0]}" if domain in _GMAIL else f"{local}@{domain}"


def keyed_digest(address: str, key: bytes) -> bytes:
    """The nodes know an address by the start of this digest, so it never changes."""
    return hmac.digest(key, address.lower().encode(), "sha256")
