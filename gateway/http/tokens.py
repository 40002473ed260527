"""Tokens that stand for a login: JSON Web Tokens (RFC 7519) with HS256, which is fixed here.

A token names the user, the key that it was made with ("" for a password), the generation of the
user and the number of the login, so it ends with a revocation, a new password or a logout. All
gateways that share the key file accept each other's.
"""

from __future__ import annotations

import fcntl
import hashlib
import hmac
import os
from base64 import urlsafe_b64decode, urlsafe_b64encode
from pathlib import Path
from typing import Final

import msgspec

from cluster import system
from cluster.folders import make_folder
from cluster.server.small_files import PRIVATE, is_missing_or_empty, write_file

_KEY_BYTES: Final = 32
_LONGEST: Final = 1_024


class Claims(msgspec.Struct, omit_defaults=True):
    """The contents of a token. `exp` and `iat` are in s since 1970. `pending` is what a login
    still lacks."""

    sub: str
    gen: int
    key: str
    iat: int
    exp: int
    jti: str = ""
    pending: str = ""

    @property
    def login(self) -> int:
        """The number of the login, which is about its time in ns. `jti` has it, if it is there."""
        return int(self.jti) if self.jti else self.iat * 1_000_000_000


def _encoded(data: bytes) -> bytes:
    return urlsafe_b64encode(data).rstrip(b"=")


def _decoded(text: bytes) -> bytes:
    return urlsafe_b64decode(text + b"=" * (-len(text) % 4))


_HEADER: Final = _encoded(b'{"alg":"HS256","typ":"JWT"}')
_read: Final = msgspec.json.Decoder(Claims).decode


class Tokens:
    """Makes and checks tokens."""

    def __init__(self, key: bytes) -> None:
        assert len(key) >= _KEY_BYTES, "HS256 needs 32 bytes"
        self._key = key

    @property
    def post_trade_key(self) -> str:
        """Admits a gateway to the post-trade process. No token can be made from it."""
        return hmac.digest(self._key, b"post-trade process", "sha256").hex()

    @property
    def ticket_key(self) -> bytes:
        """Encrypts what a browser keeps between the steps of a login."""
        return hmac.digest(self._key, b"tickets", "sha256")

    def make(self, claims: Claims) -> str:
        """A signed token with these claims."""
        signed = _HEADER + b"." + _encoded(msgspec.json.encode(claims))
        return (signed + b"." + self._signature(signed)).decode("ascii")

    def check(self, token: str, now_s: float) -> Claims | None:
        """The claims of a token; None if its signature is wrong or it has expired."""
        if len(token) > _LONGEST or not token.isascii():
            return None
        signed, _, signature = token.encode("ascii").rpartition(b".")
        header, _, payload = signed.partition(b".")
        if not hmac.compare_digest(self._signature(signed), signature) or header != _HEADER:
            return None
        claims = _read(_decoded(payload))
        return claims if now_s < claims.exp else None

    def _signature(self, signed: bytes) -> bytes:
        return _encoded(hmac.digest(self._key, signed, hashlib.sha256))


def read_or_make_key(path: Path) -> bytes:
    """The key in a file, which is created if it is missing or empty. Raises OSError."""
    if is_missing_or_empty(path):
        make_folder(path.parent)
        folder = os.open(path.parent, os.O_RDONLY | os.O_DIRECTORY)
        try:
            fcntl.flock(folder, fcntl.LOCK_EX)  # gateways that start together need the same key
            if is_missing_or_empty(path):
                write_file(path, f"{system.token_hex(_KEY_BYTES)}\n".encode(), PRIVATE)
        finally:
            os.close(folder)
    try:
        key = bytes.fromhex(path.read_text(encoding="ascii"))
    except ValueError:
        key = b""
    if len(key) != _KEY_BYTES:
        raise OSError(
            f"{path} does not hold 64 hexadecimal digits. Restore the file from a copy, or run "
            f"`exchange recovery set-aside {path.name}`, which invalidates all logins or second "
            "factors that depend on this key. Then restart all processes that use it"
        )
    return key
