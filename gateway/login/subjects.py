"""The forms in which the log has the subject of an OpenID provider, which may be a mail address."""

from __future__ import annotations

import hashlib
from pathlib import Path
from typing import Final

from replicated_exchange.oms.state.users import SUBJECT_DIGEST

_KEY_BYTES_MIN: Final = 16


def forms_of(subject: str, issuer: str, key_file: Path | None) -> list[str]:
    """The form for a new link, and then those that earlier links have: the digest without a key,
    and the subject itself. This is slow on purpose, against guesses. Raises ValueError."""
    keys = [b""] if key_file is None else [_key_in(key_file), b""]
    text = subject.encode(errors="backslashreplace")
    digests = (
        hashlib.scrypt(text, salt=key + b"\0" + issuer.encode(), n=2**14, r=8, p=1, dklen=32)
        for key in keys
    )
    forms = [SUBJECT_DIGEST + each.hex() for each in digests]
    # Somebody who can choose a subject must not pass with the digest of another.
    return forms if subject.startswith(SUBJECT_DIGEST) else [*forms, subject]


def _key_in(path: Path) -> bytes:
    remedy = "put the same key on each machine; `openssl rand -hex 32` makes the first one"
    try:
        key = path.read_bytes().strip()
    except OSError as error:
        raise ValueError(f"login.subject_key_file {path}: {error.strerror}: {remedy}") from error
    if len(key) < _KEY_BYTES_MIN:
        raise ValueError(f"login.subject_key_file {path} is too short for a key: {remedy}")
    return key
