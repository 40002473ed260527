"""Passwords of clients, kept as salted hashes.

A hash is `scrypt$N$r$p$salt$digest` (RFC 7914; salt and digest in hexadecimal) and takes tens of
milliseconds to check, on purpose: see password_checks.py. With `scrypt-caseless` in front it is one
of SoupBinTCP.
"""

from __future__ import annotations

import hashlib
import hmac
import unicodedata
from typing import Final, NamedTuple

from replicated_exchange.cluster.machine import system

MAX_PASSWORD_LENGTH: Final = 128
MAX_CASELESS_LENGTH: Final = 10
"""Limit of SoupBinTCP."""

_SCHEME: Final = "scrypt"
_CASELESS_SCHEME: Final = "scrypt-caseless"
_N, _R, _P = 1 << 14, 8, 1  # 16 MiB and about 50 ms
_MAX_MEMORY_BYTES: Final = 64 << 20
_MAX_P: Final = 16
_SALT_BYTES: Final = 16
_LEAST_SALT_BYTES: Final = 8
_DIGEST_BYTES: Final = 32


class PasswordHash(NamedTuple):
    """A parsed hash. `n` is the cost, `r` the block size, `p` the number of passes."""

    n: int
    r: int
    p: int
    salt: bytes
    digest: bytes
    is_caseless: bool = False
    """As SoupBinTCP compares: without regard to case and to blanks at either end."""

    @classmethod
    def parse(cls, text: str) -> PasswordHash:
        """Parse a hash. Raises ValueError, also for costs that would overload a gateway."""
        scheme, n, r, p, salt, digest = text.split("$")
        is_caseless = scheme == _CASELESS_SCHEME
        found = cls(int(n), int(r), int(p), bytes.fromhex(salt), bytes.fromhex(digest), is_caseless)
        is_power_of_two = found.n >= 2 and found.n.bit_count() == 1
        if scheme not in (_SCHEME, _CASELESS_SCHEME) or not is_power_of_two or found.r < 1:
            raise ValueError("not an scrypt hash")
        if not (1 <= found.p <= _MAX_P and 128 * found.n * found.r <= _MAX_MEMORY_BYTES):
            raise ValueError("the cost parameters are too high")
        if len(found.salt) < _LEAST_SALT_BYTES or len(found.digest) != _DIGEST_BYTES:
            raise ValueError("the salt or digest has the wrong length")
        return found

    def __str__(self) -> str:
        scheme = _CASELESS_SCHEME if self.is_caseless else _SCHEME
        return f"{scheme}${self.n}${self.r}${self.p}${self.salt.hex()}${self.digest.hex()}"

    def fits(self, password: str) -> bool:
        """Whether it is the hash of this password. Takes long, and as long for any password."""
        if self.is_caseless:
            password = _without_case(password)
        return hmac.compare_digest(
            self.digest, _scrypt(password, self.salt, self.n, self.r, self.p)
        )


def _without_case(password: str) -> str:
    """The form that is hashed under `scrypt-caseless`. It is part of the format of the hash."""
    return password.strip(" ").upper()


def _scrypt(password: str, salt: bytes, n: int, r: int, p: int) -> bytes:
    maxmem = 2 * _MAX_MEMORY_BYTES  # OpenSSL counts a little more than 128 * n * r
    composed = unicodedata.normalize("NFC", password)  # keyboards differ in how they send an ö
    return hashlib.scrypt(
        composed.encode(), salt=salt, n=n, r=r, p=p, maxmem=maxmem, dklen=_DIGEST_BYTES
    )


def hash_password(password: str, *, is_caseless: bool = False) -> PasswordHash:
    """The hash of a password, with a salt of its own. `is_caseless` is for SoupBinTCP. Raises
    ValueError for one that could not stand in the field of its protocol: Password(554) of every FIX
    engine, or that of a Login Request."""
    longest = MAX_CASELESS_LENGTH if is_caseless else MAX_PASSWORD_LENGTH
    if is_caseless:
        password = _without_case(password)
    if not 1 <= len(password) <= longest:
        raise ValueError(f"a password has 1 to {longest} characters")
    if not (password.isascii() and password.isprintable()):
        raise ValueError("a password consists of printable ASCII characters")
    salt = system.token_bytes(_SALT_BYTES)
    return PasswordHash(_N, _R, _P, salt, _scrypt(password, salt, _N, _R, _P), is_caseless)


def hash_user_password(password: str) -> PasswordHash:
    """The same for a user of the pages, who may type in any script."""
    if not (1 <= len(password) <= MAX_PASSWORD_LENGTH and password.isprintable()):
        raise ValueError(f"a password has 1 to {MAX_PASSWORD_LENGTH} printable characters")
    salt = system.token_bytes(_SALT_BYTES)
    return PasswordHash(_N, _R, _P, salt, _scrypt(password, salt, _N, _R, _P))


NOBODYS_HASH: Final = PasswordHash(
    _N, _R, _P, system.token_bytes(_SALT_BYTES), system.token_bytes(_DIGEST_BYTES)
)
"""Matches no password, and takes as long to check as any other hash."""
