"""API keys: an id that may be known, and a secret of which only the hash is kept.

A secret is 32 random bytes, so a plain SHA-256 of it does not reveal it, and is checked within
microseconds: each request shows one.
"""

from __future__ import annotations

import hashlib
import string
from typing import Final, NamedTuple

from replicated_exchange.cluster.machine import system

_ID_ALPHABET: Final = string.ascii_uppercase + string.digits
_ID_LENGTH: Final = 20
_SECRET_BYTES: Final = 32


class NewKey(NamedTuple):
    """A key as its owner gets it, once, and the hash that the exchange keeps."""

    key_id: str
    secret: str
    digest: bytes


def new_key() -> NewKey:
    """Draw a key."""
    key_id = "".join(system.chance().choice(_ID_ALPHABET) for _ in range(_ID_LENGTH))
    secret = system.token_urlsafe(_SECRET_BYTES)
    return NewKey(key_id, secret, digest_of(secret))


def is_key_id(text: str) -> bool:
    """Whether a text has the form of an id. No secret or token has it."""
    return len(text) == _ID_LENGTH and not text.strip(_ID_ALPHABET)


def digest_of(secret: str) -> bytes:
    """The stored hash of a secret. Takes any text, as a client may send it."""
    return hashlib.sha256(secret.encode("utf-8", "surrogatepass")).digest()
