"""The codes of a second factor: time-based ones (RFC 6238), and recovery codes."""

from __future__ import annotations

import hashlib
import hmac
from base64 import b32encode
from collections.abc import Callable
from contextlib import suppress
from pathlib import Path
from typing import Final, NamedTuple
from urllib.parse import quote

from replicated_exchange.cluster.machine import system
from replicated_exchange.cluster.server.admission.delays import NS_PER_SECOND, Delays
from replicated_exchange.cluster.server.limited_log import LimitedLog
from replicated_exchange.cluster.server.small_files import is_missing_or_empty
from replicated_exchange.gateway.http.errors import ApiError, Code
from replicated_exchange.gateway.http.tokens import read_or_make_key
from replicated_exchange.gateway.login.sealing import seal, unseal
from replicated_exchange.oms.state.users import RECOVERY_CODES, STEP_S, STEPS_OF_DRIFT, User

SECRET_BYTES: Final = 20
DIGITS: Final = 6
_RECOVERY_BYTES: Final = 10
"""Nobody can search 80 bits, so a fast hash without a salt protects them."""

logger = system.logger(__name__)


class Proof(NamedTuple):
    """A right code: the step of a time-based one, or the digest of a recovery code."""

    step: int
    digest: bytes = b""


def code_at(secret: bytes, step: int) -> str:
    """The code that an authenticator shows during a step."""
    from cryptography.hazmat.primitives.hashes import SHA1  # noqa: PLC0415
    from cryptography.hazmat.primitives.twofactor.hotp import HOTP  # noqa: PLC0415

    return HOTP(secret, DIGITS, SHA1()).generate(step).decode()


def step_of(secret: bytes, typed: str, now_s: float) -> int:
    """The latest step near this time whose code was typed; 0 if there is none."""
    now, code = int(now_s) // STEP_S, _plain(typed)
    near = range(now - STEPS_OF_DRIFT, now + STEPS_OF_DRIFT + 1)
    return max(step * hmac.compare_digest(code_at(secret, step).encode(), code) for step in near)


def secret_text(secret: bytes) -> str:
    """The form in which a person types a secret into an authenticator."""
    return b32encode(secret).decode()


def uri_of(secret: bytes, exchange: str, user: str) -> str:
    """The content of the QR code. Six digits, 30 s and SHA-1 are the defaults of the format."""
    issuer, name = quote(exchange, safe=""), quote(user, safe="")
    return f"otpauth://totp/{issuer}:{name}?secret={secret_text(secret)}&issuer={issuer}"


def new_recovery_codes() -> dict[str, bytes]:
    """Codes such as `k7qm-2xwd-p5ra-3nfe`, each with its digest."""
    texts = (
        b32encode(system.token_bytes(_RECOVERY_BYTES)).decode().lower()
        for _ in range(RECOVERY_CODES)
    )
    codes = ("-".join(text[at : at + 4] for at in range(0, len(text), 4)) for text in texts)
    return {code: _digest(code) for code in codes}


def _plain(typed: str) -> bytes:
    """People copy codes with blanks, hyphens and capitals."""
    return "".join(typed.replace("-", " ").split()).lower().encode(errors="replace")


def _digest(typed: str) -> bytes:
    return hashlib.sha256(_plain(typed)).digest()


class Codes:
    """Checks the codes of users, and encrypts their secrets with the key in a file."""

    def __init__(self, key_file: Path, clock_ns: Callable[[], int] = system.client_time_ns) -> None:
        """The file is made with the first secret. It is read at each use, so a copy from another
        machine takes effect at once."""
        self._key_file = key_file
        self._clock_ns = clock_ns
        # Continued guessing gets one attempt in 17 minutes, from all addresses together.
        self._delays = Delays[tuple[str, int]](free=5, doublings=11, forget_s=3_600)
        self._log = LimitedLog(logger)

    def sealed(self, name: str, secret: bytes) -> str:
        """The secret of a user as the nodes store it. Raises ApiError."""
        return self._seal(secret, _purpose(name))

    def sealed_label(self, name: str, label: str) -> str:
        """The same for the label of a passkey, which may name a person and stays in the log."""
        return label and self._seal(label.encode(), f"label of {name}")

    def label_in(self, name: str, sealed: str) -> str:
        """The label; "" without the right key, which a passkey does not need otherwise."""
        with suppress(OSError):
            return (self._unseal(sealed, f"label of {name}") or b"").decode()
        return ""

    def _unseal(self, text: str, purpose: str) -> bytes | None:
        if is_missing_or_empty(self._key_file):
            return None
        return unseal(read_or_make_key(self._key_file), text, purpose)

    def _seal(self, value: bytes, purpose: str) -> str:
        try:
            return seal(read_or_make_key(self._key_file), value, purpose)
        except OSError as error:
            self._log.warning("no second factor can be set up: %s", error)
            raise ApiError(Code.FAILED) from error

    def check(self, user: User, typed: str) -> Proof | None:
        """The proof for a right code that this process does not know as used.

        While wrong codes delay a user, every code is refused. A refusal that waited would show that
        the password was right."""
        who, now_ns = (user.name, user.generation), self._clock_ns()
        if not _plain(typed) or not self._delays.is_over(who, now_ns):
            return None
        self._delays.started(who, now_ns)
        proof = self._proof(user, typed, now_ns / NS_PER_SECOND)
        if proof is None:
            self._log.warning("the code of user %r is wrong or used", user.name)
        else:
            self._delays.was_right(who)
        return proof

    def _proof(self, user: User, typed: str, now_s: float) -> Proof | None:
        if (digest := _digest(typed)) in user.recovery:
            return Proof(0, digest)
        secret = self._secret(user) if user.secret else None
        step = 0 if secret is None else step_of(secret, typed, now_s)
        return Proof(step) if step > user.last_step else None

    def _secret(self, user: User) -> bytes | None:
        secret, problem = None, "it is missing, or has another key"
        try:
            secret = self._unseal(user.secret, _purpose(user.name))
        except OSError as error:
            problem = str(error)
        if secret is None:
            self._log.warning(
                "%s cannot decrypt the 2FA secret of user %r (%s): copy the file from the "
                "machine on which 2FA was set up, or use `exchange users reset-factor`",
                *(self._key_file, user.name, problem),
            )
        return secret


def _purpose(name: str) -> str:
    """A secret that is copied to another user does not open."""
    return f"second factor of {name}"
