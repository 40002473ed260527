"""The forms in which the nodes know mail addresses and invitation codes. They are part of the log's
format, so they never change."""

from __future__ import annotations

import hashlib
import hmac
from base64 import b32encode
from pathlib import Path
from typing import Final, NamedTuple

from replicated_exchange.cluster.machine import system
from replicated_exchange.cluster.server.small_files import is_missing_or_empty
from replicated_exchange.gateway.http.tokens import read_or_make_key
from replicated_exchange.oms.state.signups import DIGEST_BYTES
from replicated_exchange.protocols.mail_addresses import keyed_digest, mailbox_of

_CODE_BYTES: Final = 10
"""Nobody can search 80 bits, so a fast hash without a key protects them."""


class AddressDigests(NamedTuple):
    """The fields of SignUp. Without a key, all are empty."""

    key_id: str = ""
    address: bytes = b""
    mailbox: bytes = b""


def key_in(key_file: Path, *, makes_key: bool = False) -> bytes:
    """The key of the addresses; empty without the file. It does not lead back to the file's key,
    which encrypts second factors. Raises OSError."""
    if not makes_key and is_missing_or_empty(key_file):
        return b""
    return hmac.digest(read_or_make_key(key_file), b"mail addresses", "sha256")


def digests_of(address: str, key: bytes) -> AddressDigests:
    """Without the key, a digest cannot be tested against a guessed address."""
    if not key:
        return AddressDigests()
    key_id, exact, mailbox = (
        keyed_digest(text, key)[:DIGEST_BYTES] for text in ("", address, mailbox_of(address))
    )
    return AddressDigests(key_id[:4].hex(), exact, mailbox)


def new_code() -> str:
    """An invitation code, such as `k7qm-2xwd-p5ra-3nfe`."""
    text = b32encode(system.token_bytes(_CODE_BYTES)).decode().lower()
    return "-".join(text[at : at + 4] for at in range(0, len(text), 4))


def code_digest(typed: str) -> bytes:
    """Empty for no code. People copy codes with blanks, hyphens and capitals."""
    code = "".join(typed.replace("-", " ").split()).lower().encode(errors="replace")
    return code and hashlib.sha256(b"invitation " + code).digest()[:DIGEST_BYTES]
